//! Static members (KIP-345, KIP-814).

use super::*;

/// A stable group of two static members; `a` is the leader.
fn stable() -> (Fixture, Consumer, Consumer) {
    let mut fixture = Fixture::new();
    let members = vec![Consumer::with_instance("a"), Consumer::with_instance("b")];
    let mut members = fixture.form_group(members);
    let b = members.pop().expect("two");
    (fixture, members.pop().expect("two"), b)
}

fn restarted(member: &Consumer) -> Consumer {
    Consumer { member_id: String::new(), generation: -1, ..member.clone() }
}

#[test]
fn static_member_is_admitted_without_member_id_round_trip() {
    let mut fixture = Fixture::new();
    let token = fixture.join(&Consumer::with_instance("a"));
    let response = fixture.join_response(token);
    assert_eq!(response.error_code, 0);
    assert!(response.member_id.starts_with("a-"), "{}", response.member_id);
    assert_eq!(response.members[0].group_instance_id.as_deref(), Some("a"));
}

#[test]
fn restarted_static_member_keeps_its_assignment_without_a_rebalance() {
    let (mut fixture, a, b) = stable();
    let before = fixture.shard.log.len();
    let token = fixture.join(&restarted(&b));
    let response = fixture.join_response(token);
    assert_eq!((response.error_code, response.generation_id), (0, 2));
    assert_ne!(&*response.member_id, b.member_id);
    assert_eq!((&*response.leader, response.skip_assignment), (&*a.member_id, false));
    assert_eq!(fixture.shard.log.len(), before + 1, "the new member id is persisted");
    assert_eq!(fixture.heartbeat(&a), Ok(()), "other members are unaffected");
    let again = Consumer { generation: 2, ..b.as_member(&response.member_id) };
    let token = fixture.sync(&again, &[]);
    assert_eq!(
        fixture.sync_response(token).assignment,
        b.member_id.as_bytes(),
        "the assignment is kept"
    );
    assert_eq!(fixture.heartbeat(&again), Ok(()));
}

#[test]
fn restarted_static_leader_skips_assignment_since_v9() {
    let (mut fixture, a, _) = stable();
    let token = fixture.join(&restarted(&a));
    let response = fixture.join_response(token);
    assert!(response.skip_assignment);
    assert_eq!((&*response.leader, response.members.len()), (&*response.member_id, 2));
}

#[test]
fn restarted_static_leader_sees_its_old_id_as_leader_before_v9() {
    let (mut fixture, a, _) = stable();
    let token = fixture.join(&Consumer { version: 8, ..restarted(&a) });
    let response = fixture.join_response(token);
    assert_eq!((response.skip_assignment, response.members.len()), (false, 0));
    assert_eq!(&*response.leader, a.member_id);
    assert!(fixture.group().is_leader(&response.member_id));
}

