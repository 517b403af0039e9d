//! Lowers committed offsets to the ends of logs that a power failure has shortened.

use std::collections::HashMap;

use highwater_observe::warn;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicName};

use super::committed::CommittedOffset;
use super::records::OffsetCommitValue;
use crate::groups::{GroupRecord, GroupShard, GroupTurn};

/// The log end offset of each partition of some topics, as recovery has found it.
pub type RecoveredEnds = HashMap<TopicName, HashMap<PartitionIndex, Offset>>;

/// Visits every offset of the shard.
pub(crate) fn rewind(shard: &GroupShard, turn: &mut GroupTurn<'_>, ends: &RecoveredEnds) {
    rewind_pending(shard, turn, ends);
    rewind_committed(turn, ends);
}

/// The producer may still commit its transaction, so the lower offset becomes part of that.
fn rewind_pending(shard: &GroupShard, turn: &mut GroupTurn<'_>, ends: &RecoveredEnds) {
    for (producer, (group, topic, partition, value)) in turn.hard().offsets.pending().effective() {
        let end = ends.get(&topic).and_then(|ends| ends.get(&partition));
        let Some(&offset) = end.filter(|end| **end < value.offset) else { continue };
        let Some(producer) = shard.producers.in_transaction(producer) else { continue };
        warn!(
            ?group, %topic, %partition,
            "lowering the offset of an open transaction to the end of a log that a power failure has shortened"
        );
        let value = Some(OffsetCommitValue { offset, leader_epoch: LeaderEpoch::NONE, ..value });
        turn.write_pending(producer, GroupRecord::OffsetCommit { group, topic, partition, value });
    }
}

fn rewind_committed(turn: &mut GroupTurn<'_>, ends: &RecoveredEnds) {
    let offsets = &turn.hard().offsets;
    let mut groups: Vec<_> = offsets.group_names().collect();
    groups.sort_unstable();
    let mut records = Vec::new();
    for group in groups {
        let count_before = records.len();
        for committed in offsets.of_group(group) {
            let end = ends.get(committed.topic).and_then(|ends| ends.get(&committed.partition));
            let Some(&end) = end.filter(|end| **end < committed.offset) else { continue };
            let lowered =
                CommittedOffset { offset: end, leader_epoch: LeaderEpoch::NONE, ..committed };
            records.push(lowered.to_record(group.into()));
        }
        let partitions = records.len() - count_before;
        if partitions > 0 {
            warn!(
                ?group,
                partitions,
                "lowering committed offsets to the ends of the logs that a power failure has shortened"
            );
        }
    }
    records.into_iter().for_each(|record| turn.write(record));
}
