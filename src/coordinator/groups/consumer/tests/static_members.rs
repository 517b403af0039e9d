//! Members with an instance id (KIP-345).

use highwater_types::error_code::ErrorCode as E;

use super::*;

fn leave_temporarily(fixture: &mut Fixture, member: &Consumer) -> ConsumerGroupHeartbeatResponse {
    fixture.send(Consumer { epoch: -2, ..member.clone() }.delta())
}

#[test]
fn static_member_rejoins_under_a_new_id_with_its_assignment() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 4);
    let mut a = Consumer::with_instance("a", "i", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.converge(&mut [&mut a, &mut b]);
    let had = a.partitions();

    let mark = fixture.log_len();
    let response = leave_temporarily(&mut fixture, &a);
    assert_eq!((response.error_code, response.member_epoch), (0, -2));
    assert_eq!(fixture.written(mark), ["current a -2"]);
    let mark = fixture.log_len();
    let mut a2 = Consumer::with_instance("a2", "i", &["t"]);
    fixture.join(&mut a2);
    assert_eq!((a2.epoch, a2.partitions()), (3, had), "no new epoch of the group");
    assert_eq!(
        fixture.written(mark),
        [
            "-current a",
            "-target a",
            "-member a",
            "member a2",
            "target a2",
            "current a2 0",
            "current a2 3"
        ]
    );
    fixture.heartbeat_owning(&mut b);
    assert_eq!(b.epoch, 3);
    assert_eq!(fixture.error(a.delta()), Some(E::FencedInstanceId), "the old one is fenced");
    let without_instance = Consumer { instance: None, ..a };
    assert_eq!(fixture.error(without_instance.delta()), Some(E::UnknownMemberId));
}

#[test]
fn unreleased_instance_id_cannot_be_taken_over() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let mut a = Consumer::with_instance("a", "i", &["t"]);
    fixture.join(&mut a);
    let mark = fixture.log_len();
    for id in ["b", "a"] {
        let other = Consumer::with_instance(id, "i", &["t"]);
        assert_eq!(fixture.error(other.full()), Some(E::UnreleasedInstanceId), "{id}");
    }
    let other = Consumer { epoch: 1, ..Consumer::with_instance("b", "i", &["t"]) };
    for epoch in [1, -1, -2] {
        let request = other.delta().with_member_epoch(epoch);
        assert_eq!(fixture.error(request), Some(E::FencedInstanceId), "{epoch}");
    }
    assert_eq!(fixture.log_len(), mark);
}

#[test]
fn static_member_that_does_not_rejoin_in_time_is_removed() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 2);
    let mut a = Consumer::with_instance("a", "i", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.converge(&mut [&mut a, &mut b]);
    leave_temporarily(&mut fixture, &a);
    fixture.shard.advance_ms(SESSION_MS - 1);
    fixture.heartbeat_owning(&mut b);
    assert_eq!(b.owned.len(), 1, "its partitions are reserved for it");
    fixture.shard.advance_ms(1);
    fixture.heartbeat_owning(&mut b);
    assert_eq!(b.owned.len(), 2);
}

#[test]
fn static_member_leaving_permanently_is_removed() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let mut a = Consumer::with_instance("a", "i", &["t"]);
    fixture.join(&mut a);
    fixture.send(Consumer { epoch: -1, ..a.clone() }.delta());
    assert!(!fixture.is_member("a"));
    let mut b = Consumer::with_instance("b", "i", &["t"]);
    fixture.join(&mut b);
    assert_eq!(b.partitions(), [0]);
}

#[test]
fn full_group_accepts_a_returning_static_member() {
    let mut fixture = Fixture::with(GroupSettings { consumer_max_size: 1, ..settings() });
    fixture.shard.topic("t", 1);
    let mut a = Consumer::with_instance("a", "i", &["t"]);
    fixture.join(&mut a);
    leave_temporarily(&mut fixture, &a);
    let mut b = Consumer::with_instance("b", "i", &["t"]);
    fixture.join(&mut b);
    assert_eq!(b.partitions(), [0]);
}

#[test]
fn static_member_rejoining_with_other_topics_bumps_the_epoch() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let u = fixture.shard.topic("u", 1);
    let mut a = Consumer::with_instance("a", "i", &["t"]);
    fixture.join(&mut a);
    leave_temporarily(&mut fixture, &a);
    let mut b = Consumer::with_instance("b", "i", &["u"]);
    fixture.join(&mut b);
    assert_eq!(b.epoch, 3);
    assert_eq!(b.owned.into_iter().collect::<Vec<_>>(), [(u, 0)]);
}

#[test]
fn temporary_leave_releases_partitions_pending_revocation() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 2);
    let mut a = Consumer::with_instance("a", "i", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.send(a.delta());
    leave_temporarily(&mut fixture, &a);
    fixture.heartbeat_owning(&mut b);
    assert_eq!(b.owned.len(), 1);
    // The member is removed by its session timeout, not its rebalance timeout.
    fixture.shard.restart();
    fixture.heartbeat_owning(&mut b);
    fixture.shard.advance_ms(SESSION_MS - 1);
    assert!(fixture.is_member("a"));
}
