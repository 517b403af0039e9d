//! Compares a local batch with the one that the source has at its last offset. Leader epochs alone
//! do not show a source that was restored, because that can use an epoch again.

use highwater_log::StoredBatch;
use highwater_types::{LeaderEpoch, Offset, ProducerId, Timestamp};

/// What identifies a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchIdentity {
    pub(crate) origin: BatchOrigin,
    pub(crate) max_timestamp: Timestamp,
    checksum: u32,
    /// Redpanda's compaction clears this flag in a committed batch.
    is_transactional: bool,
    /// A cleaner may have rewritten it.
    may_be_cleaned: bool,
}

/// What compaction preserves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchOrigin {
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) epoch: LeaderEpoch,
    /// With the first sequence number. `None` before magic 2.
    producer: Option<(ProducerId, i32)>,
}

impl BatchIdentity {
    pub(crate) fn of(batch: &StoredBatch<'_>) -> Self {
        const LEGACY_CHECKSUM: std::ops::Range<usize> = 12..16;
        const LEGACY_ATTRIBUTES: usize = 17;
        const CODEC_MASK: u8 = 7;
        let header = batch.header();
        let bytes = batch.bytes();
        let legacy_checksum = || bytes[LEGACY_CHECKSUM].try_into().map_or(0, u32::from_be_bytes);
        Self {
            origin: BatchOrigin {
                base_offset: batch.offset_field(),
                last_offset: batch.last_offset(),
                epoch: batch.leader_epoch(),
                producer: header.map(|header| (header.producer_id, header.base_sequence)),
            },
            max_timestamp: batch.max_timestamp(),
            checksum: header.map_or_else(legacy_checksum, |header| header.crc),
            is_transactional: header.is_some_and(|header| header.is_transactional()),
            may_be_cleaned: match header {
                Some(header) => {
                    header.records_count <= header.last_offset_delta
                        || header.delete_horizon().is_some()
                }
                None => bytes[LEGACY_ATTRIBUTES] & CODEC_MASK != 0,
            },
        }
    }

    /// True if `source`, the first batch that the source has from this one's last offset on, shows
    /// that the two logs have different histories.
    pub(crate) fn differs_from(&self, source: &Self) -> bool {
        let [local_origin, source_origin] = [self.origin, source.origin];
        let was_removed = source_origin.base_offset > local_origin.last_offset;
        // The cleaner of Kafka 4 converts old messages.
        let was_converted = local_origin.producer.is_none() && source_origin.producer.is_some();
        let may_be_rewritten = self.may_be_cleaned
            || source.may_be_cleaned
            || (self.is_transactional && !source.is_transactional);
        let is_same =
            local_origin == source_origin && (self.checksum == source.checksum || may_be_rewritten);
        !(was_removed || was_converted || is_same)
    }
}
