//! Compares a value of a record with one that the user wrote.

use std::cmp::Ordering;

use highwater_gateway_schema::{Decimal, comparable_json, parse_instant};
use serde::de::IgnoredAny;
use serde_json::Value;

use super::labels::{without_label, without_marks};

/// A longer object or array equals nothing, so that it is never parsed into a tree.
const TREE_BYTES_MAX: usize = 64 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    /// The parameter `equals`: it compares times as text.
    Identical,
    Equal,
    NotEqual,
    Less,
    AtMost,
    Greater,
    AtLeast,
    Contains,
}

/// An operator with its right side, in each of its meanings.
#[derive(Clone, Debug)]
pub(super) struct Comparison {
    operator: Operator,
    /// Without quotes; for [`Operator::Contains`] in lower case.
    text: String,
    /// Unless it was in quotes.
    number: Option<Decimal>,
    instant: Option<i128>,
    written: String,
    /// The JSON value that it spells, as [`comparable_json`] returns it.
    value: Option<String>,
}

impl Comparison {
    pub(super) fn new(operator: Operator, written: &str) -> Self {
        let spelled = serde_json::from_str::<Value>(written).ok();
        let text = spelled.as_ref().and_then(Value::as_str).unwrap_or(written);
        Self {
            operator,
            text: if operator == Operator::Contains { text.to_lowercase() } else { text.into() },
            number: Decimal::parse(written),
            instant: parse_instant(text),
            written: written.to_owned(),
            value: comparable_json(written),
        }
    }

    /// Whether it orders by text that looks like a mistyped number or time. Times of day have the
    /// order of their text.
    pub(super) fn is_doubtful(&self) -> bool {
        use Operator::{AtLeast, AtMost, Greater, Less};
        matches!(self.operator, Less | AtMost | Greater | AtLeast)
            && self.number.is_none()
            && self.instant.is_none()
            && !matches!(self.text.as_bytes(), [_, _, b':', _, _, ..])
            && !self.text.starts_with(char::is_alphabetic)
            && self.text.contains(|c: char| c.is_ascii_digit() || "+-".contains(c))
    }

    /// `json` is valid.
    pub(super) fn accepts(&self, json: &str) -> bool {
        let json = if self.operator == Operator::Identical { json } else { without_label(json) };
        let json = &*without_marks(json);
        let text =
            json.starts_with('"').then(|| serde_json::from_str::<String>(json).ok()).flatten();
        let order = || self.order(json, text.as_deref());
        match self.operator {
            Operator::Identical => self.is_identical(json, text.as_deref()),
            Operator::Equal => self.equals(json, text.as_deref()),
            Operator::NotEqual => !self.equals(json, text.as_deref()),
            Operator::Less => order().is_some_and(Ordering::is_lt),
            Operator::AtMost => order().is_some_and(Ordering::is_le),
            Operator::Greater => order().is_some_and(Ordering::is_gt),
            Operator::AtLeast => order().is_some_and(Ordering::is_ge),
            Operator::Contains => {
                json != "null"
                    && text.as_deref().unwrap_or(json).to_lowercase().contains(&self.text)
            }
        }
    }

    /// Plain text is a string, unless both sides are numbers. JSON's notation excludes `007`.
    pub(super) fn accepts_plain(&self, text: &str) -> bool {
        let is_number = |side: &str| {
            Decimal::parse(side).is_some() && serde_json::from_str::<IgnoredAny>(side).is_ok()
        };
        if self.number.is_some() && is_number(text) && is_number(&self.text) {
            return self.accepts(text);
        }
        self.accepts(&Value::from(text).to_string())
    }

    /// A string equals a number only if it has the same text, because `007` may be a name.
    fn equals(&self, json: &str, text: Option<&str>) -> bool {
        if let Some(number) = Decimal::parse(json) {
            return self.number == Some(number);
        }
        self.instant.is_some() && self.instant == text.and_then(parse_instant)
            || self.is_identical(json, text)
    }

    /// Whether `json` is the string that was written, or the value that this spells.
    fn is_identical(&self, json: &str, text: Option<&str>) -> bool {
        if let Some(text) = text {
            return text == self.text || text == self.written;
        }
        if let (Some(wanted), Some(stored)) = (&self.number, Decimal::parse(json)) {
            return self.value.is_some() && *wanted == stored;
        }
        self.value.is_some() && json.len() <= TREE_BYTES_MAX && comparable_json(json) == self.value
    }

    /// A number is compared only with numbers, also in quotes, and a time only with times.
    fn order(&self, json: &str, text: Option<&str>) -> Option<Ordering> {
        match (&self.number, &self.instant) {
            (Some(number), _) => Some(Decimal::parse(text.unwrap_or(json))?.cmp(number)),
            (None, Some(wanted)) => Some(parse_instant(text?)?.cmp(wanted)),
            (None, None) => Some(text?.cmp(&self.text)),
        }
    }
}
