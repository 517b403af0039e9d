//! Formats durations, counts and sizes for display.

use std::time::Duration;

/// Formats a duration with its two largest units, such as `2h5m`.
pub fn format_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let minutes = seconds / 60;
    let hours = seconds / 3_600;
    let days = seconds / 86_400;
    if days > 0 {
        format!("{days}d{}h", hours % 24)
    } else if hours > 0 {
        format!("{hours}h{}m", minutes % 60)
    } else if minutes > 0 {
        format!("{minutes}m{}s", seconds % 60)
    } else {
        format!("{}.{}s", seconds, duration.subsec_millis() / 100)
    }
}

/// Formats a count with a regular noun: `1 record`, `2 records`.
pub fn format_count(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Formats a size in binary units, without a space: `512B`, `1.5GiB`.
pub fn format_size(bytes: i64) -> String {
    let mut size = bytes as f64;
    let mut unit = None;
    for next in ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"] {
        if size >= 1023.95 {
            size /= 1024.0;
            unit = Some(next);
        }
    }
    unit.map_or_else(|| format!("{bytes}B"), |unit| format!("{size:.1}{unit}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_the_largest_unit_that_fits() {
        let sizes = [0, 1023, 1024, (1 << 20) - 1, 3 << 29, i64::MAX].map(format_size);
        assert_eq!(sizes, ["0B", "1023B", "1.0KiB", "1.0MiB", "1.5GiB", "8.0EiB"]);
    }

    #[test]
    fn durations_show_their_two_largest_units() {
        for (millis, text) in [
            (0, "0.0s"),
            (950, "0.9s"),
            (59_999, "59.9s"),
            (60_000, "1m0s"),
            (3_599_000, "59m59s"),
            (7_500_000, "2h5m"),
            (90_000_000, "1d1h"),
            (8_640_000_000, "100d0h"),
        ] {
            assert_eq!(format_duration(Duration::from_millis(millis)), text);
        }
    }
}
