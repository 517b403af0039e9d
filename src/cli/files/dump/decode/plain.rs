//! Displays the keys and values of ordinary topics, whose format only their producers know.

use clap::ValueEnum;

use crate::dump::entry::Entry;

/// How to display keys or values that are not decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::dump) enum PayloadType {
    /// Text if valid UTF-8, otherwise escaped bytes
    Text,
    /// 32-bit integer, as written by Kafka's `IntegerSerializer`
    Int,
    /// 64-bit integer, as written by Kafka's `LongSerializer`
    Long,
}

impl PayloadType {
    /// Adds a key or value to an entry. One with the wrong length for an integer is shown as text
    /// or bytes.
    pub fn show(self, entry: Entry, name: &'static str, bytes: Option<&[u8]>) -> Entry {
        match bytes.and_then(|bytes| self.number(bytes)) {
            Some(number) => entry.with(name, number),
            None => entry.bytes(name, bytes),
        }
    }

    fn number(self, bytes: &[u8]) -> Option<i64> {
        match self {
            Self::Text => None,
            Self::Int => bytes.try_into().ok().map(i32::from_be_bytes).map(i64::from),
            Self::Long => bytes.try_into().ok().map(i64::from_be_bytes),
        }
    }
}
