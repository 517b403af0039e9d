//! Offset commit validation, subscriptions and offset expiration in a classic group.

use highwater_types::{Timestamp, TopicName};
use kafka_protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};

use super::*;
use crate::Footprint;
use crate::groups::GroupKind;
use crate::groups::classic::records::restore_group;
use crate::groups::classic::{self, OffsetExpiry};

fn commit_request(member: &Consumer) -> OffsetCommitRequest {
    OffsetCommitRequest::default()
        .with_group_id(text(GROUP).into())
        .with_generation_id_or_member_epoch(member.generation)
        .with_member_id(text(&member.member_id))
        .with_group_instance_id(member.instance.map(text))
}

fn non_member() -> Consumer {
    Consumer::new()
}

impl Fixture {
    fn check_commit(&mut self, member: &Consumer) -> Result<(), ErrorCode> {
        self.check_commit_in(9, member)
    }

    fn check_commit_in(&mut self, version: i16, member: &Consumer) -> Result<(), ErrorCode> {
        let call = call(version, commit_request(member));
        self.shard.turn(|groups, turn| classic::check_commit(groups, turn, &call))
    }

    fn is_subscribed(&self, topic: &str) -> bool {
        let topic = TopicName::new(topic).expect("a legal name");
        let groups = &self.shard.machine;
        let hard = &self.shard.hard;
        GroupKind::Classic.is_subscribed(groups, hard, &GroupId::new(GROUP), &topic)
    }

    fn offset_expiry(&self) -> OffsetExpiry {
        classic::offset_expiry(&self.shard.machine, &GroupId::new(GROUP))
    }

    fn check_delete_offsets(&self) -> Result<(), ErrorCode> {
        classic::check_delete_offsets(&self.shard.machine, &GroupId::new(GROUP))
    }

    fn delete(&mut self) -> Result<(), ErrorCode> {
        self.shard.turn(|groups, turn| classic::delete(groups, turn, &GroupId::new(GROUP)))
    }
}

