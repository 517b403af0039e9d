//! Records as a search and a tail show them. Any bytes can be shown, if only as base64, and the
//! result is JSON on one line that every parser accepts.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_broker::session::Session;
use highwater_env::{BytePermit, Pool};
use highwater_gateway_registry::{DecodeError, Decoder};
use highwater_gateway_service::read::Skipped;
use highwater_log::{OwnedHeader, OwnedRecord, RecordPart};
use highwater_types::PartitionIndex;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

/// Deeper JSON is shown as text, because a client's parser could reject the whole response.
const DEPTH_MAX: usize = 64;

/// Decoding by schema stops once it has added this much to the records of one response or read, or
/// this fraction (1/n) of its memory pool, or has taken this long.
const GROWTH_BYTES_MAX: usize = 16 << 20;
const POOL_SHARE: usize = 8;
const DECODE_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum PayloadFormat {
    /// By schema, else as a JSON object or array, else as printable text, else as base64.
    #[default]
    Auto,
    /// As any JSON value, else as with `text`.
    Json,
    /// As UTF-8 text, else as base64.
    Text,
    Base64,
}

#[derive(Clone)]
pub(super) struct View {
    pub(super) session: Session,
    pub(super) format: PayloadFormat,
    /// A longer key, value or header is truncated.
    pub(super) bytes_max: usize,
    pub(super) decoder: Option<Decoder>,
    /// Its subjects select the contexts of schema ids.
    pub(super) topic: Arc<str>,
}

/// A record in a search or a tail.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ShownRecord {
    partition: i32,
    offset: i64,
    /// Milliseconds since the Unix epoch.
    timestamp: i64,
    key: Option<Payload>,
    value: Option<Payload>,
    headers: Vec<ShownHeader>,
}

#[derive(Debug, Serialize, ToSchema)]
struct ShownHeader {
    key: String,
    value: Option<Payload>,
}

/// A key, a value, or the value of a header.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = ShownPayload)]
struct Payload {
    #[schema(inline)]
    encoding: Encoding,
    /// Any JSON value for `json` and `schema`, otherwise a string.
    #[schema(value_type = Value)]
    data: Data,
    /// The number of stored bytes.
    size: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_id: Option<i32>,
    /// Why it is not decoded, although it has the id of a schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    truncated: bool,
}

#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Encoding {
    Schema,
    Json,
    Text,
    Base64,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Data {
    Json(Box<RawValue>),
    Text(String),
}

/// Offsets whose records cannot be read, or were deleted.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct SkippedOffsets {
    partition: i32,
    offset: i64,
    next_offset: i64,
    message: String,
}

/// Shows the records of one response or read. It must run off the async threads.
pub(super) struct Presenter {
    view: View,
    /// What decoding has added to the records.
    growth: BytePermit,
    growth_bytes_max: usize,
    decode_time: Duration,
}

impl Presenter {
    pub(super) fn new(view: View) -> Self {
        let pool = view.session.memory_pool(Pool::DecodedRequests);
        let growth_bytes_max = GROWTH_BYTES_MAX.min(pool.limit_bytes() / POOL_SHARE);
        Self { view, growth: pool.empty_permit(), growth_bytes_max, decode_time: Duration::ZERO }
    }

    /// The approximate size of `record` once it is shown, unless it is decoded by schema.
    pub(super) fn estimate(record: &OwnedRecord) -> usize {
        2 * record.memory_bytes()
    }

    pub(super) fn show(&mut self, partition: PartitionIndex, record: OwnedRecord) -> ShownRecord {
        self.show_of(&Arc::clone(&self.view.topic), partition, record)
    }

    /// Shows a record that was written for `topic`.
    pub(super) fn show_of(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        record: OwnedRecord,
    ) -> ShownRecord {
        let OwnedRecord { offset, timestamp, key, value, headers } = record;
        let key = key.map(|bytes| self.by_schema(topic, RecordPart::Key, &headers, &bytes));
        let value = value.map(|bytes| self.by_schema(topic, RecordPart::Value, &headers, &bytes));
        let show = |(key, value): OwnedHeader| ShownHeader {
            key,
            value: value.map(|bytes| self.plain(&bytes)),
        };
        ShownRecord {
            partition: partition.get(),
            offset: offset.get(),
            timestamp: timestamp.get(),
            key,
            value,
            headers: headers.into_iter().map(show).collect(),
        }
    }

