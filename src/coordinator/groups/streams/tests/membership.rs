//! Timeouts, delays, endpoints and restarts.

use super::*;

#[test]
fn members_are_told_to_return_when_the_initial_delay_ends() {
    let mut fixture = Fixture::new(streams_defaults(), 2);
    let mut a = Member::new("a", "p");
    let mut b = Member::new("b", "q");
    assert_eq!(fixture.heartbeat(&mut a).heartbeat_interval_ms, 3_001);
    fixture.shard.advance_ms(2_000);
    assert_eq!(fixture.heartbeat(&mut b).heartbeat_interval_ms, 1_001);
    assert_eq!((a.count(Role::Active), b.count(Role::Active)), (0, 0));
    fixture.shard.advance_ms(1_001);
    assert_eq!(fixture.heartbeat(&mut a).heartbeat_interval_ms, 500);
    assert_eq!(fixture.heartbeat(&mut b).heartbeat_interval_ms, 5_000);
    assert_eq!((a.count(Role::Active), b.count(Role::Active)), (2, 2));
}

#[test]
fn a_group_that_lacks_its_sources_keeps_the_full_interval() {
    let mut fixture = Fixture::new(streams_defaults(), 0);
    assert_eq!(fixture.heartbeat(&mut Member::new("a", "p")).heartbeat_interval_ms, 5_000);
}

#[test]
fn a_silent_member_is_removed_after_its_session_timeout_which_a_restart_renews() {
    let mut fixture = Fixture::new(without_delays(), 2);
    fixture.heartbeat(&mut Member::new("a", "p"));
    fixture.shard.advance_ms(44_999);
    fixture.restart();
    fixture.shard.advance_ms(44_999);
    assert_eq!(fixture.group().state(), GroupState::Stable);
    fixture.shard.advance_ms(1);
    assert_eq!(fixture.group().state(), GroupState::Empty);
}

#[test]
fn a_member_that_does_not_revoke_is_removed_after_its_rebalance_timeout() {
    for restarts in [false, true] {
        let mut fixture = Fixture::new(without_delays(), 2);
        let mut a = Member::new("a", "p");
        let mut b = Member::new("b", "q");
        fixture.heartbeat(&mut a);
        fixture.heartbeat(&mut b);
        fixture.send(a.request());
        if restarts {
            fixture.restart();
        }
        for _ in 0..10 {
            assert_eq!(fixture.send(a.request()).response.error_code, 0);
            fixture.heartbeat(&mut b);
            assert_eq!(b.count(Role::Active), 0);
            fixture.shard.advance_ms(30_000);
        }
        let code = fixture.send(a.request()).response.error_code;
        assert_eq!(code, ErrorCode::UnknownMemberId.number());
        fixture.heartbeat(&mut b);
        assert_eq!(b.count(Role::Active), 4);
    }
}

#[test]
fn a_member_that_has_missed_its_assignment_gets_it_again() {
    let mut fixture = Fixture::new(streams_defaults(), 2);
    let mut a = Member::new("a", "p");
    fixture.heartbeat(&mut a);
    fixture.shard.advance_ms(3_000);
    assert!(fixture.send(a.request()).response.active_tasks.is_some());
    a.must_report = true;
    fixture.heartbeat(&mut a);
    assert_eq!(a.count(Role::Active), 4);
}

#[test]
fn the_previous_epoch_is_fenced_if_an_unassigned_subtopology_is_listed_without_tasks() {
    let mut fixture = Fixture::new(streams_defaults(), 2);
    let mut a = Member::new("a", "p");
    fixture.heartbeat(&mut a);
    fixture.shard.advance_ms(3_000);
    assert!(fixture.send(a.request()).response.member_epoch > a.epoch);
    a.must_report = true;
    let empty = vec![messages::TaskIds { subtopology_id: "0".into(), partitions: Vec::new() }];
    let as_standby = HeartbeatRequest { standby_tasks: Some(empty.clone()), ..a.request() };
    assert_eq!(fixture.send(as_standby).response.error_code, ErrorCode::FencedMemberEpoch.number());
    let as_active = HeartbeatRequest { active_tasks: Some(empty), ..a.request() };
    assert_eq!(fixture.send(as_active).response.error_code, 0);
}

