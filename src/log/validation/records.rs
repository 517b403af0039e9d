//! Validates the records of a batch (Kafka's `LogValidator.validateRecord`), and rewrites them in
//! the topic's codec and with consecutive offsets.

use highwater_config::{Codec, TimestampType};
use highwater_env::GrowingPermit;
use highwater_records::batch::BatchHeader;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::compress::Compression;
use highwater_records::reader::ReadRecordError;
use highwater_records::record::Record;
use highwater_types::Timestamp;

use super::{BatchRejection, BatchRules};

/// The maximum record errors in a response. Kafka lists all, with which a client could amplify its
/// request a thousandfold.
const ERRORS_LISTED_MAX: usize = 1000;

#[derive(Debug)]
pub(super) struct RecordsSummary {
    /// Largest timestamp; −1 if no record has one.
    pub(super) max_timestamp: Timestamp,
    /// The offset deltas are 0, 1, 2, ...
    pub(super) offsets_in_order: bool,
    pub(super) errors: RecordErrors,
}

impl RecordsSummary {
    /// The summary that the header implies.
    pub(super) fn from_header(header: &BatchHeader) -> Self {
        let max_timestamp = header.max_timestamp;
        Self { max_timestamp, offsets_in_order: true, errors: RecordErrors::default() }
    }
}

/// Validates the records, decompressing at most `limit` bytes. Uncompressed records are read in
/// place.
pub(super) fn validate_records(
    header: &BatchHeader,
    records: &[u8],
    rules: &BatchRules,
    now: Timestamp,
    limit: usize,
) -> Result<RecordsSummary, ReadRecordError> {
    let mut validator = RecordValidator::new(header, rules, now);
    rules.reader(header, records, limit)?.for_each(|record| validator.record(record))?;
    Ok(validator.summary)
}

struct RecordValidator {
    index: i32,
    keys_required: bool,
    topic_time: TimestampType,
    batch_time: TimestampType,
    base_timestamp: i64,
    earliest: i64,
    latest: i64,
    summary: RecordsSummary,
}

impl RecordValidator {
    fn new(header: &BatchHeader, rules: &BatchRules, now: Timestamp) -> Self {
        Self {
            index: 0,
            keys_required: rules.keys_required,
            topic_time: rules.timestamp_type,
            batch_time: header.timestamp_type(),
            base_timestamp: header.base_timestamp.get(),
            earliest: now.get().saturating_sub(rules.timestamp_before_max_ms),
            latest: rules.latest_timestamp(now),
            summary: RecordsSummary {
                max_timestamp: Timestamp::NONE,
                offsets_in_order: true,
                errors: RecordErrors::default(),
            },
        }
    }

    #[inline(always)]
    fn record(&mut self, record: &Record<'_>) {
        // If the batch claims LogAppendTime, this is the record's timestamp once that flag is
        // cleared.
        let timestamp = self.base_timestamp.wrapping_add(record.timestamp_delta);
        if let Some(error) = self.find_error(record, timestamp) {
            self.add(error, *record, timestamp);
        }
        self.summary.offsets_in_order &= record.offset_delta == self.index;
        self.summary.max_timestamp = self.summary.max_timestamp.max(Timestamp::new(timestamp));
        self.index += 1;
    }

    #[inline(always)]
    fn find_error(&self, record: &Record<'_>, timestamp: i64) -> Option<RecordError> {
        if self.keys_required && record.key.is_none() {
            return Some(RecordError::NoKey);
        }
        if self.topic_time == TimestampType::CreateTime && timestamp != Timestamp::NONE.get() {
            let outside = timestamp < self.earliest || timestamp > self.latest;
            return outside.then_some(RecordError::Timestamp);
        }
        (self.batch_time == TimestampType::LogAppendTime).then_some(RecordError::TimestampType)
    }

    /// Takes the record by value, so that valid records never need to be materialized in memory.
    #[cold]
    fn add(&mut self, error: RecordError, record: Record<'_>, timestamp: i64) {
        if self.summary.errors.count(error) {
            let text = self.describe(error, &record, timestamp);
            self.summary.errors.listed.push((self.index, text));
        }
    }