#[test]
fn old_member_id_of_a_restarted_instance_is_fenced() {
    let (mut fixture, _, b) = stable();
    let token = fixture.join(&restarted(&b));
    fixture.join_response(token);
    assert_eq!(fixture.join_error(&b).0, ErrorCode::FencedInstanceId);
    assert_eq!(fixture.heartbeat(&b), Err(ErrorCode::FencedInstanceId));
    assert_eq!(fixture.sync_error(sync_request(&b, &[])), ErrorCode::FencedInstanceId);
    assert_eq!(fixture.leave_one(&b), ErrorCode::FencedInstanceId.number());
    let nameless = Consumer { instance: None, ..b };
    assert_eq!(fixture.heartbeat(&nameless), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn pending_join_is_fenced_when_its_instance_restarts() {
    let (mut fixture, a, b) = stable();
    let old = fixture.join(&a);
    let new = fixture.join(&restarted(&a));
    let response = fixture.join_response(old);
    assert_eq!(error(response.error_code), ErrorCode::FencedInstanceId);
    assert_eq!(&*response.member_id, a.member_id);
    assert!(fixture.try_join_response(new).is_none());
    let other = fixture.join(&b);
    assert_eq!(fixture.join_response(new).generation_id, 3);
    assert_eq!(fixture.join_response(other).error_code, 0);
}

#[test]
fn static_member_restart_while_completing_starts_another_rebalance() {
    let (mut fixture, a, b) = stable();
    let tokens = [fixture.join(&a), fixture.join(&b)];
    let _ = tokens.map(|token| fixture.join_response(token));
    let waiting = fixture.sync(&Consumer { generation: 3, ..b.clone() }, &[]);
    let token = fixture.join(&restarted(&b));
    assert_eq!(error(fixture.sync_response(waiting).error_code), ErrorCode::FencedInstanceId);
    assert_eq!(fixture.state(), "PreparingRebalance");
    let leader = fixture.join(&a);
    assert_eq!(fixture.join_response(token).generation_id, 4);
    assert_eq!(fixture.join_response(leader).members.len(), 2);
}

#[test]
fn static_member_restart_that_changes_the_protocol_triggers_a_rebalance() {
    let mut fixture = Fixture::new();
    let both = |protocols: &[&'static str]| Consumer {
        instance: Some("a"),
        ..Consumer::with_protocols(protocols)
    };
    let members = fixture.form_group(vec![both(&["range", "sticky"])]);
    let changed = Consumer { member_id: String::new(), ..both(&["sticky", "range"]) };
    let token = fixture.join(&changed);
    let response = fixture.join_response(token);
    assert_eq!((response.generation_id, response.protocol_name.as_deref()), (2, Some("sticky")));
    assert_ne!(&*response.member_id, members[0].member_id);
}

#[test]
fn static_member_that_does_not_rejoin_stays_in_the_next_generation() {
    let mut fixture = Fixture::new();
    let slow = Consumer { session_timeout_ms: 100_000, ..Consumer::with_instance("b") };
    let members = fixture.form_group(vec![Consumer::with_instance("a"), slow]);
    let token = fixture.join(&members[0]);
    fixture.shard.advance_ms(REBALANCE_MS as u64);
    let response = fixture.join_response(token);
    assert_eq!((response.generation_id, response.members.len()), (3, 2));
    fixture.advance_with_heartbeats(100_000, &[&Consumer { generation: 3, ..members[0].clone() }]);
    assert_eq!(fixture.size(), 0, "neither synced in time");
}

#[test]
fn join_phase_with_only_absent_static_members_waits_for_their_sessions() {
    let mut fixture = Fixture::new();
    let slow = Consumer { session_timeout_ms: 100_000, ..Consumer::with_instance("b") };
    let members = fixture.form_group(vec![Consumer::new(), slow]);
    assert_eq!(fixture.leave_one(&members[0]), 0);
    fixture.advance_with_heartbeats(REBALANCE_MS as u64, &[]);
    assert_eq!((fixture.state(), fixture.size()), ("PreparingRebalance", 1));
    fixture.advance_with_heartbeats(40_000, &[]);
    assert_eq!((fixture.state(), fixture.size()), ("Empty", 0));
}

#[test]
fn duplicate_instance_ids_fence_each_other() {
    let (mut fixture, _, b) = stable();
    let token = fixture.join(&restarted(&b));
    let first = fixture.join_response(token).member_id;
    let token = fixture.join(&restarted(&b));
    let second = fixture.join_response(token).member_id;
    let as_member = |id: &str| Consumer { generation: 2, ..b.as_member(id) };
    assert_eq!(fixture.heartbeat(&as_member(&first)), Err(ErrorCode::FencedInstanceId));
    assert_eq!(fixture.heartbeat(&as_member(&second)), Ok(()));
    assert_eq!(fixture.size(), 2);
}

#[test]
fn admin_removes_a_static_member_by_instance_id() {
    let (mut fixture, a, b) = stable();
    let response = fixture.leave(LEAVE, leave_request(&[("", Some("b"))]));
    assert_eq!(response.members[0].error_code, 0);
    assert_eq!(fixture.heartbeat(&b), Err(ErrorCode::UnknownMemberId));
    assert_eq!(fixture.heartbeat(&a), Err(ErrorCode::RebalanceInProgress));
}

#[test]
fn instance_id_is_released_when_its_member_leaves() {
    let (mut fixture, _, b) = stable();
    assert_eq!(fixture.leave_one(&b), 0);
    let token = fixture.join(&restarted(&b));
    assert!(fixture.try_join_response(token).is_none(), "it is a new member");
    assert_eq!(fixture.size(), 2);
}
