//! Stateless validation of a produced batch, before any lock is taken (Kafka's
//! `ProduceRequest.validateRecords`, `LogValidator` and the stateless checks of `UnifiedLog`). Pure
//! functions over bytes, for any thread.
//!
//! The order of checks and the error classes are Kafka's: exactly one magic 2 batch and an allowed
//! codec ([`validate_framing`]), base offset 0, size, checksum, known codec, counts and flags,
//! every record (`records`), recompression if the topic requires another codec, and size against
//! the segment. Error texts are Kafka's, without the partition name.
//!
//! Stricter than Kafka: trailing bytes are rejected even if they are not a whole batch (Kafka drops
//! them), and varints must fit their type. An uncompressed batch whose offset deltas are not 0, 1,
//! 2, ... is rewritten, which Kafka does only for compressed ones.

mod records;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_config::{Codec, TargetCodec, TimestampType, TopicSettings, Validation};
use highwater_env::{ByteBudget, GrowError};
use highwater_observe::{LogInterval, warn};
use highwater_records::batch::{
    BatchHeader, HEADER_LEN, MAGIC_V2, compute_crc, set_offset_and_epoch, set_timestamps,
    set_timestamps_split,
};
use highwater_records::compress::{Compression, DecompressError};
use highwater_records::reader::{ReadRecordError, RecordReader, STORED_BYTES_MAX};
use highwater_records::scan::{Framing, FramingError, frame};
use highwater_types::{LeaderEpoch, Offset, Timestamp, TransactionVersion};

use self::records::{RecordsSummary, rewrite, validate_records};

/// The cleaner holds the records of a batch in memory, so in a compacted topic a batch may
/// decompress to only this many times `max.message.bytes`, or to [`COMPACTED_BYTES_MIN`] if that is
/// more. Elsewhere records pass through a window, and the bound is [`STORED_BYTES_MAX`].
const COMPACTED_RATIO_MAX: usize = 128;

/// See [`COMPACTED_RATIO_MAX`].
const COMPACTED_BYTES_MIN: usize = 256 << 20;

/// The default of `max.decompressed.message.bytes`: the largest array that Kafka can allocate.
const RECORD_BYTES_UNLIMITED: i32 = i32::MAX - 8;

/// The most that [`validate_batch_inline`] decompresses: about half a millisecond of work.
const INLINE_DECOMPRESSED_MAX: usize = 512 << 10;

/// Larger compressed batches go directly to the blocking pool.
const INLINE_COMPRESSED_MAX: usize = 64 << 10;

/// What a batch must satisfy in one topic.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "fields are named as Kafka's topic settings")]
pub struct BatchRules {
    pub max_message_bytes: i32,
    pub segment_bytes: i32,
    /// Compacted topic: every record has a key.
    pub keys_required: bool,
    pub timestamp_type: TimestampType,
    pub timestamp_before_max_ms: i64,
    pub timestamp_after_max_ms: i64,
    pub compression: TargetCodec,
    /// The level for a codec that the topic specifies.
    pub compression_level: i32,
    /// The maximum decompressed size of a batch.
    pub decompressed_bytes_max: usize,
    /// The maximum size of a record in a compressed batch.
    pub max_decompressed_message_bytes: i32,
    /// Whether records are validated even if the header would suffice.
    pub validation: Validation,
    /// Produce before v7 may not carry zstd.
    pub zstd_allowed: bool,
    /// The budget for decompression and rewriting; `None` for no accounting.
    pub memory: Option<Arc<ByteBudget>>,
}

