//! Writes entries as text or JSON lines, and counts problems. An entry is one line: a kind and an
//! ordered list of fields.

use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_cli_base::output::format_count;
use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, datetime, failed};
use highwater_types::{Offset, Timestamp};
use serde_json::Value;

use super::DumpArguments;
use super::paths::DumpFile;

/// The maximum number of problems listed per file. Further ones are only counted.
const LISTED_MAX: u64 = 20;

pub(super) struct Output<'a> {
    out: &'a mut dyn Write,
    json: bool,
    only_problems: bool,
    file: String,
    header: Option<Entry>,
    problems: u64,
    file_problems: u64,
}

impl<'a> Output<'a> {
    pub fn new(out: &'a mut dyn Write, arguments: &DumpArguments) -> Self {
        Self {
            out,
            json: arguments.json,
            only_problems: arguments.verify,
            file: String::new(),
            header: None,
            problems: 0,
            file_problems: 0,
        }
    }

    pub fn begin_file(&mut self, found: &DumpFile) {
        self.file = found.path.display().to_string();
        self.header = None;
        self.file_problems = 0;
    }

    pub fn end_file(&mut self) -> io::Result<()> {
        let more @ 1.. = self.file_problems.saturating_sub(LISTED_MAX) else { return Ok(()) };
        let text = format!("and {more} more problems in this file");
        self.write(&Entry::new("problem").with("text", text))
    }

    /// Writes the header line of the current file. With `--verify` it is deferred until the first
    /// problem.
    pub fn header(&mut self, header: Entry) -> io::Result<()> {
        if self.only_problems {
            self.header = Some(header);
            return Ok(());
        }
        self.write_header(&header)
    }

    fn write_header(&mut self, header: &Entry) -> io::Result<()> {
        if self.json {
            writeln!(self.out, "{}", header.json(&self.file))
        } else {
            let text = header.text();
            let fields = text.trim_start_matches(' ').trim_start_matches(header.kind);
            writeln!(self.out, "{}:{fields}", printable(&self.file))
        }
    }

    pub fn entry(&mut self, entry: &Entry) -> io::Result<()> {
        if self.only_problems {
            return Ok(());
        }
        self.write(entry)
    }

    /// Writes an informational message, which does not count as a problem.
    pub fn note(&mut self, text: &str) -> io::Result<()> {
        self.entry(&Entry::new("note").with("text", text))
    }

    /// Reports corruption, with its byte position if known.
    pub fn problem(&mut self, position: Option<u64>, text: &str) -> io::Result<()> {
        self.problems += 1;
        self.file_problems += 1;
        if self.file_problems > LISTED_MAX {
            return Ok(());
        }
        if let Some(header) = self.header.take() {
            self.write_header(&header)?;
        }
        let entry = Entry::new("problem");
        let entry = match position {
            Some(position) => entry.with("position", position),
            None => entry,
        };
        self.write(&entry.with("text", text))
    }

    fn write(&mut self, entry: &Entry) -> io::Result<()> {
        let line = if self.json { entry.json(&self.file) } else { entry.text() };
        writeln!(self.out, "{line}")
    }

    /// Returns an error if any problem was reported, so that the exit code is 1.
    pub fn finish(self, files: usize) -> Result<(), CommandError> {
        if self.problems > 0 {
            let problems = format_count(self.problems, "problem");
            return Err(failed(format!("{problems} in {files} files")));
        }
        if self.only_problems {
            note(&format!("no problems in {}", format_count(files as u64, "file")));
        }
        Ok(())
    }
}

/// A batch, a record, an index entry or a checkpoint entry.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub kind: &'static str,
    pub depth: usize,
    fields: Vec<Field>,
}

#[derive(Clone, Debug)]
struct Field {
    name: &'static str,
    value: FieldValue,
    /// Text output omits fields that have their default value; JSON output has all fields.
    in_text: bool,
}

#[derive(Clone, Debug)]
enum FieldValue {
    Json(Value),
    /// Milliseconds since the Unix epoch in JSON, ISO 8601 in text.
    Time(Timestamp),
    Bytes(Vec<u8>),
}

impl Entry {
    pub fn new(kind: &'static str) -> Self {
        Self { kind, depth: 1, fields: Vec::new() }
    }

    /// The header line of one of a segment's files.
    pub fn segment_file(what: &str, base: Offset, bytes: u64) -> Self {
        Self::new("file").with("type", what).with("baseOffset", base.get()).with("bytes", bytes)
    }

    /// Indents the entry under the previous one.
    pub fn nested(mut self) -> Self {
        self.depth += 1;
        self
    }

    pub fn with(self, name: &'static str, value: impl Into<Value>) -> Self {
        self.push(name, FieldValue::Json(value.into()), true)
    }

    /// Like [`Self::with`], but text output omits the field if it equals `default`.
    pub fn with_non_default(
        self,
        name: &'static str,
        value: impl Into<Value>,
        default: impl Into<Value>,
    ) -> Self {
        let value = value.into();
        let in_text = value != default.into();
        self.push(name, FieldValue::Json(value), in_text)
    }

    pub fn time(self, name: &'static str, at: Timestamp) -> Self {
        self.push(name, FieldValue::Time(at), true)
    }

    /// Adds a key or value; `None` is null.
    pub fn bytes(self, name: &'static str, bytes: Option<&[u8]>) -> Self {
        match bytes {
            Some(bytes) => self.push(name, FieldValue::Bytes(bytes.to_vec()), true),
            None => self.with(name, Value::Null),
        }
    }

    fn push(mut self, name: &'static str, value: FieldValue, in_text: bool) -> Self {
        self.fields.push(Field { name, value, in_text });
        self
    }

    /// Formats the entry as a JSON object whose first field is `file`, without a newline.
    pub fn json(&self, file: &str) -> String {
        let mut line = format!("{{\"file\":{},\"kind\":\"{}\"", Value::from(file), self.kind);
        for Field { name, value, .. } in &self.fields {
            let (suffix, value) = match value {
                FieldValue::Json(value) => ("", value.clone()),
                FieldValue::Time(at) => ("", Value::from(at.get())),
                FieldValue::Bytes(bytes) => match str::from_utf8(bytes) {
                    Ok(text) => ("", Value::from(text)),
                    Err(_) => ("Base64", Value::from(base64(bytes))),
                },
            };
            line.push_str(&format!(",\"{name}{suffix}\":{value}"));
        }
        line.push('}');
        line
    }

    /// Formats the entry as text, without a newline.
    pub fn text(&self) -> String {
        let mut line = format!("{}{}", "  ".repeat(self.depth), self.kind);
        for field in self.fields.iter().filter(|field| field.in_text) {
            line.push_str(&format!(" {}={}", field.name, printable(&text(&field.value))));
        }
        line
    }
}

fn text(value: &FieldValue) -> String {
    match value {
        // Quote strings only where necessary.
        FieldValue::Json(Value::String(text)) if is_word(text) => text.clone(),
        FieldValue::Json(value) => value.to_string(),
        FieldValue::Time(at) => datetime::format_timestamp(*at),
        FieldValue::Bytes(bytes) => match str::from_utf8(bytes) {
            Ok(text) => Value::from(text).to_string(),
            Err(_) => format!("\"{}\"", bytes.escape_ascii()),
        },
    }
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || "-_.:/+".contains(c))
}

/// Encodes bytes as Kafka's tools do in JSON.
pub(super) fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}
