//! Pending transactional offsets. Log order decides which commit wins, whatever the order in which
//! transactions end.

use highwater_types::{
    LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp, TopicId, TopicName,
};

use super::*;
use crate::groups::offsets::records::OffsetCommitValue;
use crate::groups::{GroupRecord, GroupShard, GroupsHard};
use crate::machine::{Entry, Machine, TransactionResult};

fn record(offset: Option<i64>) -> GroupRecord {
    GroupRecord::OffsetCommit {
        group: "g".into(),
        topic: TopicName::new("t").expect("legal"),
        partition: PartitionIndex::new(0),
        value: offset.map(|offset| OffsetCommitValue {
            offset: Offset::new(offset),
            leader_epoch: LeaderEpoch::NONE,
            metadata: String::new(),
            commit_timestamp: Timestamp::new(0),
            expire_timestamp: None,
            topic_id: TopicId::ZERO,
        }),
    }
}

fn pending(producer: i64, offset: i64) -> Entry<GroupRecord> {
    Entry::Pending { producer: ProducerId::new(producer), record: record(Some(offset)) }
}

fn ended(producer: i64, outcome: TransactionResult) -> Entry<GroupRecord> {
    Entry::Ended { producer: ProducerId::new(producer), outcome }
}

fn plain(offset: i64) -> Entry<GroupRecord> {
    Entry::Record(record(Some(offset)))
}

/// Applies the entries, and returns the committed offset and whether it is unstable.
fn after(entries: &[Entry<GroupRecord>]) -> (Option<i64>, bool) {
    let mut hard = GroupsHard::default();
    entries.iter().for_each(|entry| GroupShard::apply(&mut hard, entry));
    let partition = PartitionIndex::new(0);
    let committed = hard.offsets.get("g", "t", partition).map(|at| at.offset.get());
    let unstable = hard.offsets.pending().is_unstable("g", "t", partition);
    assert_eq!(hard.offsets.has_group("g"), committed.is_some() || unstable);
    (committed, unstable)
}

#[test]
fn transactional_offset_takes_effect_on_commit() {
    let begun = [plain(1), pending(7, 2)];
    assert_eq!(after(&begun), (Some(1), true));
    let ends = |outcome| after(&[plain(1), pending(7, 2), ended(7, outcome)]);
    assert_eq!(ends(TransactionResult::Commit), (Some(2), false));
    assert_eq!(ends(TransactionResult::Abort), (Some(1), false));
    let of_another = [plain(1), pending(7, 2), ended(8, TransactionResult::Commit)];
    assert_eq!(after(&of_another), (Some(1), true));
}

#[test]
fn last_offset_within_a_transaction_wins() {
    let twice = [pending(7, 2), pending(7, 3), ended(7, TransactionResult::Commit)];
    assert_eq!(after(&twice), (Some(3), false));
}

#[test]
fn latest_commit_in_the_log_wins_regardless_of_marker_order() {
    use TransactionResult::{Abort, Commit};
    let plain_is_newer = [pending(7, 2), plain(3), ended(7, Commit)];
    assert_eq!(after(&plain_is_newer), (Some(3), false));
    let older_ends_last = [pending(7, 2), pending(8, 3), ended(8, Commit), ended(7, Commit)];
    assert_eq!(after(&older_ends_last), (Some(3), false));
    let newer_ends_last = [pending(7, 2), pending(8, 3), ended(7, Commit), ended(8, Commit)];
    assert_eq!(after(&newer_ends_last), (Some(3), false));
    let newer_is_aborted = [pending(7, 2), pending(8, 3), ended(8, Abort), ended(7, Commit)];
    assert_eq!(after(&newer_is_aborted), (Some(2), false));
}

#[test]
fn superseded_offset_keeps_the_partition_unstable_until_its_marker() {
    assert_eq!(after(&[pending(7, 2), plain(3)]), (Some(3), true));
}

#[test]
fn tombstone_deletes_pending_offsets() {
    let deleted = [plain(1), pending(7, 2), Entry::Record(record(None))];
    assert_eq!(after(&deleted), (None, false));
    let ended = [pending(7, 2), Entry::Record(record(None)), ended(7, TransactionResult::Commit)];
    assert_eq!(after(&ended), (None, false));
    let again = [pending(7, 2), Entry::Record(record(None)), pending(7, 4)];
    assert_eq!(after(&again), (None, true));
}

fn open_transaction(shard: &mut TestGroups) {
    GroupShard::apply(&mut shard.hard, &pending(7, 2));
}

#[test]
fn only_require_stable_fetches_report_pending_offsets() {
    let mut shard = shard();
    shard.topic("t", 1);
    commit_simple(&mut shard, "g", "t", 0, 1);
    open_transaction(&mut shard);
    let read = fetch(&mut shard, "g", "t", 0);
    assert_eq!((read.error_code, read.committed_offset), (88, -1));
    assert_eq!(fetch_all(&mut shard, "g"), [("t".to_owned(), 0, 1)]);
    let all = OffsetFetchRequestGroup::default()
        .with_group_id(text("g").into())
        .with_member_epoch(-1)
        .with_topics(None);
    let response = fetch_with(&mut shard, 9, all, true);
    assert_eq!((response.error_code, response.topics[0].partitions[0].error_code), (0, 88));
}

#[test]
fn offset_does_not_expire_during_an_open_transaction() {
    let mut shard = shard();
    shard.topic("t", 1);
    commit_simple(&mut shard, "g", "t", 0, 1);
    open_transaction(&mut shard);
    shard.advance_ms(30 * HOUR_MS);
    assert_eq!(fetch_all(&mut shard, "g"), [("t".to_owned(), 0, 1)]);
    GroupShard::apply(&mut shard.hard, &ended(7, TransactionResult::Abort));
    shard.advance_ms(HOUR_MS);
    assert_eq!(fetch_all(&mut shard, "g"), []);
}

#[test]
fn deleting_a_group_deletes_its_pending_offsets() {
    let mut shard = shard();
    shard.topic("t", 1);
    open_transaction(&mut shard);
    assert_eq!(list(&shard, &[], &[]).len(), 1);
    assert_eq!(delete_group(&mut shard, "g"), 0);
    GroupShard::apply(&mut shard.hard, &ended(7, TransactionResult::Commit));
    assert_eq!(list(&shard, &[], &[]).len(), 0);
}

#[test]
fn deleting_a_topic_deletes_its_pending_offsets() {
    let mut shard = shard();
    shard.topic("t", 1);
    open_transaction(&mut shard);
    shard.delete_topic("t");
    assert_eq!(list(&shard, &[], &[]).len(), 0);
}

#[test]
fn pending_offsets_do_not_apply_to_a_recreated_topic() {
    let mut shard = shard();
    let id = shard.topic("t", 1);
    let mut offset = record(Some(2));
    if let GroupRecord::OffsetCommit { value: Some(value), .. } = &mut offset {
        value.topic_id = id;
    }
    let entry = Entry::Pending { producer: ProducerId::new(7), record: offset };
    GroupShard::apply(&mut shard.hard, &entry);
    // Delete and recreate the topic without notifying the shard in between.
    Arc::make_mut(&mut shard.image.topics).clear();
    Arc::make_mut(&mut shard.image.removed_topics).push_back(id);
    shard.topic("t", 1);
    GroupShard::apply(&mut shard.hard, &ended(7, TransactionResult::Commit));
    assert_eq!(list(&shard, &[], &[]).len(), 0);
}
