//! Polls a consumer instance.

use std::convert::Infallible;
use std::iter::{once, once_with};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_gateway_service::consumer::{Delivery, PollOptions};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Query, negotiate};
use highwater_gateway_service::http::reply;
use serde::Deserialize;
use utoipa::IntoParams;

use super::instances::InUse;
use super::render::{Codec, ConsumerRecord, Rendered, render};
use super::{InstancePath, Proxy};
use crate::records::V2;
use crate::v2::format::EmbeddedFormat;

/// Confluent's code.
const FORMAT_MISMATCH: u32 = 40601;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct PollQuery {
    /// How long to wait for an assignment and for records, in milliseconds; at most 60000. By
    /// default, or if negative, the instance's `consumer.request.timeout.ms`.
    timeout: Option<i64>,
    /// The limit on keys, values and headers: 16 MiB by default and at most. A larger first record
    /// is returned alone.
    max_bytes: Option<i64>,
    /// 50000 by default and at most.
    max_records: Option<i64>,
}

/// Poll for records
///
/// A poll acknowledges the records of the previous one. A record that is not in the instance's
/// format fails one poll with 42203, and is then skipped.
#[utoipa::path(get, path = "/consumers/{group}/instances/{instance}/records",
    params(InstancePath, PollQuery),
    responses(
        (status = 200, description = "The records, possibly none", content(
            (Vec<ConsumerRecord> = "application/vnd.kafka.binary.v2+json"),
            (Vec<ConsumerRecord> = "application/vnd.kafka.text.v2+json"),
            (Vec<ConsumerRecord> = "application/vnd.kafka.json.v2+json"),
            (Vec<ConsumerRecord> = "application/vnd.kafka.avro.v2+json"),
            (Vec<ConsumerRecord> = "application/vnd.kafka.jsonschema.v2+json"),
            (Vec<ConsumerRecord> = "application/vnd.kafka.protobuf.v2+json"),
        )),
        (status = "default", description = "40601 if Accept names another format", body = ApiError),
    ))]
pub(super) async fn poll_consumer(
    State(proxy): State<Arc<Proxy>>,
    instance: InUse,
    Query(query): Query<PollQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let media_type = records_type(&headers, instance.format)?;
    let codec = match instance.format {
        EmbeddedFormat::Binary => Codec::Binary,
        EmbeddedFormat::Json => Codec::Json,
        EmbeddedFormat::Text => Codec::Text,
        EmbeddedFormat::Schema(_) => {
            Codec::Schema(proxy.registry.decoder(&instance.session).await?)
        }
    };

    let timeout = query.timeout.and_then(|millis| u64::try_from(millis).ok());
    let options = PollOptions {
        records_max: limit(query.max_records),
        bytes_max: limit(query.max_bytes),
        bytes_min: instance.poll_bytes_min,
        wait: timeout.map_or(instance.poll_timeout, Duration::from_millis),
    };
    instance.consumer.acknowledge();
    let polled = instance.consumer.poll(&instance.session, options).await?;
    let Rendered { text, delivery } = render(&instance.session, codec, polled).await?;
    Ok(match text {
        Ok(text) => deliver(StatusCode::OK, media_type, text, delivery),
        Err(error) => deliver(error.status(), reply::JSON, error.to_json().into(), delivery),
    })
}

fn records_type(headers: &HeaderMap, format: EmbeddedFormat) -> Result<&'static str, ApiError> {
    let own = format.media_type();
    let other = if format == EmbeddedFormat::Binary { V2 } else { own };
    negotiate(headers, &[own, other, reply::JSON]).map_err(|_| {
        let name = format.name();
        let message =
            format!("the consumer instance has the format {name}; Accept must allow {own}");
        ApiError::new(FORMAT_MISMATCH, message)
    })
}

/// Confirms the delivery when the connection takes the last byte of `text`, which it does only once
/// most of the rest has been sent. If the client has disconnected by then, the positions stay.
fn deliver(
    status: StatusCode,
    media_type: &'static str,
    mut text: Bytes,
    delivery: Delivery,
) -> Response {
    let length = [(header::CONTENT_LENGTH, text.len())];
    let last = text.split_off(text.len() - 1);
    let confirming = once_with(move || {
        delivery.confirm();
        last
    });
    let frames = futures_util::stream::iter(once(text).chain(confirming).map(Ok::<_, Infallible>));
    let content_type = [(header::CONTENT_TYPE, media_type)];
    (status, content_type, length, Body::from_stream(frames)).into_response()
}

/// A limit that is not positive is none.
fn limit(given: Option<i64>) -> usize {
    let given = given.and_then(|value| usize::try_from(value).ok());
    given.filter(|value| *value > 0).unwrap_or(usize::MAX)
}
