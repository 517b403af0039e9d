//! The notation for layouts: Kafka's message definitions, reduced to names and to what determines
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
    /// Kafka's name in snake case. Every name of a topic is `topic`, and every id of a group or a
    /// transaction is `group_id` or `transactional_id`.
    pub name: &'static str,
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

/// The layout of the responses of an API.
#[derive(Debug)]
pub(crate) struct Response {
    pub(super) key: i16,
    /// A mirror gets it from its source, so the client checks it before decoding it.
    pub(super) is_guarded: bool,
    pub(super) fields: &'static [Field],
}

pub(crate) const fn always(name: &'static str, kind: Kind) -> Field {
    between(0, i16::MAX, name, kind)
}

pub(super) const fn since(from: i16, name: &'static str, kind: Kind) -> Field {
    between(from, i16::MAX, name, kind)
}

pub(super) const fn until(to: i16, name: &'static str, kind: Kind) -> Field {
    between(0, to, name, kind)
}

pub(super) const fn between(from: i16, to: i16, name: &'static str, kind: Kind) -> Field {
    Field { name, from, to, kind }
}
