//! Formats a record as one line of output.

use std::borrow::Cow;
use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, ValueEnum};
use serde_json::{Value, json};

use crate::cli::record::Record;
use crate::types::PartitionIndex;

/// The output options of `consume`.
#[derive(Clone, Debug, Args)]
pub struct LineFormat {
    /// Fields to print before the value, in this order
    #[arg(
        long,
        value_name = "FIELD,...",
        value_enum,
        value_delimiter = ',',
        conflicts_with = "json"
    )]
    print: Vec<Column>,
    /// Separator between fields (default: tab)
    #[arg(long, value_name = "TEXT", default_value = "\t", hide_default_value = true)]
    separator: String,
    /// Text to print for a null key or value
    #[arg(long, value_name = "TEXT", default_value = "null")]
    null: String,
    /// Print one JSON object per record, with all fields; non-UTF-8 data is also given in
    /// keyBase64, valueBase64 and headersBase64
    #[arg(long)]
    json: bool,
}

/// A field of a record.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Column {
    /// Milliseconds since the Unix epoch
    Timestamp,
    /// Partition number
    Partition,
    /// Record offset
    Offset,
    /// Comma-separated name:value pairs
    Headers,
    /// Record key
    Key,
}

impl LineFormat {
    pub(super) fn write(
        &self,
        out: &mut dyn Write,
        topic: &str,
        partition: PartitionIndex,
        record: &Record,
    ) -> io::Result<()> {
        if self.json {
            return writeln!(out, "{}", json(topic, partition, record));
        }
        for column in &self.print {
            self.write_column(*column, out, partition, record)?;
            out.write_all(self.separator.as_bytes())?;
        }
        out.write_all(self.or_null(record.value.as_deref()))?;
        out.write_all(b"\n")
    }

    fn write_column(
        &self,
        column: Column,
        out: &mut dyn Write,
        partition: PartitionIndex,
        record: &Record,
    ) -> io::Result<()> {
        match column {
            Column::Timestamp => write!(out, "{}", record.timestamp),
            Column::Partition => write!(out, "{partition}"),
            Column::Offset => write!(out, "{}", record.offset),
            Column::Key => out.write_all(self.or_null(record.key.as_deref())),
            Column::Headers => self.write_headers(out, record),
        }
    }

    fn write_headers(&self, out: &mut dyn Write, record: &Record) -> io::Result<()> {
        for (index, (name, value)) in record.headers.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(out, "{comma}{name}:")?;
            out.write_all(self.or_null(value.as_deref()))?;
        }
        Ok(())
    }

    fn or_null<'a>(&'a self, bytes: Option<&'a [u8]>) -> &'a [u8] {
        bytes.unwrap_or(self.null.as_bytes())
    }
}

fn text(bytes: &Option<Vec<u8>>) -> Option<Cow<'_, str>> {
    bytes.as_deref().map(String::from_utf8_lossy)
}

fn is_binary(bytes: &Option<Vec<u8>>) -> bool {
    bytes.as_deref().is_some_and(|bytes| str::from_utf8(bytes).is_err())
}

fn base64(bytes: &Option<Vec<u8>>) -> Option<String> {
    bytes.as_deref().map(|bytes| STANDARD.encode(bytes))
}

fn json(topic: &str, partition: PartitionIndex, record: &Record) -> Value {
    let headers: Vec<Value> =
        record.headers.iter().map(|(name, value)| json!([name, text(value)])).collect();
    let mut object = json!({
        "topic": topic,
        "partition": partition.get(),
        "offset": record.offset.get(),
        "timestamp": record.timestamp.get(),
        "key": text(&record.key),
        "value": text(&record.value),
        "headers": headers,
    });
    for (name, bytes) in [("keyBase64", &record.key), ("valueBase64", &record.value)] {
        if is_binary(bytes) {
            object[name] = json!(base64(bytes));
        }
    }
    if record.headers.iter().any(|(_, value)| is_binary(value)) {
        let headers = record.headers.iter().map(|(name, value)| json!([name, base64(value)]));
        object["headersBase64"] = headers.collect();
    }
    object
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Offset, Timestamp};

    fn line(format: &LineFormat) -> String {
        let record = Record {
            offset: Offset::new(5),
            timestamp: Timestamp::new(9),
            key: None,
            value: Some(b"v".to_vec()),
            headers: vec![("h".to_owned(), Some(b"1".to_vec())), ("n".to_owned(), None)],
        };
        let mut out = Vec::new();
        format.write(&mut out, "t", PartitionIndex::new(2), &record).expect("memory");
        String::from_utf8(out).expect("text")
    }

    fn format(print: Vec<Column>, json: bool) -> LineFormat {
        LineFormat { print, separator: "|".to_owned(), null: "NULL".to_owned(), json }
    }

    #[test]
    fn fields_are_printed_in_the_requested_order() {
        assert_eq!(line(&format(Vec::new(), false)), "v\n");
        use Column::{Headers, Key, Offset, Partition, Timestamp};
        let all = vec![Offset, Partition, Timestamp, Headers, Key];
        assert_eq!(line(&format(all, false)), "5|2|9|h:1,n:NULL|NULL|v\n");
    }

    #[test]
    fn json_distinguishes_null_from_text() {
        let value: Value = serde_json::from_str(&line(&format(Vec::new(), true))).expect("JSON");
        assert_eq!(value["key"], Value::Null);
        assert_eq!(value["value"], "v");
        assert_eq!(value["headers"], json!([["h", "1"], ["n", null]]));
        assert_eq!(value["offset"], 5);
        assert_eq!(value["topic"], "t");
        assert!(!value.to_string().contains("Base64"));
    }

    #[test]
    fn json_preserves_non_utf_8_bytes() {
        let record = Record {
            offset: Offset::ZERO,
            timestamp: Timestamp::new(9),
            key: Some(vec![0x80]),
            value: Some(vec![0xff, 0xfe]),
            headers: vec![("h".to_owned(), Some(vec![0, 0xff])), ("n".to_owned(), None)],
        };
        let value = json("t", PartitionIndex::new(0), &record);
        assert_eq!([&value["keyBase64"], &value["valueBase64"]], ["gA==", "//4="]);
        assert_eq!(value["headersBase64"], json!([["h", "AP8="], ["n", null]]));
        assert_eq!(value["value"], "\u{fffd}\u{fffd}");
    }
}
