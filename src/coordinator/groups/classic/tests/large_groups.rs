//! A thousand members in one group.

use super::*;

const SIZE: usize = 1_000;

#[test]
fn thousand_members_stabilize_in_two_generations() {
    let (fixture, members) = Fixture::stable(SIZE);
    assert_eq!((fixture.state(), fixture.size()), ("Stable", SIZE));
    assert!(members.iter().all(|member| member.generation == 2));
}

#[test]
fn thousand_expired_sessions_leave_an_empty_group() {
    let (mut fixture, _) = Fixture::stable(SIZE);
    fixture.shard.advance_ms(SESSION_MS as u64);
    assert_eq!((fixture.state(), fixture.size()), ("Empty", 0));
}

#[test]
fn a_thousand_members_leave_one_after_another() {
    let (mut fixture, members) = Fixture::stable(SIZE);
    for member in &members {
        assert_eq!(fixture.leave_one(member), 0);
    }
    assert_eq!((fixture.state(), fixture.size()), ("Empty", 0));
}

#[test]
fn heartbeats_write_no_records() {
    let (mut fixture, members) = Fixture::stable(SIZE);
    let before = fixture.shard.log.len();
    for member in &members {
        assert_eq!(fixture.heartbeat(member), Ok(()));
    }
    assert_eq!(fixture.shard.log.len(), before);
}
