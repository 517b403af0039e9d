//! The size of a commit is checked before any record of it is built.
//!
//! Kafka refuses a commit whose batch exceeds `max.message.bytes`. Here such a commit is written in
//! several batches instead, unless its size comes from repeating a long group id in every record.

use kafka_protocol::ResponseError;

use crate::coordinator::group_state::GroupTurn;
use crate::coordinator::machine::RECORD_OVERHEAD_BYTES;

/// A commit of a group with a longer id must fit into one batch.
const SPLIT_GROUP_ID_BYTES_MAX: usize = 255;

/// The fields of fixed size in the key and the value of an offset record.
const FIXED_BYTES: usize = 52;

/// `offsets` has the length of the topic name plus that of the metadata, for each partition.
pub(super) fn check_size(
    turn: &GroupTurn<'_>,
    group: &str,
    offsets: impl Iterator<Item = usize>,
) -> Result<(), ResponseError> {
    if group.len() <= SPLIT_GROUP_ID_BYTES_MAX {
        return Ok(());
    }
    let bytes = offsets.map(|own| RECORD_OVERHEAD_BYTES + FIXED_BYTES + group.len() + own).sum();
    match turn.exceeded_limit(bytes, |limits| limits.message_bytes_max) {
        Some(_) => Err(ResponseError::InvalidCommitOffsetSize),
        None => Ok(()),
    }
}
