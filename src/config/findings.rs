//! The errors, notes and warnings that loading a configuration can produce.

use std::fmt;

use super::layers::Origin;

/// A remark about a configured setting that may not have the expected effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    Unknown {
        key: String,
        origin: Origin,
        similar: Option<&'static str>,
    },
    /// The key appears more than once in the file; the last value is used.
    Twice {
        key: String,
        /// The line whose value is used.
        origin: Origin,
    },
    /// These settings are valid, but their features are not supported yet.
    Later(Vec<String>),
    /// These settings are ignored, because they do not apply to Highwater.
    NotHere(Vec<String>),
}

impl Note {
    /// Returns true if the note probably indicates a mistake.
    pub fn is_warning(&self) -> bool {
        match self {
            Self::Unknown { .. } | Self::Twice { .. } => true,
            Self::Later(_) | Self::NotHere(_) => false,
        }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown { key, origin, similar: Some(similar) } => {
                let key = key.escape_debug();
                write!(f, "{origin}: unknown setting {key}; did you mean {similar}?")
            }
            Self::Unknown { key, origin, similar: None } => {
                write!(f, "{origin}: unknown setting {}", key.escape_debug())
            }
            Self::Twice { key, origin } => {
                let key = key.escape_debug();
                write!(f, "{origin}: {key} is set more than once; using this value")
            }
            Self::Later(keys) => {
                write!(f, "settings not supported yet: {}", keys.join(", "))
            }
            Self::NotHere(keys) => {
                write!(f, "ignoring settings that do not apply to Highwater: {}", keys.join(", "))
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Where the value was set; `None` for a default.
    pub origin: Option<Origin>,
    pub key: String,
    pub reason: String,
    /// The accepted values; empty if `reason` already describes them.
    pub accepted: String,
}

impl Problem {
    /// For a `reason` that already describes the accepted values.
    pub(super) fn new(origin: Option<Origin>, key: &str, reason: String) -> Self {
        Self { origin, key: key.to_owned(), reason, accepted: String::new() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(origin) = &self.origin {
            write!(f, "{origin}: ")?;
        }
        write!(f, "{}: {}", self.key.escape_debug(), self.reason)?;
        if self.accepted.is_empty() {
            return Ok(());
        }
        write!(f, " (accepted: {})", self.accepted)
    }
}

/// The errors, notes and warnings collected while loading a configuration.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) problems: Vec<Problem>,
    pub(super) notes: Vec<Note>,
    pub(super) warnings: Vec<String>,
}

impl Findings {
    pub(super) fn reject(&mut self, origin: Origin, key: &str, reason: String) {
        self.problems.push(Problem::new(Some(origin), key, reason));
    }

    /// `text` continues a sentence that begins with the key.
    pub(super) fn warn(&mut self, origin: &Origin, key: &str, text: &str) {
        self.warnings.push(format!("{origin}: {} {text}", key.escape_debug()));
    }
}

/// A value that parses but is invalid in context, for example together with other settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Conflict {
    pub(super) key: &'static str,
    pub(super) reason: String,
}

impl Conflict {
    pub(super) fn new(key: &'static str, reason: impl Into<String>) -> Self {
        Self { key, reason: reason.into() }
    }
}
