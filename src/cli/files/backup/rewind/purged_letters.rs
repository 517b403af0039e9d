//! Finds the dead letters that a rewind would lose because they have been redriven and purged
//! since. The rewind discards the redriven copy, so the dead letter must still be there.
//!
//! An archive does not tell when a deleted dead letter was written or deleted. So each one counts
//! that a redrive has passed after the restore point.

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::{Offset, TopicPartition};

use super::coordinators::RedrivePositions;

/// `then` are the positions at the restore point, and `latest` those at the end of the archive.
pub(super) fn messages(
    then: &RedrivePositions,
    latest: &RedrivePositions,
    log_starts: &BTreeMap<&TopicPartition, Offset>,
) -> BTreeSet<String> {
    let mut messages = BTreeSet::new();
    for (key @ (_, partition), position) in latest {
        let Some(log_start) = log_starts.get(partition) else { continue };
        let first = then.get(key).copied().unwrap_or(Offset::ZERO);
        let end = *position.min(log_start);
        if first < end {
            messages.insert(format!(
                "{partition}: the dead letters at the offsets {first} to {} may have been \
                 waiting for a redrive, and were deleted",
                end.plus(-1)
            ));
        }
    }
    messages
}
