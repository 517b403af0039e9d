//! No offset of a deleted topic applies to a new topic of the same name.

use super::*;
use crate::coordinator::groups::Groups;
use crate::coordinator::machine::Machine;
use crate::coordinator::records::{self, GroupRecord, OffsetCommitValue};
use crate::log::test_bytes::from_hex;
use crate::metadata::Topic;
use crate::types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicName, Uuid};

/// Recreates `t` in one step, without notifying the shard.
fn recreate(stepper: &mut Stepper) {
    let old = Arc::clone(stepper.image.topic("t").expect("a topic"));
    let new = Arc::new(Topic { id: stepper.new_uuid(), ..Topic::clone(&old) });
    Arc::make_mut(&mut stepper.image.removed_topics).push_back(old.id);
    Arc::make_mut(&mut stepper.image.topics_by_id).remove(&old.id);
    Arc::make_mut(&mut stepper.image.topics_by_id).insert(new.id, Arc::clone(&new));
    Arc::make_mut(&mut stepper.image.topics).insert(old.name.clone(), new);
}

fn notify(stepper: &mut Stepper) {
    stepper.turn(Groups::image_changed);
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
    let (topic, partition) = (TopicName::new("t").unwrap(), PartitionIndex::new(0));
    GroupRecord::OffsetCommit { group: "g".into(), topic, partition, value: Some(value) }
}

#[test]
fn offsets_are_gone_whether_or_not_the_shard_saw_the_deletion() {
    for (retention_ms, is_killed) in [(-1, false), (-1, true), (60_000, false), (60_000, true)] {
        let mut stepper = stepper();
        stepper.topic("t", 1);
        let request = simple(&stepper, "g", "t", vec![at(0, 5)]);
        assert_eq!(commit(&mut stepper, 4, request.with_retention_time_ms(retention_ms)), [0]);
        recreate(&mut stepper);
        if is_killed {
            stepper.restart()
        } else {
            notify(&mut stepper)
        }
        assert_eq!(offset(&mut stepper, "g", "t", 0), -1, "{retention_ms} {is_killed}");
    }
}

#[test]
fn an_offset_without_a_topic_id_belongs_to_the_topic_at_the_time_of_loading() {
    let mut stepper = stepper();
    stepper.topic("t", 1);
    stepper.topic("other", 1);
    stepper.restart_with(vec![records::encode(&record(None, Uuid::ZERO))]);
    stepper.delete_topic("other");
    assert_eq!(offset(&mut stepper, "g", "t", 0), 5);
    recreate(&mut stepper);
    notify(&mut stepper);
    assert_eq!(offset(&mut stepper, "g", "t", 0), -1);
}

#[test]
fn a_deletion_in_several_turns_hides_old_offsets_and_spares_new_ones() {
    let mut stepper = stepper();
    stepper.topic("t", 2_500);
    let request = simple(&stepper, "g", "t", (0..2_500).map(|index| at(index, 5)).collect());
    commit(&mut stepper, 9, request);
    recreate(&mut stepper);
    notify(&mut stepper);
    assert_eq!(offset(&mut stepper, "g", "t", 2_499), -1);
    assert_eq!(fetch_all(&mut stepper, "g"), []);
    commit_simple(&mut stepper, "g", "t", 2_498, 1);
    let producer = transactional::producer(7, 0);
    let pending = transactional::request(producer, "g", 2_499, 2);
    assert_eq!(transactional::commit_in(&mut stepper, 3, pending), [0]);
    stepper.advance_ms(10);
    let (outcome, version) = (crate::types::Outcome::Commit, crate::types::TransactionVersion::V1);
    transactional::end(&mut stepper, transactional::marker(producer, outcome, version)).unwrap();
    stepper.restart();
    let expected = [("t".to_owned(), 2_498, 1), ("t".to_owned(), 2_499, 2)];
    assert_eq!(fetch_all(&mut stepper, "g"), expected);
}

#[test]
fn a_commit_that_was_queued_for_the_deleted_topic_is_refused() {
    let mut stepper = stepper();
    stepper.topic("t", 1);
    let request = simple(&stepper, "g", "t", vec![at(0, 5)]);
    recreate(&mut stepper);
    notify(&mut stepper);
    assert_eq!(commit(&mut stepper, 9, request), [3], "UNKNOWN_TOPIC_OR_PARTITION");
}

#[test]
fn a_value_of_version_1_is_kafkas_followed_by_the_topic_id() {
    // Version, offset, empty metadata, commit time, expiry time.
    let kafkas = "00010000000000000005000000000000000000010000000000000002";
    let expires = Some(Timestamp::new(2));
    for (id, trailer) in [(Uuid::ZERO, String::new()), (Uuid::from_bytes([7; 16]), "07".repeat(16))]
    {
        let (record, value) = (record(expires, id), from_hex(&format!("{kafkas}{trailer}")));
        let encoded = records::encode(&record);
        assert_eq!(encoded.value.as_ref(), Some(&value));
        assert_eq!(records::decode(&encoded.key, Some(&value)), Ok(Some(record)));
    }
}
