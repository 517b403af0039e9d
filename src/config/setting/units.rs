//! Parses sizes and durations with unit suffixes. Only `highwater.` settings accept them; Kafka's
//! take plain numbers. The command line converts them for those.

use std::time::Duration;

const BYTE_UNITS: &[(&str, i64)] = &[
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
    ("kB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("B", 1),
];

const MILLIS_UNITS: &[(&str, i64)] = &[
    ("ms", 1),
    ("s|sec|secs|second|seconds", 1_000),
    ("m|min|mins|minute|minutes", 60_000),
    ("h|hour|hours", 3_600_000),
    ("d|day|days", 86_400_000),
    ("w|week|weeks", 604_800_000),
];

/// Bytes from `1048576`, `1024KiB`, `1.5 MiB`.
pub fn parse_bytes(text: &str) -> Result<i64, String> {
    parse(text, BYTE_UNITS)
        .ok_or_else(|| "Expected bytes, such as 1048576, 64KiB, 256MiB or 2GiB".to_owned())
}

/// Milliseconds from `500`, `500ms`, `30s`, `5m`, `1h 30min`, `7d`.
pub fn parse_millis(text: &str) -> Result<i64, String> {
    parse(text, MILLIS_UNITS)
        .ok_or_else(|| "Expected a time, such as 500ms, 30s, 5m, 1h or 7d".to_owned())
}

/// Like [`parse_millis`], but the units are required. `M` is none, because it may mean months.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let mut words = text.split(|c: char| !c.is_ascii_alphabetic());
    if words.any(|word| word == "M") {
        return None;
    }
    let millis = sum_of_terms(text, MILLIS_UNITS)?;
    Some(Duration::from_millis(millis.unsigned_abs()))
}

/// Converts a value with a unit into the plain number that a setting of Kafka's takes. Any other
/// value is returned unchanged, for the broker to judge.
pub fn without_unit(key: &str, value: &str) -> String {
    let has_word = |word: &str| key.split('.').any(|part| part == word);
    let converted = if key.starts_with("highwater.") {
        None
    } else if has_word("ms") {
        parse_duration(value).map(|duration| duration.as_millis().to_string())
    } else if has_word("bytes") || key.ends_with(".buffer.size") {
        sum_of_terms(value, BYTE_UNITS).map(|bytes| bytes.to_string())
    } else if key.ends_with("auto.offset.reset") {
        let age = value.strip_prefix("by_duration:").and_then(parse_duration);
        age.map(|age| format!("by_duration:PT{}S", age.as_secs_f64()))
    } else {
        None
    };
    converted.unwrap_or_else(|| value.to_owned())
}

fn parse(text: &str, units: &[(&str, i64)]) -> Option<i64> {
    let text = text.trim_end();
    if let Ok(number) = text.parse() {
        return Some(number);
    }
    match text.strip_prefix('-') {
        Some(magnitude) => sum_of_terms(magnitude, units).map(|sum| -sum),
        None => sum_of_terms(text, units),
    }
}

/// Adds up numbers with units, as in `1h 30min`.
fn sum_of_terms(text: &str, units: &[(&str, i64)]) -> Option<i64> {
    let mut sum: i64 = 0;
    let mut rest = text;
    loop {
        let (number, after) = split_while(rest, |c| c.is_ascii_digit() || c == '.');
        let (unit, after) = split_while(after.trim_start(), |c| c.is_ascii_alphabetic());
        let is_named = |names: &str| names.split('|').any(|name| name.eq_ignore_ascii_case(unit));
        let (_, factor) = units.iter().find(|(names, _)| is_named(names))?;
        sum = sum.checked_add(multiply(number, *factor)?)?;
        rest = after.trim_start();
        if rest.is_empty() {
            return Some(sum);
        }
    }
}

fn split_while(text: &str, belongs: fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()))
}

/// A fraction of the base unit is rounded down, but never to 0.
fn multiply(decimal: &str, factor: i64) -> Option<i64> {
    let (whole, fraction) = decimal.split_once('.').unwrap_or((decimal, ""));
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let scale = 10_i128.checked_pow(fraction.len().try_into().ok()?)?;
    let product = digits.checked_mul(factor.into())? / scale;
    if product == 0 && digits > 0 {
        return None;
    }
    product.try_into().ok()
}

#[test]
fn only_a_unit_that_fits_a_setting_of_kafka_is_converted() {
    for (key, value, expected) in [
        ("retention.ms", "3d", "259200000"),
        ("retention.ms", "-1", "-1"),
        ("retention.ms", "6M", "6M"),
        ("retention.ms", "6M 1d", "6M 1d"),
        ("retention.ms", "1h 30min", "5400000"),
        ("retention.ms", "1.5 Days", "129600000"),
        ("retention.ms", "1h 30", "1h 30"),
        ("retention.ms", "1,5h", "1,5h"),
        ("retention.ms", "0.1ms", "0.1ms"),
        ("retention.ms", "9223372036854775807s", "9223372036854775807s"),
        ("retention.bytes", "1.5 GiB", "1610612736"),
        ("share.auto.offset.reset", "by_duration:15m", "by_duration:PT900S"),
        ("share.auto.offset.reset", "by_duration:1500ms", "by_duration:PT1.5S"),
        ("share.auto.offset.reset", "by_duration:PT15M", "by_duration:PT15M"),
        ("retention.ms", "10MiB", "10MiB"),
        ("segment.bytes", "10MiB", "10485760"),
        ("log.cleaner.io.max.bytes.per.second", "1MB", "1000000"),
        ("log.retention.hours", "3d", "3d"),
        ("highwater.delivery.delay.ms", "1h", "1h"),
    ] {
        assert_eq!(without_unit(key, value), expected, "{key}");
    }
}
