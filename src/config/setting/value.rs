//! The value of a setting: parsed and validated like Kafka's `ConfigDef.parseType`, and formatted
//! like its `ConfigDef.convertToString`.

use std::collections::{BTreeMap, HashSet};
use std::fmt;

use super::valid::Valid;
use super::{Kind, Setting, units};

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
    #[error("Invalid value {value} for configuration {name}: {reason}")]
    Value {
        name: String,
        /// The value, redacted if it is sensitive.
        value: String,
        reason: String,
    },
    /// A list has an empty entry, as in `a,,b` or `a,`.
    #[error("Configuration '{name}' values must not be empty.")]
    EmptyEntry { name: String },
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

/// Removes white space and control characters, as Java's `String.trim` does. Every reader of a
/// stored value must use this, since validation does.
pub fn trim_value(text: &str) -> &str {
    text.trim_matches(|c: char| c <= ' ' || c.is_whitespace())
}

impl Setting {
    pub fn parse(&self, text: &str) -> Result<Value, InvalidValue> {
        let value = self.parse_kind(text)?;
        match self.valid.check(self.name, &value) {
            Ok(()) => Ok(value),
            Err(violation) => {
                let shown = violation.part.unwrap_or_else(|| in_message(&value));
                Err(self.invalid(&shown, violation.reason))
            }
        }
    }

    /// Returns the value that `overrides` give it. One that does not parse, such as one written by
    /// a newer version, is ignored.
    pub(crate) fn value_in(&self, overrides: &BTreeMap<String, String>) -> Option<Value> {
        self.parse(overrides.get(self.name)?).ok()
    }

    /// Returns the parsed default, or `None` if it is null. It ignores `highwater.defaults`.
    pub fn default_value(&self) -> Option<Value> {
        self.default.map(|text| self.parse(text).expect("a test parses every default"))
    }

    fn parse_kind(&self, text: &str) -> Result<Value, InvalidValue> {
        let trimmed = trim_value(text);
        let number = |parsed: Option<i64>| {
            parsed.map(Value::Number).ok_or_else(|| self.not_a_number(trimmed))
        };
        match self.kind {
            Kind::Boolean if trimmed.eq_ignore_ascii_case("true") => Ok(Value::Boolean(true)),
            Kind::Boolean if trimmed.eq_ignore_ascii_case("false") => Ok(Value::Boolean(false)),
            Kind::Boolean => {
                Err(self.invalid(trimmed, "Expected value to be either true or false".to_owned()))
            }
            Kind::String | Kind::Class | Kind::Password => Ok(Value::Text(trimmed.to_owned())),
            Kind::Short => number(trimmed.parse::<i16>().ok().map(i64::from)),
            Kind::Int => number(trimmed.parse::<i32>().ok().map(i64::from)),
            Kind::Long => number(trimmed.parse::<i64>().ok()),
            Kind::Double => {
                trimmed.parse().map(Value::Double).map_err(|_| self.not_a_number(trimmed))
            }
            Kind::List => self.parse_list(trimmed),
            Kind::Bytes => self.parse_suffixed(trimmed, units::parse_bytes(trimmed)),
            Kind::Millis => self.parse_suffixed(trimmed, units::parse_millis(trimmed)),
        }
    }

    /// Duplicates are dropped, as in Kafka. An empty entry is an error, except in lists that must
    /// not be empty. There it is skipped, because Testcontainers for .NET leaves a trailing comma
    /// in the advertised listeners.
    fn parse_list(&self, text: &str) -> Result<Value, InvalidValue> {
        let needs_one = self.valid == Valid::NonEmptyList;
        let mut list: Vec<String> = Vec::new();
        let mut seen = HashSet::new();
        for part in text.split(',').map(trim_value) {
            if part.is_empty() && (needs_one || text.is_empty()) {
                continue;
            }
            if part.is_empty() {
                return Err(InvalidValue::EmptyEntry { name: self.name.to_owned() });
            }
            if seen.insert(part) {
                list.push(part.to_owned());
            }
        }
        if list.is_empty() && needs_one {
            return Err(InvalidValue::EmptyList { name: self.name.to_owned() });
        }
        Ok(Value::List(list))
    }

    fn parse_suffixed(
        &self,
        text: &str,
        parsed: Result<i64, String>,
    ) -> Result<Value, InvalidValue> {
        parsed.map(Value::Number).map_err(|reason| self.invalid(text, reason))
    }

    fn not_a_number(&self, text: &str) -> InvalidValue {
        self.invalid(text, format!("Not a number of type {}", self.kind.kafka_name()))
    }

    pub(crate) fn invalid(&self, value: &str, reason: String) -> InvalidValue {
        let value = if self.is_sensitive() { "[hidden]" } else { value };
        InvalidValue::new(self.name, value, reason)
    }
}

/// Formats a value for an error message. Lists are in brackets, as Java prints them.
fn in_message(value: &Value) -> String {
    match value {
        Value::List(list) => format!("[{}]", list.join(", ")),
        other => other.to_string(),
    }
}
