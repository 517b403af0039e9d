//! Invalid requests get Kafka's error code and change no state.

use highwater_types::error_code::ErrorCode as E;

use super::*;

#[test]
fn invalid_heartbeat_fields_are_rejected() {
    let join = Consumer::new("a", &["t"]).full();
    let heartbeat = Consumer { epoch: 1, ..Consumer::new("a", &["t"]) }.delta();
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    for request in [
        join.clone().with_group_id(text("").into()),
        join.clone().with_group_id(text("  ").into()),
        join.clone().with_member_id(text("")),
        join.clone().with_instance_id(Some(text(""))),
        join.clone().with_rack_id(Some(text(""))),
        join.clone().with_rebalance_timeout_ms(-1),
        join.clone().with_topic_partitions(None),
        join.clone().with_topic_partitions(Some(vec![TopicPartitions::default()])),
        join.clone().with_subscribed_topic_names(None),
        join.clone().with_member_epoch(-3),
        join.clone().with_member_epoch(i32::MIN),
        join.clone().with_member_epoch(-2),
        heartbeat.with_member_id(text("")),
    ] {
        assert_eq!(fixture.error(request.clone()), Some(E::InvalidRequest), "{request:?}");
    }
    let unknown = join.with_server_assignor(Some(text("sticky")));
    assert_eq!(fixture.error(unknown), Some(E::UnsupportedAssignor));
    assert_eq!(fixture.log_len(), 0, "nothing was written");
    assert!(!fixture.has_group());
}

#[test]
fn unknown_group_or_member_is_rejected() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let unknown_member = |epoch| Consumer { epoch, ..Consumer::new("x", &["t"]) };
    for epoch in [1, -1] {
        assert_eq!(
            fixture.error(unknown_member(epoch).delta()),
            Some(E::GroupIdNotFound),
            "{epoch}"
        );
    }
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    let mark = fixture.log_len();
    for epoch in [1, -1] {
        assert_eq!(
            fixture.error(unknown_member(epoch).delta()),
            Some(E::UnknownMemberId),
            "{epoch}"
        );
    }
    let unknown_static_member = Consumer { instance: Some("i"), ..unknown_member(1) };
    assert_eq!(fixture.error(unknown_static_member.delta()), Some(E::UnknownMemberId));
    assert_eq!(fixture.log_len(), mark);
}

#[test]
fn invalid_regular_expression_is_rejected() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let invalid = Some(E::InvalidRegularExpression);
    assert_eq!(fixture.error(Consumer::matching("a", "[").full()), invalid);
    assert!(!fixture.has_group());
    let mut a = Consumer::matching("a", "t");
    fixture.join(&mut a);
    let mark = fixture.log_len();
    a.pattern = Some("(");
    assert_eq!(fixture.error(a.full()), invalid);
    assert_eq!(fixture.log_len(), mark);
}

#[test]
fn invalid_topic_names_are_ignored() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let mut a = Consumer::new("a", &["t", "", ".", "a/b", "\u{0}"]);
    fixture.join(&mut a);
    assert_eq!(a.partitions(), [0]);
    fixture.shard.restart();
    fixture.heartbeat_owning(&mut a);
}

#[test]
fn nonexistent_owned_partitions_are_ignored() {
    let mut fixture = Fixture::new();
    let t = fixture.shard.topic("t", 2);
    let mut a = Consumer::new("a", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.heartbeat_owning(&mut a);
    a.owned = [(t, -1), (t, i32::MAX), (TopicId::ZERO, 0)].into_iter().collect();
    fixture.heartbeat_owning(&mut a);
    assert_eq!(a.epoch, 3, "the revocation counts as complete");
}

#[test]
fn group_epoch_saturates() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    let group = crate::GroupId::new(GROUP);
    let value = Some(crate::groups::consumer::records::ConsumerGroupValue {
        epoch: i32::MAX,
        metadata_hash: 0,
    });
    GroupShard::apply(
        &mut fixture.shard.hard,
        &crate::machine::Entry::Record(GroupRecord::ConsumerGroup { group, value }),
    );
    fixture.join(&mut Consumer::new("b", &["t"]));
    assert_eq!(fixture.group().epoch, i32::MAX);
}
