//! Header of a record batch, magic 2 (Kafka's `DefaultRecordBatch`).
//!
//! Pure functions over bytes; nothing here holds state. All integers are big-endian:
//!
//! | at | field | | at | field |
//! |---|---|---|---|---|
//! | 0 | base offset i64 | | 27 | base timestamp i64 |
//! | 8 | batch length i32, of what follows it | | 35 | max timestamp i64 |
//! | 12 | partition leader epoch i32 | | 43 | producer id i64 |
//! | 16 | magic i8 | | 51 | producer epoch i16 |
//! | 17 | CRC-32C u32 of everything from 21 on | | 53 | base sequence i32 |
//! | 21 | attributes i16 | | 57 | records count i32 |
//! | 23 | last offset delta i32 | | 61 | records |
//!
//! The checksum does not cover the base offset and leader epoch, so a leader sets them without
//! recomputing it. It covers the attributes and the max timestamp.

use highwater_config::{Codec, TimestampType};
use highwater_storage::checksum;
use highwater_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

use super::cursor::field;

#[cfg(test)]
mod tests;

/// Bytes before the records of a batch.
pub const HEADER_LEN: usize = 61;

/// Bytes up to and including the length field; `batch_length` counts what follows them.
pub const LENGTH_PREFIX: usize = 12;

/// The only magic that is written.
pub const MAGIC_V2: i8 = 2;

const AT_LEADER_EPOCH: usize = 12;
const AT_CRC: usize = 17;
const AT_ATTRIBUTES: usize = 21;
const AT_MAX_TIMESTAMP: usize = 35;

const CODEC_MASK: i16 = 0x07;
const LOG_APPEND_TIME: i16 = 0x08;
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;
const DELETE_HORIZON: i16 = 0x40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "fields are named as in Kafka's message format")]
pub struct BatchHeader {
    pub base_offset: Offset,
    pub batch_length: i32,
    pub partition_leader_epoch: LeaderEpoch,
    pub magic: i8,
    pub crc: u32,
    pub attributes: i16,
    pub last_offset_delta: i32,
    pub base_timestamp: Timestamp,
    pub max_timestamp: Timestamp,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub base_sequence: i32,
    pub records_count: i32,
}

/// A codec id from 5 to 7, which Kafka does not define.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Unknown compression type id: {0}")]
pub struct UnknownCodec(pub u8);

impl BatchHeader {
    /// Parses the fields without validating any, not even the magic; see [`super::scan`] for
    /// framing and checksums. Returns `None` for fewer than [`HEADER_LEN`] bytes.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; HEADER_LEN] = bytes.first_chunk()?;
        Some(Self {
            base_offset: Offset::new(i64::from_be_bytes(field(bytes, 0))),
            batch_length: i32::from_be_bytes(field(bytes, 8)),
            partition_leader_epoch: LeaderEpoch::new(i32::from_be_bytes(field(
                bytes,
                AT_LEADER_EPOCH,
            ))),
            magic: i8::from_be_bytes(field(bytes, 16)),
            crc: u32::from_be_bytes(field(bytes, AT_CRC)),
            attributes: i16::from_be_bytes(field(bytes, AT_ATTRIBUTES)),
            last_offset_delta: i32::from_be_bytes(field(bytes, 23)),
            base_timestamp: Timestamp::new(i64::from_be_bytes(field(bytes, 27))),
            max_timestamp: Timestamp::new(i64::from_be_bytes(field(bytes, AT_MAX_TIMESTAMP))),
            producer_id: ProducerId::new(i64::from_be_bytes(field(bytes, 43))),
            producer_epoch: ProducerEpoch::new(i16::from_be_bytes(field(bytes, 51))),
            base_sequence: i32::from_be_bytes(field(bytes, 53)),
            records_count: i32::from_be_bytes(field(bytes, 57)),
        })
    }

    /// Writes the fields unchanged, including the CRC.
    pub fn write(&self, to: &mut [u8; HEADER_LEN]) {
        to[0..8].copy_from_slice(&self.base_offset.get().to_be_bytes());
        to[8..12].copy_from_slice(&self.batch_length.to_be_bytes());
        to[12..16].copy_from_slice(&self.partition_leader_epoch.get().to_be_bytes());
        to[16..17].copy_from_slice(&self.magic.to_be_bytes());
        to[17..21].copy_from_slice(&self.crc.to_be_bytes());
        to[21..23].copy_from_slice(&self.attributes.to_be_bytes());
        to[23..27].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        to[27..35].copy_from_slice(&self.base_timestamp.get().to_be_bytes());
        to[35..43].copy_from_slice(&self.max_timestamp.get().to_be_bytes());
        to[43..51].copy_from_slice(&self.producer_id.get().to_be_bytes());
        to[51..53].copy_from_slice(&self.producer_epoch.get().to_be_bytes());
        to[53..57].copy_from_slice(&self.base_sequence.to_be_bytes());
        to[57..61].copy_from_slice(&self.records_count.to_be_bytes());
    }

    /// The size of the whole batch; 0 if the length field is negative.
    pub fn size(&self) -> usize {
        usize::try_from(self.batch_length).map_or(0, |length| length + LENGTH_PREFIX)
    }

    /// The offset of the batch's original last record, which compaction may have removed.
    pub fn last_offset(&self) -> Offset {
        Offset::new(self.base_offset.get().saturating_add(i64::from(self.last_offset_delta)))
    }

    /// The sequence number of the last record, or −1 if the batch has none. Wraps from 2³¹−1 to 0.
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence < 0 {
            return -1;
        }
        increment_sequence(self.base_sequence, self.last_offset_delta.max(0))
    }

    pub fn codec(&self) -> Result<Codec, UnknownCodec> {
        codec_of(self.attributes)
    }

    pub fn timestamp_type(&self) -> TimestampType {
        if self.attributes & LOG_APPEND_TIME == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    /// The header as [`set_timestamps`] would leave it, except for the checksum.
    pub fn with_timestamps(
        mut self,
        timestamp_type: TimestampType,
        max_timestamp: Timestamp,
    ) -> Self {
        match timestamp_type {
            TimestampType::CreateTime => self.attributes &= !LOG_APPEND_TIME,
            TimestampType::LogAppendTime => self.attributes |= LOG_APPEND_TIME,
        }
        self.max_timestamp = max_timestamp;
        self
    }

    /// True for transactional data and for transaction markers.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// True for control batches, such as transaction markers, which applications do not see.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    /// True if the batch is from an idempotent or transactional producer.
    pub fn has_producer_id(&self) -> bool {
        self.producer_id.get() >= 0
    }

    /// The header of the empty batch that compaction retains for the producer state (Kafka's
    /// `writeEmptyHeader`). The caller must set the checksum.
    pub fn without_records(self) -> Self {
        Self {
            batch_length: (HEADER_LEN - LENGTH_PREFIX) as i32,
            attributes: self.attributes & !(CODEC_MASK | DELETE_HORIZON),
            base_timestamp: Timestamp::NONE,
            records_count: 0,
            ..self
        }
    }

    /// Sets the time after which the batch's tombstones and marker may be removed. Record
    /// timestamps must be encoded relative to it.
    pub fn with_delete_horizon(self, horizon: Timestamp) -> Self {
        Self { attributes: self.attributes | DELETE_HORIZON, base_timestamp: horizon, ..self }
    }

    /// The time after which the cleaner may remove this batch's tombstones, if set. It is stored in
    /// place of the base timestamp.
    pub fn delete_horizon(&self) -> Option<Timestamp> {
        (self.attributes & DELETE_HORIZON != 0).then_some(self.base_timestamp)
    }
}

