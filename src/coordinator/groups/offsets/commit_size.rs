//! Checks the size of an offset commit before any of its records is built.
//!
//! Kafka rejects a commit whose batch exceeds `max.message.bytes`. Here such a commit is split into
//! several batches, unless it is large because every record repeats a long group id.

use highwater_types::error_code::ErrorCode;

use super::growth;
use crate::groups::GroupTurn;
use crate::machine::RECORD_OVERHEAD_BYTES;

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
    growth::admit_lasting(turn, group, offsets)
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
