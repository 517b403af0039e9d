//! From stored bytes to a payload. Any bytes can be shown, if only as base64, and the result is
//! JSON on one line that every parser accepts.

use std::fmt::{self, Display};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess};
use serde_json::value::{RawValue, to_raw_value};

use super::{Encoding, Payload, PayloadFormat, Registered, Rendered, connect, show_serialized};
use crate::error::InvalidRecord;

/// Encoding builds a tree outside the memory budget, so larger data is not tried.
const CHECKED_BYTES_MAX: usize = 64 << 10;

/// Deeper JSON is shown as text, because a client's parser could reject the whole response.
const DEPTH_MAX: usize = 64;

impl Rendered {
    pub fn may_be_connect(bytes: &[u8]) -> bool {
        connect::may_be_envelope(bytes)
    }

    /// Renders what needs no registry. Returns `None` if `format` leaves the bytes as they are.
    pub fn of(bytes: &[u8], format: PayloadFormat) -> Option<Result<Self, InvalidRecord>> {
        match format.serializer() {
            Some(encoding) => {
                Some(show_serialized(encoding, bytes).map(|json| Self::new(encoding, json)))
            }
            None if format == PayloadFormat::Readable => connect::render(bytes),
            None => None,
        }
    }
}

impl Payload {
    /// Shows at most `bytes_max` of `bytes` as JSON, text or base64.
    pub fn plain(bytes: &[u8], format: PayloadFormat, bytes_max: usize) -> Self {
        let is_printable = |text: &str| {
            !text.bytes().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace())
        };
        let text = str::from_utf8(bytes).ok().filter(|text| match format {
            PayloadFormat::Json | PayloadFormat::Text => true,
            PayloadFormat::Base64 => false,
            _ => is_printable(text),
        });
        let truncated = bytes.len() > bytes_max;
        let may_be_json = |text: &&str| match format {
            PayloadFormat::Json => !truncated,
            PayloadFormat::Text | PayloadFormat::Base64 => false,
            _ => !truncated && text.trim_start().starts_with(['{', '[']),
        };
        let payload = match (text.filter(may_be_json).and_then(embed), text) {
            (Some(json), _) => Self::new(Encoding::Json, json),
            (None, Some(text)) => {
                Self::string(Encoding::Text, &text[..text.floor_char_boundary(bytes_max)])
            }
            (None, None) => Self::string(
                Encoding::Base64,
                &STANDARD.encode(&bytes[..bytes.len().min(bytes_max)]),
            ),
        };
        let is_altered =
            payload.encoding == Encoding::Json && payload.data.get().as_bytes() != bytes;
        let stored = (is_altered && format.is_reversible()).then(|| STANDARD.encode(bytes));
        Self { size: bytes.len(), stored, truncated, ..payload }
    }

    pub fn string(encoding: Encoding, text: &str) -> Self {
        Self::new(encoding, to_raw_value(text).expect("a string is JSON"))
    }

    /// Shows `bytes` as they were rendered. JSON that is too long is truncated as text.
    pub fn rendered(bytes: &[u8], rendered: Rendered, bytes_max: usize) -> Self {
        let Rendered { encoding, json, schema_id, schema_context, envelope } = rendered;
        let payload = match (json.len() <= bytes_max).then(|| embed(&json)).flatten() {
            Some(data) => Self { envelope, ..Self::new(encoding, data) },
            // As text it would be produced again as text.
            None if encoding != Encoding::Schema && json.len() <= bytes_max => {
                let cause = "the JSON is nested too deeply, or has too large a number";
                return Self::plain(bytes, PayloadFormat::Base64, bytes_max).with_error(cause);
            }
            None => Self::plain(json.as_bytes(), PayloadFormat::Auto, bytes_max),
        };
        Self { size: bytes.len(), schema_id, schema_context, ..payload }
    }

    pub fn with_error(self, error: impl Display) -> Self {
        Self { error: Some(error.to_string()), ..self }
    }

    /// Adds the schema's GUID, and the stored `bytes` if encoding the data would give others, as
    /// for a writer that orders the fields differently.
    pub fn reproducing(self, bytes: &[u8], schema: Option<Registered<'_>>) -> Self {
        if matches!(
            self.encoding,
            Encoding::Schema | Encoding::Internal | Encoding::Text | Encoding::Base64
        ) {
            return self;
        }
        let is_exact = self.data.get().len() <= CHECKED_BYTES_MAX
            && self.to_bytes(schema).is_ok_and(|encoded| encoded == bytes);
        let schema_guid = schema.and_then(|schema| schema.guid).map(|guid| guid.to_string());
        Self { schema_guid, stored: (!is_exact).then(|| STANDARD.encode(bytes)), ..self }
    }
}

/// Prepares `text` to be part of a response, with its numbers and its order of members unchanged.
pub fn embed(text: &str) -> Option<Box<RawValue>> {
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
