//! The two forms of JSON for the records of Avro and Protobuf.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    /// Avro's JSON encoding, and Protobuf's JSON mapping.
    Standard,
    /// Decimals, dates and unions as people write them.
    Readable,
}

/// Precedes the label of an Avro union with [`Labels::Marked`].
pub const LABEL_MARK: char = '\0';

/// How the names of the branches of Avro's unions are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Labels {
    Plain,
    /// For a filter, which must tell a label from the name of a field.
    Marked,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Style {
    pub notation: Notation,
    pub labels: Labels,
}

impl From<Notation> for Style {
    fn from(notation: Notation) -> Self {
        Self { notation, labels: Labels::Plain }
    }
}
