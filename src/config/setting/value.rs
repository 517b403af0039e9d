//! Parsed values, formatted like Kafka's `ConfigDef.convertToString`.

use std::fmt;

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Boolean(bool),
    /// An integer, size or duration.
    Number(i64),
    Double(f64),
    /// A string, class name or password.
    Text(String),
    List(Vec<String>),
}

/// A value that is invalid for its setting. The messages match Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidValue {
    /// The value, or one of its entries, is invalid.
    #[error("Invalid value {value} for configuration {name}: {reason}")]
    Value {
        name: String,
        /// The value, redacted if it is sensitive.
        value: String,
        /// The violated constraint.
        reason: String,
    },
    /// A list has an empty entry, as in `a,,b` or `a,`.
    #[error("Configuration '{name}' values must not be empty.")]
    EmptyEntry { name: String },
    /// A list that needs an entry is empty.
    #[error("Configuration '{name}' must not be empty. Valid values include: any non-empty value")]
    EmptyList { name: String },
}

impl InvalidValue {
    pub(crate) fn new(name: &str, value: impl ToString, reason: impl Into<String>) -> Self {
        Self::Value { name: name.to_owned(), value: value.to_string(), reason: reason.into() }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boolean(flag) => flag.fmt(f),
            Self::Number(number) => number.fmt(f),
            Self::Double(number) => f.write_str(&java_double(*number)),
            Self::Text(text) => f.write_str(text),
            Self::List(list) => f.write_str(&list.join(",")),
        }
    }
}

/// Formats like Java's `Double.toString`: always with a decimal point, and in scientific notation
/// below 10^-3 and from 10^7.
fn java_double(number: f64) -> String {
    let magnitude = number.abs();
    if !number.is_finite() || magnitude == 0.0 || (1e-3..1e7).contains(&magnitude) {
        return match number {
            f64::INFINITY => "Infinity".to_owned(),
            f64::NEG_INFINITY => "-Infinity".to_owned(),
            other => format!("{other:?}"),
        };
    }
    let text = format!("{number:E}");
    match text.split_once('E') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        _ => text,
    }
}
