//! OffsetCommit and OffsetFetch.

use highwater_types::{PartitionIndex, Timestamp};

use super::*;
use crate::groups::{GroupRecord, records};

#[test]
fn committed_offset_is_fetched_with_leader_epoch_and_metadata() {
    let mut shard = shard();
    shard.topic("t", 3);
    let partition =
        at(2, 1 << 40).with_committed_leader_epoch(7).with_committed_metadata(Some(text("mine")));
    let request = simple(&shard, "g", "t", vec![partition]);
    assert_eq!(commit(&mut shard, 9, request), [0]);
    for _ in 0..2 {
        let read = fetch(&mut shard, "g", "t", 2);
        assert_eq!((read.committed_offset, read.committed_leader_epoch), (1 << 40, 7));
        assert_eq!(read.metadata.as_deref(), Some("mine"));
        shard.restart();
    }
}

#[test]
fn fetching_a_missing_offset_is_not_an_error() {
    let mut shard = shard();
    shard.topic("t", 1);
    commit_simple(&mut shard, "g", "t", 0, 1);
    for (group, topic, partition) in
        [("nobody", "t", 0), ("g", "nothing", 0), ("g", "t", 1), ("g", "t", -1)]
    {
        let read = fetch(&mut shard, group, topic, partition);
        assert_eq!((read.error_code, read.committed_offset), (0, -1));
        assert_eq!((read.committed_leader_epoch, read.metadata.as_deref()), (-1, Some("")));
    }
    assert_eq!(fetch_all(&mut shard, "nobody"), []);
}

#[test]
fn null_topics_fetch_all_offsets_in_order() {
    let mut shard = shard();
    shard.topic("b", 2);
    shard.topic("a", 2);
    for (topic, partition) in [("b", 1), ("a", 1), ("b", 0)] {
        commit_simple(&mut shard, "g", topic, partition, 5);
    }
    commit_simple(&mut shard, "other", "a", 0, 5);
    let own = [("a", 1, 5), ("b", 0, 5), ("b", 1, 5)].map(|(t, p, o)| (t.to_owned(), p, o));
    assert_eq!(fetch_all(&mut shard, "g"), own);
}

#[test]
fn metadata_over_the_limit_fails_its_partition_only() {
    let mut shard =
        TestGroups::new(GroupSettings { offset_metadata_max_bytes: 4, ..GroupSettings::default() });
    shard.topic("t", 3);
    let with =
        |partition, metadata: &str| at(partition, 1).with_committed_metadata(Some(text(metadata)));
    // Java counts UTF-16 units: the second string has four of them in twelve bytes.
    let partitions =
        vec![with(0, "12345"), with(1, "\u{20ac}\u{20ac}\u{20ac}\u{20ac}"), with(2, "")];
    let request = simple(&shard, "g", "t", partitions);
    assert_eq!(commit(&mut shard, 9, request), [12, 0, 0]);
    assert_eq!(offset(&mut shard, "g", "t", 0), -1);
    assert_eq!(offset(&mut shard, "g", "t", 1), 1);
}

#[test]
fn member_commit_to_unknown_group_fails_with_a_version_specific_error() {
    let mut shard = shard();
    shard.topic("t", 1);
    for (version, code) in [(2, 22), (8, 22), (9, 69)] {
        let request = simple(&shard, "g", "t", vec![at(0, 1)]);
        let request = request.with_generation_id_or_member_epoch(0).with_member_id(text("m"));
        assert_eq!(commit(&mut shard, version, request), [code]);
    }
    assert_eq!((shard.log.len(), list(&shard, &[], &[])), (0, Vec::new()));
}

#[test]
fn simple_group_rejects_commits_with_a_generation() {
    let mut shard = shard();
    shard.topic("t", 1);
    commit_simple(&mut shard, "g", "t", 0, 1);
    let request = simple(&shard, "g", "t", vec![at(0, 2)]).with_member_id(text("m"));
    let as_member = request.clone().with_generation_id_or_member_epoch(0);
    assert_eq!(commit(&mut shard, 9, as_member), [25]);
    assert_eq!(commit(&mut shard, 9, request), [0]);
}

