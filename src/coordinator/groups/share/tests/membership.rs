//! Sessions, the assignment interval and memory.

use highwater_types::error_code::ErrorCode;

use super::*;

#[test]
fn sessions_restart_with_the_shard_and_an_expired_member_loses_its_partitions() {
    let mut fixture = Fixture::new();
    fixture.topic("t", 2);
    let mut members = [Member::new("a", &["t"]), Member::new("b", &["t"])];
    fixture.settle(&mut members);
    let [stays, expires] = &mut members;
    fixture.restart();
    fixture.shard.advance_ms(44_999);
    fixture.heartbeat(stays);
    assert_eq!(stays.assigned.len(), 1);
    fixture.shard.advance_ms(1);
    fixture.heartbeat(stays);
    assert_eq!(stays.assigned.len(), 2);
    assert_eq!(fixture.heartbeat(expires).error_code, ErrorCode::UnknownMemberId.number());
}

#[test]
fn a_member_that_joins_within_the_assignment_interval_is_told_when_to_return() {
    let mut fixture = Fixture::new();
    fixture.topic("t", 1);
    let mut first = Member::new("a", &["t"]);
    let mut second = Member::new("b", &["t"]);
    fixture.heartbeat(&mut first);
    fixture.complete_effects();
    fixture.heartbeat(&mut first);
    fixture.shard.advance_ms(300);
    assert_eq!(fixture.heartbeat(&mut second).heartbeat_interval_ms, 700);
    assert!(second.assigned.is_empty());
    fixture.shard.advance_ms(700);
    assert_eq!(fixture.heartbeat(&mut second).heartbeat_interval_ms, 5_000);
    assert_eq!((second.assigned.len(), &second.assigned), (1, &first.assigned));
}

#[test]
fn a_step_back_of_the_wall_clock_does_not_stall_assignments() {
    let mut fixture = Fixture::new();
    fixture.topic("t", 1);
    fixture.settle(&mut [Member::new("a", &["t"])]);
    fixture.shard.now.wall = highwater_types::Timestamp::new(1_000);
    let mut second = Member::new("b", &["t"]);
    fixture.heartbeat(&mut second);
    assert_eq!(second.assigned.len(), 1);
}

#[test]
fn a_deleted_group_frees_all_its_memory() {
    let mut fixture = Fixture::new();
    let bytes =
        |fixture: &Fixture| fixture.shard.machine.share.state_bytes(&fixture.shard.hard.share);
    fixture.topic("t", 1_000);
    let mut members = [Member::new("a", &["t"])];
    fixture.settle(&mut members);
    // The target and the current assignment.
    assert!(bytes(&fixture) > 2 * 1_000 * size_of::<TopicIdPartition>());
    fixture.leave(&mut members[0]);
    assert!(bytes(&fixture) < 1_000, "an idle group takes nothing for each partition");
    fixture.administer(Administration::DeleteGroup);
    fixture.complete_effects();
    assert_eq!(bytes(&fixture), 0);
    fixture.shard.log.compact();
    assert_eq!(fixture.shard.log.records(), []);
}
