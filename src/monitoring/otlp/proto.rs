//! The parts of OTLP's messages that the broker sends (`opentelemetry-proto`, version 1).
//!
//! A member of a `oneof` is declared as an optional field, which has the same encoding.

use highwater_observe::spans::{self, Attribute};
use highwater_types::Timestamp;
use prost::Message;

pub(super) const TEMPORALITY_CUMULATIVE: i32 = 2;
const STATUS_ERROR: i32 = 2;

/// `ExportMetricsServiceRequest` or `ExportTraceServiceRequest`. Their outer layers are the same.
#[derive(Message)]
pub(super) struct Export {
    #[prost(message, optional, tag = "1")]
    resource_items: Option<ResourceItems>,
}

#[derive(Message)]
struct ResourceItems {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
    #[prost(message, optional, tag = "2")]
    scope_items: Option<ScopeItems>,
}

#[derive(Message)]
struct ScopeItems {
    #[prost(message, optional, tag = "1")]
    scope: Option<Scope>,
    /// Encoded metrics or spans.
    #[prost(bytes = "vec", repeated, tag = "2")]
    items: Vec<Vec<u8>>,
}

#[derive(Message)]
struct Scope {
    #[prost(string, tag = "1")]
    name: String,
}

#[derive(Clone, Message)]
pub(super) struct Resource {
    #[prost(message, repeated, tag = "1")]
    pub(super) attributes: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct AnyValue {
    #[prost(string, optional, tag = "1")]
    text: Option<String>,
    #[prost(int64, optional, tag = "3")]
    integer: Option<i64>,
}

#[derive(Message)]
pub(super) struct Metric {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) description: String,
    #[prost(string, tag = "3")]
    pub(super) unit: String,
    #[prost(message, optional, tag = "5")]
    pub(super) gauge: Option<Points>,
    #[prost(message, optional, tag = "7")]
    pub(super) sum: Option<Points>,
    #[prost(message, optional, tag = "9")]
    pub(super) histogram: Option<Points>,
}

/// The response to an export of either signal.
#[derive(Message)]
struct ExportResponse {
    #[prost(message, optional, tag = "1")]
    partial_success: Option<PartialSuccess>,
}

#[derive(Message)]
struct PartialSuccess {
    #[prost(int64, tag = "1")]
    rejected: i64,
    #[prost(string, tag = "2")]
    error_message: String,
}

/// Describes what the collector has rejected, if anything.
pub(super) fn rejection(response: &[u8]) -> Option<String> {
    let PartialSuccess { rejected, error_message } =
        ExportResponse::decode(response).ok()?.partial_success?;
    let message = &error_message[..error_message.floor_char_boundary(512)];
    (rejected > 0).then(|| format!("the collector rejected {rejected} items: {message}"))
}

/// `Gauge`, `Sum` or `Histogram`. Each leaves the fields that it lacks at their defaults.
#[derive(Message)]
pub(super) struct Points {
    /// Encoded points of the respective type.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub(super) points: Vec<Vec<u8>>,
    #[prost(int32, tag = "2")]
    pub(super) temporality: i32,
    #[prost(bool, tag = "3")]
    pub(super) is_monotonic: bool,
}

#[derive(Message)]
pub(super) struct NumberPoint {
    #[prost(fixed64, tag = "2")]
    pub(super) start_nanos: u64,
    #[prost(fixed64, tag = "3")]
    pub(super) time_nanos: u64,
    #[prost(double, optional, tag = "4")]
    pub(super) value: Option<f64>,
    #[prost(message, repeated, tag = "7")]
    pub(super) attributes: Vec<KeyValue>,
}

#[derive(Message)]
pub(super) struct HistogramPoint {
    #[prost(fixed64, tag = "2")]
    pub(super) start_nanos: u64,
    #[prost(fixed64, tag = "3")]
    pub(super) time_nanos: u64,
    #[prost(fixed64, tag = "4")]
    pub(super) count: u64,
    #[prost(double, optional, tag = "5")]
    pub(super) sum: Option<f64>,
    #[prost(fixed64, repeated, tag = "6")]
    pub(super) bucket_counts: Vec<u64>,
    #[prost(double, repeated, tag = "7")]
    pub(super) bounds: Vec<f64>,
    #[prost(message, repeated, tag = "9")]
    pub(super) attributes: Vec<KeyValue>,
}

#[derive(Message)]
pub(super) struct Span {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    span_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    parent_span_id: Vec<u8>,
    #[prost(string, tag = "5")]
    name: String,
    #[prost(int32, tag = "6")]
    kind: i32,
    #[prost(fixed64, tag = "7")]
    start_nanos: u64,
    #[prost(fixed64, tag = "8")]
    end_nanos: u64,
    #[prost(message, repeated, tag = "9")]
    attributes: Vec<KeyValue>,
    #[prost(message, optional, tag = "15")]
    status: Option<Status>,
}

#[derive(Message)]
struct Status {
    #[prost(int32, tag = "3")]
    code: i32,
}

/// Wraps encoded metrics or spans into a request.
pub(super) fn export(resource: &Resource, items: Vec<Vec<u8>>) -> Export {
    let scope_items =
        Some(ScopeItems { scope: Some(Scope { name: "highwater".to_owned() }), items });
    Export { resource_items: Some(ResourceItems { resource: Some(resource.clone()), scope_items }) }
}

pub(super) fn nanos(time: Timestamp) -> u64 {
    u64::try_from(time.get()).unwrap_or(0).saturating_mul(1_000_000)
}

impl KeyValue {
    pub(super) fn text(key: impl Into<String>, text: impl Into<String>) -> Self {
        Self { key: key.into(), value: Some(AnyValue { text: Some(text.into()), integer: None }) }
    }
}

impl Span {
    pub(super) fn of(span: &spans::Span) -> Self {
        let attribute = |(key, value): &(&str, Attribute)| match value {
            Attribute::Text(text) => KeyValue::text(*key, text),
            Attribute::Integer(integer) => {
                let value = Some(AnyValue { text: None, integer: Some(*integer) });
                KeyValue { key: (*key).to_owned(), value }
            }
        };
        Self {
            trace_id: span.trace_id.to_be_bytes().into(),
            span_id: span.id.to_be_bytes().into(),
            parent_span_id: span.parent_id.map(|id| id.to_be_bytes().into()).unwrap_or_default(),
            name: span.name.clone(),
            kind: span.kind as i32,
            start_nanos: nanos(span.start),
            end_nanos: nanos(span.end),
            attributes: span.attributes.iter().map(attribute).collect(),
            status: span.is_error.then_some(Status { code: STATUS_ERROR }),
        }
    }
}

#[test]
fn a_partial_success_is_described() {
    let response = b"\x0a\x09\x08\x07\x12\x05stale";
    assert_eq!(rejection(response).unwrap(), "the collector rejected 7 items: stale");
    assert_eq!((rejection(b""), rejection(b"\x0a\x00"), rejection(b"{}")), (None, None, None));
}