#[test]
fn endpoints_are_sent_after_a_change_and_after_a_restart() {
    let mut fixture = Fixture::new(without_delays(), 1);
    let mut a = with_host("a", "a".into());
    let mut b = with_host("b", "b".into());
    let mut hosts = |fixture: &mut Fixture| {
        let endpoints = fixture.heartbeat(&mut a).partitions_by_user_endpoint;
        endpoints
            .map(|all| all.iter().map(|entry| entry.endpoint.host.as_str()).collect::<String>())
    };
    assert_eq!(hosts(&mut fixture).as_deref(), Some("a"));
    assert_eq!(hosts(&mut fixture), None);
    fixture.heartbeat(&mut b);
    assert_eq!(hosts(&mut fixture).as_deref(), Some("ab"));
    assert_eq!(hosts(&mut fixture), None);
    fixture.restart();
    assert_eq!(hosts(&mut fixture).as_deref(), Some("ab"));
    fixture.send(HeartbeatRequest { member_epoch: -1, ..b.request() });
    assert_eq!(hosts(&mut fixture).as_deref(), Some("a"));
}

fn with_host(id: &str, host: String) -> Member {
    Member { endpoint: Some(Endpoint { host, port: 80 }), ..Member::new(id, id) }
}

#[test]
fn endpoints_are_sent_when_an_input_grows_and_the_tasks_stay() {
    let mut fixture = Fixture::new(without_delays(), 4);
    fixture.set_topic("small", 2);
    let mut topology = counting();
    topology.subtopologies[0].source_topics.push("small".into());
    let mut a = with_host("a", "a".into());
    a.receive(&fixture.send(HeartbeatRequest { topology: Some(topology), ..a.request() }).response);
    fixture.set_topic("small", 4);
    let endpoints = fixture.heartbeat(&mut a).partitions_by_user_endpoint.unwrap();
    let small = endpoints[0].active.iter().find(|input| input.topic == "small").unwrap();
    assert_eq!(small.partitions, [0, 1, 2, 3]);
}

#[test]
fn a_large_list_of_endpoints_is_shared_and_rebuilt_once_per_interval() {
    let mut fixture = Fixture::new(without_delays(), 1);
    let mut members: Vec<_> =
        (0..300).map(|n| with_host(&format!("m{n}"), "h".repeat(255))).collect();
    let mut lists: Vec<_> = members
        .iter_mut()
        .filter_map(|member| fixture.heartbeat(member).partitions_by_user_endpoint)
        .collect();
    let held = lists.pop().unwrap();
    assert!(held.len() < 300 && Arc::ptr_eq(&held, lists.last().unwrap()));
    drop(lists);

    fixture.shard.advance_ms(5_000);
    let mut list = || fixture.heartbeat(&mut members[299]).partitions_by_user_endpoint;
    assert_eq!(list(), None, "a response still holds the old list");
    drop(held);
    assert_eq!(list().unwrap().len(), 300);

    let too_long = fixture.heartbeat(&mut with_host("x", "h".repeat(256)));
    assert_eq!(too_long.error_code, ErrorCode::InvalidRequest.number());
}

#[test]
fn more_tasks_wait_for_memory_in_the_target_and_on_a_member() {
    let mut fixture = Fixture::new(without_delays(), 2);
    let mut a = Member::new("a", "p");
    let mut b = Member::new("b", "q");
    for _ in 0..3 {
        fixture.heartbeat(&mut a);
        fixture.heartbeat(&mut b);
    }
    fixture.shard.has_memory = false;
    ["in", "repartition", "changelog"].into_iter().for_each(|name| fixture.set_topic(name, 100));
    fixture.heartbeat(&mut a);
    assert_eq!((fixture.group().state(), a.count(Role::Active)), (GroupState::Assigning, 2));
    for has_memory in [true, false, true] {
        fixture.shard.has_memory = has_memory;
        let before = b.count(Role::Active);
        fixture.heartbeat(&mut a);
        if !has_memory {
            fixture.heartbeat(&mut b);
            assert_eq!(b.count(Role::Active), before);
        }
    }
    fixture.heartbeat(&mut b);
    assert_eq!([a.count(Role::Active), b.count(Role::Active)], [100, 100]);
}