impl BatchRules {
    pub fn of(settings: &TopicSettings) -> Self {
        Self {
            max_message_bytes: settings.max_message_bytes,
            segment_bytes: settings.segment_bytes,
            keys_required: settings.cleanup_policy.compact,
            timestamp_type: settings.message_timestamp_type,
            timestamp_before_max_ms: settings.message_timestamp_before_max_ms,
            timestamp_after_max_ms: settings.message_timestamp_after_max_ms,
            compression: settings.compression_type,
            compression_level: compression_level(settings),
            decompressed_bytes_max: match settings.cleanup_policy.compact {
                true => compacted_bytes_max(settings),
                false => STORED_BYTES_MAX,
            },
            max_decompressed_message_bytes: settings.max_decompressed_message_bytes,
            validation: Validation::Strict,
            zstd_allowed: true,
            memory: None,
        }
    }

    /// True if the header alone suffices to check these rules (`highwater.validation=fast`). If the
    /// header looks wrong, the records are validated, so that the response can name the offending
    /// one.
    fn header_suffices(&self, header: &BatchHeader, now: Timestamp) -> bool {
        let Ok(codec) = header.codec() else { return false };
        let times_pass = self.timestamp_type == TimestampType::LogAppendTime
            || self.timestamp_before_max_ms == i64::MAX
                && header.max_timestamp >= Timestamp::NONE
                && header.max_timestamp.get() <= self.latest_timestamp(now);
        let sizes_pass =
            codec == Codec::None || self.max_decompressed_message_bytes >= RECORD_BYTES_UNLIMITED;
        self.validation == Validation::Fast
            && !self.keys_required
            && header.timestamp_type() == TimestampType::CreateTime
            && self.recompression(codec).is_none()
            && times_pass
            && sizes_pass
    }

    /// The latest time that a record may have (CreateTime only).
    fn latest_timestamp(&self, now: Timestamp) -> i64 {
        now.get().saturating_add(self.timestamp_after_max_ms)
    }

    /// Creates a record reader under these rules that decompresses at most `limit` bytes.
    fn reader<'a>(
        &'a self,
        header: &BatchHeader,
        records: &'a [u8],
        limit: usize,
    ) -> Result<RecordReader<'a>, ReadRecordError> {
        let record_bytes_max = usize::try_from(self.max_decompressed_message_bytes).unwrap_or(0);
        let reader = RecordReader::new(header, records, limit)?;
        Ok(reader.with_record_bytes_max(record_bytes_max).with_budget(self.memory.as_ref()))
    }

    /// The compression to store a batch in `codec` with, if it must be recompressed.
    fn recompression(&self, codec: Codec) -> Option<Compression> {
        match self.compression {
            TargetCodec::Fixed(target) if target != codec => {
                Some(Compression { codec: target, level: self.compression_level })
            }
            TargetCodec::Producer | TargetCodec::Fixed(_) => None,
        }
    }
}

/// The maximum decompressed size of a batch in a compacted topic.
pub(super) fn compacted_bytes_max(settings: &TopicSettings) -> usize {
    let message_bytes_max = usize::try_from(settings.max_message_bytes).unwrap_or(0);
    message_bytes_max
        .saturating_mul(COMPACTED_RATIO_MAX)
        .clamp(COMPACTED_BYTES_MIN, STORED_BYTES_MAX)
}

fn compression_level(settings: &TopicSettings) -> i32 {
    match settings.compression_type {
        TargetCodec::Fixed(Codec::Gzip) => settings.compression_gzip_level,
        TargetCodec::Fixed(Codec::Lz4) => settings.compression_lz4_level,
        TargetCodec::Fixed(Codec::Zstd) => settings.compression_zstd_level,
        TargetCodec::Fixed(Codec::None | Codec::Snappy) | TargetCodec::Producer => -1,
    }
}

/// A validated batch. The append sets only its base offset, leader epoch and log append time.
#[derive(Clone, Debug)]
pub struct ValidatedBatch<'a> {
    /// The header as it will be stored, except for the base offset, leader epoch and, with
    /// LogAppendTime, the checksum.
    pub header: BatchHeader,
    /// Exactly one batch; borrowed from the request unless it had to be rewritten.
    pub bytes: Cow<'a, [u8]>,
    /// Set for a LogAppendTime topic; the append stores it and recomputes the CRC.
    pub log_append_time: Option<Timestamp>,
    pub origin: Origin,
}

