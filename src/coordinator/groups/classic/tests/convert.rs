//! Removing a classic group for an upgrade, and creating one for a downgrade.

use super::*;
use crate::MemberId;
use crate::groups::classic;
use crate::groups::classic::member::{Member, Protocols};

#[test]
fn removal_for_upgrade_fails_pending_joins_and_cancels_timers() {
    let (mut fixture, members) = Fixture::stable(2);
    fixture.new_member_id(&Consumer::new());
    let token = fixture.join(&members[0]);
    let group = GroupId::new(GROUP);
    let ended =
        fixture.shard.turn(|groups, turn| classic::remove_for_upgrade(groups, turn, &group));
    let ended = ended.expect("a group");
    assert_eq!(error(fixture.join_response(token).error_code), ErrorCode::RebalanceInProgress);
    assert_eq!((fixture.state(), fixture.written()), ("Dead", None));
    assert_eq!((ended.generation, ended.protocol.as_deref()), (2, Some("range")));
    assert!(ended.uses_consumer_protocol() && !ended.is_empty());
    for ((id, member), consumer) in ended.members().zip(&members) {
        assert_eq!(id.as_str(), consumer.member_id);
        assert_eq!(member.session_timeout_ms, SESSION_MS);
        assert_eq!(member.protocols.subscription("range"), Some(&topics(&["t"])));
        assert_eq!(member.assignment, consumer.member_id.as_bytes());
    }
    fixture.shard.advance_ms(u64::from(u32::MAX));
    assert!(fixture.shard.machine.classic.is_empty());
}

#[test]
fn removal_for_upgrade_fails_pending_syncs() {
    let (mut fixture, members) = Fixture::stable(2);
    let tokens = [fixture.join(&members[0]), fixture.join(&members[1])];
    let _ = tokens.map(|token| fixture.join_response(token));
    let follower = Consumer { generation: 3, ..members[1].clone() };
    let token = fixture.sync(&follower, &[]);
    let group = GroupId::new(GROUP);
    fixture
        .shard
        .turn(|groups, turn| classic::remove_for_upgrade(groups, turn, &group))
        .expect("a group");
    assert_eq!(error(fixture.sync_response(token).error_code), ErrorCode::RebalanceInProgress);
}

#[test]
fn downgraded_group_is_stable_and_can_rebalance() {
    let mut fixture = Fixture::new();
    let group = GroupId::new(GROUP);
    let client = Client { id: Arc::from("client"), host: Arc::from("/127.0.0.1") };
    let member = |part: &'static str, names: &[&'static str]| Member {
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: REBALANCE_MS,
        assignment: Bytes::from_static(part.as_bytes()),
        ..Member::new(
            client.clone(),
            Protocols::new(names.iter().map(|name| (Arc::from(*name), topics(&["t"])))),
        )
    };
    let members = [
        (MemberId::new("a"), member("a", &["sticky", "range"])),
        (MemberId::new("b"), member("b", &["range"])),
    ];
    fixture
        .shard
        .turn(|groups, turn| classic::create_from_downgrade(groups, turn, &group, 7, members));
    assert_eq!((fixture.state(), fixture.size()), ("Stable", 2));
    assert_eq!(fixture.written().map(|value| value.generation), Some(7));
    let of = |id: &str| Consumer { generation: 7, ..Consumer::new().as_member(id) };
    for id in ["a", "b"] {
        assert_eq!(fixture.heartbeat(&of(id)), Ok(()));
        let token = fixture.sync(&of(id), &[]);
        assert_eq!(fixture.sync_response(token).assignment, id.as_bytes());
    }
    fixture.shard.restart();
    assert_eq!(fixture.heartbeat(&of("a")), Ok(()));
    fixture.shard.turn(|groups, turn| classic::rebalance(groups, turn, &group, "downgraded"));
    assert_eq!(fixture.heartbeat(&of("a")), Err(ErrorCode::RebalanceInProgress));
    fixture.shard.advance_ms(SESSION_MS as u64);
    assert_eq!(fixture.state(), "Empty", "session timers are running");
}
