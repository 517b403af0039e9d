//! No offset of a deleted topic applies to a new topic of the same name.

use highwater_metadata::Topic;
use highwater_records::test_bytes::from_hex;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicName, Uuid};

use super::*;
use crate::groups::offsets::records::OffsetCommitValue;
use crate::groups::{GroupRecord, GroupShard, records};
use crate::machine::Machine;

/// Recreates `t` in one step, without notifying the shard.
fn recreate(shard: &mut TestGroups) {
    let old = Arc::clone(shard.image.topic("t").expect("a topic"));
    let new = Arc::new(Topic { id: shard.new_uuid(), ..Topic::clone(&old) });
    Arc::make_mut(&mut shard.image.removed_topics).push_back(old.id);
    Arc::make_mut(&mut shard.image.topics_by_id).remove(&old.id);
    Arc::make_mut(&mut shard.image.topics_by_id).insert(new.id, Arc::clone(&new));
    Arc::make_mut(&mut shard.image.topics).insert(old.name.clone(), new);
}

fn notify(shard: &mut TestGroups) {
    shard.turn(GroupShard::image_changed);
}

fn record(expire_timestamp: Option<Timestamp>, topic_id: Uuid) -> GroupRecord {
    let value = OffsetCommitValue {
        offset: Offset::new(5),
        leader_epoch: LeaderEpoch::NONE,
        metadata: String::new(),
        commit_timestamp: Timestamp::new(1),
        expire_timestamp,
        topic_id,
    };
    GroupRecord::OffsetCommit {
        group: "g".into(),
        topic: TopicName::new("t").unwrap(),
        partition: PartitionIndex::new(0),
        value: Some(value),
    }
}

#[test]
fn offsets_are_deleted_whether_or_not_the_shard_saw_the_topic_deletion() {
    for (retention_ms, is_killed) in [(-1, false), (-1, true), (60_000, false), (60_000, true)] {
        let mut shard = shard();
        shard.topic("t", 1);
        let request = simple(&shard, "g", "t", vec![at(0, 5)]);
        assert_eq!(commit(&mut shard, 4, request.with_retention_time_ms(retention_ms)), [0]);
        recreate(&mut shard);
        if is_killed {
            shard.restart()
        } else {
            notify(&mut shard)
        }
        assert_eq!(offset(&mut shard, "g", "t", 0), -1, "{retention_ms} {is_killed}");
    }
}

#[test]
fn an_offset_without_a_topic_id_belongs_to_the_topic_at_the_time_of_loading() {
    let mut shard = shard();
    shard.topic("t", 1);
    shard.topic("other", 1);
    shard.restart_with(vec![records::encode(&record(None, Uuid::ZERO))]);
    shard.delete_topic("other");
    assert_eq!(offset(&mut shard, "g", "t", 0), 5);
    recreate(&mut shard);
    notify(&mut shard);
    assert_eq!(offset(&mut shard, "g", "t", 0), -1);
}

#[test]
fn incremental_deletion_hides_old_offsets_and_keeps_new_ones() {
    let mut shard = shard();
    shard.topic("t", 2_500);
    let request = simple(&shard, "g", "t", (0..2_500).map(|index| at(index, 5)).collect());
    commit(&mut shard, 9, request);
    recreate(&mut shard);
    notify(&mut shard);
    assert_eq!(offset(&mut shard, "g", "t", 2_499), -1);
    assert_eq!(fetch_all(&mut shard, "g"), []);
    commit_simple(&mut shard, "g", "t", 2_498, 1);
    let producer = transactional::producer(7, 0);
    let pending = transactional::request(producer, "g", 2_499, 2);
    assert_eq!(transactional::commit_in(&mut shard, 3, pending), [0]);
    shard.advance_ms(10);
    let outcome = highwater_types::TransactionResult::Commit;
    let version = highwater_types::TransactionVersion::V1;
    transactional::end(&mut shard, transactional::marker(producer, outcome, version)).unwrap();
    shard.restart();
    let expected = [("t".to_owned(), 2_498, 1), ("t".to_owned(), 2_499, 2)];
    assert_eq!(fetch_all(&mut shard, "g"), expected);
}

#[test]
fn commit_queued_for_the_deleted_topic_is_rejected() {
    let mut shard = shard();
    shard.topic("t", 1);
    let request = simple(&shard, "g", "t", vec![at(0, 5)]);
    recreate(&mut shard);
    notify(&mut shard);
    assert_eq!(commit(&mut shard, 9, request), [3], "UNKNOWN_TOPIC_OR_PARTITION");
}

#[test]
fn v1_value_is_kafkas_bytes_followed_by_the_topic_id() {
    // Version, offset, empty metadata, commit time, expiry time.
    let kafkas = "00010000000000000005000000000000000000010000000000000002";
    let expires = Some(Timestamp::new(2));
    for (id, trailer) in [(Uuid::ZERO, String::new()), (Uuid::from_bytes([7; 16]), "07".repeat(16))]
    {
        let record = record(expires, id);
        let value = from_hex(&format!("{kafkas}{trailer}"));
        let encoded = records::encode(&record);
        assert_eq!(encoded.value.as_ref(), Some(&value));
        assert_eq!(records::decode(&encoded.key, Some(&value)), Ok(Some(record)));
    }
}
