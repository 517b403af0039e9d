//! Dumps the batches and records of a `.log` file, or of a metadata snapshot, which has the same
//! format.

use std::io;

use highwater_config::TimestampType;
use highwater_env::{FileSystem, OpenMode};
use highwater_records::batch::{BatchHeader, HEADER_LEN, codec_of, increment_sequence};
use highwater_records::legacy::LegacyMessages;
use highwater_records::reader::{RecordReader, STORED_BYTES_MAX};
use highwater_records::record::Record;
use highwater_records::scan::{BatchDamage, StoredBatch};
use highwater_types::{Offset, Timestamp};
use serde_json::{Value, json};

use super::decode::{self, Decoding, PayloadType};
use super::output::{Entry, Output, base64};
use super::paths::{DumpFile, FileKind};
use super::scan::{ScanItem, SegmentScanner};
use super::{DumpArguments, DumpError, OffsetRange};

/// The limit on the decompressed size of a magic 0 or 1 wrapper message, which is decompressed in
/// memory.
const WRAPPED_BYTES_MAX: usize = 256 * 1024 * 1024;

pub(super) fn dump(
    files: &dyn FileSystem,
    arguments: &DumpArguments,
    found: &DumpFile,
    base: Offset,
    output: &mut Output<'_>,
) -> Result<(), DumpError> {
    let file = files.open(&found.path, OpenMode::ReadOnly).map_err(DumpError::Read)?;
    let bytes = file.len().map_err(DumpError::Read)?;
    let what = if found.kind == FileKind::MetadataSnapshot { "metadata snapshot" } else { "log" };
    output.header(Entry::segment_file(what, base, bytes))?;
    let mut scanner = SegmentScanner::new(file, arguments.max_bytes).map_err(DumpError::Read)?;
    let limited = scanner.end() < bytes;
    let mut dump = SegmentDump::new(arguments, found, base);
    while let Some(step) = scanner.next().map_err(DumpError::Read)? {
        dump.step(step, limited, output)?;
    }
    if limited {
        output.note(&format!("only the first {} bytes were read", scanner.end()))?;
    }
    Ok(())
}

/// The state needed to check each batch against the previous ones.
struct SegmentDump {
    range: OffsetRange,
    base: Offset,
    expected: Offset,
    records: RecordDump,
}

impl SegmentDump {
    fn new(arguments: &DumpArguments, found: &DumpFile, base: Offset) -> Self {
        let range = arguments.offsets.unwrap_or(OffsetRange::ALL);
        let decoding = arguments.decode.of(&found.directory);
        let records = RecordDump {
            range,
            decoding,
            keys: arguments.key_type,
            values: arguments.value_type,
            secrets: arguments.secrets,
            is_enabled: arguments.records || arguments.verify,
        };
        Self { range, base, expected: base, records }
    }

    fn step(
        &mut self,
        step: ScanItem<'_>,
        limited: bool,
        output: &mut Output<'_>,
    ) -> io::Result<()> {
        match step {
            ScanItem::Batch { position, batch, damage } => {
                self.batch(position, &batch, damage, output)
            }
            ScanItem::TooLarge { position, bytes } => output
                .problem(Some(position), &format!("batch of {bytes} bytes is too large to verify")),
            // `--max-bytes` ends in the middle of a batch.
            ScanItem::Gap { .. } | ScanItem::Growing { .. } if limited => Ok(()),
            ScanItem::Gap { from, to, reason: why } => {
                output.problem(Some(from), &format!("{} bytes up to {to}: {why}", to - from))
            }
            ScanItem::Growing { from } => {
                output.note(&format!("a write is in progress at position {from}"))
            }
        }
    }

    fn batch(
        &mut self,
        position: u64,
        batch: &StoredBatch<'_>,
        damage: Option<BatchDamage>,
        output: &mut Output<'_>,
    ) -> io::Result<()> {
        let first = batch.header().map_or(batch.offset_field(), |header| header.base_offset);
        if self.range.overlaps(first, batch.last_offset()) {
            output.entry(&entry(position, batch, damage.is_none()))?;
        }
        if let Some(damage) = damage {
            return output.problem(Some(position), &damage.to_string());
        }
        if first < self.expected {
            let expected = self.expected;
            let text = format!("offset {first} is out of order: expected at least {expected}");
            output.problem(Some(position), &text)?;
        }
        if batch.last_offset().get().saturating_sub(self.base.get()) > i64::from(i32::MAX) {
            let text =
                format!("offset {} is too far from the segment's base offset", batch.last_offset());
            output.problem(Some(position), &text)?;
        } else {
            self.expected = batch.last_offset().plus(1);
        }
        self.records.batch(position, batch, output)
    }
}

fn entry(position: u64, batch: &StoredBatch<'_>, is_valid: bool) -> Entry {
    let entry = Entry::new("batch");
    let entry = match batch.header() {
        Some(header) => with_header_fields(entry, &header),
        None => entry
            .with("lastOffset", batch.offset_field().get())
            .time("maxTimestamp", batch.max_timestamp()),
    };
    entry
        .with("position", position)
        .with("size", batch.bytes().len())
        .with_non_default("magic", batch.magic(), 2)
        .with_non_default("codec", codec(batch), "none")
        .with("crc", crc(batch))
        .with_non_default("valid", is_valid, true)
}

fn with_header_fields(entry: Entry, header: &BatchHeader) -> Entry {
    let horizon = header.delete_horizon().map(|at| at.get());
    entry
        .with("baseOffset", header.base_offset.get())
        .with("lastOffset", header.last_offset().get())
        .with("count", header.records_count)
        .time("maxTimestamp", header.max_timestamp)
        .with_non_default("timestampType", type_name(header.timestamp_type()), "CreateTime")
        .with("leaderEpoch", header.partition_leader_epoch.get())
        .with_non_default("producerId", header.producer_id.get(), -1)
        .with_non_default("producerEpoch", header.producer_epoch.get(), -1)
        .with_non_default("baseSequence", header.base_sequence, -1)
        .with_non_default("lastSequence", header.last_sequence(), -1)
        .with_non_default("transactional", header.is_transactional(), false)
        .with_non_default("control", header.is_control(), false)
        .with_non_default("deleteHorizonMs", horizon, None::<i64>)
}

pub(super) fn type_name(kind: TimestampType) -> &'static str {
    match kind {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

/// In magic 0 and 1 the attributes are at byte 17.
fn codec(batch: &StoredBatch<'_>) -> String {
    let attributes = batch.header().map(|header| header.attributes);
    let attributes = attributes.unwrap_or_else(|| i16::from(batch.bytes()[17]));
    match codec_of(attributes) {
        Ok(codec) => codec.name().to_owned(),
        Err(unknown) => format!("unknown-{}", unknown.0),
    }
}

fn crc(batch: &StoredBatch<'_>) -> u32 {
    match batch.header() {
        Some(header) => header.crc,
        None => u32::from_be_bytes(batch.bytes()[12..].first_chunk().copied().unwrap_or_default()),
    }
}

struct RecordDump {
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
