//! How a reader wants keys or values to be shown.

use serde::Deserialize;
use utoipa::ToSchema;

use super::Encoding;
use crate::Notation;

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
