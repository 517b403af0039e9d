//! Walks an OTLP `MetricsData` message (`opentelemetry/proto/metrics/v1/metrics.proto`).
//!
//! The nesting is fixed, so the work is linear in the size of the payload. Unknown fields, scopes,
//! timestamps, exemplars, buckets and quantiles are skipped.

use std::borrow::Cow;

use super::protobuf::{Malformed, Value, fields, repeated, string, text};
use super::series::Decoder;

// Field numbers, named after their message.
const DATA_RESOURCE_METRICS: u64 = 1;
const RESOURCE_METRICS_RESOURCE: u64 = 1;
const RESOURCE_METRICS_SCOPE_METRICS: u64 = 2;
const RESOURCE_ATTRIBUTES: u64 = 1;
const SCOPE_METRICS_METRICS: u64 = 2;
const METRIC_NAME: u64 = 1;
const METRIC_GAUGE: u64 = 5;
const METRIC_SUM: u64 = 7;
const METRIC_HISTOGRAM: u64 = 9;
const METRIC_EXPONENTIAL_HISTOGRAM: u64 = 10;
const METRIC_SUMMARY: u64 = 11;
const AGGREGATION_POINTS: u64 = 1;
const AGGREGATION_TEMPORALITY: u64 = 2;
const SUM_IS_MONOTONIC: u64 = 3;
const NUMBER_AS_DOUBLE: u64 = 4;
const NUMBER_AS_INT: u64 = 6;
const DISTRIBUTION_COUNT: u64 = 4;
const DISTRIBUTION_SUM: u64 = 5;
const KEY_VALUE_KEY: u64 = 1;
const KEY_VALUE_VALUE: u64 = 2;

const TEMPORALITY_DELTA: u64 = 1;

#[derive(Clone, Copy, Debug)]
pub(super) struct Point<'a> {
    pub(super) metric: &'a str,
    /// `_count` or `_sum` for these parts of a histogram or summary; otherwise empty.
    pub(super) suffix: &'static str,
    pub(super) is_monotonic: bool,
    /// The value is the change since the previous push.
    pub(super) is_delta: bool,
    pub(super) attributes: Attributes<'a>,
    pub(super) value: f64,
}

/// The `KeyValue` list of a message, not yet decoded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attributes<'a> {
    message: &'a [u8],
    number: u64,
}

pub(super) fn walk(payload: &[u8], decoder: &mut Decoder<'_>) -> Result<(), Malformed> {
    for resource_metrics in repeated(payload, DATA_RESOURCE_METRICS) {
        let resource_metrics = resource_metrics?;
        for resource in repeated(resource_metrics, RESOURCE_METRICS_RESOURCE) {
            decoder.resource(Attributes { message: resource?, number: RESOURCE_ATTRIBUTES })?;
        }
        for scope_metrics in repeated(resource_metrics, RESOURCE_METRICS_SCOPE_METRICS) {
            for metric in repeated(scope_metrics?, SCOPE_METRICS_METRICS) {
                walk_metric(metric?, decoder)?;
            }
        }
    }
    Ok(())
}

fn walk_metric(message: &[u8], decoder: &mut Decoder<'_>) -> Result<(), Malformed> {
    let metric = string(message, METRIC_NAME)?;
    if !decoder.selection.includes(metric) {
        return Ok(());
    }
    for field in fields(message) {
        let (kind, Value::Bytes(aggregation)) = field? else { continue };
        let Some(number) = attributes_number(kind) else { continue };
        let is_delta = varint(aggregation, AGGREGATION_TEMPORALITY)? == TEMPORALITY_DELTA;
        let is_monotonic = varint(aggregation, SUM_IS_MONOTONIC)? != 0;
        for message in repeated(aggregation, AGGREGATION_POINTS) {
            let attributes = Attributes { message: message?, number };
            let point =
                Point { metric, suffix: "", is_monotonic, is_delta, attributes, value: 0.0 };
            walk_point(kind, point, decoder)?;
        }
    }
    Ok(())
}

/// The field number of the attributes in a point; `None` if `kind` is not a kind of metric.
fn attributes_number(kind: u64) -> Option<u64> {
    match kind {
        METRIC_GAUGE | METRIC_SUM | METRIC_SUMMARY => Some(7),
        METRIC_HISTOGRAM => Some(9),
        METRIC_EXPONENTIAL_HISTOGRAM => Some(1),
        _ => None,
    }
}

/// Visits `point` once for each value in its message.
fn walk_point(kind: u64, point: Point<'_>, decoder: &mut Decoder<'_>) -> Result<(), Malformed> {
    let is_number = matches!(kind, METRIC_GAUGE | METRIC_SUM);
    let mut number = None;
    let mut count = None;
    let mut sum = None;
    for field in fields(point.attributes.message) {
        let (field, Value::Fixed64(bits)) = field? else { continue };
        match (is_number, field) {
            (true, NUMBER_AS_DOUBLE) => number = Some(f64::from_bits(bits)),
            (true, NUMBER_AS_INT) => number = Some(bits.cast_signed() as f64),
            (false, DISTRIBUTION_COUNT) => count = Some(bits as f64),
            (false, DISTRIBUTION_SUM) => sum = Some(f64::from_bits(bits)),
            _ => {}
        }
    }
    let values = [
        number.map(|value| Point { value, ..point }),
        count.map(|value| Point { value, suffix: "_count", is_monotonic: true, ..point }),
        sum.map(|value| Point { value, suffix: "_sum", ..point }),
    ];
    values.into_iter().flatten().try_for_each(|point| decoder.point(point))
}

/// The last occurrence of a varint field, or 0.
fn varint(message: &[u8], number: u64) -> Result<u64, Malformed> {
    fields(message).try_fold(0, |last, field| match field? {
        (found, Value::Varint(value)) if found == number => Ok(value),
        _ => Ok(last),
    })
}

impl<'a> Attributes<'a> {
    /// Each key with its value as text. Arrays, maps and bytes become the empty string.
    pub(super) fn iter(self) -> impl Iterator<Item = Result<(&'a str, Cow<'a, str>), Malformed>> {
        repeated(self.message, self.number).map(|pair| {
            let pair = pair?;
            let value = repeated(pair, KEY_VALUE_VALUE).try_fold(&[][..], |_, value| value)?;
            Ok((string(pair, KEY_VALUE_KEY)?, any_value(value)?))
        })
    }
}

fn any_value(message: &[u8]) -> Result<Cow<'_, str>, Malformed> {
    Ok(match fields(message).try_fold(None, |_, field| field.map(Some))? {
        Some((1, Value::Bytes(string))) => text(string)?.into(),
        Some((2, Value::Varint(boolean))) => (boolean != 0).to_string().into(),
        Some((3, Value::Varint(integer))) => integer.cast_signed().to_string().into(),
        Some((4, Value::Fixed64(double))) => format!("{:?}", f64::from_bits(double)).into(),
        _ => "".into(),
    })
}
