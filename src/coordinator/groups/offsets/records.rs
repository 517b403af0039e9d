//! Types 0 and 1: a committed offset.
//!
//! Written as by Kafka 4.1 and later: v1 if the offset has an expire timestamp, else v4. Every
//! Kafka since 3.5 reads v4 and skips unknown tags (KIP-915), so v3 has no advantage.
//!
//! v1 has no field for the topic id, so its 16 bytes follow the last field, where Kafka ignores
//! them (docs/internals/decisions/18-coordinator-state.md).

use highwater_types::wire::{NoneAs, StructReader, StructWriter, wire_structs};
use highwater_types::{LeaderEpoch, Offset, Timestamp, TopicId};

use crate::record_codec::RecordValue;

wire_structs! {
    struct OffsetCommitValue {
        offset: Offset,
        /// [`LeaderEpoch::NONE`] if the consumer did not provide one.
        leader_epoch: LeaderEpoch [3..] = LeaderEpoch::NONE,
        metadata: String,
        commit_timestamp: Timestamp,
        /// Set when an OffsetCommit v2 to v4 request specifies a retention time.
        expire_timestamp: Option<Timestamp> [1..=1] as NoneAs<-1>,
    } tagged {
        /// Zero in records that predate topic ids.
        0 => topic_id: TopicId [4..],
    }
}

impl RecordValue for OffsetCommitValue {
    const NEWEST: i16 = 4;
    const FIRST_FLEXIBLE: i16 = 4;

    fn version(&self) -> i16 {
        if self.expire_timestamp.is_some() { 1 } else { 4 }
    }

    fn finish_writing(&self, version: i16, w: &mut StructWriter) {
        if version == 1 && !self.topic_id.is_zero() {
            w.uuid(self.topic_id);
        }
    }

    fn finish_reading(&mut self, version: i16, r: &mut StructReader<'_>) {
        if version == 1
            && let Ok(bytes) = r.rest().try_into()
        {
            self.topic_id = TopicId::from_bytes(bytes);
        }
    }
}