    fn by_schema(
        &mut self,
        topic: &str,
        part: RecordPart,
        headers: &[OwnedHeader],
        bytes: &[u8],
    ) -> Payload {
        let decoder =
            self.view.decoder.as_ref().filter(|_| self.view.format == PayloadFormat::Auto);
        let framed =
            part.unframe(headers.iter().map(|(name, value)| (name, value.as_deref())), bytes);
        let Some((decoder, framed)) = decoder.zip(framed) else { return self.plain(bytes) };
        if self.is_exhausted() {
            return self.failed(
                bytes,
                "decoding all these records would take too much memory or time; request fewer",
            );
        }
        let clock = self.view.session.clock();
        let start = clock.monotonic();
        let decoded = decoder.decode(topic, part, framed);
        self.decode_time += clock.monotonic().saturating_sub(start);
        let decoded = match decoded {
            Ok(decoded) => decoded,
            Err(DecodeError::UnknownSchema(_)) if framed.may_be_accidental() => {
                return self.plain(bytes);
            }
            Err(error) => return self.failed(bytes, error),
        };
        let shown_bytes = decoded.json.len().min(self.view.bytes_max);
        if !self.growth.try_grow(self.growth.bytes() + shown_bytes.saturating_sub(bytes.len())) {
            return self.failed(bytes, "there is not enough memory for the decoded form");
        }
        let whole = (shown_bytes == decoded.json.len()).then(|| embed(&decoded.json));
        let payload = match whole.flatten() {
            Some(json) => Payload::new(Encoding::Schema, Data::Json(json), bytes.len()),
            None => self.plain(decoded.json.as_bytes()),
        };
        Payload { size: bytes.len(), schema_id: Some(decoded.schema_id), ..payload }
    }

    fn is_exhausted(&self) -> bool {
        self.growth.bytes() > self.growth_bytes_max || self.decode_time > DECODE_TIME_MAX
    }

    fn failed(&self, bytes: &[u8], error: impl fmt::Display) -> Payload {
        Payload { error: Some(error.to_string()), ..self.plain(bytes) }
    }

    fn plain(&self, bytes: &[u8]) -> Payload {
        let View { format, bytes_max, .. } = self.view;
        let is_printable = |text: &str| {
            !text.bytes().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace())
        };
        let text = str::from_utf8(bytes).ok().filter(|text| match format {
            PayloadFormat::Auto => is_printable(text),
            PayloadFormat::Json | PayloadFormat::Text => true,
            PayloadFormat::Base64 => false,
        });
        let truncated = bytes.len() > bytes_max;
        let may_be_json = |text: &&str| match format {
            PayloadFormat::Auto => !truncated && text.trim_start().starts_with(['{', '[']),
            PayloadFormat::Json => !truncated,
            PayloadFormat::Text | PayloadFormat::Base64 => false,
        };
        let (encoding, data) = match (text.filter(may_be_json).and_then(embed), text) {
            (Some(json), _) => (Encoding::Json, Data::Json(json)),
            (None, Some(text)) => {
                (Encoding::Text, Data::Text(text[..text.floor_char_boundary(bytes_max)].into()))
            }
            (None, None) => {
                (Encoding::Base64, Data::Text(BASE64.encode(&bytes[..bytes.len().min(bytes_max)])))
            }
        };
        Payload { truncated, ..Payload::new(encoding, data, bytes.len()) }
    }
}

impl Payload {
    fn new(encoding: Encoding, data: Data, size: usize) -> Self {
        Self { encoding, data, size, schema_id: None, error: None, truncated: false }
    }
}

impl From<Skipped> for SkippedOffsets {
    fn from(Skipped { partition, offsets, cause }: Skipped) -> Self {
        Self {
            partition: partition.get(),
            offset: offsets.start.get(),
            next_offset: offsets.end.get(),
            message: cause,
        }
    }
}

/// Prepares `text` to be part of a response, with its numbers and its order of members unchanged.
pub(super) fn embed(text: &str) -> Option<Box<RawValue>> {
    Validate { depth: 0 }.deserialize(&mut serde_json::Deserializer::from_str(text)).ok()?;
    // In valid JSON, a line break can only be white space.
    RawValue::from_string(text.replace(['\n', '\r'], " ")).ok()
}

/// Rejects what a `RawValue` accepts and a parser may not: deep nesting, unpaired surrogates, and
/// numbers out of range.
#[derive(Clone, Copy)]
struct Validate {
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for Validate {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        if self.depth > DEPTH_MAX {
            return Err(de::Error::custom("nested too deeply"));
        }
        parser.deserialize_any(Self { depth: self.depth + 1 })
    }
}

macro_rules! scalars {
    ($($visit:ident($($value:ty)?)),*) => {
        $(fn $visit<E>(self $(, _: $value)?) -> Result<(), E> {
            Ok(())
        })*
    };
}

impl<'de> de::Visitor<'de> for Validate {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        while members.next_entry_seed(self, self)?.is_some() {}
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        while elements.next_element_seed(self)?.is_some() {}
        Ok(())
    }

    scalars!(visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64));
    scalars!(visit_f64(f64), visit_str(&str));
}