/// The source of a batch (Kafka's `AppendOrigin`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A producer, whose sequence numbers are checked for gaps and duplicates.
    Client(Admission),
    /// A coordinator of this broker. Producer epochs are checked, but there are no sequence
    /// numbers, and the coordinator has verified the transaction itself.
    Coordinator,
    /// A transaction marker from the transaction coordinator, with this transaction version.
    Marker(TransactionVersion),
}

/// The transaction verification status of a client's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Not verified: accepted only if the transaction is already open in this partition.
    Open,
    /// The coordinator has confirmed the partition since this guard was issued. A marker
    /// invalidates the guard.
    Joined(VerificationGuard),
    /// Verification is disabled (`transaction.partition.verification.enable`).
    Unverified,
}

impl ValidatedBatch<'_> {
    #[must_use]
    pub fn with_log_append_time(mut self, now: Timestamp) -> Self {
        self.header = self.header.with_timestamps(TimestampType::LogAppendTime, now);
        self.log_append_time = Some(now);
        self
    }

    /// Copies the batch into `to`, with the fields that the leader assigns.
    ///
    /// # Panics
    /// If `to` does not have the length of the batch.
    pub fn write_to(&self, to: &mut [u8], base_offset: Offset, epoch: LeaderEpoch) {
        let (head, records) = self.stored(base_offset, epoch);
        to[..HEADER_LEN].copy_from_slice(&head);
        to[HEADER_LEN..].copy_from_slice(records);
    }

    /// Returns the batch as it is stored: a copy of the header with the fields that the leader
    /// assigns, and the borrowed records.
    pub fn stored(&self, base_offset: Offset, epoch: LeaderEpoch) -> ([u8; HEADER_LEN], &[u8]) {
        let (head, records) =
            self.bytes.split_first_chunk().expect("checked batches have a header");
        let mut head = *head;
        set_offset_and_epoch(&mut head, base_offset, epoch);
        if let Some(time) = self.log_append_time {
            set_timestamps_split(&mut head, records, TimestampType::LogAppendTime, time);
        }
        (head, records)
    }
}

/// Why a batch is rejected. Each variant maps to one Kafka error code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchRejection {
    /// CORRUPT_MESSAGE.
    #[error("{0}")]
    Corrupt(String),
    /// INVALID_RECORD: the bytes are not exactly one magic 2 batch. Detected before the partition
    /// is looked up.
    #[error("{0}")]
    NotOneBatch(String),
    /// INVALID_RECORD, with (index in the batch, reason) of the offending records.
    #[error("{reason}")]
    InvalidRecord { reason: String, records: Vec<(i32, String)> },
    /// INVALID_TIMESTAMP, as above.
    #[error("{reason}")]
    InvalidTimestamp { reason: String, records: Vec<(i32, String)> },
    /// TOPIC_AUTHORIZATION_FAILED: the producer lacks Write on the target of a scheduled record.
    /// The records are as above.
    #[error("{reason}")]
    TargetDenied { reason: String, records: Vec<(i32, String)> },
    /// MESSAGE_TOO_LARGE.
    #[error("{0}")]
    TooLarge(String),
    /// MESSAGE_TOO_LARGE, although Kafka would have accepted the batch. The client and the operator
    /// therefore need the reason.
    #[error("{0}; this limit is independent of max.message.bytes: send smaller batches")]
    OverOwnLimit(String),
    /// RECORD_LIST_TOO_LARGE.
    #[error("{0}")]
    LargerThanSegment(String),
    /// UNSUPPORTED_COMPRESSION_TYPE: the request version does not allow the codec. Detected before
    /// the partition is looked up.
    #[error("{0}")]
    UnsupportedCompression(String),
    /// UNSUPPORTED_COMPRESSION_TYPE: the codec is unknown. Kafka returns the less specific
    /// UNKNOWN_SERVER_ERROR.
    #[error("{0}")]
    UnknownCodec(String),
    /// KAFKA_STORAGE_ERROR, which the client retries.
    #[error(
        "the memory budget is exhausted; cannot validate the batch now (highwater.memory.bytes)"
    )]
    NoMemory,
}

