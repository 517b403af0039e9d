//! A key or value as JSON that says how it is stored, so that it can be produced again. The REST
//! API and the commands both show and accept this form. docs/gateway/values.md describes it.

mod connect;
mod embed;
mod format;
mod serializers;
mod show;
mod store;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

pub use self::connect::Envelope;
pub use self::embed::embed;
pub use self::format::PayloadFormat;
pub use self::store::Registered;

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
