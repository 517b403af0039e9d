//! Timeouts, delays, endpoints and restarts.

use super::*;

#[test]
fn members_are_told_to_return_when_the_initial_delay_ends() {
    let mut fixture = Fixture::new(defaults(), 2);
    let (mut a, mut b) = (Member::new("a", "p"), Member::new("b", "q"));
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
    let mut fixture = Fixture::new(defaults(), 0);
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
        let (mut a, mut b) = (Member::new("a", "p"), Member::new("b", "q"));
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
    let mut fixture = Fixture::new(defaults(), 2);
    let mut a = Member::new("a", "p");
    fixture.heartbeat(&mut a);
    fixture.shard.advance_ms(3_000);
    assert!(fixture.send(a.request()).response.active_tasks.is_some());
    a.must_report = true;
    fixture.heartbeat(&mut a);
    assert_eq!(a.count(Role::Active), 4);
}

#[test]
fn endpoints_are_sent_after_a_change_and_after_a_restart() {
    let mut fixture = Fixture::new(without_delays(), 1);
    let with_endpoint = |id: &str| Member {
        endpoint: Some(Endpoint { host: id.into(), port: 80 }),
        ..Member::new(id, id)
    };
    let (mut a, mut b) = (with_endpoint("a"), with_endpoint("b"));
    let mut hosts = |fixture: &mut Fixture| {
        let endpoints = fixture.heartbeat(&mut a).partitions_by_user_endpoint;
        endpoints.map(|all| all.into_iter().map(|it| it.endpoint.host).collect::<String>())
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

#[test]
fn only_new_members_and_larger_metadata_count_as_growth() {
    let mut fixture = Fixture::new(without_delays(), 1);
    let mut a = Member::new("a", "p");
    let join = a.request();
    fixture.heartbeat(&mut a);
    let grows = |request| {
        let client = Client { id: "".into(), host: "".into() };
        let command = StreamsCommand::Heartbeat(Box::new(Call { version: 1, client, request }));
        fixture.shard.machine.grows(&fixture.shard.hard, &command)
    };
    assert!(!grows(a.request()) && !grows(join));
    assert!(grows(Member::new("b", "p").request()));
    assert!(grows(HeartbeatRequest { rack_id: Some("r".repeat(10_000)), ..a.request() }));
}
