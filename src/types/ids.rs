//! 128-bit ids in Kafka's text form: URL-safe base64 of the 16 bytes without padding, 22
//! characters.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

/// A 128-bit id, big-endian (Kafka's `Uuid`).
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uuid([u8; 16]);

/// The id of a topic (KIP-516). A topic re-created under the same name gets a new id.
pub type TopicId = Uuid;

/// The id of a log directory: `directory.id` in `meta.properties` (KIP-858).
pub type DirectoryId = Uuid;

/// The error of parsing a [`Uuid`] from a string that is not 22 characters of URL-safe base64.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a valid id: expected 22 characters of URL-safe base64")]
pub struct InvalidUuid(String);

impl Uuid {
    /// The all-zero id, which means "no id".
    pub const ZERO: Self = Self([0; 16]);

    /// Creates an id from its wire representation.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Returns the wire representation.
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0
    }

    pub fn is_zero(self) -> bool {
        self == Self::ZERO
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(self.0))
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Uuid {
    type Err = InvalidUuid;

    fn from_str(text: &str) -> Result<Self, InvalidUuid> {
        let invalid = || InvalidUuid(text.to_owned());
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| invalid())?;
        Ok(Self(bytes.try_into().map_err(|_| invalid())?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_form_matches_kafka() {
        let metadata_topic = Uuid::from_bytes([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(metadata_topic.to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!("AAAAAAAAAAAAAAAAAAAAAQ".parse(), Ok(metadata_topic));
    }

    #[test]
    fn malformed_ids_are_rejected() {
        for text in ["", "AAAA", "AAAAAAAAAAAAAAAAAAAAAQ==", "not base64 at all!!!!!"] {
            assert!(text.parse::<Uuid>().is_err(), "{text}");
        }
    }
}
