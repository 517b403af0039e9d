//! Classic members in consumer groups, and online upgrade and downgrade.

use bytes::Bytes;
use highwater_types::error_code::ErrorCode as E;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
    SyncGroupResponse,
};

use super::*;
use crate::groups::Migration;
use crate::groups::classic::consumer_protocol::{
    NamedPartitions, read_assignment, write_assignment,
};
use crate::groups::test_groups::error_of;

const CLASSIC_SESSION_MS: i32 = 10_000;

/// A cooperative classic consumer, which keeps its partitions while it rejoins.
#[derive(Clone, Debug)]
struct Classic {
    id: String,
    instance: Option<&'static str>,
    generation: i32,
    owned: Vec<i32>,
}

impl Classic {
    fn new() -> Self {
        Self { id: String::new(), instance: None, generation: -1, owned: Vec::new() }
    }

    fn with_instance(instance: &'static str) -> Self {
        Self { instance: Some(instance), ..Self::new() }
    }

    /// Version 1: topic `t`, owned partitions.
    fn subscription(&self) -> Bytes {
        let owned = [("t".to_owned(), self.owned.clone())];
        let owned = if self.owned.is_empty() { &[][..] } else { &owned[..] };
        // The owned partitions have the layout of an assignment without its version and user data.
        let tail = write_assignment(b"\x00\x01", owned);
        let mut bytes = b"\x00\x01\x00\x00\x00\x01\x00\x01t\xff\xff\xff\xff".to_vec();
        bytes.extend_from_slice(&tail[2..tail.len() - 4]);
        bytes.into()
    }

    fn join(&self) -> GroupCommand {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text("cooperative-sticky"))
            .with_metadata(self.subscription());
        let request = JoinGroupRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(text(&self.id))
            .with_group_instance_id(self.instance.map(text))
            .with_session_timeout_ms(CLASSIC_SESSION_MS)
            .with_rebalance_timeout_ms(REBALANCE_MS)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        GroupCommand::Join(Call::new(9, client(), request))
    }

    fn sync(&self) -> SyncGroupRequest {
        SyncGroupRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(text(&self.id))
            .with_group_instance_id(self.instance.map(text))
            .with_generation_id(self.generation)
            .with_protocol_type(Some(text("consumer")))
            .with_protocol_name(Some(text("cooperative-sticky")))
    }
}

fn joined(reply: GroupReply) -> JoinGroupResponse {
    match reply {
        GroupReply::Join(response) => response,
        other => panic!("{other:?}"),
    }
}

fn given(response: &SyncGroupResponse) -> Vec<i32> {
    let assignment = read_assignment(&response.assignment).expect("an assignment");
    assignment.partitions.into_iter().flat_map(|(_, partitions)| partitions).collect()
}

impl Fixture {
    fn heartbeat(&mut self, member: &Classic) -> Option<E> {
        let request = HeartbeatRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(text(&member.id))
            .with_group_instance_id(member.instance.map(text))
            .with_generation_id(member.generation);
        let call = Call::new(4, client(), request);
        match self.shard.call(GroupCommand::Heartbeat(call)) {
            GroupReply::Heartbeat(response) => error_of(response.error_code),
            other => panic!("{other:?}"),
        }
    }

    fn send_sync(&mut self, request: SyncGroupRequest) -> SyncGroupResponse {
        let call = Call::new(5, client(), request);
        match self.shard.call(GroupCommand::Sync(call)) {
            GroupReply::Sync(response) => response,
            other => panic!("{other:?}"),
        }
    }

    fn leave(&mut self, member: &str, instance: Option<&str>) -> Option<E> {
        let identity = MemberIdentity::default()
            .with_member_id(text(member))
            .with_group_instance_id(instance.map(text));
        let request = LeaveGroupRequest::default()
            .with_group_id(text(GROUP).into())
            .with_members(vec![identity]);
        let call = Call::new(5, client(), request);
        match self.shard.call(GroupCommand::Leave(call)) {
            GroupReply::Leave(response) => error_of(response.members[0].error_code),
            other => panic!("{other:?}"),
        }
    }

