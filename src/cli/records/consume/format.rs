//! Formats a record as one line of output, or by a template in the syntax of kcat's `-f`.

use std::io::{self, Write};
use std::str::FromStr;

use clap::{Args, ValueEnum};
use highwater_cli_base::datetime::format_timestamp;
use highwater_cli_base::output::Format;
use highwater_cli_base::{CommandError, usage};
use highwater_types::PartitionIndex;

use crate::record::{self, Record};

// The output options of `consume`.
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
    /// Text to print for a null key or value (default: null; with --format, nothing)
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// Print each record by a template, as kcat's -f: %s value, %k key, %S and %K their lengths
    /// (-1 for null), %R the value's length as 4 bytes, %t topic, %p partition, %o offset, %T
    /// timestamp, %h headers, %%, \n, \r, \t and \xNN
    #[arg(
        long,
        value_name = "TEMPLATE",
        allow_hyphen_values = true,
        conflicts_with_all = ["print", "json", "separator", "output"]
    )]
    format: Option<Template>,
    /// Output format; `json` is the same as --json
    #[arg(long, short, value_name = "FORMAT", value_enum, conflicts_with_all = ["print", "json"])]
    output: Option<Format>,
    /// Print one JSON object per record, with all fields; non-UTF-8 data is also given in
    /// keyBase64, valueBase64 and headersBase64
    #[arg(long)]
    json: bool,
    /// Print keys and values in hexadecimal
    #[arg(long, conflicts_with_all = ["json", "output"])]
    hex: bool,
}

/// A field of a record.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Column {
    /// Milliseconds since the Unix epoch
    Timestamp,
    /// The timestamp in ISO 8601, in UTC
    Time,
    /// Topic name
    Topic,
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
    /// Sets the template given with `-f`, whose conflicts the parser cannot check.
    pub(super) fn set_template(&mut self, template: Template) -> Result<(), CommandError> {
        if self.json || self.output.is_some() || self.format.is_some() || !self.print.is_empty() {
            let text =
                "a template cannot be used with --json, --output, --print or another template";
            return Err(usage(text));
        }
        self.format = Some(template);
        Ok(())
    }

    pub(super) fn is_json(&self) -> bool {
        self.json || self.output == Some(Format::Json)
    }

    pub fn write(
        &self,
        out: &mut dyn Write,
        topic: &str,
        partition: PartitionIndex,
        record: &Record,
    ) -> io::Result<()> {
        let in_hex = self.hex.then(|| to_hex(record));
        let record = in_hex.as_ref().unwrap_or(record);
        if let Some(template) = &self.format {
            let null = self.null.as_deref().unwrap_or_default();
            return template.write(out, topic, partition, record, null.as_bytes());
        }
        if self.is_json() {
            return writeln!(out, "{}", record::json::encode(topic, partition, record));
        }
        for column in &self.print {
            self.write_column(*column, out, topic, partition, record)?;
            out.write_all(self.separator.as_bytes())?;
        }
        out.write_all(self.or_null(record.value.as_deref()))?;
        out.write_all(b"\n")
    }

    fn write_column(
        &self,
        column: Column,
        out: &mut dyn Write,
        topic: &str,
        partition: PartitionIndex,
        record: &Record,
    ) -> io::Result<()> {
        match column {
            Column::Timestamp => write!(out, "{}", record.timestamp),
            Column::Time => write!(out, "{}", format_timestamp(record.timestamp)),
            Column::Topic => write!(out, "{topic}"),
            Column::Partition => write!(out, "{partition}"),
            Column::Offset => write!(out, "{}", record.offset),
            Column::Key => out.write_all(self.or_null(record.key.as_deref())),
            Column::Headers => record::write_headers(record, out, ":", self.or_null(None)),
        }
    }

    fn or_null<'a>(&'a self, bytes: Option<&'a [u8]>) -> &'a [u8] {
        bytes.unwrap_or(self.null.as_deref().unwrap_or("null").as_bytes())
    }
}

fn to_hex(record: &Record) -> Record {
    Record {
        key: record.key.as_deref().map(hex_digits),
        value: record.value.as_deref().map(hex_digits),
        headers: record.headers.clone(),
        ..*record
    }
}

fn hex_digits(bytes: &[u8]) -> Vec<u8> {
    let halves = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    halves.map(|half| b"0123456789abcdef"[usize::from(half)]).collect()
}

/// The letters that may follow `%`.
const FIELDS: &[u8] = b"sSRkKtpoTh";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Template(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Literal(Vec<u8>),
    /// One of [`FIELDS`].
    Field(u8),
}

