//! `--output`: every command that lists or describes prints either text or one JSON document.
//!
//! Field names are in camel case and stay as released. Counts, offsets, sizes in bytes and times in
//! milliseconds are numbers, and what is unknown is `null`.

use std::fmt::Display;
use std::io::{self, Write};

use clap::{Args, ValueEnum};
use highwater_kafka_client::PartitionKey;
use serde_json::{Value, json};

use super::table::Table;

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

    /// Writes a result in the requested format.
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