#[test]
fn commit_requires_the_current_generation() {
    let (mut fixture, members) = Fixture::stable(1);
    let member = &members[0];
    assert_eq!(fixture.check_commit(member), Ok(()));
    let in_generation = |generation| Consumer { generation, ..member.clone() };
    for generation in [-1, 0, 2, i32::MIN] {
        let refused = fixture.check_commit(&in_generation(generation));
        assert_eq!(refused, Err(ErrorCode::IllegalGeneration), "{generation}");
    }
    let unknown_member = Consumer { generation: 1, ..non_member().as_member("stranger") };
    assert_eq!(fixture.check_commit(&unknown_member), Err(ErrorCode::UnknownMemberId));
    assert_eq!(fixture.check_commit(&non_member()), Err(ErrorCode::UnknownMemberId));
    let unknown_instance = Consumer { instance: Some("i"), ..member.clone() };
    assert_eq!(fixture.check_commit(&unknown_instance), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn commit_with_another_members_instance_id_is_fenced() {
    let mut fixture = Fixture::new();
    let members = fixture.form_group(vec![Consumer::with_instance("i"), Consumer::new()]);
    let unknown_instance = Consumer { instance: Some("i"), ..members[1].clone() };
    assert_eq!(fixture.check_commit(&unknown_instance), Err(ErrorCode::FencedInstanceId));
}

#[test]
fn commit_is_allowed_while_preparing_but_not_while_completing_a_rebalance() {
    let (mut fixture, members) = Fixture::stable(2);
    let token = fixture.join(&members[0]);
    assert_eq!(fixture.state(), "PreparingRebalance");
    assert_eq!(fixture.check_commit(&members[1]), Ok(()));
    let other = fixture.join(&members[1]);
    let generation = fixture.join_response(token).generation_id;
    fixture.join_response(other);
    assert_eq!(fixture.state(), "CompletingRebalance");
    let member = Consumer { generation, ..members[1].clone() };
    assert_eq!(fixture.check_commit(&member), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(fixture.check_commit(&members[1]), Err(ErrorCode::IllegalGeneration));
}

#[test]
fn commit_renews_the_session() {
    let (mut fixture, members) = Fixture::stable(1);
    for _ in 0..5 {
        fixture.shard.advance_ms(SESSION_MS as u64 - 1);
        assert_eq!(fixture.check_commit(&members[0]), Ok(()));
    }
    assert_eq!(fixture.size(), 1);
}

#[test]
fn commit_without_generation_requires_an_empty_group() {
    let (mut fixture, members) = Fixture::stable(1);
    assert_eq!(fixture.check_commit(&non_member()), Err(ErrorCode::UnknownMemberId));
    fixture.leave_one(&members[0]);
    assert_eq!(fixture.check_commit(&non_member()), Ok(()));
    let named = non_member().as_member("anybody");
    assert_eq!(fixture.check_commit(&named), Ok(()), "as Kafka does");
    assert_eq!(fixture.check_commit(&members[0]), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn commit_to_unknown_group_depends_on_generation_and_version() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.check_commit(&non_member()), Ok(()));
    let member = Consumer { generation: 1, ..non_member().as_member("m") };
    for version in 2..9 {
        let refused = fixture.check_commit_in(version, &member);
        assert_eq!(refused, Err(ErrorCode::IllegalGeneration));
    }
    assert_eq!(fixture.check_commit_in(9, &member), Err(ErrorCode::GroupIdNotFound));
    assert_eq!(fixture.state(), "Dead");
}

#[test]
fn topics_of_the_current_generation_are_subscribed() {
    let mut fixture = Fixture::new();
    let other = Consumer { protocols: vec![("range", topics(&["u", "v"]))], ..Consumer::new() };
    let members = fixture.form_group(vec![Consumer::new(), other]);
    assert!(["t", "u", "v"].iter().all(|topic| fixture.is_subscribed(topic)));
    assert!(!fixture.is_subscribed("w"));
    assert_eq!(fixture.offset_expiry(), OffsetExpiry::Committed);
    assert_eq!(fixture.check_delete_offsets(), Ok(()));
    for member in &members {
        fixture.leave_one(member);
    }
    assert!(!fixture.is_subscribed("t"));
}

#[test]
fn unparsable_subscription_counts_as_subscribed_to_every_topic() {
    let mut fixture = Fixture::new();
    let foreign =
        Consumer { protocols: vec![("range", Bytes::from_static(b"?"))], ..Consumer::new() };
    fixture.form_group(vec![foreign]);
    assert!(fixture.is_subscribed("anything"));
    assert_eq!(fixture.offset_expiry(), OffsetExpiry::Never);
}

#[test]
fn non_consumer_group_has_no_subscriptions_and_keeps_its_offsets() {
    let mut fixture = Fixture::new();
    let connect = Consumer { protocol_type: "connect", version: 3, ..Consumer::new() };
    let token = fixture.join(&connect);
    fixture.join_response(token);
    assert!(!fixture.is_subscribed("t"));
    assert_eq!(fixture.offset_expiry(), OffsetExpiry::Never);
    assert_eq!(fixture.check_delete_offsets(), Err(ErrorCode::NonEmptyGroup));
}

#[test]
fn retention_starts_when_the_last_member_leaves() {
    let (mut fixture, members) = Fixture::stable(1);
    fixture.advance_with_heartbeats(60_000, &[&members[0]]);
    let left_at = fixture.shard.now.wall;
    fixture.leave_one(&members[0]);
    fixture.shard.advance_ms(1_000);
    assert_eq!(fixture.offset_expiry(), OffsetExpiry::Since(left_at));
    assert_eq!(fixture.check_delete_offsets(), Ok(()));
    let mut value = fixture.written().expect("a group").clone();
    value.current_state_timestamp = Timestamp::new(-1);
    let old = restore_group(&GroupId::new(GROUP), &value, &Footprint::default());
    fixture.shard.machine.classic.insert(GroupId::new(GROUP), old);
    assert_eq!(
        fixture.offset_expiry(),
        OffsetExpiry::Committed,
        "the record has no state timestamp"
    );
}

#[test]
fn offsets_of_a_rebalancing_group_do_not_expire() {
    let (mut fixture, members) = Fixture::stable(2);
    fixture.join(&members[0]);
    assert_eq!(fixture.offset_expiry(), OffsetExpiry::Never);
}

#[test]
fn only_an_empty_group_can_be_deleted_and_leaves_no_state() {
    let (mut fixture, members) = Fixture::stable(1);
    assert_eq!(fixture.delete(), Err(ErrorCode::NonEmptyGroup));
    fixture.leave_one(&members[0]);
    let pending = fixture.new_member_id(&Consumer::new());
    assert_eq!(fixture.delete(), Ok(()));
    assert_eq!((fixture.state(), fixture.written()), ("Dead", None));
    assert!(fixture.shard.log.compacted().is_empty());
    assert_eq!(fixture.delete(), Err(ErrorCode::GroupIdNotFound));
    let refused = fixture.join_error(&Consumer::new().as_member(&pending));
    assert_eq!(refused.0, ErrorCode::UnknownMemberId);
    fixture.shard.advance_ms(u64::from(u32::MAX));
}

#[test]
fn transactional_commit_ignores_rebalance_state_and_allows_no_member_id() {
    let (mut fixture, members) = Fixture::stable(2);
    let check = |fixture: &Fixture, member: &Consumer| {
        let request = TxnOffsetCommitRequest::default()
            .with_group_id(text(GROUP).into())
            .with_generation_id_or_member_epoch(member.generation)
            .with_member_id(text(&member.member_id))
            .with_group_instance_id(member.instance.map(text));
        classic::check_commit_in_transaction(&fixture.shard.machine, &request)
    };
    let member = &members[0];
    assert_eq!(check(&fixture, member), Ok(()));
    assert_eq!(check(&fixture, &non_member()), Ok(()), "old versions have no member id");
    for generation in [-1, 1, 3] {
        let refused = check(&fixture, &Consumer { generation, ..member.clone() });
        assert_eq!(refused, Err(ErrorCode::IllegalGeneration), "{generation}");
    }
    for unknown_member in [
        Consumer { generation: 2, ..non_member() },
        Consumer { generation: 2, ..non_member().as_member("stranger") },
        Consumer { instance: Some("i"), ..member.clone() },
        non_member().as_member("stranger"),
    ] {
        assert_eq!(check(&fixture, &unknown_member), Err(ErrorCode::UnknownMemberId));
    }
    let token = fixture.join(&members[0]);
    assert_eq!((fixture.state(), check(&fixture, &members[1])), ("PreparingRebalance", Ok(())));
    let other = fixture.join(&members[1]);
    let generation = fixture.join_response(token).generation_id;
    fixture.join_response(other);
    let joined = Consumer { generation, ..members[1].clone() };
    assert_eq!((fixture.state(), check(&fixture, &joined)), ("CompletingRebalance", Ok(())));
}

#[test]
fn transactional_commit_with_another_members_instance_id_is_fenced() {
    let mut fixture = Fixture::new();
    let members = fixture.form_group(vec![Consumer::with_instance("i"), Consumer::new()]);
    let request = TxnOffsetCommitRequest::default()
        .with_group_id(text(GROUP).into())
        .with_generation_id_or_member_epoch(members[1].generation)
        .with_member_id(text(&members[1].member_id))
        .with_group_instance_id(Some(text("i")));
    let refused = classic::check_commit_in_transaction(&fixture.shard.machine, &request);
    assert_eq!(refused, Err(ErrorCode::FencedInstanceId));
}
