//! The values that a schema compares records with, with every digit of their numbers. The tree of
//! a schema has only a double for a number that is not an integer of 64 bits.

use std::cmp::Ordering;
use std::collections::HashMap;

use serde_json::Value;

use super::super::decimal::Decimal;
use super::super::document::Json;

/// The keywords whose value is compared with that of a record.
pub(super) const KEYWORDS: [&str; 6] =
    ["const", "enum", "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"];

/// The text of each double in some documents, by its address. The documents must outlive it.
#[derive(Default)]
pub(super) struct Digits(HashMap<*const Value, Box<str>>);

impl Digits {
    /// `document` and `written` are the trees of the same text.
    pub(super) fn add(&mut self, document: &Value, written: &Json<'_>) {
        match (document, written) {
            (Value::Number(number), Json::Number(digits)) if number.is_f64() => {
                self.0.insert(document, digits.as_ref().into());
            }
            (Value::Array(items), Json::Array(written)) => {
                items.iter().zip(written).for_each(|(item, written)| self.add(item, written));
            }
            (Value::Object(members), Json::Object(written)) => {
                for (key, written) in written {
                    members.get(&**key).into_iter().for_each(|member| self.add(member, written));
                }
            }
            _ => {}
        }
    }

    /// Copies a part of a document.
    pub(super) fn literal(&self, value: &Value) -> Json<'static> {
        match value {
            Value::Null => Json::Null,
            Value::Bool(value) => Json::Bool(*value),
            Value::Number(number) => {
                let digits = self.0.get(&std::ptr::from_ref(value));
                Json::Number(digits.map_or_else(|| number.to_string(), ToString::to_string).into())
            }
            Value::String(text) => Json::String(text.clone().into()),
            Value::Array(items) => {
                Json::Array(items.iter().map(|item| self.literal(item)).collect())
            }
            Value::Object(members) => {
                let member = |(key, value): (&String, _)| (key.clone().into(), self.literal(value));
                Json::Object(members.iter().map(member).collect())
            }
        }
    }
}

/// The size of the numbers in a literal, in units of about 16 bytes.
pub(super) fn digit_weight(literal: &Json<'_>) -> usize {
    match literal {
        Json::Number(digits) => digits.len() / 16,
        Json::Array(items) => items.iter().map(digit_weight).sum(),
        Json::Object(members) => members.iter().map(|(_, value)| digit_weight(value)).sum(),
        Json::Null | Json::Bool(_) | Json::String(_) => 0,
    }
}

/// Compares the mathematical values of two numbers in JSON's notation.
pub(super) fn compare(first: &str, second: &str) -> Option<Ordering> {
    if let (Ok(first), Ok(second)) = (first.parse::<i64>(), second.parse::<i64>()) {
        return Some(first.cmp(&second));
    }
    Some(decimal(first)?.cmp(&decimal(second)?))
}

/// An exponent beyond 32 bits counts as the nearest one within them.
fn decimal(digits: &str) -> Option<Decimal> {
    Decimal::parse(digits).or_else(|| {
        let (mantissa, exponent) = digits.split_once(['e', 'E'])?;
        let exponent = if exponent.starts_with('-') { i32::MIN } else { i32::MAX };
        Decimal::parse(&format!("{mantissa}e{exponent}"))
    })
}