impl BatchRejection {
    fn invalid(reason: impl Into<String>) -> Self {
        Self::InvalidRecord { reason: reason.into(), records: Vec::new() }
    }
}

impl From<ReadRecordError> for BatchRejection {
    fn from(error: ReadRecordError) -> Self {
        match error {
            ReadRecordError::Memory(GrowError::Now) => Self::NoMemory,
            ReadRecordError::Memory(GrowError::Ever { .. })
            | ReadRecordError::Decompress(DecompressError::TooLarge { .. }) => {
                Self::OverOwnLimit(error.to_string())
            }
            // The checksum is valid, so the client sent these bytes. CORRUPT_MESSAGE would suggest
            // a retry, which cannot help.
            ReadRecordError::Damage(_)
            | ReadRecordError::Codec(_)
            | ReadRecordError::Decompress(_)
            | ReadRecordError::RecordTooLarge { .. } => Self::invalid(error.to_string()),
        }
    }
}

/// Validates the `records` field of one partition of a Produce request: exactly one magic 2 batch,
/// its CRC, counts, codec and every record. Never panics. Decompresses at most
/// `decompressed_bytes_max`, and buffers no more than the largest record unless the batch must be
/// rewritten.
pub fn validate_batch<'a>(
    records: &'a [u8],
    rules: &BatchRules,
    now: Timestamp,
) -> Result<ValidatedBatch<'a>, BatchRejection> {
    let header = check_header(records, rules)?;
    let summary_result = inspect(&header, records, rules, now, rules.decompressed_bytes_max);
    finish(records, header, summary_result, rules, now)
        .inspect_err(|rejection| warn_of_own_limit(rejection, now))
}

/// Logs at most once in ten seconds, since any client can cause it.
fn warn_of_own_limit(rejection: &BatchRejection, now: Timestamp) {
    static WARNING: LogInterval<10> = LogInterval::new();
    if matches!(rejection, BatchRejection::OverOwnLimit(_))
        && WARNING.is_due(now.get().unsigned_abs() / 1000)
    {
        warn!(reason = %rejection, "rejecting a batch with MESSAGE_TOO_LARGE: it exceeds a limit that Kafka does not have");
    }
}

/// As [`validate_batch`], for an async thread. Returns `None` if the batch is large and compressed,
/// expands too much, or needs recompression; the caller then validates it on the blocking pool.
pub fn validate_batch_inline<'a>(
    records: &'a [u8],
    rules: &BatchRules,
    now: Timestamp,
) -> Option<Result<ValidatedBatch<'a>, BatchRejection>> {
    if needs_blocking_pool(records, rules, now) {
        return None;
    }
    let header = match check_header(records, rules) {
        Ok(header) => header,
        Err(rejection) => return Some(Err(rejection)),
    };
    if header.codec().is_ok_and(|codec| rules.recompression(codec).is_some()) {
        return None;
    }
    let limit = rules.decompressed_bytes_max.min(INLINE_DECOMPRESSED_MAX);
    let summary_result = inspect(&header, records, rules, now, limit);
    if limit < rules.decompressed_bytes_max
        && let Err(ReadRecordError::Decompress(DecompressError::TooLarge { .. })) = summary_result
    {
        return None;
    }
    Some(finish(records, header, summary_result, rules, now))
}

/// Estimates from the header alone whether the batch is too expensive to validate inline.
fn needs_blocking_pool(records: &[u8], rules: &BatchRules, now: Timestamp) -> bool {
    let is_expensive = |header: BatchHeader| {
        header.codec() != Ok(Codec::None) && !rules.header_suffices(&header, now)
    };
    records.len() > INLINE_COMPRESSED_MAX && BatchHeader::parse(records).is_some_and(is_expensive)
}

