//! Prints records as Kafka's `DefaultMessageFormatter` does.

use std::io::Write;

use highwater_cli_base::kafka_tools::{Failure, Properties};
use highwater_types::PartitionIndex;

use super::deserializer::Deserializer;
use crate::record::Record;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    Timestamp,
    Partition,
    Offset,
    Delivery,
    Epoch,
    Headers,
    Key,
    Value,
}

/// The fields in the order in which they are printed, with the property that enables each.
const FIELDS: [(&str, Field); 8] = [
    ("print.timestamp", Field::Timestamp),
    ("print.partition", Field::Partition),
    ("print.offset", Field::Offset),
    ("print.delivery", Field::Delivery),
    ("print.epoch", Field::Epoch),
    ("print.headers", Field::Headers),
    ("print.key", Field::Key),
    ("print.value", Field::Value),
];

#[derive(Debug)]
pub(super) struct Formatter {
    fields: Vec<Field>,
    key: Deserializer,
    value: Deserializer,
    headers: Deserializer,
    field_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    /// The label of timestamps: `CreateTime` or `LogAppendTime`.
    pub(super) timestamp_type: String,
}

impl Formatter {
    pub(super) fn new(mut properties: Properties) -> Result<Self, Failure> {
        let mut deserializer = |key| Deserializer::named(key, properties.take(key).as_deref());
        let key = deserializer("key.deserializer")?;
        let value = deserializer("value.deserializer")?;
        let headers = deserializer("headers.deserializer")?;
        let mut fields = FIELDS.to_vec();
        fields.retain(|(key, field)| properties.take_bool(key).unwrap_or(*field == Field::Value));
        let mut text =
            |key, default: &str| properties.take(key).unwrap_or_else(|| default.to_owned());
        let formatter = Self {
            fields: fields.into_iter().map(|(_, field)| field).collect(),
            key,
            value,
            headers,
            field_separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null_literal: text("null.literal", "null"),
            timestamp_type: "CreateTime".to_owned(),
        };
        properties.finish()?;
        Ok(formatter)
    }

    pub(super) fn prints_timestamps(&self) -> bool {
        self.fields.contains(&Field::Timestamp)
    }

    pub(super) fn write(
        &self,
        partition: PartitionIndex,
        record: &Record,
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        for (index, field) in self.fields.iter().enumerate() {
            match field {
                Field::Timestamp => {
                    write!(out, "{}:{}", self.timestamp_type, record.timestamp.get())?
                }
                Field::Partition => write!(out, "Partition:{partition}")?,
                Field::Offset => write!(out, "Offset:{}", record.offset)?,
                // Kafka's console consumer passes neither to its formatter.
                Field::Delivery => write!(out, "Delivery:NOT_PRESENT")?,
                Field::Epoch => write!(out, "Epoch:NOT_PRESENT")?,
                Field::Headers => self.write_headers(record, out)?,
                Field::Key => self.write_bytes(self.key, record.key.as_deref(), out)?,
                Field::Value => self.write_bytes(self.value, record.value.as_deref(), out)?,
            }
            let is_last = index + 1 == self.fields.len();
            out.write_all(
                if is_last { &self.line_separator } else { &self.field_separator }.as_bytes(),
            )?;
        }
        Ok(())
    }

    fn write_headers(&self, record: &Record, out: &mut dyn Write) -> Result<(), Failure> {
        if record.headers.is_empty() {
            return Ok(write!(out, "NO_HEADERS")?);
        }
        for (index, (name, value)) in record.headers.iter().enumerate() {
            write!(out, "{}{name}:", if index == 0 { "" } else { &self.headers_separator })?;
            self.write_bytes(self.headers, value.as_deref(), out)?;
        }
        Ok(())
    }

    fn write_bytes(
        &self,
        deserializer: Deserializer,
        bytes: Option<&[u8]>,
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        let text = bytes.map(|bytes| deserializer.text(bytes)).transpose()?;
        Ok(out.write_all(text.as_deref().unwrap_or(self.null_literal.as_bytes()))?)
    }
}
