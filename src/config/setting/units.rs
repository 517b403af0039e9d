//! Parses sizes and durations with unit suffixes. Only `highwater.` settings accept them; Kafka's
//! take plain numbers.

const BYTE_UNITS: &[(&str, i64)] = &[
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
    ("kB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("B", 1),
    ("", 1),
];

const MILLIS_UNITS: &[(&str, i64)] =
    &[("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000), ("", 1)];

/// Bytes from `1048576`, `1024KiB`, `1 MiB`.
pub fn parse_bytes(text: &str) -> Result<i64, String> {
    parse(text, BYTE_UNITS)
        .ok_or_else(|| "Expected bytes, such as 1048576, 64KiB, 256MiB or 2GiB".to_owned())
}

/// Milliseconds from `500`, `500ms`, `30s`, `5m`, `1h`, `7d`.
pub fn parse_millis(text: &str) -> Result<i64, String> {
    parse(text, MILLIS_UNITS)
        .ok_or_else(|| "Expected a time, such as 500ms, 30s, 5m, 1h or 7d".to_owned())
}

/// Converts a value with a unit into the plain number that a setting of Kafka's takes. Any other
/// value is returned unchanged, for the broker to judge.
pub fn without_unit(key: &str, value: &str) -> String {
    let has_word = |word: &str| key.split('.').any(|part| part == word);
    let number = if key.starts_with("highwater.") {
        None
    } else if has_word("ms") {
        // Someone may mean months by it.
        parse(value, MILLIS_UNITS).filter(|_| !value.ends_with('M'))
    } else if has_word("bytes") || key.ends_with(".buffer.size") {
        parse(value, BYTE_UNITS)
    } else {
        None
    };
    number.map_or_else(|| value.to_owned(), |number| number.to_string())
}

fn parse(text: &str, units: &[(&str, i64)]) -> Option<i64> {
    let digits = text.bytes().take_while(|b| b.is_ascii_digit() || *b == b'-').count();
    let (number, suffix) = text.split_at(digits);
    let suffix = suffix.trim_start();
    let (_, factor) = units.iter().find(|(unit, _)| unit.eq_ignore_ascii_case(suffix))?;
    number.parse::<i64>().ok()?.checked_mul(*factor)
}

#[test]
fn only_a_unit_that_fits_a_setting_of_kafka_is_converted() {
    for (key, value, expected) in [
        ("retention.ms", "3d", "259200000"),
        ("retention.ms", "-1", "-1"),
        ("retention.ms", "6M", "6M"),
        ("retention.ms", "10MiB", "10MiB"),
        ("segment.bytes", "10MiB", "10485760"),
        ("log.cleaner.io.max.bytes.per.second", "1MB", "1000000"),
        ("log.retention.hours", "3d", "3d"),
        ("highwater.delivery.delay.ms", "1h", "1h"),
    ] {
        assert_eq!(without_unit(key, value), expected, "{key}");
    }
}