impl FromStr for Template {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut rest = text.as_bytes();
        while let Some(first) = rest.first() {
            let (byte, len) = match rest {
                [b'%', b'%', ..] => (b'%', 2),
                [b'%', field, ..] if FIELDS.contains(field) => {
                    parts.push(Part::Field(*field));
                    rest = &rest[2..];
                    continue;
                }
                [b'%', ..] => {
                    return Err("expected s, S, R, k, K, t, p, o, T, h or % after %".to_owned());
                }
                [b'\\', b'n', ..] => (b'\n', 2),
                [b'\\', b'r', ..] => (b'\r', 2),
                [b'\\', b't', ..] => (b'\t', 2),
                [b'\\', b'x', digits @ ..] => {
                    (hexadecimal(digits).ok_or("expected two hexadecimal digits after \\x")?, 4)
                }
                [b'\\', other, ..] => (*other, 2),
                _ => (*first, 1),
            };
            match parts.last_mut() {
                Some(Part::Literal(bytes)) => bytes.push(byte),
                _ => parts.push(Part::Literal(vec![byte])),
            }
            rest = &rest[len..];
        }
        Ok(Self(parts))
    }
}

fn hexadecimal(digits: &[u8]) -> Option<u8> {
    let digit = |at: usize| char::from(*digits.get(at)?).to_digit(16);
    Some((digit(0)? << 4 | digit(1)?) as u8)
}

impl Template {
    /// Writes a record. `null` replaces a null key or value.
    fn write(
        &self,
        out: &mut dyn Write,
        topic: &str,
        partition: PartitionIndex,
        record: &Record,
        null: &[u8],
    ) -> io::Result<()> {
        let len = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(-1, |bytes| bytes.len() as i32);
        self.0.iter().try_for_each(|part| match part {
            Part::Literal(bytes) => out.write_all(bytes),
            Part::Field(b's') => out.write_all(record.value.as_deref().unwrap_or(null)),
            Part::Field(b'S') => write!(out, "{}", len(&record.value)),
            Part::Field(b'R') => out.write_all(&len(&record.value).to_be_bytes()),
            Part::Field(b'k') => out.write_all(record.key.as_deref().unwrap_or(null)),
            Part::Field(b'K') => write!(out, "{}", len(&record.key)),
            Part::Field(b't') => out.write_all(topic.as_bytes()),
            Part::Field(b'p') => write!(out, "{partition}"),
            Part::Field(b'o') => write!(out, "{}", record.offset),
            Part::Field(b'T') => write!(out, "{}", record.timestamp),
            Part::Field(_) => record::write_headers(record, out, "=", b"NULL"),
        })
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::{Offset, Timestamp};
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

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
        LineFormat {
            print,
            separator: "|".to_owned(),
            null: Some("NULL".to_owned()),
            format: None,
            output: None,
            json,
            hex: false,
        }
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
        let value = record::json::encode("t", PartitionIndex::new(0), &record);
        assert_eq!([&value["keyBase64"], &value["valueBase64"]], ["gA==", "//4="]);
        assert_eq!(value["headersBase64"], json!([["h", "AP8="], ["n", null]]));
        assert_eq!(value["value"], "\u{fffd}\u{fffd}");
    }

    fn render(template: &str) -> Result<Vec<u8>, String> {
        let record = Record {
            offset: Offset::new(5),
            timestamp: Timestamp::new(9),
            key: None,
            value: Some(b"abc".to_vec()),
            headers: vec![("h".to_owned(), Some(b"1".to_vec())), ("n".to_owned(), None)],
        };
        let mut out = Vec::new();
        let template: Template = template.parse()?;
        template.write(&mut out, "t", PartitionIndex::new(2), &record, b"").unwrap();
        Ok(out)
    }

    /// `compat/cluster-cli` compares the same fields with kcat itself.
    #[test]
    fn fields_and_escapes_are_those_of_kcat() {
        let all = render(r"%t[%p]@%o %T %K:%k %S:%s %h %R 100%%\t\x41\\\n").unwrap();
        assert_eq!(all, b"t[2]@5 9 -1: 3:abc h=1,n=NULL \0\0\0\x03 100%\tA\\\n");
        for invalid in ["%", "%z", r"\x4", r"\xzz"] {
            assert!(render(invalid).is_err(), "{invalid}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_template_does_not_panic(template in r"[%\\xsRhn4é]{0,8}") {
            prop_assert!(render(&template).unwrap_or_default().len() <= 4 * "h=1,n=NULL".len());
        }
    }
}
