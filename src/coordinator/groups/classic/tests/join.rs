//! JoinGroup.

use super::*;

fn delayed(delay_ms: i32) -> Fixture {
    Fixture::with(GroupSettings {
        group_initial_rebalance_delay_ms: delay_ms,
        ..GroupSettings::default()
    })
}

#[test]
fn dynamic_member_must_obtain_a_member_id_since_v4() {
    for version in 4..=JOIN {
        let mut fixture = Fixture::new();
        let consumer = Consumer { version, ..Consumer::new() };
        let id = fixture.new_member_id(&consumer);
        assert!(id.starts_with("client-") && id.len() == "client-".len() + 36, "{id}");
        assert_eq!((fixture.state(), fixture.size()), ("Empty", 0));
        let token = fixture.join(&consumer.as_member(&id));
        let response = fixture.join_response(token);
        assert_eq!((response.error_code, response.generation_id), (0, 1));
        assert_eq!((&*response.member_id, &*response.leader), (&*id, &*id));
        assert_eq!(response.protocol_type.as_deref(), Some("consumer"));
        assert_eq!(response.protocol_name.as_deref(), Some("range"));
        assert_eq!(response.members.len(), 1);
        assert_eq!(response.members[0].metadata, topics(&["t"]));
        assert_eq!(fixture.state(), "CompletingRebalance");
    }
}

#[test]
fn dynamic_member_is_admitted_immediately_before_v4() {
    for version in 0..4 {
        let mut fixture = Fixture::new();
        let token = fixture.join(&Consumer { version, ..Consumer::new() });
        let response = fixture.join_response(token);
        assert_eq!((response.error_code, response.generation_id), (0, 1), "version {version}");
        assert!(response.member_id.starts_with("client-"));
    }
}

#[test]
fn v0_uses_the_session_timeout_as_rebalance_timeout() {
    let mut fixture = Fixture::new();
    let token = fixture.join(&Consumer { version: 0, ..Consumer::new() });
    fixture.join_response(token);
    assert_eq!(fixture.group().rebalance_timeout_ms(), SESSION_MS);
    let mut fixture = Fixture::new();
    let token = fixture.join(&Consumer { version: 1, ..Consumer::new() });
    fixture.join_response(token);
    assert_eq!(fixture.group().rebalance_timeout_ms(), REBALANCE_MS);
}

#[test]
fn pending_member_expires_after_its_session_timeout() {
    let mut fixture = Fixture::new();
    let consumer = Consumer::new();
    let id = fixture.new_member_id(&consumer);
    fixture.shard.advance_ms(SESSION_MS as u64);
    let refused = fixture.join_error(&consumer.as_member(&id));
    assert_eq!(refused, (ErrorCode::UnknownMemberId, id));
}

#[test]
fn rebalance_waits_for_pending_members_until_they_expire() {
    let (mut fixture, members) = Fixture::stable(1);
    fixture.new_member_id(&Consumer::new());
    let token = fixture.join(&members[0]);
    assert!(fixture.try_join_response(token).is_none());
    fixture.shard.advance_ms(SESSION_MS as u64);
    assert_eq!(fixture.join_response(token).generation_id, 2);
}

#[test]
fn new_member_triggers_a_rebalance() {
    let (mut fixture, members) = Fixture::stable(1);
    let second = Consumer::new();
    let id = fixture.new_member_id(&second);
    assert_eq!(fixture.state(), "Stable", "a pending member triggers no rebalance");
    let second = fixture.join(&second.as_member(&id));
    assert_eq!(fixture.state(), "PreparingRebalance");
    assert_eq!(fixture.heartbeat(&members[0]), Err(ErrorCode::RebalanceInProgress));
    assert!(fixture.try_join_response(second).is_none());
    let first = fixture.join(&members[0]);
    let first = fixture.join_response(first);
    let second = fixture.join_response(second);
    assert_eq!((first.generation_id, second.generation_id), (2, 2));
    assert_eq!((&*first.leader, &*second.leader), (&*first.member_id, &*first.member_id));
    assert_eq!((first.members.len(), second.members.len()), (2, 0));
}

