//! LeaveGroup.

use super::*;

const UNKNOWN: i16 = 25;
const FENCED: i16 = 82;

#[test]
fn last_member_leaving_persists_an_empty_group() {
    let (mut fixture, members) = Fixture::stable(1);
    let before = fixture.shard.log.len();
    assert_eq!(fixture.leave_one(&members[0]), 0);
    assert_eq!(fixture.state(), "Empty");
    assert_eq!(fixture.shard.log.len(), before + 1);
    let written = fixture.written().expect("a group");
    assert_eq!((written.generation, written.members.len()), (2, 0));
    assert_eq!((written.protocol.as_deref(), written.leader.as_ref()), (None, None));
    assert_eq!(written.protocol_type, "consumer");
    fixture.shard.advance_ms(500_000);
    assert_eq!(fixture.shard.log.len(), before + 1, "no timer is left");
}

#[test]
fn leave_triggers_a_rebalance() {
    let (mut fixture, members) = Fixture::stable(2);
    assert_eq!(fixture.leave_one(&members[0]), 0);
    assert_eq!(fixture.heartbeat(&members[1]), Err(ErrorCode::RebalanceInProgress));
    let token = fixture.join(&members[1]);
    assert_eq!(&*fixture.join_response(token).leader, members[1].member_id);
}

#[test]
fn leave_of_the_last_missing_member_completes_the_join() {
    let (mut fixture, members) = Fixture::stable(2);
    let token = fixture.join(&members[0]);
    assert_eq!(fixture.leave_one(&members[1]), 0);
    assert_eq!(fixture.join_response(token).generation_id, 3);
}

#[test]
fn leave_fails_the_members_pending_join_or_sync() {
    let (mut fixture, members) = Fixture::stable(3);
    let token = fixture.join(&members[0]);
    assert_eq!(fixture.leave_one(&members[0]), 0);
    assert_eq!(fixture.join_response(token).error_code, UNKNOWN);
    let tokens = [fixture.join(&members[1]), fixture.join(&members[2])];
    let [_, response] = tokens.map(|token| fixture.join_response(token));
    let leads = |member: &&Consumer| member.member_id == *response.leader;
    let follower = members[1..].iter().find(|member| !leads(member)).expect("two members");
    let follower = Consumer { generation: response.generation_id, ..follower.clone() };
    let token = fixture.sync(&follower, &[]);
    assert_eq!(fixture.leave_one(&follower), 0);
    assert_eq!(fixture.sync_response(token).error_code, UNKNOWN);
}

#[test]
fn batch_leave_returns_a_result_per_member() {
    let mut fixture = Fixture::new();
    let members =
        fixture.form_group(vec![Consumer::with_instance("i"), Consumer::new(), Consumer::new()]);
    let pending = fixture.new_member_id(&Consumer::new());
    let request = leave_request(&[
        (&members[1].member_id, None),
        ("stranger", None),
        ("", Some("i")),
        ("", Some("j")),
        ("", None),
        (&members[2].member_id, Some("i")),
        (&members[1].member_id, None),
        (&pending, None),
    ]);
    let response = fixture.leave(LEAVE, request.clone());
    assert_eq!(response.error_code, 0);
    let outcomes: Vec<i16> = response.members.iter().map(|member| member.error_code).collect();
    let expected = [0, UNKNOWN, 0, UNKNOWN, UNKNOWN, UNKNOWN, UNKNOWN, 0];
    assert_eq!(outcomes, expected);
    for (requested, returned) in request.members.iter().zip(&response.members) {
        assert_eq!(requested.member_id, returned.member_id);
        assert_eq!(requested.group_instance_id, returned.group_instance_id);
    }
    assert_eq!((fixture.state(), fixture.size()), ("PreparingRebalance", 1));
}

#[test]
fn leave_with_another_members_instance_id_is_fenced() {
    let mut fixture = Fixture::new();
    let members = fixture.form_group(vec![Consumer::with_instance("i"), Consumer::new()]);
    let request = leave_request(&[(&members[1].member_id, Some("i"))]);
    assert_eq!(fixture.leave(LEAVE, request).members[0].error_code, FENCED);
    assert_eq!(fixture.size(), 2);
}

#[test]
fn leave_before_v3_returns_the_members_result_as_top_level_error() {
    let (mut fixture, members) = Fixture::stable(2);
    for version in 0..3 {
        let request = LeaveGroupRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(text("stranger"));
        let response = fixture.leave(version, request);
        assert_eq!((response.error_code, response.members.len()), (UNKNOWN, 0));
    }
    let request = LeaveGroupRequest::default()
        .with_group_id(text(GROUP).into())
        .with_member_id(text(&members[1].member_id));
    let response = fixture.leave(2, request);
    assert_eq!((response.error_code, response.members.len()), (0, 0));
    assert_eq!(fixture.size(), 1);
}

#[test]
fn leave_of_unknown_group_fails() {
    let mut fixture = Fixture::new();
    let response = fixture.leave(LEAVE, leave_request(&[("a", None), ("b", Some("i"))]));
    assert_eq!(response.error_code, 0);
    let outcomes: Vec<i16> = response.members.iter().map(|member| member.error_code).collect();
    assert_eq!(outcomes, [UNKNOWN, UNKNOWN]);
    let nameless = leave_request(&[("a", None)]).with_group_id(text("").into());
    let response = fixture.leave(LEAVE, nameless.clone());
    assert_eq!(error(response.error_code), ErrorCode::InvalidGroupId);
    let response = fixture.leave(0, nameless);
    assert_eq!(error(response.error_code), ErrorCode::InvalidGroupId);
    assert_eq!(fixture.state(), "Dead");
}

#[test]
fn leave_of_a_pending_member_completes_the_join() {
    let (mut fixture, members) = Fixture::stable(1);
    let consumer = Consumer::new();
    let pending = fixture.new_member_id(&consumer);
    let token = fixture.join(&members[0]);
    assert!(fixture.try_join_response(token).is_none());
    assert_eq!(fixture.leave_one(&consumer.as_member(&pending)), 0);
    assert_eq!(fixture.join_response(token).generation_id, 2);
}