#[test]
fn only_current_members_can_commit_to_a_non_empty_group() {
    let mut shard = shard();
    shard.topic("t", 1);
    let member = Member::join(&mut shard, "g", &["t"]);
    let request = member.request(&shard, 1, "t", 10);
    assert_eq!(commit(&mut shard, 9, request), [0]);
    let stale = member.request(&shard, 0, "t", 11);
    assert_eq!(commit(&mut shard, 9, stale), [22]);
    let unknown_member = member.request(&shard, 1, "t", 12).with_member_id(text("stranger"));
    assert_eq!(commit(&mut shard, 9, unknown_member), [25]);
    let non_member = simple(&shard, "g", "t", vec![at(0, 13)]);
    assert_eq!(commit(&mut shard, 9, non_member.clone()), [25]);
    assert_eq!(offset(&mut shard, "g", "t", 0), 10);

    member.leave(&mut shard);
    assert_eq!(commit(&mut shard, 9, non_member), [0]);
    assert_eq!(offset(&mut shard, "g", "t", 0), 13);
}

#[test]
fn request_retention_is_stored_as_expire_timestamp() {
    let mut shard = shard();
    shard.topic("t", 1);
    let request = simple(&shard, "g", "t", vec![at(0, 1)]).with_retention_time_ms(5_000);
    assert_eq!(commit(&mut shard, 4, request), [0]);
    let log = shard.log.records();
    let written = log.last().expect("a record");
    let record = records::decode(&written.key, written.value.as_deref());
    let Ok(Some(GroupRecord::OffsetCommit { value: Some(value), .. })) = record else {
        panic!("{record:?}")
    };
    let expires = Timestamp::new(shard.now.wall.get() + 5_000);
    assert_eq!(value.expire_timestamp, Some(expires));
    assert_eq!(value.commit_timestamp, shard.now.wall);
    let held = |shard: &TestGroups| {
        let held = shard.hard.offsets.get("g", "t", PartitionIndex::new(0)).expect("an offset");
        (held.topic_id, held.expire_timestamp)
    };
    let live = held(&shard);
    shard.restart();
    assert_eq!(held(&shard), live);
}

#[test]
fn fetch_with_another_topic_id_returns_no_offset() {
    let mut shard = shard();
    let id = shard.topic("t", 1);
    commit_simple(&mut shard, "g", "t", 0, 5);
    let fetch_by_id = |shard: &mut TestGroups, id: [u8; 16]| {
        let requested = OffsetFetchRequestTopics::default()
            .with_name(text("t").into())
            .with_topic_id(uuid::Uuid::from_bytes(id))
            .with_partition_indexes(vec![0]);
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(text("g").into())
            .with_member_epoch(-1)
            .with_topics(Some(vec![requested]));
        fetch_with(shard, 10, group, false).topics[0].partitions[0].committed_offset
    };
    assert_eq!(fetch_by_id(&mut shard, id.to_bytes()), 5);
    assert_eq!(fetch_by_id(&mut shard, [9; 16]), -1);
}

#[test]
fn offsets_of_a_deleted_topic_are_deleted_even_after_a_crash() {
    let mut shard = shard();
    shard.topic("kept", 1);
    shard.topic("gone", 2);
    for group in ["g", "h"] {
        commit_simple(&mut shard, group, "kept", 0, 1);
        commit_simple(&mut shard, group, "gone", 1, 2);
    }
    shard.delete_topic("gone");
    assert_eq!(fetch_all(&mut shard, "g"), [("kept".to_owned(), 0, 1)]);
    shard.topic("gone", 2);
    assert_eq!(offset(&mut shard, "h", "gone", 1), -1);
    assert_eq!(shard.log.compacted().len(), 2);

    // Crash after the topic is deleted but before its offsets are, and recreate the topic.
    commit_simple(&mut shard, "g", "gone", 1, 7);
    let log = shard.log.records();
    shard.delete_topic("gone");
    shard.topic("gone", 2);
    shard.restart_with(log);
    assert_eq!(offset(&mut shard, "g", "gone", 1), -1);
    assert_eq!(shard.log.compacted().len(), 2);
}

#[test]
fn nothing_is_written_when_no_topic_was_deleted() {
    let mut shard = shard();
    shard.topic("t", 1);
    commit_simple(&mut shard, "g", "t", 0, 1);
    let written = shard.log.len();
    shard.topic("u", 1);
    shard.topic("t", 2);
    assert_eq!(shard.log.len(), written);
}
