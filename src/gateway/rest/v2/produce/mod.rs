//! Produces records in any embedded format, with `acks=all`.

mod record_list;
mod request;
mod response;
mod schemas;

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::response::Response;
use highwater_broker::Acks;
use highwater_broker::session::Session;
use highwater_gateway_registry::Registry;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Path, media_type, parse_body};
use highwater_gateway_service::http::reply;
use highwater_gateway_service::produce::append;

use self::request::{AnyJson, ProduceRequest, parse};
use self::response::{ProduceResponse, SchemaIds};
use super::format::{EmbeddedFormat, response_type};
use crate::records::Base64;

/// Produce records to a topic
#[utoipa::path(post, path = "/topics/{topic}",
    request_body(content(
        (ProduceRequest<Base64> = "application/vnd.kafka.binary.v2+json"),
        (ProduceRequest<String> = "application/vnd.kafka.text.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.json.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.avro.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.jsonschema.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.protobuf.v2+json"),
    )),
    responses(
        (status = 200, description = "The result of each record", body = ProduceResponse),
        (status = "default", description = "No record was written", body = ApiError),
    ))]
pub(super) async fn produce_to_topic(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path(topic): Path<String>,
    request: Request,
) -> Result<Response, ApiError> {
    Target { session: &session, registry: &registry, topic: &topic }.produce(None, request).await
}

/// Produce records to a partition
#[utoipa::path(post, path = "/topics/{topic}/partitions/{partition}",
    request_body(content(
        (ProduceRequest<Base64> = "application/vnd.kafka.binary.v2+json"),
        (ProduceRequest<String> = "application/vnd.kafka.text.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.json.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.avro.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.jsonschema.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.protobuf.v2+json"),
    )),
    responses(
        (status = 200, description = "The result of each record", body = ProduceResponse),
        (status = "default", description = "No record was written", body = ApiError),
    ))]
pub(super) async fn produce_to_partition(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path((topic, partition)): Path<(String, i32)>,
    request: Request,
) -> Result<Response, ApiError> {
    Target { session: &session, registry: &registry, topic: &topic }
        .produce(Some(partition), request)
        .await
}

/// Where a request writes to.
#[derive(Clone, Copy)]
struct Target<'a> {
    session: &'a Session,
    registry: &'a Arc<Registry>,
    topic: &'a str,
}

impl Target<'_> {
    async fn produce(self, partition: Option<i32>, request: Request) -> Result<Response, ApiError> {
        let format = EmbeddedFormat::from_media_type(&media_type(request.headers()));
        let format = format.ok_or_else(unsupported_media_type);
        let (format, response_type) = match (format, response_type(request.headers())) {
            (Ok(format), Ok(response_type)) => (format, response_type),
            (Err(error), _) | (_, Err(error)) => {
                return Ok(reply::refuse(request, error, self.session.clock()));
            }
        };
        let parsed = parse_body(request, move |body| parse(body, format, partition)).await?;
        let (records, schema_ids, _memory) = match format {
            EmbeddedFormat::Schema(format) => {
                let encoded = self.encode(format, parsed).await?;
                (encoded.records, encoded.schema_ids, Some(encoded.memory))
            }
            EmbeddedFormat::Binary | EmbeddedFormat::Json | EmbeddedFormat::Text => {
                (parsed.records, SchemaIds::default(), None)
            }
        };
        let results = append(self.session, self.topic, records, Acks::All).await?.await;
        response::respond(self.session, response_type, results, schema_ids).await
    }
}

fn unsupported_media_type() -> ApiError {
    let names = EmbeddedFormat::ALL.map(EmbeddedFormat::name).join(", ");
    let message = format!(
        "Content-Type must be application/vnd.kafka.FORMAT.v2+json, with one of these formats: \
         {names}"
    );
    ApiError::new(415, message)
}
