//! Values that a format stores as integers or bytes, in the notation that people know.
//!
//! Decimals are as Java's `BigDecimal` has them: an unscaled integer, stored big-endian in two's
//! complement, and the number of its digits that follow the decimal point.
//!
//! Dates and times are in ISO 8601. A count beyond the calendar is shown with its unit, as `-1 ms`.

use jiff::civil::{self, DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::{SignedDuration, Timestamp};
use num_bigint::{BigInt, Sign};

use super::document::Json;
use super::error::InvalidRecord;
use crate::scalar::Decimal;

pub(super) const CONNECT_DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
pub(super) const DEBEZIUM_UUID: &str = "io.debezium.data.Uuid";
pub(super) const ZONED_TIMESTAMP: &str = "io.debezium.time.ZonedTimestamp";
/// The name of Debezium's decimal whose scale is part of each value.
pub(super) const VARIABLE_SCALE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";
pub(super) const EXAMPLE_UUID: &str = "123e4567-e89b-42d3-a456-426614174000";

/// Conversion takes quadratic time. PostgreSQL's largest declared precision is 1,000 digits.
pub(crate) const UNSCALED_BYTES_MAX: usize = 512;
const DIGITS_MAX: i64 = 1200;

/// Everything is computed in civil time, because jiff's timestamps end before 9999-12-31.
const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
const DAY_NANOS: i128 = 86_400_000_000_000;

/// Returns JSON.
pub(super) fn show_uuid(bytes: [u8; 16]) -> String {
    format!("\"{}\"", uuid::Uuid::from_bytes(bytes))
}

/// Accepts only the form with hyphens.
pub(super) fn parse_uuid(text: &str) -> Option<[u8; 16]> {
    text.parse::<uuid::fmt::Hyphenated>().ok().map(|uuid| uuid.into_uuid().into_bytes())
}

pub(super) fn uuid(json: &Json<'_>) -> Result<[u8; 16], InvalidRecord> {
    let expected = || InvalidRecord::expected(format_args!("a UUID such as {EXAMPLE_UUID}"), json);
    json.as_str().and_then(parse_uuid).ok_or_else(expected)
}

/// Debezium stores it as text, which may also be `infinity` or `-infinity`, or have a year at the
/// edge of our calendar or beyond it.
pub(super) fn check_zoned_timestamp(json: &Json<'_>) -> Result<(), InvalidRecord> {
    if matches!(json.as_str(), Some("infinity" | "-infinity")) {
        return Ok(());
    }
    let text = json.as_str().unwrap_or_default();
    let year_end = text.match_indices('-').map(|(at, _)| at).find(|at| *at > 0);
    let (year, rest) = text.split_at(year_end.unwrap_or(0));
    // The calendar repeats every 400 years.
    let equivalent = year.parse::<i32>().ok().filter(|year| !(0..9999).contains(year));
    let equivalent = equivalent
        .map(|year| Json::String(format!("{}{rest}", 2000 + year.rem_euclid(400)).into()));
    let parse = |json| Temporal::Instant(Unit::Nano).parse_civil(json).map(drop);
    parse(json).or_else(|error| equivalent.as_ref().and_then(|json| parse(json).ok()).ok_or(error))
}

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

/// Returns a JSON number from which [`parse_decimal`] gets the same scale.
pub(crate) fn show_decimal(unscaled: &[u8], scale: i32) -> Result<String, InvalidRecord> {
    if unscaled.len() > UNSCALED_BYTES_MAX {
        let expected = format!("a decimal of at most {UNSCALED_BYTES_MAX} bytes");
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
pub(crate) fn parse_decimal(json: &Json<'_>, bounds: Bounds) -> Result<Scaled, InvalidRecord> {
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

/// What an integer counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Temporal {
    /// Days since 1970.
    Date,
    /// Since midnight.
    Time(Unit),
    /// Since 1970 in UTC.
    Instant(Unit),
    /// Since 1970 in a time zone that is not recorded.
    Local(Unit),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Milli,
    Micro,
    Nano,
}

impl Temporal {
    /// The meaning of a schema name of Kafka Connect or Debezium.
    pub(crate) fn of_connect(name: &str) -> Option<Self> {
        Some(match name {
            "org.apache.kafka.connect.data.Date" | "io.debezium.time.Date" => Self::Date,
            "org.apache.kafka.connect.data.Time" | "io.debezium.time.Time" => {
                Self::Time(Unit::Milli)
            }
            "org.apache.kafka.connect.data.Timestamp" => Self::Instant(Unit::Milli),
            "io.debezium.time.MicroTime" => Self::Time(Unit::Micro),
            "io.debezium.time.NanoTime" => Self::Time(Unit::Nano),
            "io.debezium.time.Timestamp" => Self::Local(Unit::Milli),
            "io.debezium.time.MicroTimestamp" => Self::Local(Unit::Micro),
            "io.debezium.time.NanoTimestamp" => Self::Local(Unit::Nano),
            _ => return None,
        })
    }

    /// Whether the count is stored in 32 bits.
    pub(crate) fn is_narrow(self) -> bool {
        matches!(self, Self::Date | Self::Time(Unit::Milli))
    }

    /// The count for a moment, in UTC.
    pub(crate) fn at(self, now: Timestamp) -> i64 {
        let nanos = i128::from(now.as_second()) * 1_000_000_000;
        let nanos = if let Self::Time(_) = self { nanos.rem_euclid(DAY_NANOS) } else { nanos };
        (nanos / self.unit().0).try_into().unwrap_or_default()
    }

    pub(crate) fn show(self, count: i64) -> String {
        let (unit_nanos, unit) = self.unit();
        self.show_nanos(i128::from(count) * unit_nanos).unwrap_or_else(|| format!("{count} {unit}"))
    }

    /// Returns `None` beyond the years -9999 to 9999, or beyond one day.
    pub(crate) fn show_nanos(self, nanos: i128) -> Option<String> {
        let seconds = (nanos / 1_000_000_000).try_into().ok()?;
        let civil =
            EPOCH.checked_add(SignedDuration::new(seconds, (nanos % 1_000_000_000) as i32)).ok()?;
        match self {
            Self::Date => Some(civil.date().to_string()),
            Self::Time(_) => (0..DAY_NANOS).contains(&nanos).then(|| civil.time().to_string()),
            Self::Instant(_) => Some(format!("{civil}Z")),
            Self::Local(_) => Some(civil.to_string()),
        }
    }

    /// A bare number is refused, because it does not tell its unit.
    pub(crate) fn parse(self, json: &Json<'_>) -> Result<i64, InvalidRecord> {
        let (unit_nanos, unit) = self.unit();
        if let Json::Number(_) = json {
            let forms =
                format!(r#"{}, or a count with its unit, as "1 {unit}""#, self.description());
            return Err(InvalidRecord::expected(forms, json));
        }
        let counted = json.as_str().and_then(|text| text.strip_suffix(unit)?.strip_suffix(' '));
        let count = match counted {
            Some(digits) => digits.parse().ok(),
            None => {
                let nanos = nanos_of(self.parse_civil(json)?);
                if nanos % unit_nanos != 0 {
                    return Err(InvalidRecord::expected(format_args!("whole {unit}"), json));
                }
                i64::try_from(nanos / unit_nanos).ok()
            }
        };
        let count = count.filter(|count| !self.is_narrow() || i32::try_from(*count).is_ok());
        count.ok_or_else(|| InvalidRecord::expected("a value within the type's range", json))
    }

    /// Returns an instant in UTC, and a time of day on the first day of 1970. jiff drops the parts
    /// of a text that a type lacks, and leap seconds, so those are refused first.
    pub(crate) fn parse_civil(self, json: &Json<'_>) -> Result<DateTime, InvalidRecord> {
        let text = json.as_str().filter(|text| !text.contains(":60")).unwrap_or_default();
        let is_time =
            text.contains(':') && text.chars().all(|c| c.is_ascii_digit() || ":.".contains(c));
        let has_its_parts = |pieces: &Pieces<'_>| match self {
            Self::Instant(_) => pieces.offset().is_some(),
            Self::Local(_) => pieces.offset().is_none(),
            Self::Date | Self::Time(_) => pieces.time().is_none(),
        };
        let civil = match self {
            Self::Time(_) if is_time => text.parse::<Time>().ok().map(|time| time.on(1970, 1, 1)),
            Self::Time(_) => None,
            _ => Pieces::parse(text).ok().filter(has_its_parts).and_then(|pieces| in_utc(&pieces)),
        };
        civil.ok_or_else(|| InvalidRecord::expected(self.description(), json))
    }

    /// The length of the unit in nanoseconds, and its symbol.
    fn unit(self) -> (i128, &'static str) {
        match self {
            Self::Date => (DAY_NANOS, "days"),
            Self::Time(unit) | Self::Instant(unit) | Self::Local(unit) => match unit {
                Unit::Milli => (1_000_000, "ms"),
                Unit::Micro => (1000, "us"),
                Unit::Nano => (1, "ns"),
            },
        }
    }

    fn description(self) -> &'static str {
        match self {
            Self::Date => r#"a date such as "2026-12-28""#,
            Self::Time(_) => r#"a time of day such as "14:30:00""#,
            Self::Instant(_) => r#"a timestamp with an offset, such as "2026-12-28T14:30:00Z""#,
            Self::Local(_) => r#"a timestamp without an offset, such as "2026-12-28T14:30:00""#,
        }
    }
}

/// The nanoseconds since 1970 of a date, or of a timestamp that is in UTC unless it has an offset.
pub fn parse_instant(text: &str) -> Option<i128> {
    // Eight digits would be a date too.
    let pieces = text.contains('-').then(|| Pieces::parse(text))?.ok()?;
    in_utc(&pieces).map(nanos_of)
}

pub(super) fn nanos_of(civil: DateTime) -> i128 {
    civil.duration_since(EPOCH).as_nanos()
}

/// Returns `None` for a time zone's name without an offset.
fn in_utc(pieces: &Pieces<'_>) -> Option<DateTime> {
    let offset = match pieces.to_numeric_offset() {
        Some(offset) => offset.seconds(),
        None => pieces.time_zone_annotation().is_none().then_some(0)?,
    };
    let civil = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    civil.checked_sub(SignedDuration::from_secs(offset.into())).ok()
}
