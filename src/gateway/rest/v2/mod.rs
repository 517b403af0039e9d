//! Version 2 of the API of Confluent's REST proxy, with the record headers, timestamps and text
//! format of Strimzi's bridge.

mod consumers;
mod metadata;
mod produce;

use std::sync::Arc;

use axum::http::HeaderMap;
use highwater_gateway_registry::Registry;
use highwater_gateway_schema::Format;
use highwater_gateway_service::consumer::Consumers;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::description::{describe, with_media_types};
use highwater_gateway_service::http::extract::negotiate;
use highwater_gateway_service::http::{Context, Routes, reply};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::records::{BINARY_V2, V2};

pub fn routes(
    context: &Arc<Context>,
    consumers: &Arc<Consumers>,
    registry: &Arc<Registry>,
) -> Routes {
    let routes = OpenApiRouter::new()
        .routes(routes!(metadata::list_broker_ids))
        .routes(routes!(metadata::list_topic_names))
        .routes(routes!(metadata::get_topic_metadata, produce::produce_to_topic))
        .routes(routes!(metadata::list_partition_metadata))
        .routes(routes!(metadata::get_partition_metadata, produce::produce_to_partition))
        .routes(routes!(metadata::get_partition_offsets))
        .with_state(Arc::clone(registry))
        .merge(consumers::routes(context, consumers, registry));
    with_media_types(describe(routes, "v2"), V2, reply::JSON)
}

/// Says how keys and values appear in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EmbeddedFormat {
    /// Any bytes, in base64.
    Binary,
    Json,
    /// UTF-8.
    Text,
    /// JSON that is stored in the schema registry's wire format.
    Schema(Format),
}

impl EmbeddedFormat {
    const ALL: [Self; 6] = [
        Self::Binary,
        Self::Json,
        Self::Text,
        Self::Schema(Format::Avro),
        Self::Schema(Format::Json),
        Self::Schema(Format::Protobuf),
    ];

    fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
    }

    /// The media type without a format stands for the binary one.
    fn from_media_type(media_type: &str) -> Option<Self> {
        let named = Self::ALL.into_iter().find(|format| format.media_type() == media_type);
        named.or((media_type == V2).then_some(Self::Binary))
    }

    fn name(self) -> &'static str {
        match self {
            Self::Binary => "binary",
            Self::Json => "json",
            Self::Text => "text",
            Self::Schema(Format::Avro) => "avro",
            Self::Schema(Format::Json) => "jsonschema",
            Self::Schema(Format::Protobuf) => "protobuf",
        }
    }

    fn media_type(self) -> &'static str {
        match self {
            Self::Binary => BINARY_V2,
            Self::Json => "application/vnd.kafka.json.v2+json",
            Self::Text => "application/vnd.kafka.text.v2+json",
            Self::Schema(Format::Avro) => "application/vnd.kafka.avro.v2+json",
            Self::Schema(Format::Json) => "application/vnd.kafka.jsonschema.v2+json",
            Self::Schema(Format::Protobuf) => "application/vnd.kafka.protobuf.v2+json",
        }
    }
}

/// Chooses the media type of a response without keys and values. A client may send the `Accept` of
/// its format with every request.
fn response_type(headers: &HeaderMap) -> Result<&'static str, ApiError> {
    negotiate(headers, &[V2, reply::JSON]).or_else(|error| {
        negotiate(headers, &EmbeddedFormat::ALL.map(EmbeddedFormat::media_type)).map_err(|_| error)
    })
}
