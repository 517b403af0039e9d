//! The notation for request layouts: Kafka's message definitions, reduced to what determines
//! lengths.

/// The layout of one value.
#[derive(Debug)]
pub enum Kind {
    /// A value of this many bytes.
    Fixed(usize),
    /// A string, nullable or not: 16-bit length, or a varint in flexible versions.
    Text,
    /// Bytes or records, nullable or not: 32-bit length, or a varint in flexible versions.
    Blob,
    /// An array of structs: 32-bit count, or a varint in flexible versions, where each struct ends
    /// with its tags.
    Structs(&'static [Field]),
    /// An array of plain values.
    List(&'static Kind),
    /// A nullable struct, preceded by a byte that is negative for null.
    Optional(&'static [Field]),
    /// The tagged fields that end a struct which cannot be null. Such a struct is listed field by
    /// field.
    Tags,
}

/// A field of a struct, and the versions that have it. Tagged fields are not listed: they are
/// skipped by size, and none in a supported request contains an array.
#[derive(Debug)]
pub struct Field {
    /// The first version, inclusive.
    pub from: i16,
    /// The last version, inclusive.
    pub to: i16,
    pub kind: Kind,
}

impl Field {
    pub const fn is_in(&self, version: i16) -> bool {
        self.from <= version && version <= self.to
    }
}

pub(super) const fn always(kind: Kind) -> Field {
    between(0, i16::MAX, kind)
}

/// A field since version `from`.
pub(super) const fn since(from: i16, kind: Kind) -> Field {
    between(from, i16::MAX, kind)
}

/// A field up to version `to`.
pub(super) const fn until(to: i16, kind: Kind) -> Field {
    between(0, to, kind)
}

/// A field of versions `from` to `to`.
pub(super) const fn between(from: i16, to: i16, kind: Kind) -> Field {
    Field { from, to, kind }
}
