//! Dumps a `.log` file, or a metadata snapshot, which has the same format.

use std::io;

use highwater_config::{Codec, TimestampType};
use highwater_env::{FileSystem, OpenMode};
use highwater_records::batch::{BatchHeader, codec_of};
use highwater_records::scan::{BatchDamage, StoredBatch};
use highwater_types::Offset;

use super::output::{Entry, Output};
use super::paths::{DumpFile, FileKind};
use super::records::RecordDump;
use super::scan::{ScanItem, SegmentScanner};
use super::{DumpArguments, DumpError, OffsetRange};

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
        Ok(codec) => codec_name(codec).to_owned(),
        Err(unknown) => format!("unknown-{}", unknown.0),
    }
}

fn crc(batch: &StoredBatch<'_>) -> u32 {
    match batch.header() {
        Some(header) => header.crc,
        None => u32::from_be_bytes(batch.bytes()[12..].first_chunk().copied().unwrap_or_default()),
    }
}

fn codec_name(codec: Codec) -> &'static str {
    match codec {
        Codec::None => "none",
        Codec::Gzip => "gzip",
        Codec::Snappy => "snappy",
        Codec::Lz4 => "lz4",
        Codec::Zstd => "zstd",
    }
}
