//! Invalid requests get Kafka's error code and change no state.

use super::*;

#[test]
fn rejected_first_join_creates_no_group() {
    let nameless = |consumer: &Consumer| consumer.join_request().with_group_id(text("").into());
    let good = Consumer::new();
    let cases = [
        (nameless(&good), ErrorCode::InvalidGroupId),
        (good.join_request().with_session_timeout_ms(5_999), ErrorCode::InvalidSessionTimeout),
        (good.join_request().with_session_timeout_ms(1_800_001), ErrorCode::InvalidSessionTimeout),
        (good.join_request().with_session_timeout_ms(-1), ErrorCode::InvalidSessionTimeout),
        (good.join_request().with_session_timeout_ms(i32::MIN), ErrorCode::InvalidSessionTimeout),
        (good.join_request().with_protocols(Vec::new()), ErrorCode::InconsistentGroupProtocol),
        (good.join_request().with_protocol_type(text("")), ErrorCode::InconsistentGroupProtocol),
        (good.join_request().with_member_id(text("stranger")), ErrorCode::UnknownMemberId),
    ];
    for (request, expected) in cases {
        for version in 0..=JOIN {
            let mut fixture = Fixture::new();
            let token = fixture.send_join(version, request.clone());
            let response = fixture.join_response(token);
            assert_eq!(error(response.error_code), expected, "{request:?}");
            assert_eq!(response.member_id, request.member_id);
            assert_eq!(fixture.state(), "Dead");
            assert!(fixture.shard.log.is_empty() && fixture.shard.machine.classic.is_empty());
        }
    }
}

#[test]
fn session_timeouts_at_the_bounds_are_accepted() {
    for session_timeout_ms in [6_000, 1_800_000] {
        let mut fixture = Fixture::new();
        let token = fixture.join(&Consumer { version: 3, session_timeout_ms, ..Consumer::new() });
        assert_eq!(fixture.join_response(token).error_code, 0);
    }
}

#[test]
fn extreme_rebalance_timeouts_still_complete_the_join() {
    for rebalance_timeout_ms in [i32::MIN, -1, 0, i32::MAX] {
        for group_initial_rebalance_delay_ms in [0, 3_000, i32::MAX] {
            let settings =
                GroupSettings { group_initial_rebalance_delay_ms, ..GroupSettings::default() };
            let mut fixture = Fixture::with(settings);
            let consumer = Consumer { version: 3, rebalance_timeout_ms, ..Consumer::new() };
            let tokens = [fixture.join(&consumer), fixture.join(&consumer)];
            fixture.shard.advance_ms(u64::from(u32::MAX) * 2);
            assert!(tokens.into_iter().all(|token| fixture.try_join_response(token).is_some()));
        }
    }
}

#[test]
fn pending_member_joining_as_static_is_rejected_and_stays_pending() {
    let mut fixture = Fixture::new();
    let id = fixture.new_member_id(&Consumer::new());
    let refused = fixture.join_error(&Consumer::with_instance("i").as_member(&id));
    assert_eq!(refused.0, ErrorCode::UnknownServerError);
    assert_eq!(fixture.size(), 0);
    let token = fixture.join(&Consumer::new().as_member(&id));
    assert_eq!(fixture.join_response(token).error_code, 0);
}

#[test]
fn known_member_with_unknown_instance_id_is_rejected() {
    let (mut fixture, members) = Fixture::stable(2);
    let unknown_instance = Consumer { instance: Some("i"), ..members[0].clone() };
    assert_eq!(fixture.join_error(&unknown_instance).0, ErrorCode::UnknownMemberId);
    assert_eq!(fixture.heartbeat(&unknown_instance), Err(ErrorCode::UnknownMemberId));
    assert_eq!(fixture.heartbeat(&members[0]), Ok(()));
}

#[test]
fn member_of_another_group_is_unknown() {
    let (mut fixture, members) = Fixture::stable(1);
    let other = members[0].join_request().with_group_id(text("other").into());
    let token = fixture.send_join(JOIN, other);
    assert_eq!(error(fixture.join_response(token).error_code), ErrorCode::UnknownMemberId);
    assert_eq!(fixture.shard.machine.classic.len(), 1);
}

#[test]
fn duplicate_protocol_counts_once() {
    let mut fixture = Fixture::new();
    let twice = Consumer {
        version: 3,
        protocols: vec![("range", topics(&["t"])), ("range", topics(&["u"]))],
        ..Consumer::new()
    };
    let token = fixture.join(&twice);
    let response = fixture.join_response(token);
    assert_eq!(response.protocol_name.as_deref(), Some("range"));
    assert_eq!(response.members[0].metadata, topics(&["t"]), "the first entry for a name wins");
    let second = fixture.join(&Consumer { version: 3, ..Consumer::new() });
    let first = fixture.join(&twice.as_member(&response.member_id));
    assert_eq!(fixture.join_response(first).error_code, 0);
    assert_eq!(fixture.join_response(second).error_code, 0);
}

#[test]
fn unparsable_subscription_is_forwarded_unchanged() {
    let mut fixture = Fixture::new();
    let garbage = Bytes::from_static(b"\xff\xff\xff\xff\xff");
    let foreign =
        Consumer { version: 3, protocols: vec![("range", garbage.clone())], ..Consumer::new() };
    let token = fixture.join(&foreign);
    assert_eq!(fixture.join_response(token).members[0].metadata, garbage);
}