    fn describe(&self, error: RecordError, record: &Record<'_>, timestamp: i64) -> String {
        match error {
            RecordError::NoKey => "Compacted topic cannot accept message without key".to_owned(),
            RecordError::Timestamp => format!(
                "Timestamp {timestamp} of message with offset {} is out of range. The timestamp should be within [{}, {}]",
                record.offset_delta, self.earliest, self.latest,
            ),
            RecordError::TimestampType => format!(
                "Invalid timestamp type in message DefaultRecord(offset={}, timestamp={timestamp}, key={} bytes, value={} bytes). \
                 Producer should not set timestamp type to LogAppendTime.",
                record.offset_delta,
                record.key.map_or(0, <[u8]>::len),
                record.value.map_or(0, <[u8]>::len),
            ),
        }
    }
}

/// Why a well-formed record is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RecordError {
    NoKey,
    Timestamp,
    TimestampType,
}

#[derive(Debug, Default)]
pub(super) struct RecordErrors {
    listed: Vec<(i32, String)>,
    total: usize,
    has_timestamp_error: bool,
}

impl RecordErrors {
    /// Counts an error; returns true if it should also be listed.
    fn count(&mut self, error: RecordError) -> bool {
        self.total += 1;
        self.has_timestamp_error |= error != RecordError::NoKey;
        self.listed.len() < ERRORS_LISTED_MAX
    }

    /// Any invalid record rejects the batch; any invalid timestamp makes the error
    /// INVALID_TIMESTAMP.
    pub(super) fn into_result(self) -> Result<(), BatchRejection> {
        if self.total == 0 {
            return Ok(());
        }
        if self.has_timestamp_error {
            let reason =
                "One or more records have been rejected due to invalid timestamp".to_owned();
            return Err(BatchRejection::InvalidTimestamp { reason, records: self.listed });
        }
        let first: Vec<_> = self.listed.iter().take(3).map(describe).collect();
        let reason = format!(
            "One or more records have been rejected due to {} record errors in total, and only showing the first three errors at most: [{}]",
            self.total,
            first.join(", "),
        );
        Err(BatchRejection::InvalidRecord { reason, records: self.listed })
    }
}

fn describe((index, text): &(i32, String)) -> String {
    format!("RecordError(batchIndex={index}, message='{text}')")
}

/// The builder holds the records once as they are, and at most once more in the new codec.
const COPIES: usize = 2;

/// Rebuilds the batch with the same records and producer, in `compression` and at consecutive
/// offsets.
pub(super) fn rewrite(
    header: &BatchHeader,
    records: &[u8],
    compression: Compression,
    rules: &BatchRules,
) -> Result<Vec<u8>, BatchRejection> {
    let mut builder = BatchBuilder::new(BatchTemplate {
        base_offset: header.base_offset,
        partition_leader_epoch: header.partition_leader_epoch,
        compression,
        // Clear a LogAppendTime flag from the client; the topic's timestamp type is applied later.
        timestamp_type: TimestampType::CreateTime,
        transactional: header.is_transactional(),
        control: header.is_control(),
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
    });
    let mut reader =
        rules.reader(header, records, rules.decompressed_bytes_max)?.counting_copies(COPIES);
    let mut uncompressed_permit = GrowingPermit::new(rules.memory.as_ref());
    if matches!(header.codec(), Ok(Codec::None)) {
        uncompressed_permit.grow_to(COPIES * records.len()).map_err(ReadRecordError::Memory)?;
    }
    while let Some(record) = reader.next() {
        let record = record?;
        let timestamp = header.base_timestamp.get().wrapping_add(record.timestamp_delta);
        let headers = record.headers.iter();
        builder.append_with_headers(Timestamp::new(timestamp), record.key, record.value, headers);
    }
    // Compression ran out of memory; CORRUPT_MESSAGE makes the client retry.
    builder.build().map_err(|error| BatchRejection::Corrupt(format!("Failed to compress: {error}")))
}