/// Summarizes the records from the header if that suffices, and otherwise by validating each.
fn inspect(
    header: &BatchHeader,
    batch: &[u8],
    rules: &BatchRules,
    now: Timestamp,
    limit: usize,
) -> Result<RecordsSummary, ReadRecordError> {
    if rules.header_suffices(header, now) {
        return Ok(RecordsSummary::from_header(header));
    }
    validate_records(header, &batch[HEADER_LEN..], rules, now, limit)
}

/// True if the first batch is complete and transactional; an error if its framing is corrupt
/// (Kafka's `RequestUtils.hasTransactionalRecords`).
pub fn begins_transactional(records: &[u8]) -> Result<bool, BatchRejection> {
    match frame(records) {
        Framing::Corrupt(error) => Err(framing_rejection(error)),
        Framing::Partial(_) => Ok(false),
        Framing::Whole(_) => Ok(BatchHeader::parse(records)
            .is_some_and(|header| header.magic == MAGIC_V2 && header.is_transactional())),
    }
}

/// The checks that precede the partition lookup: exactly one magic 2 batch, in a codec that the
/// request version allows (Kafka's `ProduceRequest.validateRecords`).
pub fn validate_framing(records: &[u8], zstd_allowed: bool) -> Result<BatchHeader, BatchRejection> {
    let header = single_batch(records)?;
    if header.codec() == Ok(Codec::Zstd) && !zstd_allowed {
        return Err(BatchRejection::UnsupportedCompression(
            "Produce requests before version 7 are not allowed to use ZStandard compression"
                .to_owned(),
        ));
    }
    Ok(header)
}

/// All checks that need only the header and the checksum.
fn check_header(records: &[u8], rules: &BatchRules) -> Result<BatchHeader, BatchRejection> {
    let header = validate_framing(records, rules.zstd_allowed)?;
    if header.base_offset != Offset::ZERO {
        return Err(BatchRejection::invalid(format!(
            "The baseOffset of the record batch in the append should be 0, but it is {}",
            header.base_offset
        )));
    }
    if records.len() > usize::try_from(rules.max_message_bytes).unwrap_or(0) {
        return Err(BatchRejection::TooLarge(format!(
            "The record batch size in the append is {} bytes which exceeds the maximum configured value of {}.",
            records.len(),
            rules.max_message_bytes,
        )));
    }
    if header.crc != compute_crc(records) {
        let reason = format!("Record is corrupt (stored crc = {})", header.crc);
        return Err(BatchRejection::Corrupt(reason));
    }
    header.codec().map_err(|unknown| BatchRejection::UnknownCodec(unknown.to_string()))?;
    check_counts(&header)?;
    Ok(header)
}

/// Returns the header if the bytes are exactly one magic 2 batch.
fn single_batch(records: &[u8]) -> Result<BatchHeader, BatchRejection> {
    let not_one = |reason: &str| Err(BatchRejection::NotOneBatch(reason.to_owned()));
    let len = match frame(records) {
        Framing::Whole(len) => len,
        Framing::Partial(_) => {
            return not_one("Produce requests must have at least one record batch per partition");
        }
        Framing::Corrupt(error) => return Err(framing_rejection(error)),
    };
    let magic_2 = BatchHeader::parse(records).filter(|header| header.magic == MAGIC_V2);
    let Some(header) = magic_2 else {
        let reason =
            "Produce requests are only allowed to contain record batches with magic version 2";
        return not_one(reason);
    };
    if len != records.len() {
        let reason =
            "Produce requests are only allowed to contain exactly one record batch per partition";
        return not_one(reason);
    }
    Ok(header)
}

fn framing_rejection(error: FramingError) -> BatchRejection {
    BatchRejection::Corrupt(match error {
        FramingError::Magic(magic) => format!("Invalid magic found in record: {magic}"),
        FramingError::SizeTooSmall { size, minimum } => {
            format!("Record size {size} is less than the minimum record overhead ({minimum})")
        }
    })
}

