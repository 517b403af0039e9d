//! Parsing and formatting of ISO 8601 timestamps and durations.
//!
//! `jiff` parses the values and does the calendar arithmetic. It accepts more forms than the flags
//! do (`20260501`, which looks like an offset, or `1y`, which has no fixed length), so the input
//! must match a pattern first.

use std::sync::LazyLock;
use std::time::Duration;

use highwater_env::{Clock, SystemClock};
use highwater_types::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::{SignedDuration, Span, SpanRelativeTo};
use regex::Regex;

const EXPECTED_TIMESTAMP: &str = "expected a date and time such as 2026-05-01T08:00:00, \
    2026-05-01T08:00:00.250Z or 2026-05-01T10:00+02:00; the default time zone is UTC";
const EXPECTED_DURATION: &str = "expected a duration such as 500ms, 30s, 15m, 1h30m, 7d or PT15M";

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

static TIMESTAMP_SYNTAX: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x-u)^ \d{4}-\d\d-\d\d
        ( T\d\d:\d\d (:[0-5]\d ([.,]\d+)?)? (Z | [+-] (0\d|1[0-8]) (:?\d\d)?)? )? $";
    Regex::new(pattern).expect("the pattern is valid")
});

static ISO_DURATION_SYNTAX: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x-u)^ P (\d+D)? (T (\d+H)? (\d+M)? (\d+(\.\d+)?S)?)? $";
    Regex::new(pattern).expect("the pattern is valid")
});

/// Parses a date with an optional time of day and UTC offset, truncated to milliseconds.
pub fn parse_timestamp(text: &str) -> Result<Timestamp, String> {
    let pieces = TIMESTAMP_SYNTAX.is_match(text).then(|| Pieces::parse(text).ok()).flatten();
    let millis = pieces.and_then(|pieces| {
        let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
        let offset_seconds = pieces.to_numeric_offset().map_or(0, |offset| offset.seconds());
        let utc = local.duration_since(EPOCH) - SignedDuration::from_secs(offset_seconds.into());
        // Record timestamps are not negative; -1 means that a record has none.
        if utc.is_negative() { None } else { i64::try_from(utc.as_millis()).ok() }
    });
    millis.map(Timestamp::new).ok_or_else(|| EXPECTED_TIMESTAMP.to_owned())
}

/// Parses a duration as settings have it, or in ISO 8601: `1d12h`, `@1d12h` or `P1DT12H`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let text = text.strip_prefix('@').unwrap_or(text);
    let duration = highwater_config::parse_duration(text).or_else(|| parse_iso_duration(text));
    duration.ok_or_else(|| EXPECTED_DURATION.to_owned())
}

/// Truncates to milliseconds.
fn parse_iso_duration(text: &str) -> Option<Duration> {
    if !ISO_DURATION_SYNTAX.is_match(text) {
        return None;
    }
    let span: Span = text.parse().ok()?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    Some(Duration::from_millis(duration.as_millis().try_into().ok()?))
}

/// Like [`parse_duration`], for how long a command waits. A plain number means seconds.
pub fn parse_timeout(text: &str) -> Result<Duration, String> {
    match text.parse::<u32>() {
        Ok(seconds) => Ok(Duration::from_secs(seconds.into())),
        Err(_) => parse_duration(text),
    }
}

/// The current time minus `age`, clamped to the Unix epoch.
pub fn ago(age: Duration) -> Timestamp {
    let millis = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
    Timestamp::new(SystemClock::default().wall().get().saturating_sub(millis).max(0))
}

/// The time from `then` to `now`; zero if `then` is in the future.
pub fn elapsed(then: Timestamp, now: Timestamp) -> Duration {
    let millis = now.get().saturating_sub(then.get());
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}

