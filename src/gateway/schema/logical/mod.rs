//! Values that a format stores as integers or bytes, in the notation that people know.

pub(super) mod scaled;
mod temporal;

use super::document::Json;
use super::error::InvalidRecord;
pub use temporal::parse_instant;
pub(super) use temporal::{Temporal, Unit, nanos_of};

pub(super) const CONNECT_DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
pub(super) const DEBEZIUM_UUID: &str = "io.debezium.data.Uuid";
pub(super) const ZONED_TIMESTAMP: &str = "io.debezium.time.ZonedTimestamp";
/// The name of Debezium's decimal whose scale is part of each value.
pub(super) const VARIABLE_SCALE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";
pub(super) const EXAMPLE_UUID: &str = "123e4567-e89b-42d3-a456-426614174000";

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
