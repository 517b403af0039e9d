//! Dates and times in ISO 8601. A count beyond the calendar is shown with its unit, as `-1 ms`.

use jiff::civil::{self, DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::{SignedDuration, Timestamp};

use crate::document::Json;
use crate::error::InvalidRecord;

/// Everything is computed in civil time, because jiff's timestamps end before 9999-12-31.
const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
const DAY_NANOS: i128 = 86_400_000_000_000;

/// What an integer counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Temporal {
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
pub(crate) enum Unit {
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

pub(crate) fn nanos_of(civil: DateTime) -> i128 {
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
