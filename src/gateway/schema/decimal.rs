//! The exact value of a number in JSON's notation.

use std::cmp::Ordering;
use std::fmt;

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
    pub(super) fn to_integer(&self) -> Option<i128> {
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
