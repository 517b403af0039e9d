//! The JSON of numbers and bytes, which all formats share.

use std::fmt::Display;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;

use super::decimal::Decimal;
use super::document::Json;
use super::error::InvalidRecord;

/// Accepts any notation of a whole number, such as `1.0` and `1e+16`.
pub(super) fn integer<T: FromStr + TryFrom<i128>>(
    digits: &str,
    type_name: impl Display,
) -> Result<T, InvalidRecord> {
    let other_notation = || Decimal::parse(digits)?.to_integer()?.try_into().ok();
    let number = digits.parse().ok().or_else(other_notation);
    number.ok_or_else(|| InvalidRecord::expected(type_name, digits))
}

pub(super) fn float<T: FromStr + Into<f64> + Copy>(
    json: &Json<'_>,
    type_name: &str,
) -> Result<T, InvalidRecord> {
    let value = match json {
        Json::Number(digits) => digits.parse().ok().filter(|&value: &T| value.into().is_finite()),
        Json::String(name) if ["NaN", "Infinity", "-Infinity"].contains(&name.as_ref()) => {
            name.parse().ok()
        }
        _ => return Err(InvalidRecord::expected(type_name, json.kind())),
    };
    value.ok_or_else(|| InvalidRecord::expected(type_name, json))
}

/// JSON has no infinity or NaN, so those become strings.
pub(super) fn show_float(value: impl Serialize + Into<f64> + Copy) -> String {
    match value.into() {
        f64::INFINITY => quote("Infinity"),
        f64::NEG_INFINITY => quote("-Infinity"),
        double if double.is_nan() => quote("NaN"),
        _ => serde_json::to_string(&value).expect("a number is JSON"),
    }
}

pub(super) fn base64(json: &Json<'_>) -> Result<Vec<u8>, InvalidRecord> {
    let bytes = json.as_str().and_then(|text| STANDARD.decode(text).ok());
    bytes.ok_or_else(|| InvalidRecord::expected("bytes in base64", json))
}

pub(super) fn show_base64(bytes: &[u8]) -> String {
    format!("\"{}\"", STANDARD.encode(bytes))
}

pub(super) fn quote(text: &str) -> String {
    serde_json::to_string(text).expect("a string is JSON")
}
