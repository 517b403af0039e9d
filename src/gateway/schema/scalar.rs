//! The JSON of numbers and bytes, which all formats share, and the exact value of a number.

use std::cmp::Ordering;
use std::fmt::{self, Display};
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;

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

/// `digits` times ten to the power of `exponent`. Equal values are equal structs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decimal {
    pub(super) is_negative: bool,
    /// Without leading or trailing zeros, so empty for zero.
    pub(super) digits: String,
    pub(super) exponent: i64,
}

impl Decimal {
    /// Returns `None` for anything but a number with an exponent of 32 bits.
    pub fn parse(text: &str) -> Option<Self> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent: i32 = exponent.parse().ok()?;
        let unsigned = mantissa.strip_prefix('-').unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = [whole, fraction].concat();
        if all.is_empty() || !all.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let trailing_zeros = all.len() - all.trim_end_matches('0').len();
        Some(match all.trim_matches('0') {
            "" => Self { is_negative: false, digits: String::new(), exponent: 0 },
            digits => Self {
                is_negative: mantissa.starts_with('-'),
                digits: digits.to_owned(),
                exponent: i64::from(exponent) + trailing_zeros as i64 - fraction.len() as i64,
            },
        })
    }

    /// Returns `None` if the value has a fraction or does not fit.
    fn to_integer(&self) -> Option<i128> {
        let digits: i128 = if self.digits.is_empty() { 0 } else { self.digits.parse().ok()? };
        let magnitude = digits.checked_mul(10_i128.checked_pow(self.exponent.try_into().ok()?)?)?;
        Some(if self.is_negative { -magnitude } else { magnitude })
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Self) -> Ordering {
        let magnitude = |of: &Self| (!of.digits.is_empty(), of.digits.len() as i64 + of.exponent);
        let by_size = magnitude(self).cmp(&magnitude(other)).then(self.digits.cmp(&other.digits));
        let by_sign = other.is_negative.cmp(&self.is_negative);
        by_sign.then(if self.is_negative { by_size.reverse() } else { by_size })
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.is_negative { "-" } else { "" };
        write!(f, "{sign}{:0>1}e{}", self.digits, self.exponent)
    }
}