    /// Sends JoinGroup and SyncGroup for a classic member of a consumer group.
    fn rejoin(&mut self, member: &mut Classic) {
        let mut response = joined(self.shard.call(member.join()));
        if response.error_code == E::MemberIdRequired.number() {
            member.id = response.member_id.to_string();
            response = joined(self.shard.call(member.join()));
        }
        assert_eq!(response.error_code, 0, "{member:?}");
        member.id = response.member_id.to_string();
        member.generation = response.generation_id;
        let synced = self.send_sync(member.sync());
        assert_eq!(synced.error_code, 0, "{member:?}");
        member.owned = given(&synced);
    }

    /// Sends a heartbeat, and rejoins on `REBALANCE_IN_PROGRESS`.
    fn follow(&mut self, member: &mut Classic) {
        match self.heartbeat(member) {
            None => {}
            Some(E::RebalanceInProgress) => self.rejoin(member),
            other => panic!("{member:?}: {other:?}"),
        }
    }

    /// Creates a classic group with one member that owns all partitions.
    fn classic_group(&mut self) -> Classic {
        let mut member = Classic::new();
        let response = joined(self.shard.call(member.join()));
        member.id = response.member_id.to_string();
        let response = joined(self.shard.call(member.join()));
        assert_eq!(response.error_code, 0);
        member.generation = response.generation_id;
        let all: Vec<NamedPartitions> = vec![("t".to_owned(), vec![0, 1, 2, 3])];
        let assignment = SyncGroupRequestAssignment::default()
            .with_member_id(text(&member.id))
            .with_assignment(write_assignment(b"\x00\x01", &all));
        let synced = self.send_sync(member.sync().with_assignments(vec![assignment]));
        member.owned = given(&synced);
        assert_eq!(member.owned, [0, 1, 2, 3]);
        member
    }
}

fn with_topic(settings: GroupSettings) -> Fixture {
    let mut fixture = Fixture::with(settings);
    fixture.shard.topic("t", 4);
    fixture
}

#[test]
fn group_is_upgraded_and_downgraded_online() {
    let mut fixture = with_topic(settings());
    let mut old = fixture.classic_group();
    let mark = fixture.log_len();
    let mut new = Consumer::new("n", &["t"]);
    fixture.join(&mut new);
    let id = old.id.clone();
    assert_eq!(
        fixture.written(mark),
        [
            "-classic".to_owned(),
            format!("member {id}"),
            "group 1".to_owned(),
            format!("target {id}"),
            "targets 1".to_owned(),
            format!("current {id} 1"),
            "member n".to_owned(),
            "group 2".to_owned(),
            format!("target {id}"),
            "target n".to_owned(),
            "targets 2".to_owned(),
            "current n 2".to_owned(),
        ]
    );
    assert_eq!(new.owned.len(), 0, "the classic member still owns all partitions");

    // The classic member rejoins, revokes and rejoins again; then the new member gets its
    // partitions.
    assert_eq!(fixture.heartbeat(&old), Some(E::RebalanceInProgress));
    fixture.rejoin(&mut old);
    assert_eq!((old.generation, old.owned.clone()), (1, vec![0, 1]));
    fixture.follow(&mut old);
    assert_eq!((old.generation, old.owned.clone()), (2, vec![0, 1]));
    fixture.heartbeat_owning(&mut new);
    assert_eq!(new.partitions(), [2, 3]);
    assert_eq!(fixture.heartbeat(&old), None);
    fixture.shard.restart();
    assert_eq!(fixture.heartbeat(&old), None);
    fixture.converge(&mut [&mut new]);

    // The new member leaves, so the group is downgraded and rebalances.
    let mark = fixture.log_len();
    fixture.send(Consumer { epoch: -1, ..new.clone() }.delta());
    assert_eq!(
        fixture.written(mark),
        [
            format!("-current {id}"),
            "-current n".to_owned(),
            format!("-target {id}"),
            "-target n".to_owned(),
            "-targets".to_owned(),
            format!("-member {id}"),
            "-member n".to_owned(),
            "-partitions".to_owned(),
            "-group".to_owned(),
            "classic".to_owned(),
        ]
    );
    assert_eq!(fixture.heartbeat(&old), Some(E::RebalanceInProgress));
    let response = joined(fixture.shard.call(old.join()));
    assert_eq!((response.error_code, response.generation_id), (0, 3));
    assert_eq!(&*response.leader, id, "it leads");
}

