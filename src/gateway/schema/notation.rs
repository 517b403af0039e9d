//! The two forms of JSON for the records of Avro and Protobuf.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    /// Avro's JSON encoding, and Protobuf's JSON mapping.
    Standard,
    /// Decimals, dates and unions as people write them.
    Readable,
}