#[test]
fn member_that_misses_the_rebalance_timeout_is_removed() {
    let (mut fixture, members) = Fixture::stable(3);
    let token = fixture.join(&members[0]);
    fixture.advance_with_heartbeats(REBALANCE_MS as u64 - 1, &[&members[1], &members[2]]);
    assert!(fixture.try_join_response(token).is_none());
    fixture.advance_with_heartbeats(1, &[]);
    let response = fixture.join_response(token);
    assert_eq!((response.generation_id, response.members.len()), (3, 1));
    assert_eq!(fixture.heartbeat(&members[1]), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn group_uses_the_largest_rebalance_timeout() {
    let mut fixture = Fixture::new();
    let slow = Consumer { rebalance_timeout_ms: 2 * REBALANCE_MS, ..Consumer::new() };
    let members = fixture.form_group(vec![Consumer::new(), slow, Consumer::new()]);
    let token = fixture.join(&members[0]);
    fixture.advance_with_heartbeats(2 * REBALANCE_MS as u64 - 1, &[&members[1], &members[2]]);
    assert!(fixture.try_join_response(token).is_none());
    fixture.advance_with_heartbeats(1, &[]);
    fixture.join_response(token);
}

#[test]
fn leader_that_does_not_rejoin_is_replaced() {
    let (mut fixture, members) = Fixture::stable(2);
    let changed = Consumer { protocols: vec![("range", topics(&["u"]))], ..members[1].clone() };
    let token = fixture.join(&changed);
    fixture.advance_with_heartbeats(REBALANCE_MS as u64, &[&members[0]]);
    let response = fixture.join_response(token);
    assert_eq!(&*response.leader, changed.member_id);
    assert_eq!(response.members.len(), 1);
}

#[test]
fn member_awaiting_join_needs_no_heartbeats() {
    let (mut fixture, members) = Fixture::stable(2);
    let token = fixture.join(&members[0]);
    fixture.advance_with_heartbeats(5 * SESSION_MS as u64, &[&members[1]]);
    assert!(fixture.try_join_response(token).is_none());
    assert_eq!(fixture.size(), 2);
}

#[test]
fn new_member_times_out_after_five_minutes_in_the_join_phase() {
    let mut fixture = Fixture::new();
    let long_timeout_consumer = || Consumer { rebalance_timeout_ms: 1_800_000, ..Consumer::new() };
    let members = fixture.form_group(vec![long_timeout_consumer()]);
    let id = fixture.new_member_id(&long_timeout_consumer());
    let token = fixture.join(&long_timeout_consumer().as_member(&id));
    fixture.advance_with_heartbeats(300_000 - 1, &[&members[0]]);
    assert!(fixture.try_join_response(token).is_none());
    fixture.advance_with_heartbeats(1, &[&members[0]]);
    let response = fixture.join_response(token);
    assert_eq!(error(response.error_code), ErrorCode::UnknownMemberId);
    assert_eq!(&*response.member_id, "", "the client must rejoin without a member id");
}

#[test]
fn follower_rejoining_unchanged_gets_the_current_generation() {
    let (mut fixture, members) = Fixture::stable(2);
    let token = fixture.join(&members[1]);
    let response = fixture.join_response(token);
    assert_eq!((response.generation_id, response.members.len()), (2, 0));
    assert_eq!(&*response.leader, members[0].member_id);
    assert_eq!(fixture.state(), "Stable");
}

#[test]
fn leader_rejoining_triggers_a_rebalance() {
    let (mut fixture, members) = Fixture::stable(2);
    let token = fixture.join(&members[0]);
    assert!(fixture.try_join_response(token).is_none());
    assert_eq!(fixture.state(), "PreparingRebalance");
}

#[test]
fn changed_subscription_triggers_a_rebalance() {
    let (mut fixture, members) = Fixture::stable(2);
    let changed =
        Consumer { protocols: vec![("range", topics(&["t", "u"]))], ..members[1].clone() };
    let token = fixture.join(&changed);
    assert!(fixture.try_join_response(token).is_none());
    assert_eq!(fixture.state(), "PreparingRebalance");
    let leader = fixture.join(&members[0]);
    let seen = fixture.join_response(leader).members;
    assert!(seen.iter().any(|member| member.metadata == topics(&["t", "u"])), "the leader sees it");
}

#[test]
fn unchanged_join_while_completing_gets_the_same_response() {
    let mut fixture = Fixture::new();
    let consumer = Consumer { version: 3, ..Consumer::new() };
    let first = fixture.join(&consumer);
    let first = fixture.join_response(first);
    let again = fixture.join(&consumer.as_member(&first.member_id));
    assert_eq!(fixture.join_response(again), first);
}

#[test]
fn changed_join_while_completing_starts_another_rebalance() {
    let (mut fixture, members) = Fixture::stable(2);
    let tokens = [fixture.join(&members[1]), fixture.join(&members[0])];
    let _ = tokens.map(|token| fixture.try_join_response(token));
    let rejoined = [fixture.join(&members[0]), fixture.join(&members[1])];
    let _ = rejoined.map(|token| fixture.try_join_response(token));
    assert_eq!(fixture.state(), "CompletingRebalance");
    let generation = fixture.group().generation;
    let member = Consumer { generation, ..members[1].clone() };
    let waiting = fixture.sync(&member, &[]);
    let changed = Consumer { protocols: vec![("range", topics(&["u"]))], ..members[1].clone() };
    let token = fixture.join(&changed);
    assert_eq!(fixture.state(), "PreparingRebalance");
    assert_eq!(error(fixture.sync_response(waiting).error_code), ErrorCode::RebalanceInProgress);
    let leader = fixture.join(&members[0]);
    assert_eq!(fixture.join_response(leader).generation_id, generation + 1);
    assert_eq!(fixture.join_response(token).generation_id, generation + 1);
}

#[test]
fn repeated_join_supersedes_the_pending_one() {
    let (mut fixture, members) = Fixture::stable(2);
    let first = fixture.join(&members[0]);
    let again = fixture.join(&members[0]);
    assert_eq!(error(fixture.join_response(first).error_code), ErrorCode::RebalanceInProgress);
    let follower = fixture.join(&members[1]);
    assert_eq!(fixture.join_response(again).error_code, 0);
    assert_eq!(fixture.join_response(follower).error_code, 0);
}

#[test]
fn initial_delay_is_extended_by_new_members() {
    let mut fixture = delayed(3_000);
    let consumer = Consumer { version: 3, ..Consumer::new() };
    let first = fixture.join(&consumer);
    fixture.shard.advance_ms(2_000);
    let second = fixture.join(&consumer);
    fixture.shard.advance_ms(3_999);
    assert!(
        fixture.try_join_response(first).is_none(),
        "3 s from the first, 3 s more for the second"
    );
    fixture.shard.advance_ms(1);
    assert_eq!(fixture.join_response(first).members.len(), 2);
    assert_eq!(fixture.join_response(second).generation_id, 1);
}

#[test]
fn initial_delay_ends_if_no_other_member_joins() {
    let mut fixture = delayed(3_000);
    let token = fixture.join(&Consumer { version: 3, ..Consumer::new() });
    assert_eq!(fixture.state(), "PreparingRebalance");
    fixture.shard.advance_ms(2_999);
    assert!(fixture.try_join_response(token).is_none());
    fixture.shard.advance_ms(1);
    assert_eq!(fixture.join_response(token).generation_id, 1);
}

#[test]
fn initial_delay_is_capped_by_the_rebalance_timeout() {
    let mut fixture = delayed(3_000);
    let consumer = Consumer { version: 3, rebalance_timeout_ms: 7_000, ..Consumer::new() };
    let first = fixture.join(&consumer);
    for _ in 0..3 {
        fixture.shard.advance_ms(2_000);
        fixture.join(&consumer);
    }
    fixture.shard.advance_ms(999);
    assert!(fixture.try_join_response(first).is_none());
    fixture.shard.advance_ms(1);
    assert_eq!(fixture.join_response(first).members.len(), 4);
}

#[test]
fn group_left_during_the_initial_delay_becomes_empty() {
    let mut fixture = delayed(3_000);
    let consumer = Consumer::new();
    let id = fixture.new_member_id(&consumer);
    let member = consumer.as_member(&id);
    let token = fixture.join(&member);
    assert_eq!(fixture.leave_one(&member), 0);
    assert_eq!(error(fixture.join_response(token).error_code), ErrorCode::UnknownMemberId);
    fixture.shard.advance_ms(3_000);
    assert_eq!((fixture.state(), fixture.group().generation), ("Empty", 1));
}

/// Kafka 4.4 chose `sticky` in this case.
#[test]
fn a_tie_of_the_vote_is_decided_as_in_kafka() {
    let mut fixture = Fixture::new();
    let members = [["roundrobin", "sticky"], ["sticky", "roundrobin"]].map(|protocols| {
        let consumer = Consumer::with_protocols(&protocols);
        consumer.as_member(&fixture.new_member_id(&consumer))
    });
    fixture.join(&members[0]);
    for token in [1, 0].map(|at| fixture.join(&members[at])) {
        assert_eq!(fixture.join_response(token).protocol_name.as_deref(), Some("sticky"));
    }
}

#[test]
fn members_vote_among_commonly_supported_protocols() {
    let mut fixture = Fixture::new();
    let protocol_lists = [&["b", "a", "c"][..], &["a", "b"], &["a", "b", "d"]];
    let ids: Vec<_> = protocol_lists
        .iter()
        .map(|protocols| {
            let consumer = Consumer::with_protocols(protocols);
            consumer.as_member(&fixture.new_member_id(&consumer))
        })
        .collect();
    let first = fixture.join(&ids[0]);
    assert_eq!(
        fixture.join_response(first).protocol_name.as_deref(),
        Some("b"),
        "its own preference"
    );
    let tokens = [1, 2, 0].map(|at| fixture.join(&ids[at]));
    for token in tokens {
        assert_eq!(
            fixture.join_response(token).protocol_name.as_deref(),
            Some("a"),
            "two votes of three"
        );
    }
}

#[test]
fn member_with_incompatible_protocol_or_type_is_rejected() {
    let (mut fixture, members) = Fixture::stable(1);
    let foreign = Consumer::with_protocols(&["roundrobin"]);
    assert_eq!(fixture.join_error(&foreign).0, ErrorCode::InconsistentGroupProtocol);
    let connect = Consumer { protocol_type: "connect", ..Consumer::new() };
    assert_eq!(fixture.join_error(&connect).0, ErrorCode::InconsistentGroupProtocol);
    assert_eq!(fixture.heartbeat(&members[0]), Ok(()), "other members are unaffected");
    let changed = Consumer { protocols: foreign.protocols, ..members[0].clone() };
    let (refused, id) = fixture.join_error(&changed);
    assert_eq!((refused, &id), (ErrorCode::InconsistentGroupProtocol, &members[0].member_id));
}

#[test]
fn empty_group_accepts_another_protocol_type() {
    let (mut fixture, members) = Fixture::stable(1);
    assert_eq!(fixture.leave_one(&members[0]), 0);
    let connect = Consumer { protocol_type: "connect", version: 3, ..Consumer::new() };
    let token = fixture.join(&connect);
    assert_eq!(fixture.join_response(token).protocol_type.as_deref(), Some("connect"));
}

#[test]
fn full_group_rejects_new_members() {
    let mut fixture =
        Fixture::with(GroupSettings { group_max_size: 2, ..GroupSettings::default() });
    let members = fixture.form_group(vec![Consumer::new(); 2]);
    let refused = fixture.join_error(&Consumer::new());
    assert_eq!(refused, (ErrorCode::GroupMaxSizeReached, String::new()));
    assert_eq!(fixture.state(), "Stable");
    let tokens = [fixture.join(&members[0]), fixture.join(&members[1])];
    for token in tokens {
        assert_eq!(fixture.join_response(token).error_code, 0, "existing members may rejoin");
    }
}

#[test]
fn oversized_group_evicts_the_members_that_rejoin_last() {
    let (mut fixture, members) = Fixture::stable(3);
    let settings = GroupSettings { group_max_size: 2, ..GroupSettings::default() };
    fixture.shard.machine.settings = Arc::new(settings);
    let tokens = [fixture.join(&members[0]), fixture.join(&members[1])];
    assert_eq!(fixture.join_error(&members[2]).0, ErrorCode::GroupMaxSizeReached);
    for token in tokens {
        assert_eq!(fixture.join_response(token).generation_id, 3);
    }
    assert_eq!(fixture.size(), 2);
}