fn check_counts(header: &BatchHeader) -> Result<(), BatchRejection> {
    let last = header.last_offset_delta;
    let count = header.records_count;
    let invalid = |reason: String| Err(BatchRejection::invalid(reason));
    if last < 0 {
        return invalid(format!("Batch has an invalid offset range: [0, {last}]"));
    }
    if count <= 0 {
        return invalid(format!("Invalid reported count for record batch: {count}"));
    }
    if i64::from(count) != i64::from(last) + 1 {
        return invalid(format!(
            "Inconsistent batch offset range [0, {last}] and count of records {count}"
        ));
    }
    if header.is_control() {
        return invalid("Clients are not allowed to write control records".to_owned());
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        return invalid(format!(
            "Invalid sequence number {} in record batch with producerId {}",
            header.base_sequence, header.producer_id,
        ));
    }
    Ok(())
}

/// Rejects, rewrites, corrects or accepts the batch, according to the summary of its records.
fn finish<'a>(
    records: &'a [u8],
    header: BatchHeader,
    summary_result: Result<RecordsSummary, ReadRecordError>,
    rules: &BatchRules,
    now: Timestamp,
) -> Result<ValidatedBatch<'a>, BatchRejection> {
    let summary = summary_result?;
    summary.errors.into_result()?;
    let codec = header.codec().map_err(|error| BatchRejection::invalid(error.to_string()))?;
    let bytes = match rules.recompression(codec) {
        None if summary.offsets_in_order => Cow::Borrowed(records),
        target => {
            let compression = target.unwrap_or(Compression::default_of(codec));
            Cow::Owned(rewrite(&header, &records[HEADER_LEN..], compression, rules)?)
        }
    };
    check_size(bytes.len(), rules)?;
    Ok(with_timestamps(bytes, summary.max_timestamp, rules.timestamp_type, now))
}

fn check_size(len: usize, rules: &BatchRules) -> Result<(), BatchRejection> {
    let above = |limit: i32| len > usize::try_from(limit).unwrap_or(0);
    if above(rules.max_message_bytes) {
        return Err(BatchRejection::TooLarge(format!(
            "Message batch size is {len} bytes in append which exceeds the maximum configured size of {}.",
            rules.max_message_bytes,
        )));
    }
    if above(rules.segment_bytes) {
        return Err(BatchRejection::LargerThanSegment(format!(
            "Message batch size is {len} bytes in append, which exceeds the maximum configured segment size of {}.",
            rules.segment_bytes,
        )));
    }
    Ok(())
}

/// Applies the topic's timestamp type, and corrects a wrong max timestamp, which would break
/// lookups by time.
fn with_timestamps(
    mut bytes: Cow<'_, [u8]>,
    max_timestamp: Timestamp,
    timestamp_type: TimestampType,
    now: Timestamp,
) -> ValidatedBatch<'_> {
    let parse = |bytes: &[u8]| BatchHeader::parse(bytes).expect("checked batches have a header");
    let mut header = parse(&bytes);
    let origin = Origin::Client(Admission::Open);
    if timestamp_type == TimestampType::LogAppendTime {
        return ValidatedBatch { header, bytes, log_append_time: None, origin }
            .with_log_append_time(now);
    }
    if header.timestamp_type() != timestamp_type || header.max_timestamp != max_timestamp {
        set_timestamps(bytes.to_mut(), timestamp_type, max_timestamp);
        header = parse(&bytes);
    }
    ValidatedBatch { header, bytes, log_append_time: None, origin }
}

/// The token that the first batch of a transaction must present (KIP-890), which
/// `producer_state::verification` issues and checks. Guards are unique within the process, so the
/// guard of a completed transaction cannot open another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationGuard(u64);

impl VerificationGuard {
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}