#[test]
fn a_member_that_rejoins_gets_the_endpoints_whatever_epoch_it_remembers() {
    for remembered in 0..5 {
        let mut fixture = Fixture::new(without_delays(), 1);
        let endpoint = Some(Endpoint { host: "a".into(), port: 80 });
        let mut a = Member { endpoint, endpoint_epoch: remembered, ..Member::new("a", "p") };
        assert!(fixture.heartbeat(&mut a).partitions_by_user_endpoint.is_some(), "{remembered}");
    }
}

#[test]
fn a_shutdown_request_ends_once_the_only_static_member_is_replaced() {
    let mut fixture = Fixture::new(without_delays(), 1);
    let instance = |id: &str| Member { instance: Some("i".into()), ..Member::new(id, "p") };
    let mut old = instance("a");
    let mut new = instance("b");
    fixture.heartbeat(&mut old);
    let leave = HeartbeatRequest { member_epoch: -2, shutdown_application: true, ..old.request() };
    fixture.send(leave);
    let mut statuses = || fixture.heartbeat(&mut new).status.map(|all| all.len());
    assert_eq!([statuses(), statuses()], [Some(1), Some(0)]);
}

fn leave_with_shutdown(member: &Member) -> HeartbeatRequest {
    HeartbeatRequest {
        member_epoch: -1,
        shutdown_application: true,
        topology: None,
        ..member.request()
    }
}

fn status_codes(response: HeartbeatResponse) -> Vec<i8> {
    response.status.iter().flatten().map(|status| status.code).collect()
}

#[test]
fn a_rejected_leave_still_shuts_the_application_down() {
    const SHUTDOWN_APPLICATION: i8 = 4;
    let with_instance = |id: &str, instance: &str| Member {
        instance: Some(instance.into()),
        ..Member::new(id, id)
    };
    for (sender, error) in [
        (Member::new("removed", "q"), ErrorCode::UnknownMemberId),
        (with_instance("a", "unknown"), ErrorCode::UnknownMemberId),
        (with_instance("replaced", "i"), ErrorCode::FencedInstanceId),
    ] {
        let mut fixture = Fixture::new(without_delays(), 1);
        let mut a = with_instance("a", "i");
        fixture.heartbeat(&mut a);
        assert_eq!(fixture.send(leave_with_shutdown(&sender)).response.error_code, error.number());
        assert_eq!(status_codes(fixture.heartbeat(&mut a)), [SHUTDOWN_APPLICATION]);
    }
}

/// Kafka keeps such a request, and so stops the application again when it next starts.
#[test]
fn a_shutdown_request_to_an_empty_group_is_dropped() {
    let mut fixture = Fixture::new(without_delays(), 1);
    let mut a = Member::new("a", "p");
    fixture.heartbeat(&mut a);
    fixture.send(leave_with_shutdown(&a));
    let repeated = fixture.send(leave_with_shutdown(&a)).response;
    assert_eq!(repeated.error_code, ErrorCode::UnknownMemberId.number());
    assert!(status_codes(fixture.heartbeat(&mut Member::new("b", "p"))).is_empty());
}

#[test]
fn only_new_members_and_larger_metadata_count_as_growth() {
    let mut fixture = Fixture::new(without_delays(), 1);
    let mut a = Member::new("a", "p");
    let join = a.request();
    fixture.heartbeat(&mut a);
    let grows = |request| {
        let client = Client { id: "".into(), host: "".into() };
        let command = StreamsCommand::Heartbeat(Box::new(Call::new(1, client, request)));
        fixture.shard.machine.grows(&fixture.shard.hard, &GroupCommand::Streams(command))
    };
    assert!(!grows(a.request()) && !grows(join));
    assert!(grows(Member::new("b", "p").request()));
    assert!(grows(HeartbeatRequest { rack_id: Some("r".repeat(10_000)), ..a.request() }));
}
