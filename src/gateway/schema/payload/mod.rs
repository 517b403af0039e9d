//! A key or value as JSON that says how it is stored, so that it can be produced again. The REST
//! API and the commands both show and accept this form. docs/gateway/values.md describes it.

mod connect;
mod show;
mod store;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

pub use self::connect::Envelope;
pub use self::show::embed;
pub use self::store::Registered;
use crate::document::Json;
use crate::error::InvalidRecord;
use crate::scalar::{float, integer, quote, show_float};
use crate::{Notation, logical};

/// A key, a value, or the value of a header.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ShownPayload)]
pub struct Payload {
    #[schema(inline)]
    pub encoding: Encoding,
    /// A string for `text` and `base64`.
    #[schema(value_type = Value)]
    pub data: Box<RawValue>,
    /// The number of stored bytes.
    #[serde(default)]
    pub size: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_id: Option<i32>,
    /// The context of the id, unless it is the default one. It is ignored on produce.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_context: Option<String>,
    /// Tells whether the id means the same schema where the payload is produced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_guid: Option<String>,
    /// For the encoding `connect`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(inline)]
    pub envelope: Option<Envelope>,
    /// The stored bytes in base64, if encoding `data` may give other ones. They are produced unless
    /// `data` has been changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stored: Option<String>,
    /// Why it is not decoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// It would be decoded in a response with fewer records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deferred: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub truncated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Encoding {
    /// By a registered schema, in the JSON encoding of its format.
    Schema,
    /// By a registered schema, in the readable notation.
    Readable,
    /// The payload of Kafka Connect's JSON envelope, in the readable notation.
    Connect,
    /// A record of one of Kafka's internal topics.
    Internal,
    Json,
    Text,
    Base64,
    Short,
    Int,
    Long,
    Float,
    Double,
    Uuid,
    UuidBinary,
}

/// The JSON of a key or value whose bytes are not that JSON.
#[derive(Debug)]
pub struct Rendered {
    pub encoding: Encoding,
    pub json: String,
    pub schema_id: Option<i32>,
    pub schema_context: Option<String>,
    envelope: Option<Envelope>,
}

impl Rendered {
    pub fn new(encoding: Encoding, json: String) -> Self {
        Self { encoding, json, schema_id: None, schema_context: None, envelope: None }
    }
}

impl Payload {
    pub fn new(encoding: Encoding, data: Box<RawValue>) -> Self {
        Self {
            encoding,
            data,
            size: 0,
            schema_id: None,
            schema_context: None,
            schema_guid: None,
            envelope: None,
            stored: None,
            error: None,
            deferred: false,
            truncated: false,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PayloadFormat {
    /// By schema, else as a JSON object or array, else as printable text, else as base64.
    #[default]
    Auto,
    /// As with `auto`, but with decimals, dates and unions as people write them.
    Readable,
    /// As any JSON value, else as with `text`.
    Json,
    /// As UTF-8 text, else as base64.
    Text,
    Base64,
    Short,
    Int,
    Long,
    Float,
    Double,
    Uuid,
    UuidBinary,
}

impl PayloadFormat {
    /// The notation of what has a schema, if this format uses schemas.
    pub fn notation(self) -> Option<Notation> {
        match self {
            Self::Auto => Some(Notation::Standard),
            Self::Readable => Some(Notation::Readable),
            _ => None,
        }
    }

    /// The encoding of one of Kafka's serializers, if this format is one.
    pub fn serializer(self) -> Option<Encoding> {
        match self {
            Self::Auto | Self::Readable | Self::Json | Self::Text | Self::Base64 => None,
            Self::Short => Some(Encoding::Short),
            Self::Int => Some(Encoding::Int),
            Self::Long => Some(Encoding::Long),
            Self::Float => Some(Encoding::Float),
            Self::Double => Some(Encoding::Double),
            Self::Uuid => Some(Encoding::Uuid),
            Self::UuidBinary => Some(Encoding::UuidBinary),
        }
    }

    /// Whether what it shows can always be produced again.
    pub fn is_reversible(self) -> bool {
        self == Self::Readable || self.serializer().is_some()
    }
}

/// Shows the bytes of Kafka's `ShortSerializer`, `IntegerSerializer`, `LongSerializer`,
/// `FloatSerializer`, `DoubleSerializer` and `UUIDSerializer`, which writes text.
///
/// Any other encoding is taken for a UUID in text.
fn show_serialized(encoding: Encoding, bytes: &[u8]) -> Result<String, InvalidRecord> {
    Ok(match encoding {
        Encoding::Short => i16::from_be_bytes(exactly(bytes)?).to_string(),
        Encoding::Int => i32::from_be_bytes(exactly(bytes)?).to_string(),
        Encoding::Long => i64::from_be_bytes(exactly(bytes)?).to_string(),
        Encoding::Float => show_float(f32::from_be_bytes(exactly(bytes)?)),
        Encoding::Double => show_float(f64::from_be_bytes(exactly(bytes)?)),
        Encoding::UuidBinary => logical::show_uuid(exactly(bytes)?),
        _ => {
            let text =
                str::from_utf8(bytes).ok().filter(|text| logical::parse_uuid(text).is_some());
            quote(text.ok_or_else(|| InvalidRecord::new("expected a UUID of 36 characters"))?)
        }
    })
}

fn parse_serialized(encoding: Encoding, json: &Json<'_>) -> Result<Vec<u8>, InvalidRecord> {
    let digits = json.as_number_or_str().unwrap_or(json.kind());
    Ok(match encoding {
        Encoding::Short => integer::<i16>(digits, "an integer of 16 bits")?.to_be_bytes().into(),
        Encoding::Int => integer::<i32>(digits, "an integer of 32 bits")?.to_be_bytes().into(),
        Encoding::Long => integer::<i64>(digits, "an integer of 64 bits")?.to_be_bytes().into(),
        Encoding::Float => float::<f32>(json, "a float")?.to_be_bytes().into(),
        Encoding::Double => float::<f64>(json, "a double")?.to_be_bytes().into(),
        Encoding::UuidBinary => logical::uuid(json)?.into(),
        _ => logical::uuid(json).map(|_| digits.into())?,
    })
}

fn exactly<const N: usize>(bytes: &[u8]) -> Result<[u8; N], InvalidRecord> {
    bytes.try_into().map_err(|_| InvalidRecord::expected(format_args!("{N} bytes"), bytes.len()))
}
