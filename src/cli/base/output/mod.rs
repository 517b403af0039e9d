//! The output of commands: text or JSON, units, tables and progress.
//!
//! With `--output`, every command that lists or describes prints either text or one JSON document.
//! Field names are in camel case and stay as released. Counts, offsets, sizes in bytes and times in
//! milliseconds are numbers, and what is unknown is `null`.

pub mod progress;
pub mod table;

use std::fmt::Display;
use std::io::{self, Write};
use std::time::Duration;

use clap::{Args, ValueEnum};
use highwater_kafka_client::PartitionKey;
use serde_json::{Value, json};

use self::table::Table;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Text for people
    #[value(alias = "table")]
    Text,
    /// JSON for programs
    Json,
}

#[derive(Clone, Copy, Debug, Args)]
pub struct OutputArguments {
    /// Output format
    #[arg(long, short, value_name = "FORMAT", value_enum, default_value_t = Format::Text)]
    output: Format,
}

impl OutputArguments {
    pub fn is_json(self) -> bool {
        self.output == Format::Json
    }

    pub fn write(
        self,
        out: &mut dyn Write,
        json: impl FnOnce() -> Value,
        text: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        if self.is_json() { write_json(out, &json()) } else { text(out) }
    }

    /// Writes `items` as a JSON array, or else `table`, which has a row for each.
    pub fn write_list<T, const N: usize>(
        self,
        out: &mut dyn Write,
        items: &[T],
        to_json: impl Fn(&T) -> Value,
        table: &Table<N>,
    ) -> io::Result<()> {
        self.write(out, || items.iter().map(to_json).collect(), |out| table.write(out))
    }
}

pub fn write_json(out: &mut dyn Write, document: &Value) -> io::Result<()> {
    writeln!(out, "{document:#}")
}

pub fn partitions_json(partitions: &[PartitionKey]) -> Value {
    let json = |(topic, index): &PartitionKey| json!({ "topic": topic, "partition": index.get() });
    partitions.iter().map(json).collect()
}

/// Formats the partitions of each topic in the syntax of `--topic`, such as `orders:0,2`.
pub fn format_partitions(partitions: &[PartitionKey]) -> Vec<String> {
    let topics = partitions.chunk_by(|a, b| a.0 == b.0);
    topics.map(|run| format!("{}:{}", run[0].0, joined(run.iter().map(|key| key.1), ","))).collect()
}

pub fn joined(items: impl IntoIterator<Item: Display>, separator: &str) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(separator)
}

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