#[test]
fn migration_policy_controls_upgrade_and_downgrade() {
    for (policy, upgrades, downgrades) in [
        (Migration::Disabled, false, false),
        (Migration::Upgrade, true, false),
        (Migration::Downgrade, false, true),
        (Migration::Bidirectional, true, true),
    ] {
        let mut fixture = with_topic(GroupSettings { consumer_migration: policy, ..settings() });
        let old = fixture.classic_group();
        let mark = fixture.log_len();
        let new = Consumer::new("n", &["t"]);
        let refused = (!upgrades).then_some(E::GroupIdNotFound);
        assert_eq!(fixture.error(new.full()), refused, "{policy:?}");
        assert_eq!(fixture.log_len() == mark, !upgrades, "{policy:?}");
        if upgrades {
            fixture.send(Consumer { epoch: -1, ..new }.delta());
            let is_classic =
                matches!(fixture.shard.hard.groups.get(GROUP), Some(HardGroup::Classic(_)));
            assert_eq!(is_classic, downgrades, "{policy:?}");
        }
        assert_ne!(fixture.heartbeat(&old), Some(E::UnknownMemberId), "{policy:?}");
    }
}

#[test]
fn classic_member_joins_a_consumer_group_unless_migration_is_disabled() {
    let mut fixture = with_topic(settings());
    let mut new = Consumer::new("n", &["t"]);
    fixture.join(&mut new);
    let mut old = Classic::new();
    let first = joined(fixture.shard.call(old.join()));
    assert_eq!(first.error_code, E::MemberIdRequired.number());
    assert!(!first.member_id.is_empty());
    fixture.rejoin(&mut old);
    assert_eq!((old.generation, old.owned.len()), (3, 0));
    fixture.converge(&mut [&mut new]);
    assert_eq!(
        fixture.heartbeat(&old),
        Some(E::RebalanceInProgress),
        "its partitions were released"
    );
    fixture.rejoin(&mut old);
    assert_eq!((old.generation, old.owned.len(), new.owned.len()), (3, 2, 2));

    let disabled = GroupSettings { consumer_migration: Migration::Disabled, ..settings() };
    let mut fixture = with_topic(disabled);
    fixture.join(&mut Consumer::new("n", &["t"]));
    let response = joined(fixture.shard.call(Classic::new().join()));
    assert_eq!(response.error_code, E::InconsistentGroupProtocol.number());
}

#[test]
fn a_static_member_is_identified_before_its_subscription_is_read() {
    let mut fixture = with_topic(settings());
    fixture.join(&mut Consumer::new("n", &["t"]));
    let mut owner = Classic::with_instance("known");
    fixture.rejoin(&mut owner);
    for (id, instance, error) in [
        ("stranger", "known", E::FencedInstanceId),
        ("stranger", "unknown", E::UnknownMemberId),
        (owner.id.as_str(), "known", E::InconsistentGroupProtocol),
    ] {
        let member = Classic { id: id.to_owned(), ..Classic::with_instance(instance) };
        let GroupCommand::Join(mut call) = member.join() else { panic!("not a join") };
        call.request.protocols[0].metadata = Bytes::new();
        let response = joined(fixture.shard.call(GroupCommand::Join(call)));
        assert_eq!(response.error_code, error.number(), "{id} as {instance}");
    }
}

