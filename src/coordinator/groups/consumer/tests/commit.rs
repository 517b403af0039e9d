//! Validation of offset commits and fetches in a consumer group.

use highwater_types::error_code::ErrorCode as E;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};

use super::*;
use crate::groups::GroupTurn;
use crate::groups::offsets::member_epochs::check_commit_in_transaction;
use crate::groups::test_groups::error_of;

fn commit(fixture: &mut Fixture, version: i16, member: &str, epoch: i32, at: i32) -> Option<E> {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(at)
        .with_committed_offset(5)
        .with_committed_metadata(Some(text("")));
    let topics = vec![
        OffsetCommitRequestTopic::default().with_name(topic("t")).with_partitions(vec![partition]),
    ];
    let request = OffsetCommitRequest::default()
        .with_group_id(text(GROUP).into())
        .with_member_id(text(member))
        .with_generation_id_or_member_epoch(epoch)
        .with_topics(topics);
    let call = Call::new(version, client(), request);
    match fixture.shard.call(GroupCommand::CommitOffsets(call)) {
        GroupReply::CommitOffsets(response) => {
            error_of(response.topics[0].partitions[0].error_code)
        }
        other => panic!("{other:?}"),
    }
}

fn fetch(fixture: &mut Fixture, member: Option<&str>, epoch: i32) -> Option<E> {
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(text(GROUP).into())
        .with_member_id(member.map(text))
        .with_member_epoch(epoch)
        .with_topics(None);
    let command = GroupCommand::FetchOffsets { version: 9, group, require_stable: false };
    match fixture.shard.call(command) {
        GroupReply::FetchOffsets(response) => error_of(response.error_code),
        other => panic!("{other:?}"),
    }
}

/// Two members in epoch 3. `a` has owned partition 0 since epoch 2, and `b` partition 1 since epoch
/// 3.
fn two() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 2);
    let mut a = Consumer::new("a", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.converge(&mut [&mut a, &mut b]);
    fixture
}

#[test]
fn commit_requires_the_current_member_epoch() {
    let mut fixture = two();
    assert_eq!(commit(&mut fixture, 9, "a", 3, 0), None);
    assert_eq!(commit(&mut fixture, 9, "a", 4, 0), Some(E::StaleMemberEpoch));
    assert_eq!(commit(&mut fixture, 9, "x", 3, 0), Some(E::UnknownMemberId));
    assert_eq!(commit(&mut fixture, 9, "", -1, 0), Some(E::UnknownMemberId));
    assert_eq!(commit(&mut fixture, 8, "a", 3, 0), Some(E::UnsupportedVersion));
}

#[test]
fn commit_with_older_epoch_is_accepted_for_partitions_owned_since_then() {
    let mut fixture = two();
    assert_eq!(commit(&mut fixture, 9, "a", 2, 0), None, "owned since epoch 2");
    assert_eq!(commit(&mut fixture, 9, "a", 1, 0), Some(E::StaleMemberEpoch));
    assert_eq!(
        commit(&mut fixture, 9, "a", 2, 1),
        Some(E::StaleMemberEpoch),
        "reassigned to another member"
    );
    assert_eq!(commit(&mut fixture, 9, "b", 2, 1), Some(E::StaleMemberEpoch), "since epoch 3");
    fixture.shard.restart();
    assert_eq!(commit(&mut fixture, 9, "a", 2, 0), None, "assignment epochs are persisted");
    assert_eq!(commit(&mut fixture, 9, "b", 2, 1), Some(E::StaleMemberEpoch));
}

#[test]
fn partition_pending_revocation_can_be_committed() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 2);
    let mut a = Consumer::new("a", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.send(a.delta());
    assert_eq!(commit(&mut fixture, 9, "a", 2, 1), None);
}

#[test]
fn empty_group_accepts_commits_without_a_member() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 2);
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    fixture.send(Consumer { epoch: -1, ..a }.delta());
    assert_eq!(commit(&mut fixture, 9, "", -1, 0), None);
    assert_eq!(commit(&mut fixture, 9, "a", 2, 0), Some(E::UnknownMemberId));
}

#[test]
fn offset_fetch_validates_the_member_epoch_if_given() {
    let mut fixture = two();
    assert_eq!(fetch(&mut fixture, None, -1), None);
    assert_eq!(fetch(&mut fixture, Some("a"), 3), None);
    assert_eq!(fetch(&mut fixture, Some("a"), 2), Some(E::StaleMemberEpoch));
    assert_eq!(fetch(&mut fixture, Some("x"), 3), Some(E::UnknownMemberId));
}

#[test]
fn transactional_commit_reports_a_stale_epoch_and_allows_no_member() {
    let mut fixture = two();
    let check = |fixture: &mut Fixture, member: &str, epoch, at| {
        let partition = TxnOffsetCommitRequestPartition::default().with_partition_index(at);
        let topics = vec![
            TxnOffsetCommitRequestTopic::default()
                .with_name(topic("t"))
                .with_partitions(vec![partition]),
        ];
        let request = TxnOffsetCommitRequest::default()
            .with_group_id(text(GROUP).into())
            .with_generation_id_or_member_epoch(epoch)
            .with_member_id(text(member))
            .with_topics(topics);
        let checked = |turn: &GroupTurn<'_>| check_commit_in_transaction(turn, &request);
        fixture.shard.turn(|_, turn| checked(turn)).err()
    };
    assert_eq!(check(&mut fixture, "a", 3, 0), None);
    assert_eq!(check(&mut fixture, "a", 2, 0), None, "owned since epoch 2");
    assert_eq!(check(&mut fixture, "a", 1, 0), Some(E::StaleMemberEpoch));
    assert_eq!(
        check(&mut fixture, "a", 2, 1),
        Some(E::StaleMemberEpoch),
        "reassigned to another member"
    );
    assert_eq!(check(&mut fixture, "a", 4, 0), Some(E::StaleMemberEpoch));
    assert_eq!(check(&mut fixture, "x", 3, 0), Some(E::UnknownMemberId));
    assert_eq!(check(&mut fixture, "", -1, 0), None, "the request names no member");
    assert_eq!(check(&mut fixture, "", -2, 0), Some(E::UnknownMemberId));
    assert_eq!(check(&mut fixture, "x", -1, 0), Some(E::UnknownMemberId));
}
