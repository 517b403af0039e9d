//! Heartbeat and sessions.

use super::*;

#[test]
fn heartbeats_keep_a_session_alive() {
    let (mut fixture, members) = Fixture::stable(1);
    for _ in 0..10 {
        fixture.shard.advance_ms(SESSION_MS as u64 - 1);
        assert_eq!(fixture.heartbeat(&members[0]), Ok(()));
    }
    fixture.shard.advance_ms(SESSION_MS as u64);
    assert_eq!((fixture.state(), fixture.size()), ("Empty", 0));
    assert_eq!(fixture.heartbeat(&members[0]), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn session_timeout_triggers_a_rebalance() {
    let (mut fixture, members) = Fixture::stable(2);
    fixture.advance_with_heartbeats(SESSION_MS as u64, &[&members[1]]);
    assert_eq!((fixture.state(), fixture.size()), ("PreparingRebalance", 1));
    assert_eq!(fixture.heartbeat(&members[1]), Err(ErrorCode::RebalanceInProgress));
    let token = fixture.join(&members[1]);
    let response = fixture.join_response(token);
    assert_eq!((response.generation_id, &*response.leader), (3, &*members[1].member_id));
}

#[test]
fn heartbeat_during_join_phase_renews_session_and_returns_rebalance_in_progress() {
    let (mut fixture, members) = Fixture::stable(2);
    fixture.join(&members[0]);
    for _ in 0..5 {
        fixture.shard.advance_ms(SESSION_MS as u64 - 1);
        assert_eq!(fixture.heartbeat(&members[1]), Err(ErrorCode::RebalanceInProgress));
    }
    assert_eq!(fixture.size(), 2);
}

#[test]
fn heartbeat_succeeds_while_completing_a_rebalance() {
    let mut fixture = Fixture::new();
    let token = fixture.join(&Consumer { version: 3, ..Consumer::new() });
    let response = fixture.join_response(token);
    let member = Consumer { generation: 1, ..Consumer::new().as_member(&response.member_id) };
    for _ in 0..5 {
        fixture.shard.advance_ms(SESSION_MS as u64 - 1);
        assert_eq!(fixture.heartbeat(&member), Ok(()));
    }
}

#[test]
fn session_timeout_of_the_last_missing_member_completes_the_join() {
    let (mut fixture, members) = Fixture::stable(3);
    let tokens = [fixture.join(&members[0]), fixture.join(&members[1])];
    fixture.shard.advance_ms(SESSION_MS as u64);
    for token in tokens {
        assert_eq!(fixture.join_response(token).generation_id, 3);
    }
    assert_eq!(fixture.size(), 2);
}

#[test]
fn heartbeat_validates_member_and_generation() {
    let (mut fixture, members) = Fixture::stable(1);
    let good = || heartbeat_request(&members[0]);
    let cases = [
        (good().with_member_id(text("stranger")), ErrorCode::UnknownMemberId),
        (good().with_member_id(text("")), ErrorCode::UnknownMemberId),
        (good().with_group_id(text("other").into()), ErrorCode::UnknownMemberId),
        (good().with_group_id(text("").into()), ErrorCode::InvalidGroupId),
        (good().with_generation_id(0), ErrorCode::IllegalGeneration),
        (good().with_generation_id(2), ErrorCode::IllegalGeneration),
        (good().with_group_instance_id(Some(text("i"))), ErrorCode::UnknownMemberId),
    ];
    for (request, expected) in cases {
        assert_eq!(error(fixture.send_heartbeat(request.clone())), expected, "{request:?}");
    }
    assert_eq!(fixture.heartbeat(&members[0]), Ok(()));
}
