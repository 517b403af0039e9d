//! The empty batch that covers lost offsets.

use std::io;
use std::ops::Range;

use highwater_records::batch::{BatchHeader, HEADER_LEN, LENGTH_PREFIX, MAGIC_V2, compute_crc};
use highwater_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

/// The offsets that are left out after the end of a log that may have been longer. A group whose
/// position is among the lost offsets would skip new records that got them again.
pub const SKIPPED_OFFSETS: i64 = 100_000_000;

/// True for an `empty_batch`. One that compaction has emptied is kept for its producer, or has
/// its timestamp.
pub fn covers_loss(header: &BatchHeader) -> bool {
    header.records_count == 0
        && !header.has_producer_id()
        && header.max_timestamp == Timestamp::NONE
}

/// Returns no bytes for an empty range.
pub(crate) fn empty_batch(offsets: Range<Offset>, epoch: LeaderEpoch) -> io::Result<Vec<u8>> {
    if offsets.is_empty() {
        return Ok(Vec::new());
    }
    let last = offsets.end.plus(-1);
    let header = BatchHeader {
        base_offset: offsets.start,
        batch_length: (HEADER_LEN - LENGTH_PREFIX) as i32,
        partition_leader_epoch: epoch,
        magic: MAGIC_V2,
        crc: 0,
        attributes: 0,
        last_offset_delta: i32::try_from(last.get().saturating_sub(offsets.start.get()))
            .map_err(io::Error::other)?,
        base_timestamp: Timestamp::NONE,
        max_timestamp: Timestamp::NONE,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: -1,
        records_count: 0,
    };
    Ok(encode(&BatchHeader { crc: compute_crc(&encode(&header)), ..header }).to_vec())
}

pub(crate) fn encode(header: &BatchHeader) -> [u8; HEADER_LEN] {
    let mut bytes = [0; HEADER_LEN];
    header.write(&mut bytes);
    bytes
}
