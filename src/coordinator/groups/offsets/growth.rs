//! Checks the size of an offset commit before any of its records is built, and whether it grows the
//! state: by a new partition, or by much longer metadata.
//!
//! Kafka rejects a commit whose batch exceeds `max.message.bytes`. Here such a commit is split into
//! several batches, unless it is large because every record repeats a long group id.

use highwater_types::PartitionIndex;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};

use super::committed::CommittedOffsets;
use crate::groups::GroupTurn;
use crate::machine::RECORD_OVERHEAD_BYTES;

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

/// A commit for a longer group id must fit into one batch.
const SPLIT_GROUP_ID_BYTES_MAX: usize = 255;

/// The fixed-size fields in the key and value of an offset record.
const FIXED_BYTES: usize = 52;

/// Checks the commit against the batch size and the memory for lasting state. `offsets` yields the
/// topic, partition and metadata of each offset.
pub(super) fn admit<'a>(
    turn: &GroupTurn<'_>,
    group: &str,
    offsets: impl Iterator<Item = (&'a str, i32, Option<&'a str>)> + Clone,
) -> Result<(), ErrorCode> {
    check_size(turn, group, offsets.clone())?;
    admit_lasting(turn, group, offsets)
}

fn check_size<'a>(
    turn: &GroupTurn<'_>,
    group: &str,
    offsets: impl Iterator<Item = (&'a str, i32, Option<&'a str>)>,
) -> Result<(), ErrorCode> {
    if group.len() <= SPLIT_GROUP_ID_BYTES_MAX {
        return Ok(());
    }
    let sizes = offsets.map(|(topic, _, metadata)| topic.len() + metadata.map_or(0, str::len));
    let bytes = sizes.map(|own| RECORD_OVERHEAD_BYTES + FIXED_BYTES + group.len() + own).sum();
    match turn.exceeded_limit(bytes, |limits| limits.message_bytes_max) {
        Some(_) => Err(ErrorCode::InvalidCommitOffsetSize),
        None => Ok(()),
    }
}
