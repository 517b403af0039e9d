//! SyncGroup.

use super::*;

/// Two members that have joined generation 3 and have not synced. The first is the leader.
fn completing() -> (Fixture, Vec<Consumer>) {
    let (mut fixture, mut members) = Fixture::stable(2);
    let tokens = [fixture.join(&members[0]), fixture.join(&members[1])];
    for (member, token) in members.iter_mut().zip(tokens) {
        member.generation = fixture.join_response(token).generation_id;
    }
    assert_eq!(fixture.state(), "CompletingRebalance");
    (fixture, members)
}

fn parts(members: &[Consumer]) -> Vec<(&str, &str)> {
    members.iter().map(|member| (&*member.member_id, &*member.member_id)).collect()
}

#[test]
fn followers_receive_their_assignment_after_the_leader_syncs() {
    let (mut fixture, members) = completing();
    let follower = fixture.sync(&members[1], &[]);
    assert!(fixture.try_sync_response(follower).is_none());
    let leader = fixture.sync(&members[0], &parts(&members));
    assert_eq!(fixture.state(), "Stable");
    for (token, member) in [(leader, &members[0]), (follower, &members[1])] {
        let response = fixture.sync_response(token);
        assert_eq!(response.assignment, member.member_id.as_bytes());
        assert_eq!(response.protocol_type.as_deref(), Some("consumer"));
        assert_eq!(response.protocol_name.as_deref(), Some("range"));
    }
    let late = fixture.sync(&members[1], &[]);
    assert_eq!(
        fixture.sync_response(late).assignment,
        members[1].member_id.as_bytes(),
        "a stable group returns the assignment again"
    );
}

#[test]
fn assignment_is_written_in_the_turn_that_responds() {
    let (mut fixture, members) = completing();
    let before = fixture.shard.log.len();
    fixture.sync(&members[1], &[]);
    assert_eq!(fixture.shard.log.len(), before);
    fixture.sync(&members[0], &parts(&members));
    assert_eq!(fixture.shard.log.len(), before + 1);
    let written = fixture.written().expect("a group");
    assert_eq!(written.generation, 3);
    assert_eq!(written.protocol.as_deref(), Some("range"));
    assert_eq!(written.leader.as_ref().map(|id| id.as_str()), Some(&*members[0].member_id));
    assert!(
        written
            .members
            .iter()
            .all(|member| member.assignment == member.member_id.as_str().as_bytes())
    );
}

#[test]
fn omitted_member_gets_an_empty_assignment_and_unknown_members_are_ignored() {
    let (mut fixture, members) = completing();
    let follower = fixture.sync(&members[1], &[]);
    let parts =
        [("stranger", "x"), (&*members[0].member_id, "first"), (&*members[0].member_id, "last")];
    let leader = fixture.sync(&members[0], &parts);
    assert_eq!(fixture.sync_response(leader).assignment, "last");
    let response = fixture.sync_response(follower);
    assert_eq!((response.error_code, response.assignment.len()), (0, 0));
}

#[test]
fn member_that_does_not_sync_in_time_is_removed() {
    let (mut fixture, members) = completing();
    fixture.sync(&members[0], &parts(&members));
    fixture.advance_with_heartbeats(REBALANCE_MS as u64 - 1, &[&members[0], &members[1]]);
    assert_eq!((fixture.state(), fixture.size()), ("Stable", 2));
    fixture.advance_with_heartbeats(1, &[]);
    assert_eq!((fixture.state(), fixture.size()), ("PreparingRebalance", 1));
    assert_eq!(fixture.heartbeat(&members[1]), Err(ErrorCode::UnknownMemberId));
    assert_eq!(fixture.heartbeat(&members[0]), Err(ErrorCode::RebalanceInProgress));
}

#[test]
fn leader_that_does_not_sync_in_time_is_removed_and_followers_rejoin() {
    let (mut fixture, members) = completing();
    let follower = fixture.sync(&members[1], &[]);
    fixture.advance_with_heartbeats(REBALANCE_MS as u64, &[&members[0]]);
    assert_eq!(error(fixture.sync_response(follower).error_code), ErrorCode::RebalanceInProgress);
    let token = fixture.join(&members[1]);
    let response = fixture.join_response(token);
    assert_eq!(&*response.leader, members[1].member_id);
    assert_eq!(response.members.len(), 1);
}

#[test]
fn group_becomes_empty_if_no_member_syncs() {
    let (mut fixture, members) = completing();
    fixture.advance_with_heartbeats(REBALANCE_MS as u64, &[&members[0], &members[1]]);
    assert_eq!((fixture.state(), fixture.size()), ("Empty", 0));
    assert_eq!(fixture.written().map(|value| value.generation), Some(4));
}

#[test]
fn member_awaiting_sync_needs_no_heartbeats() {
    let (mut fixture, members) = completing();
    let follower = fixture.sync(&members[1], &[]);
    fixture.advance_with_heartbeats(3 * SESSION_MS as u64, &[&members[0]]);
    assert!(fixture.try_sync_response(follower).is_none());
    let leader = fixture.sync(&members[0], &parts(&members));
    assert_eq!(fixture.sync_response(follower).error_code, 0);
    assert_eq!(fixture.sync_response(leader).error_code, 0);
    fixture.advance_with_heartbeats(SESSION_MS as u64 - 1, &[&members[0]]);
    assert_eq!(fixture.size(), 2);
    fixture.advance_with_heartbeats(1, &[&members[0]]);
    assert_eq!(fixture.size(), 1, "the session restarted with the SyncGroup response");
}

#[test]
fn repeated_sync_supersedes_the_pending_one() {
    let (mut fixture, members) = completing();
    let first = fixture.sync(&members[1], &[]);
    let again = fixture.sync(&members[1], &[]);
    assert_eq!(error(fixture.sync_response(first).error_code), ErrorCode::RebalanceInProgress);
    fixture.sync(&members[0], &parts(&members));
    assert_eq!(fixture.sync_response(again).error_code, 0);
}

#[test]
fn sync_during_join_phase_returns_rebalance_in_progress() {
    let (mut fixture, members) = Fixture::stable(2);
    fixture.join(&members[0]);
    let request = sync_request(&members[1], &[]);
    assert_eq!(fixture.sync_error(request), ErrorCode::RebalanceInProgress);
}

#[test]
fn sync_validates_member_generation_and_protocol() {
    let (mut fixture, members) = completing();
    let good = || sync_request(&members[0], &[]);
    let cases = [
        (good().with_member_id(text("stranger")), ErrorCode::UnknownMemberId),
        (good().with_group_id(text("other").into()), ErrorCode::UnknownMemberId),
        (good().with_group_id(text("").into()), ErrorCode::InvalidGroupId),
        (good().with_generation_id(2), ErrorCode::IllegalGeneration),
        (good().with_generation_id(4), ErrorCode::IllegalGeneration),
        (good().with_generation_id(-1), ErrorCode::IllegalGeneration),
        (good().with_protocol_type(Some(text("connect"))), ErrorCode::InconsistentGroupProtocol),
        (good().with_protocol_name(Some(text("sticky"))), ErrorCode::InconsistentGroupProtocol),
        (good().with_group_instance_id(Some(text("i"))), ErrorCode::UnknownMemberId),
    ];
    for (request, expected) in cases {
        assert_eq!(fixture.sync_error(request.clone()), expected, "{request:?}");
    }
    let old = good().with_protocol_type(None).with_protocol_name(None);
    let token = fixture.send_sync(old);
    assert_eq!(
        fixture.sync_response(token).error_code,
        0,
        "versions before 5 have no protocol fields"
    );
}