/// Adds two non-negative numbers, wrapping from 2³¹−1 to 0 (Kafka's `incrementSequence`).
pub fn increment_sequence(sequence: i32, by: i32) -> i32 {
    debug_assert!(sequence >= 0 && by >= 0);
    sequence.wrapping_add(by) & i32::MAX
}

/// The codec in the lowest three attribute bits.
pub fn codec_of(attributes: i16) -> Result<Codec, UnknownCodec> {
    match attributes & CODEC_MASK {
        0 => Ok(Codec::None),
        1 => Ok(Codec::Gzip),
        2 => Ok(Codec::Snappy),
        3 => Ok(Codec::Lz4),
        4 => Ok(Codec::Zstd),
        other => Err(UnknownCodec(other as u8)),
    }
}

pub fn encode_attributes(
    codec: Codec,
    timestamp_type: TimestampType,
    transactional: bool,
    control: bool,
) -> i16 {
    let codec = match codec {
        Codec::None => 0,
        Codec::Gzip => 1,
        Codec::Snappy => 2,
        Codec::Lz4 => 3,
        Codec::Zstd => 4,
    };
    let time = if timestamp_type == TimestampType::LogAppendTime { LOG_APPEND_TIME } else { 0 };
    let transactional = if transactional { TRANSACTIONAL } else { 0 };
    let control = if control { CONTROL } else { 0 };
    codec | time | transactional | control
}

#[inline]
pub fn crc32c(bytes: &[u8]) -> u32 {
    checksum::crc32c(bytes)
}

/// Computes the checksum of a whole batch.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn compute_crc(batch: &[u8]) -> u32 {
    crc32c(&batch[AT_ATTRIBUTES..])
}

/// Sets the base offset and leader epoch of a magic 2 batch. The checksum does not cover them.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn set_offset_and_epoch(batch: &mut [u8], base_offset: Offset, epoch: LeaderEpoch) {
    batch[..8].copy_from_slice(&base_offset.get().to_be_bytes());
    batch[AT_LEADER_EPOCH..AT_LEADER_EPOCH + 4].copy_from_slice(&epoch.get().to_be_bytes());
}

/// Sets the timestamp type and max timestamp of a whole magic 2 batch, and recomputes its checksum.
/// With LogAppendTime, the max timestamp applies to every record.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn set_timestamps(batch: &mut [u8], timestamp_type: TimestampType, max_timestamp: Timestamp) {
    let (head, records) =
        batch.split_first_chunk_mut().expect("the batch is at least as long as a header");
    set_timestamps_split(head, records, timestamp_type, max_timestamp);
}

/// As [`set_timestamps`], for a header that is stored separately from its records.
pub fn set_timestamps_split(
    head: &mut [u8; HEADER_LEN],
    records: &[u8],
    timestamp_type: TimestampType,
    max_timestamp: Timestamp,
) {
    let low_attributes = &mut head[AT_ATTRIBUTES + 1];
    match timestamp_type {
        TimestampType::CreateTime => *low_attributes &= !(LOG_APPEND_TIME as u8),
        TimestampType::LogAppendTime => *low_attributes |= LOG_APPEND_TIME as u8,
    }
    let max_timestamp = max_timestamp.get().to_be_bytes();
    head[AT_MAX_TIMESTAMP..AT_MAX_TIMESTAMP + 8].copy_from_slice(&max_timestamp);
    let crc = checksum::crc32c_append(compute_crc(head), records);
    set_crc(head, crc);
}

/// Stores the checksum.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn set_crc(batch: &mut [u8], crc: u32) {
    batch[AT_CRC..AT_CRC + 4].copy_from_slice(&crc.to_be_bytes());
}