/// Formats a timestamp in UTC with milliseconds. A value outside the years 1970 to 9999 is printed
/// as a plain number.
pub fn format_timestamp(timestamp: Timestamp) -> String {
    let millis = timestamp.get();
    match EPOCH.checked_add(SignedDuration::from_millis(millis)) {
        Ok(utc) if millis >= 0 => format!("{utc:.3}Z"),
        _ => millis.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLIS_PER_DAY: i64 = 86_400_000;

    fn millis_of(text: &str) -> i64 {
        parse_timestamp(text).unwrap_or_else(|error| panic!("{text}: {error}")).get()
    }

    #[test]
    fn timestamps_parse_to_epoch_milliseconds() {
        // The expected values come from `date -u -d TEXT +%s%3N`.
        assert_eq!(millis_of("1970-01-01T00:00:00"), 0);
        assert_eq!(millis_of("2000-02-29"), 951_782_400_000);
        assert_eq!(millis_of("2000-03-01T00:00Z"), 951_868_800_000);
        assert_eq!(millis_of("2026-05-01T08:09:10.250"), 1_777_622_950_250);
        assert_eq!(millis_of("2026-05-01T08:09:10.2Z"), 1_777_622_950_200);
        assert_eq!(millis_of("2100-12-31T23:59:59.999999Z"), 4_133_980_799_999);
    }

    #[test]
    fn formatted_timestamps_round_trip() {
        assert_eq!(format_timestamp(Timestamp::new(1_700_000_000_004)), "2023-11-14T22:13:20.004Z");
        assert_eq!(format_timestamp(Timestamp::NONE), "-1");
        for day in (0..2_932_896).step_by(13) {
            let millis = day * MILLIS_PER_DAY + day * 29 % MILLIS_PER_DAY;
            assert_eq!(millis_of(&format_timestamp(Timestamp::new(millis))), millis);
        }
    }

    #[test]
    fn utc_offset_is_applied() {
        let utc = millis_of("2026-05-01T08:00:00Z");
        for text in [
            "2026-05-01T10:00+02:00",
            "2026-05-01T10:00:00+0200",
            "2026-05-01T10:00:00.000+02",
            "2026-05-01T02:30:00-05:30",
        ] {
            assert_eq!(millis_of(text), utc, "{text}");
        }
    }

    #[test]
    fn invalid_timestamps_are_rejected() {
        for text in [
            "",
            "T",
            "2026-05-01T",
            "2026-05-01 08:00:00",
            "2026-5-1",
            "2026-13-01",
            "2026-02-29",
            "2100-02-29",
            "2026-05-01T24:00",
            "2026-05-01T08",
            "2026-05-01T08:00:60",
            "2026-05-01T08:00:00.",
            "2026-05-01T08:00:00.x",
            "2026-05-01T08:00+2",
            "2026-05-01T08:00+19:00",
            "2026-05-01T08:00:00:00",
            "2026-05-01-01",
            "1969-12-31",
            "1970-01-01T00:00+01:00",
            "1777622950250",
            "20é6-05-01",
            "2026-05-01T10:00+é",
            "2026-05-01T10:00+0é0",
        ] {
            assert_eq!(parse_timestamp(text), Err(EXPECTED_TIMESTAMP.to_owned()), "{text}");
        }
    }

    #[test]
    fn durations_are_sums_of_their_parts() {
        for (text, millis) in [
            ("PT15M", 900_000),
            ("PT1H30M", 5_400_000),
            ("P7D", 604_800_000),
            ("P1DT12H", 129_600_000),
            ("PT0S", 0),
            ("15m", 900_000),
            ("@1d12h", 129_600_000),
            ("1.5s", 1_500),
            ("1h 30min", 5_400_000),
            ("2 weeks", 1_209_600_000),
            ("500ms", 500),
            ("1m1s500ms", 61_500),
            ("PT1.5S", 1_500),
            ("P2DT3H4M5.006S", 183_845_006),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
            assert_eq!(parse_timeout(text), parse_duration(text), "{text}");
        }
        assert_eq!(parse_timeout("5"), parse_duration("5s"));
    }

    #[test]
    fn invalid_durations_are_rejected() {
        for text in [
            "",
            "P",
            "PT",
            "P1DT",
            "15",
            "-15m",
            "15M",
            "P15M",
            "PT15",
            "PT5M1H",
            "PT1H1H",
            "PT-5M",
            "-PT5M",
            "PT1.5M",
            "PT.S",
            "PTS",
            "P1Y",
            "PT99999999999999999999S",
            "P99999999999999999D",
            "PT1é",
        ] {
            assert_eq!(parse_duration(text), Err(EXPECTED_DURATION.to_owned()), "{text}");
        }
    }
}
