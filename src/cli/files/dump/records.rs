//! Dumps the records of a batch.

use std::io;

use highwater_records::batch::{BatchHeader, HEADER_LEN, increment_sequence};
use highwater_records::legacy::LegacyMessages;
use highwater_records::reader::{RecordReader, STORED_BYTES_MAX};
use highwater_records::record::Record;
use highwater_records::scan::StoredBatch;
use highwater_types::{Offset, Timestamp};
use serde_json::{Value, json};

use super::OffsetRange;
use super::decode::{self, Decoding, PayloadType};
use super::output::{Entry, Output, base64};

/// The limit on the decompressed size of a magic 0 or 1 wrapper message, which is decompressed in
/// memory.
const WRAPPED_BYTES_MAX: usize = 256 * 1024 * 1024;

pub(super) struct RecordDump {
    pub range: OffsetRange,
    pub decoding: Decoding,
    /// The display types of keys and values that are not decoded.
    pub keys: PayloadType,
    pub values: PayloadType,
    pub secrets: bool,
    /// Whether records are read at all.
    pub is_enabled: bool,
}

impl RecordDump {
    /// Dumps the records of a batch with a valid checksum. Problems are reported with the position
    /// of the batch.
    pub fn batch(
        &self,
        position: u64,
        batch: &StoredBatch<'_>,
        output: &mut Output<'_>,
    ) -> io::Result<()> {
        if !self.is_enabled || !self.range.overlaps(first_offset(batch), batch.last_offset()) {
            return Ok(());
        }
        match batch.header() {
            Some(header) => self.records(position, &header, &batch.bytes()[HEADER_LEN..], output),
            None => self.legacy(position, batch, output),
        }
    }

    fn records(
        &self,
        position: u64,
        header: &BatchHeader,
        bytes: &[u8],
        output: &mut Output<'_>,
    ) -> io::Result<()> {
        let mut records = match RecordReader::new(header, bytes, STORED_BYTES_MAX) {
            Ok(records) => records,
            Err(error) => return output.problem(Some(position), &error.to_string()),
        };
        let mut expected = header.base_offset;
        while let Some(record) = records.next() {
            let record = match record {
                Ok(record) => record,
                Err(error) => return output.problem(Some(position), &error.to_string()),
            };
            let offset = record.offset(header);
            if offset < expected || offset > header.last_offset() {
                let text = format!("record offset {offset} is out of order or outside its batch");
                output.problem(Some(position), &text)?;
            }
            expected = offset.plus(1);
            if self.range.contains(offset) {
                self.record(position, header, &record, output)?;
            }
        }
        Ok(())
    }

    fn record(
        &self,
        position: u64,
        header: &BatchHeader,
        record: &Record<'_>,
        output: &mut Output<'_>,
    ) -> io::Result<()> {
        let entry =
            record_entry(record.offset(header), record.timestamp(header), record.key, record.value)
                .with_non_default("sequence", sequence(header, record), -1);
        let entry = with_headers(entry, record);
        if header.is_control() {
            return match decode::control(record.key, record.value) {
                Some((kind, value)) => {
                    output.entry(&entry.with("control", kind).with("value", value))
                }
                None => output.entry(&entry.bytes("key", record.key).bytes("value", record.value)),
            };
        }
        let decoded = decode::record(self.decoding, record.key, record.value, self.secrets);
        let Some(decoded) = decoded else {
            return output.entry(&self.plain(entry, record.key, record.value));
        };
        let entry = match decoded.key {
            Some(key) => entry.with("key", key),
            None => entry.bytes("key", record.key),
        };
        output.entry(&match decoded.value {
            Some(value) => entry.with("value", value),
            None => entry.bytes("value", record.value),
        })?;
        match decoded.damage {
            Some(text) => {
                let offset = record.offset(header);
                output.problem(Some(position), &format!("the record at offset {offset}: {text}"))
            }
            None => Ok(()),
        }
    }

    fn legacy(
        &self,
        position: u64,
        batch: &StoredBatch<'_>,
        output: &mut Output<'_>,
    ) -> io::Result<()> {
        let messages = match LegacyMessages::read(batch, WRAPPED_BYTES_MAX) {
            Ok(messages) => messages,
            Err(error) => return output.problem(Some(position), &error.to_string()),
        };
        for message in messages.iter().filter(|message| self.range.contains(message.offset)) {
            let entry = record_entry(message.offset, message.timestamp, message.key, message.value);
            output.entry(&self.plain(entry, message.key, message.value))?;
        }
        Ok(())
    }

    fn plain(&self, entry: Entry, key: Option<&[u8]>, value: Option<&[u8]>) -> Entry {
        let entry = self.keys.show(entry, "key", key);
        self.values.show(entry, "value", value)
    }
}

/// A lower bound for the first offset of a batch. A wrapper message stores its first offset only in
/// the compressed data.
fn first_offset(batch: &StoredBatch<'_>) -> Offset {
    batch.header().map_or(Offset::ZERO, |header| header.base_offset)
}

fn record_entry(
    offset: Offset,
    time: Timestamp,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Entry {
    Entry::new("record")
        .nested()
        .with("offset", offset.get())
        .time("timestamp", time)
        .with("keySize", size(key))
        .with("valueSize", size(value))
}

/// The length, or -1 for null as in Kafka.
fn size(bytes: Option<&[u8]>) -> i64 {
    bytes.map_or(-1, |bytes| i64::try_from(bytes.len()).unwrap_or(i64::MAX))
}

fn sequence(header: &BatchHeader, record: &Record<'_>) -> i32 {
    match header.base_sequence {
        base if base >= 0 => increment_sequence(base, record.offset_delta.max(0)),
        _ => -1,
    }
}

fn with_headers(entry: Entry, record: &Record<'_>) -> Entry {
    let headers: Vec<Value> = record
        .headers
        .iter()
        .map(|(key, value)| json!([String::from_utf8_lossy(key), header_value(value)]))
        .collect();
    entry.with_non_default("headers", headers, Value::Array(Vec::new()))
}

/// A string for UTF-8, otherwise an object with the bytes in base64.
fn header_value(value: Option<&[u8]>) -> Value {
    let Some(bytes) = value else { return Value::Null };
    str::from_utf8(bytes).map_or_else(|_| json!({ "base64": base64(bytes) }), Value::from)
}
