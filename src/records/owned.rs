//! A record that has been copied out of its batch, for consumers.

use highwater_types::{Offset, Timestamp};

/// A record header: a name and a nullable value.
pub type OwnedHeader = (String, Option<Vec<u8>>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnedRecord {
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<OwnedHeader>,
}

impl OwnedRecord {
    /// The approximate memory that the record occupies.
    pub fn memory_bytes(&self) -> usize {
        let len = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers = self.headers.iter();
        let headers =
            headers.map(|(name, value)| size_of::<OwnedHeader>() + name.len() + len(value));
        size_of::<Self>() + len(&self.key) + len(&self.value) + headers.sum::<usize>()
    }
}
