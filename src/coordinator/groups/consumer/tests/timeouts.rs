//! Session and rebalance timeouts, and the state of a consumer group after a restart.

use super::*;

#[test]
fn member_is_removed_after_its_session_timeout() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 2);
    let mut a = Consumer::new("a", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.converge(&mut [&mut a, &mut b]);
    fixture.shard.advance_ms(SESSION_MS - 1);
    fixture.heartbeat_owning(&mut b);
    let mark = fixture.log_len();
    fixture.shard.advance_ms(1);
    assert_eq!(fixture.written(mark), ["-current a", "-target a", "-member a", "group 4"]);
    fixture.heartbeat_owning(&mut b);
    assert_eq!((b.epoch, b.owned.len()), (4, 2));
    assert_eq!(fixture.error(a.delta()), Some(ErrorCode::UnknownMemberId), "it must join again");
}

#[test]
fn member_that_does_not_revoke_in_time_is_removed() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 2);
    let mut a = Consumer::new("a", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.send(a.delta());
    for _ in 0..5 {
        fixture.shard.advance_ms(10_000);
        fixture.send(a.delta());
        fixture.heartbeat_owning(&mut b);
    }
    fixture.shard.advance_ms(9_999);
    assert!(fixture.is_member("a"));
    fixture.shard.advance_ms(1);
    assert!(!fixture.is_member("a"));
    fixture.heartbeat_owning(&mut b);
    assert_eq!(b.owned.len(), 2);
}

#[test]
fn member_that_has_revoked_is_not_removed() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 2);
    let mut a = Consumer::new("a", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.converge(&mut [&mut a, &mut b]);
    for _ in 0..10 {
        fixture.shard.advance_ms(10_000);
        fixture.heartbeat_owning(&mut a);
        fixture.heartbeat_owning(&mut b);
    }
    assert!(fixture.is_member("a") && fixture.is_member("b"));
}

#[test]
fn reconciliation_continues_after_a_restart() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 4);
    let mut a = Consumer::new("a", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.shard.restart();
    fixture.converge(&mut [&mut a, &mut b]);
    assert_eq!((a.partitions(), b.partitions()), (vec![0, 1], vec![2, 3]));
    assert_eq!((a.epoch, b.epoch), (3, 3));
    let mark = fixture.log_len();
    fixture.shard.restart();
    fixture.converge(&mut [&mut a, &mut b]);
    assert_eq!(fixture.log_len(), mark, "a restart writes no record");
}

#[test]
fn restart_resets_session_and_rebalance_timeouts() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 2);
    let mut a = Consumer::new("a", &["t"]);
    let mut b = Consumer::new("b", &["t"]);
    fixture.join(&mut a);
    fixture.join(&mut b);
    fixture.send(a.delta());
    fixture.shard.advance_ms(40_000);
    fixture.shard.restart();
    fixture.shard.advance_ms(40_000);
    fixture.send(a.delta());
    fixture.send(b.delta());
    assert!(fixture.is_member("a") && fixture.is_member("b"), "session");
    fixture.shard.advance_ms(20_000);
    assert!(!fixture.is_member("a"), "the rebalance timeout has expired");
    assert!(fixture.is_member("b"));
}

#[test]
fn member_in_an_unknown_state_must_rejoin() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    let written = fixture.written_since(0);
    let GroupRecord::CurrentAssignment { group, member, value: Some(mut value) } =
        written[4].clone()
    else {
        panic!("{written:?}");
    };
    value.state = 42;
    fixture.shard.log.push(GroupShard::encode(&GroupRecord::CurrentAssignment {
        group,
        member,
        value: Some(value),
    }));
    fixture.shard.restart();
    assert_eq!(fixture.error(a.owning()), Some(ErrorCode::FencedMemberEpoch));
    fixture.join(&mut a);
    assert_eq!((a.epoch, a.partitions()), (2, vec![0]));
}

#[test]
fn legacy_partition_metadata_record_is_deleted_on_the_next_change() {
    let mut fixture = Fixture::new();
    fixture.shard.topic("t", 1);
    let mut a = Consumer::new("a", &["t"]);
    fixture.join(&mut a);
    let group = crate::GroupId::new(GROUP);
    let old = GroupRecord::ConsumerGroupPartitions { group, is_tombstone: false };
    GroupShard::apply(&mut fixture.shard.hard, &crate::machine::Entry::Record(old));
    let mark = fixture.log_len();
    fixture.join(&mut Consumer::new("b", &["t"]));
    assert_eq!(fixture.written(mark)[..3], ["member b", "group 3", "-partitions"]);
    let mark = fixture.log_len();
    fixture.join(&mut Consumer::new("c", &["t"]));
    assert!(!fixture.written(mark).contains(&"-partitions".to_owned()));
}
