//! Walks an OTLP `MetricsData` message (`opentelemetry/proto/metrics/v1/metrics.proto`).
//!
//! The nesting is fixed, so the work is linear in the size of the payload. Unknown fields, scopes,
//! timestamps, exemplars, buckets and quantiles are skipped.
//!
//! A generated decoder would turn each empty submessage of two bytes into a struct of about a
//! hundred, so a payload could expand fifty-fold. This one reads the fields in place.

use std::borrow::Cow;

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
        let is_delta = last_varint(aggregation, AGGREGATION_TEMPORALITY)? == TEMPORALITY_DELTA;
        let is_monotonic = last_varint(aggregation, SUM_IS_MONOTONIC)? != 0;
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

/// 0 if the message lacks the field.
fn last_varint(message: &[u8], number: u64) -> Result<u64, Malformed> {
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

/// Why bytes are not the expected message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Malformed {
    #[error("a field is truncated")]
    Truncated,
    #[error("a varint is longer than ten bytes")]
    Varint,
    #[error("a field has the number 0 or an unsupported wire type")]
    Tag,
    #[error("a string is not UTF-8")]
    Text,
}

/// The value of a field, by wire type.
#[derive(Clone, Copy, Debug)]
pub(super) enum Value<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Fixed32,
}

/// Iterates over the number and value of each field. It ends after an error.
fn fields(mut message: &[u8]) -> impl Iterator<Item = Result<(u64, Value<'_>), Malformed>> {
    std::iter::from_fn(move || {
        (!message.is_empty()).then(|| field(&mut message).inspect_err(|_| message = &[]))
    })
}

/// Iterates over the occurrences of one length-delimited field.
pub(super) fn repeated(
    message: &[u8],
    number: u64,
) -> impl Iterator<Item = Result<&[u8], Malformed>> {
    fields(message).filter_map(move |field| match field {
        Ok((found, Value::Bytes(bytes))) if found == number => Some(Ok(bytes)),
        Ok(_) => None,
        Err(error) => Some(Err(error)),
    })
}

/// The last occurrence of a string field, or the empty string.
pub(super) fn string(message: &[u8], number: u64) -> Result<&str, Malformed> {
    repeated(message, number).try_fold("", |_, bytes| text(bytes?))
}

pub(super) fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    str::from_utf8(bytes).map_err(|_| Malformed::Text)
}

fn field<'a>(input: &mut &'a [u8]) -> Result<(u64, Value<'a>), Malformed> {
    let tag = varint(input)?;
    let value = match tag & 7 {
        _ if tag >> 3 == 0 => return Err(Malformed::Tag),
        0 => Value::Varint(varint(input)?),
        1 => Value::Fixed64(u64::from_le_bytes(fixed(input)?)),
        2 => {
            let len = usize::try_from(varint(input)?).map_err(|_| Malformed::Truncated)?;
            Value::Bytes(input.split_off(..len).ok_or(Malformed::Truncated)?)
        }
        5 => fixed::<4>(input).map(|_| Value::Fixed32)?,
        _ => return Err(Malformed::Tag),
    };
    Ok((tag >> 3, value))
}

fn varint(input: &mut &[u8]) -> Result<u64, Malformed> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let [byte] = fixed(input)?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Malformed::Varint)
}

fn fixed<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], Malformed> {
    let (bytes, rest) = input.split_first_chunk().ok_or(Malformed::Truncated)?;
    *input = rest;
    Ok(*bytes)
}
