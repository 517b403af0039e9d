//! Decimals as Java's `BigDecimal` has them: an unscaled integer, stored big-endian in two's
//! complement, and the number of its digits that follow the decimal point.

use num_bigint::{BigInt, Sign};

use crate::decimal::Decimal;
use crate::document::Json;
use crate::error::InvalidRecord;

/// Conversion takes quadratic time. PostgreSQL's largest declared precision is 1,000 digits.
pub(crate) const BYTES_MAX: usize = 512;
const DIGITS_MAX: i64 = 1200;

/// What a schema demands of a decimal.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Bounds {
    /// Without one, the notation decides: 1.50 has the scale 2.
    pub(crate) scale: Option<i32>,
    pub(crate) precision: Option<usize>,
}

impl Bounds {
    /// From the parameters of Kafka Connect's decimal.
    pub(crate) fn of_connect(parameters: &Json<'_>) -> Option<Self> {
        let parameter = |name| parameters.get(name)?.as_str();
        Some(Self {
            scale: Some(parameter("scale")?.parse().ok()?),
            precision: parameter("connect.decimal.precision").and_then(|text| text.parse().ok()),
        })
    }
}

pub(crate) struct Scaled {
    /// In as few bytes as possible.
    pub(crate) unscaled: Vec<u8>,
    pub(crate) scale: i32,
    /// The number of digits of the unscaled integer.
    pub(crate) precision: usize,
}

/// Returns a JSON number from which [`parse`] gets the same scale.
pub(crate) fn show(unscaled: &[u8], scale: i32) -> Result<String, InvalidRecord> {
    if unscaled.len() > BYTES_MAX {
        let expected = format!("a decimal of at most {BYTES_MAX} bytes");
        return Err(InvalidRecord::expected(expected, unscaled.len()));
    }
    let number = BigInt::from_signed_bytes_be(unscaled);
    if scale == 0 {
        return Ok(number.to_string());
    }
    if !(0..=DIGITS_MAX).contains(&scale.into()) {
        return Ok(format!("{number}e{}", -i64::from(scale)));
    }
    let places = scale.unsigned_abs() as usize;
    let sign = if number.sign() == Sign::Minus { "-" } else { "" };
    let digits = format!("{:0>width$}", number.magnitude().to_string(), width = places + 1);
    let (whole, fraction) = digits.split_at(digits.len() - places);
    Ok(format!("{sign}{whole}.{fraction}"))
}

/// Accepts a number, also in quotes. Nothing is rounded.
pub(crate) fn parse(json: &Json<'_>, bounds: Bounds) -> Result<Scaled, InvalidRecord> {
    let expected = |what: &str| InvalidRecord::expected(format_args!("a decimal {what}"), json);
    let text = json.as_number_or_str().unwrap_or_default();
    let scale = bounds.scale.or_else(|| written_scale(text));
    let (decimal, scale) =
        Decimal::parse(text).zip(scale).ok_or_else(|| expected("such as 19.99"))?;
    let zeros = if decimal.digits.is_empty() { 1 } else { decimal.exponent + i64::from(scale) };
    let zeros = usize::try_from(zeros)
        .map_err(|_| expected(&format!("with at most {scale} digits after the point")))?;
    let precision = decimal.digits.len() + zeros;
    let precision_max = bounds.precision.unwrap_or(usize::MAX).min(DIGITS_MAX as usize);
    if precision > precision_max {
        return Err(expected(&format!("of at most {precision_max} digits with the scale {scale}")));
    }
    let sign = if decimal.is_negative { "-" } else { "" };
    let digits = format!("{sign}{}{}", decimal.digits, "0".repeat(zeros));
    let number: BigInt = digits.parse().expect("a sign and at least one digit");
    Ok(Scaled { unscaled: number.to_signed_bytes_be(), scale, precision })
}

fn written_scale(text: &str) -> Option<i32> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let places = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    i32::try_from(places).ok()?.checked_sub(exponent.parse().ok()?)
}

impl Scaled {
    /// Extends the sign to `size` bytes. Returns `None` if the value needs more.
    pub(crate) fn padded(&self, size: usize) -> Option<Vec<u8>> {
        let sign = if self.unscaled[0] < 0x80 { 0 } else { 0xff };
        let mut bytes = vec![sign; size.checked_sub(self.unscaled.len())?];
        bytes.extend(&self.unscaled);
        Some(bytes)
    }
}