#[test]
fn an_empty_group_takes_the_protocol_of_the_next_member() {
    let mut fixture = with_topic(settings());
    let new = Consumer::new("n", &["t"]);
    fixture.send(new.full());
    fixture.send(Consumer { epoch: -1, ..new.clone() }.delta());
    let mark = fixture.log_len();
    let old = fixture.classic_group();
    assert_eq!(fixture.written(mark)[..3], ["-targets", "-partitions", "-group"]);
    fixture.leave(&old.id, None);
    let mark = fixture.log_len();
    assert_eq!(fixture.send(new.full()).error_code, 0);
    assert_eq!(fixture.written(mark)[..2], ["-classic", "member n"]);
}

#[test]
fn classic_requests_to_a_consumer_group_are_validated() {
    let mut fixture = with_topic(settings());
    let mut new = Consumer::new("n", &["t"]);
    fixture.join(&mut new);
    let mut old = Classic::new();
    fixture.rejoin(&mut old);
    let of_new = Classic { id: "n".to_owned(), generation: 2, ..Classic::new() };
    assert_eq!(fixture.heartbeat(&of_new), Some(E::UnknownMemberId), "not a classic member");
    assert_eq!(fixture.send_sync(of_new.sync()).error_code, E::UnknownMemberId.number());
    let unknown_member = Classic { id: "x".to_owned(), ..old.clone() };
    assert_eq!(fixture.heartbeat(&unknown_member), Some(E::UnknownMemberId));
    assert_eq!(fixture.leave("x", None), Some(E::UnknownMemberId));
    let ahead = Classic { generation: 9, ..old.clone() };
    assert_eq!(fixture.heartbeat(&ahead), Some(E::IllegalGeneration));
    assert_eq!(fixture.send_sync(ahead.sync()).error_code, E::IllegalGeneration.number());
    let other = old.sync().with_protocol_name(Some(text("range")));
    assert_eq!(fixture.send_sync(other).error_code, E::InconsistentGroupProtocol.number());
    let mark = fixture.log_len();
    for break_it in [
        |request: &mut JoinGroupRequest| request.protocol_type = text("connect"),
        |request: &mut JoinGroupRequest| request.protocols.clear(),
        |request: &mut JoinGroupRequest| request.protocols[0].metadata = Bytes::from_static(b"x"),
        |request: &mut JoinGroupRequest| request.session_timeout_ms = 1,
        |request: &mut JoinGroupRequest| request.group_instance_id = Some(text("unknown")),
    ] {
        let GroupCommand::Join(mut call) = old.join() else { panic!() };
        break_it(&mut call.request);
        let response = joined(fixture.shard.call(GroupCommand::Join(call)));
        assert_ne!(response.error_code, 0);
    }
    assert_eq!(fixture.log_len(), mark);
}

#[test]
fn classic_member_is_removed_after_its_session_timeout() {
    let mut fixture = with_topic(settings());
    let mut new = Consumer::new("n", &["t"]);
    fixture.join(&mut new);
    let mut old = Classic::new();
    fixture.rejoin(&mut old);
    fixture.shard.advance_ms(9_999);
    assert!(fixture.is_member(&old.id));
    fixture.shard.advance_ms(1);
    assert!(!fixture.is_member(&old.id), "the session timeout of its JoinGroup applies");
}

#[test]
fn classic_member_that_does_not_sync_or_rejoin_is_removed() {
    let mut fixture = with_topic(settings());
    let mut new = Consumer::new("n", &["t"]);
    let mut old = Classic::new();
    fixture.join(&mut new);
    fixture.rejoin(&mut old);
    fixture.converge(&mut [&mut new]);
    // The member joins but never sends SyncGroup.
    joined(fixture.shard.call(old.join()));
    let send_heartbeats =
        |fixture: &mut Fixture, old: &Classic, new: &mut Consumer, count: usize| {
            for _ in 0..count {
                fixture.shard.advance_ms(5_000);
                fixture.heartbeat(old);
                fixture.heartbeat_owning(new);
            }
        };
    send_heartbeats(&mut fixture, &old, &mut new, 11);
    assert!(fixture.is_member(&old.id));
    send_heartbeats(&mut fixture, &old, &mut new, 1);
    assert!(!fixture.is_member(&old.id), "no SyncGroup");

    // The member gets `REBALANCE_IN_PROGRESS` but never rejoins.
    let mut old = Classic::new();
    fixture.rejoin(&mut old);
    fixture.converge(&mut [&mut new]);
    fixture.follow(&mut old);
    fixture.join(&mut Consumer::new("third", &["t"]));
    assert_eq!(fixture.heartbeat(&old), Some(E::RebalanceInProgress));
    send_heartbeats(&mut fixture, &old, &mut new, 11);
    assert!(fixture.is_member(&old.id));
    send_heartbeats(&mut fixture, &old, &mut new, 1);
    assert!(!fixture.is_member(&old.id), "no JoinGroup");
}

