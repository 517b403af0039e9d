//! Why a schema or a record was refused. The caller must act on both, so each is only a message.

use std::fmt::Display;

use super::limits::Exceeded;

/// Messages quote their input, which can be large.
const MESSAGE_BYTES_MAX: usize = 1024;

/// A schema that is malformed, refers to something unknown, or exceeds a limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSchema(String);

impl InvalidSchema {
    pub(super) fn new(cause: impl Display) -> Self {
        InvalidSchema(abbreviate(&cause.to_string()))
    }

    /// Adds the enclosing `kind` of element, such as a field or a reference.
    pub(super) fn within(self, kind: &str, name: &str) -> Self {
        Self::new(format_args!("{kind} '{name}': {self}"))
    }
}

impl From<Exceeded> for InvalidSchema {
    fn from(limit: Exceeded) -> Self {
        Self::new(limit)
    }
}

/// A record that does not match its schema, or exceeds a limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{cause}{}{pointer}", if pointer.is_empty() { "" } else { " at " })]
pub struct InvalidRecord {
    cause: String,
    /// A JSON pointer into the record.
    pointer: String,
}

impl InvalidRecord {
    pub(super) fn new(cause: impl Display) -> Self {
        InvalidRecord { cause: abbreviate(&cause.to_string()), pointer: String::new() }
    }

    pub(super) fn expected(expected: impl Display, found: impl Display) -> Self {
        Self::new(format_args!("expected {expected}, found {found}"))
    }

    /// Adds the key or index under which the enclosing value holds the invalid one.
    pub(super) fn within(self, key: impl Display) -> Self {
        InvalidRecord { pointer: abbreviate(&format!("/{key}{}", self.pointer)), ..self }
    }
}

impl From<Exceeded> for InvalidRecord {
    fn from(limit: Exceeded) -> Self {
        Self::new(limit)
    }
}

/// Omits the middle of a long text.
pub(super) fn abbreviate(text: &str) -> String {
    if text.len() <= MESSAGE_BYTES_MAX {
        return text.to_owned();
    }
    let head = text.floor_char_boundary(MESSAGE_BYTES_MAX / 2);
    let tail = text.ceil_char_boundary(text.len() - MESSAGE_BYTES_MAX / 2);
    format!("{}...{}", &text[..head], &text[tail..])
}
