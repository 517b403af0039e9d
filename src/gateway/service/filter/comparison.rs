//! Compares a value of a record with one that the user wrote.

use std::borrow::Cow;
use std::cmp::Ordering;

use highwater_gateway_schema::{Decimal, comparable_json, parse_instant};
use serde::de::IgnoredAny;
use serde_json::Value;

use super::labels::{without_label, without_marks};

/// A longer object or array equals nothing, so that it is never parsed into a tree.
const TREE_BYTES_MAX: usize = 64 * 1024;

/// How much of a large value is copied at a time.
const WINDOW_BYTES: usize = 64 * 1024;

const EMPTY_STRING: &str = "\"\"";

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
        self.compare(json, string_in(json).as_deref())
    }

    /// Plain text is a string, unless both sides are numbers. JSON's notation excludes `007`.
    pub(super) fn accepts_plain(&self, bytes: &[u8]) -> bool {
        if self.operator == Operator::Contains {
            return contains_in_any_case(bytes, &self.text);
        }
        let text = str::from_utf8(bytes).map(Cow::Borrowed).unwrap_or_else(|_| {
            // A repair can triple the size, and only the start decides the comparison.
            String::from_utf8_lossy(&bytes[..bytes.len().min(self.written.len() + WINDOW_BYTES)])
        });
        if self.number.is_some() && is_json_number(&text) && is_json_number(&self.text) {
            return self.compare(&text, None);
        }
        self.compare(EMPTY_STRING, Some(&text))
    }

    /// `text` is the content of a string, for which `json` only has to be some string.
    fn compare(&self, json: &str, text: Option<&str>) -> bool {
        let order = || self.order(json, text);
        match self.operator {
            Operator::Identical => self.is_identical(json, text),
            Operator::Equal => self.equals(json, text),
            Operator::NotEqual => !self.equals(json, text),
            Operator::Less => order().is_some_and(Ordering::is_lt),
            Operator::AtMost => order().is_some_and(Ordering::is_le),
            Operator::Greater => order().is_some_and(Ordering::is_gt),
            Operator::AtLeast => order().is_some_and(Ordering::is_ge),
            Operator::Contains => {
                json != "null" && contains_in_any_case(text.unwrap_or(json).as_bytes(), &self.text)
            }
        }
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

/// The content of `json` if that is a string. It is copied only if it has escapes.
fn string_in(json: &str) -> Option<Cow<'_, str>> {
    let content = json.strip_prefix('"')?.strip_suffix('"')?;
    if content.contains('\\') {
        return serde_json::from_str::<String>(json).ok().map(Cow::Owned);
    }
    Some(content.into())
}

fn is_json_number(text: &str) -> bool {
    Decimal::parse(text).is_some() && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// `lowercase` is searched in overlapping windows, so that `bytes` is never copied whole.
fn contains_in_any_case(bytes: &[u8], lowercase: &str) -> bool {
    // A capital letter has at most three times the bytes of its small one.
    let overlap = 3 * lowercase.len();
    (0..=bytes.len()).step_by(WINDOW_BYTES).any(|start| {
        let window = &bytes[start..bytes.len().min(start + WINDOW_BYTES + overlap)];
        String::from_utf8_lossy(window).to_lowercase().contains(lowercase)
    })
}

#[test]
fn a_large_value_is_compared_as_a_whole() {
    let contains = Comparison::new(Operator::Contains, "grüße");
    for position in WINDOW_BYTES - 8..=WINDOW_BYTES {
        let bytes = [&vec![0xff; position], "GRÜßE".as_bytes(), &[0xff; WINDOW_BYTES]].concat();
        assert!(contains.accepts_plain(&bytes), "{position}");
    }
    let binary = [b"b".as_slice(), &[0xff; 3 * WINDOW_BYTES]].concat();
    assert!(!contains.accepts_plain(&binary));
    for (operator, expected) in
        [(Operator::Equal, false), (Operator::Greater, true), (Operator::AtMost, false)]
    {
        assert_eq!(Comparison::new(operator, "b").accepts_plain(&binary), expected, "{operator:?}");
    }
}
