//! Compares a value of a record with one that the user wrote.

use std::cmp::Ordering;

use highwater_gateway_schema::Decimal;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use serde_json::Value;

/// A longer object or array equals nothing, so that it is never parsed into a tree.
const TREE_BYTES_MAX: usize = 64 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    /// The parameter `equals`, for which a time is only text.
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
    instant: Option<Timestamp>,
    /// The text, and the JSON value that it spells.
    values: Vec<Value>,
}

impl Comparison {
    pub(super) fn new(operator: Operator, written: &str) -> Self {
        let spelled = serde_json::from_str::<Value>(written).ok();
        let text = spelled.as_ref().and_then(Value::as_str).unwrap_or(written);
        let is_numeric = operator != Operator::Identical || spelled.is_some();
        Self {
            operator,
            text: if operator == Operator::Contains { text.to_lowercase() } else { text.into() },
            number: Decimal::parse(written.trim()).filter(|_| is_numeric),
            instant: instant(text).filter(|_| operator != Operator::Identical),
            values: spelled.iter().cloned().chain([Value::from(written)]).collect(),
        }
    }

    /// `json` is valid.
    pub(super) fn accepts(&self, json: &str) -> bool {
        let text =
            json.starts_with('"').then(|| serde_json::from_str::<String>(json).ok()).flatten();
        let order = || self.order(json, text.as_deref());
        match self.operator {
            Operator::Identical | Operator::Equal => self.equals(json, text.as_deref()),
            Operator::NotEqual => !self.equals(json, text.as_deref()),
            Operator::Less => order().is_some_and(Ordering::is_lt),
            Operator::AtMost => order().is_some_and(Ordering::is_le),
            Operator::Greater => order().is_some_and(Ordering::is_gt),
            Operator::AtLeast => order().is_some_and(Ordering::is_ge),
            Operator::Contains => {
                text.as_deref().unwrap_or(json).to_lowercase().contains(&self.text)
            }
        }
    }

    /// A string equals a number only if it has the same text, because `007` may be a name.
    fn equals(&self, json: &str, text: Option<&str>) -> bool {
        if let Some(number) = Decimal::parse(json) {
            return self.number == Some(number);
        }
        self.instant.is_some() && self.instant == text.and_then(instant)
            || json.len() <= TREE_BYTES_MAX
                && serde_json::from_str(json).is_ok_and(|value| self.values.contains(&value))
    }

    /// A number is compared only with numbers, also in quotes, and a time only with times.
    fn order(&self, json: &str, text: Option<&str>) -> Option<Ordering> {
        match (&self.number, &self.instant) {
            (Some(number), _) => Some(Decimal::parse(text.unwrap_or(json))?.cmp(number)),
            (None, Some(wanted)) => Some(instant(text?)?.cmp(wanted)),
            (None, None) => Some(text?.cmp(&self.text)),
        }
    }
}

/// A time without an offset is in UTC, and a date is its midnight.
fn instant(text: &str) -> Option<Timestamp> {
    let civil = || Offset::UTC.to_timestamp(text.parse::<DateTime>().ok()?).ok();
    text.contains('-').then(|| text.parse().ok().or_else(civil))?
}
