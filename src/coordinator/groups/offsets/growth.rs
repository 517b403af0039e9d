//! Determines which commits grow the state: those for a new partition, or with much longer
//! metadata.

use highwater_types::PartitionIndex;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};

use super::committed::CommittedOffsets;
use crate::groups::GroupTurn;

/// Non-empty metadata may vary up to this length without counting as growth.
const SHORT_METADATA_BYTES: usize = 256;

pub(crate) fn commit_grows(offsets: &CommittedOffsets, request: &OffsetCommitRequest) -> bool {
    request.topics.iter().any(|topic| {
        topic.partitions.iter().any(|at| {
            let metadata = at.committed_metadata.as_deref();
            offset_grows(offsets, &request.group_id, &topic.name, at.partition_index, metadata)
        })
    })
}

/// A transactional commit for a known partition does not count as growth, because its memory is
/// freed when the transaction ends.
pub(crate) fn transactional_commit_grows(
    offsets: &CommittedOffsets,
    request: &TxnOffsetCommitRequest,
) -> bool {
    request.topics.iter().any(|topic| {
        topic.partitions.iter().any(|at| {
            let metadata = at.committed_metadata.as_deref();
            offset_grows(offsets, &request.group_id, &topic.name, at.partition_index, metadata)
        })
    })
}

/// The positions of a redrive never expire, and any client can name such a group. They must leave
/// room for the groups that do. `offsets` yields the topic, partition and metadata of each.
pub(super) fn admit_lasting<'a>(
    turn: &GroupTurn<'_>,
    group: &str,
    offsets: impl Iterator<Item = (&'a str, i32, Option<&'a str>)>,
) -> Result<(), ErrorCode> {
    if !group.starts_with(crate::REDRIVE_GROUP_PREFIX) {
        return Ok(());
    }
    let known = &turn.hard().offsets;
    let bytes: usize = offsets
        .filter(|(topic, index, metadata)| offset_grows(known, group, topic, *index, *metadata))
        .map(|(_, _, metadata)| CommittedOffsets::offset_bytes_max(metadata.unwrap_or("")))
        .sum();
    if bytes == 0 || turn.admit_lasting(group.len() + bytes) {
        Ok(())
    } else {
        Err(ErrorCode::CoordinatorNotAvailable)
    }
}

fn offset_grows(
    offsets: &CommittedOffsets,
    group: &str,
    topic: &str,
    partition: i32,
    metadata: Option<&str>,
) -> bool {
    let known = offsets.get(group, topic, PartitionIndex::new(partition));
    known.is_none_or(|known| match known.metadata.len() {
        0 => metadata.is_some_and(|metadata| !metadata.is_empty()),
        len => metadata.is_some_and(|metadata| metadata.len() > len.max(SHORT_METADATA_BYTES)),
    })
}