#[test]
fn static_member_keeps_its_assignment_across_upgrade_and_downgrade() {
    let mut fixture = with_topic(settings());
    let mut old = Classic::with_instance("i");
    let response = joined(fixture.shard.call(old.join()));
    old.id = response.member_id.to_string();
    old.generation = response.generation_id;
    let all: Vec<NamedPartitions> = vec![("t".to_owned(), vec![0, 1, 2, 3])];
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(text(&old.id))
        .with_assignment(write_assignment(b"\x00\x01", &all));
    fixture.send_sync(old.sync().with_assignments(vec![assignment]));

    let mut new = Consumer::with_instance("n", "i", &["t"]);
    fixture.join(&mut new);
    assert_eq!(new.partitions(), [0, 1, 2, 3], "in one heartbeat");
    assert!(!fixture.is_member(&old.id));

    let mut back = Classic::with_instance("i");
    let response = joined(fixture.shard.call(back.join()));
    assert_eq!(response.error_code, 0);
    back.id = response.member_id.to_string();
    back.generation = response.generation_id;
    assert!(
        matches!(fixture.shard.hard.groups.get(GROUP), Some(HardGroup::Classic(_))),
        "no member of the consumer protocol is left"
    );
    let synced = fixture.send_sync(back.sync());
    assert_eq!((synced.error_code, given(&synced)), (0, vec![0, 1, 2, 3]));
}

#[test]
fn admin_removes_static_members_of_either_protocol() {
    let mut fixture = with_topic(settings());
    fixture.join(&mut Consumer::with_instance("n", "i", &["t"]));
    fixture.join(&mut Consumer::new("m", &["t"]));
    assert_eq!(fixture.leave("", Some("x")), Some(E::UnknownMemberId));
    assert_eq!(fixture.leave("m", Some("i")), Some(E::FencedInstanceId));
    assert_eq!(fixture.leave("", Some("i")), None);
    assert!(!fixture.is_member("n"));
    assert!(fixture.is_member("m"));
}

#[test]
fn group_with_custom_assignor_data_is_not_upgraded() {
    let mut fixture = with_topic(settings());
    let mut member = Classic::new();
    let response = joined(fixture.shard.call(member.join()));
    member.id = response.member_id.to_string();
    let response = joined(fixture.shard.call(member.join()));
    member.generation = response.generation_id;
    let mut custom = write_assignment(b"\x00\x01", &[]).to_vec();
    let end = custom.len();
    custom.splice(end - 4.., *b"\x00\x00\x00\x01x");
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(text(&member.id))
        .with_assignment(custom.into());
    fixture.send_sync(member.sync().with_assignments(vec![assignment]));
    let mark = fixture.log_len();
    let new = Consumer::new("n", &["t"]);
    assert_eq!(fixture.error(new.full()), Some(E::GroupIdNotFound));
    assert_eq!(fixture.error(Consumer { epoch: 1, ..new }.delta()), Some(E::UnknownMemberId));
    assert_eq!(fixture.log_len(), mark);
    assert_eq!(fixture.heartbeat(&member), None, "the classic group is unaffected");

    let pending = fixture.shard.send(Classic::with_instance("second").join());
    assert_eq!(fixture.error(Consumer::new("n", &["t"]).full()), Some(E::GroupIdNotFound));
    let response = joined(fixture.shard.take(pending).expect("the join is interrupted"));
    assert_eq!(error_of(response.error_code), Some(E::RebalanceInProgress));
}
