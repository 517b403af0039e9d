//! The records of a classic group, and its state after a restart.

use highwater_types::Timestamp;

use super::*;
use crate::groups::classic::records::ClassicGroupMember;
use crate::groups::{GroupRecord, GroupsHard};

#[test]
fn new_group_is_persisted_before_its_first_member() {
    let mut fixture = Fixture::new();
    fixture.new_member_id(&Consumer::new());
    assert_eq!(fixture.shard.log.len(), 1);
    let now = fixture.shard.now.wall;
    let expected = ClassicGroupValue {
        protocol_type: String::new(),
        generation: 0,
        protocol: None,
        leader: None,
        current_state_timestamp: now,
        members: Vec::new(),
    };
    assert_eq!(fixture.written(), Some(&expected));
}

#[test]
fn member_is_persisted_with_all_its_metadata() {
    let mut fixture = Fixture::new();
    let mut members = fixture.form_group(vec![Consumer::with_instance("i")]);
    let member = members.pop().expect("one");
    let written = fixture.written().expect("a group");
    let expected = ClassicGroupMember {
        member_id: (&*member.member_id).into(),
        group_instance_id: Some("i".into()),
        client_id: "client".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        rebalance_timeout_ms: REBALANCE_MS,
        session_timeout_ms: SESSION_MS,
        subscription: topics(&["t"]),
        assignment: Bytes::copy_from_slice(member.member_id.as_bytes()),
    };
    assert_eq!(written.members, vec![expected]);
}

#[test]
fn state_timestamp_is_the_end_of_the_join_phase() {
    let mut fixture = Fixture::new();
    let token = fixture.join(&Consumer { version: 3, ..Consumer::new() });
    let response = fixture.join_response(token);
    let joined_at = fixture.shard.now.wall;
    fixture.shard.advance_ms(500);
    let member = Consumer { generation: 1, ..Consumer::new().as_member(&response.member_id) };
    let token = fixture.sync(&member, &[]);
    fixture.sync_response(token);
    assert_eq!(fixture.written().map(|value| value.current_state_timestamp), Some(joined_at));
}

#[test]
fn a_restart_keeps_a_stable_group() {
    let mut fixture = Fixture::new();
    let members =
        fixture.form_group(vec![Consumer::with_instance("i"), Consumer::new(), Consumer::new()]);
    fixture.shard.restart();
    assert_eq!((fixture.state(), fixture.size()), ("Stable", 3));
    for member in &members {
        assert_eq!(fixture.heartbeat(member), Ok(()));
        let token = fixture.sync(member, &[]);
        assert_eq!(fixture.sync_response(token).assignment, member.member_id.as_bytes());
    }
    let token = fixture.join(&members[1]);
    let response = fixture.join_response(token);
    assert_eq!((response.generation_id, &*response.leader), (2, &*members[0].member_id));
    let restarted = Consumer { member_id: String::new(), ..members[0].clone() };
    let token = fixture.join(&restarted);
    assert!(fixture.join_response(token).skip_assignment, "the instance is known");
}

#[test]
fn restart_resets_session_timeouts() {
    let (mut fixture, members) = Fixture::stable(2);
    fixture.shard.advance_ms(SESSION_MS as u64 - 1);
    fixture.shard.restart();
    fixture.shard.advance_ms(SESSION_MS as u64 - 1);
    assert_eq!(fixture.heartbeat(&members[0]), Ok(()));
    fixture.shard.advance_ms(1);
    assert_eq!(fixture.heartbeat(&members[0]), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(fixture.size(), 1);
}

#[test]
fn restart_during_a_rebalance_returns_to_the_last_completed_generation() {
    let (mut fixture, members) = Fixture::stable(2);
    let tokens = [fixture.join(&members[0]), fixture.join(&members[1])];
    let _ = tokens.map(|token| fixture.join_response(token));
    fixture.shard.restart();
    assert_eq!((fixture.state(), fixture.group().generation), ("Stable", 2));
    let newer = Consumer { generation: 3, ..members[1].clone() };
    assert_eq!(fixture.heartbeat(&newer), Err(ErrorCode::IllegalGeneration));
    assert_eq!(fixture.sync_error(sync_request(&newer, &[])), ErrorCode::IllegalGeneration);
}

#[test]
fn empty_group_keeps_its_generation_across_a_restart() {
    let (mut fixture, members) = Fixture::stable(1);
    fixture.leave_one(&members[0]);
    fixture.shard.restart();
    assert_eq!((fixture.state(), fixture.size()), ("Empty", 0));
    let token = fixture.join(&Consumer { version: 3, ..Consumer::new() });
    assert_eq!(fixture.join_response(token).generation_id, 3);
}

#[test]
fn pending_members_are_lost_on_restart() {
    let mut fixture = Fixture::new();
    let id = fixture.new_member_id(&Consumer::new());
    fixture.shard.restart();
    let refused = fixture.join_error(&Consumer::new().as_member(&id));
    assert_eq!(refused.0, ErrorCode::UnknownMemberId);
}

#[test]
fn oversized_group_rebalances_after_a_restart() {
    let (mut fixture, members) = Fixture::stable(3);
    let settings = GroupSettings { group_max_size: 2, ..GroupSettings::default() };
    fixture.shard.machine.settings = Arc::new(settings);
    fixture.shard.restart();
    assert_eq!(fixture.state(), "PreparingRebalance");
    assert_eq!(fixture.heartbeat(&members[0]), Err(ErrorCode::RebalanceInProgress));
}

#[test]
fn inconsistent_record_still_loads_as_a_group() {
    let member = |id: &str| ClassicGroupMember {
        member_id: id.into(),
        group_instance_id: Some("i".into()),
        client_id: String::new(),
        client_host: String::new(),
        rebalance_timeout_ms: -1,
        session_timeout_ms: -1,
        subscription: Bytes::new(),
        assignment: Bytes::new(),
    };
    let value = ClassicGroupValue {
        protocol_type: String::new(),
        generation: i32::MAX,
        protocol: None,
        leader: Some("gone".into()),
        current_state_timestamp: Timestamp::new(i64::MIN),
        members: vec![member("a"), member("a"), member("b")],
    };
    let record = GroupRecord::ClassicGroup { group: GROUP.into(), value: Some(value) };
    let mut fixture = Fixture::new();
    fixture.shard.turn(|_, turn| turn.write(record));
    fixture.shard.restart();
    assert_eq!((fixture.state(), fixture.size()), ("Stable", 2));
    fixture.shard.advance_ms(500_000);
    assert_eq!(fixture.size(), 0);
    assert!(fixture.group().generation >= 0);
}

#[test]
fn classic_tombstone_does_not_delete_a_consumer_group() {
    let mut hard = GroupsHard::default();
    let group = GroupId::new(GROUP);
    super::super::apply(&mut hard, &group, None);
    assert!(hard.groups.is_empty());
    hard.groups.insert(group.clone(), HardGroup::Consumer(Default::default()));
    super::super::apply(&mut hard, &group, None);
    assert!(matches!(hard.groups.get(&group), Some(HardGroup::Consumer(_))));
}

/// The records that Kafka 4.4.0 wrote for the group `g-classic` in the golden directory: created,
/// first generation, empty.
const KAFKA: [&[u8]; 3] = [
    b"\0\x03\0\0\0\0\0\0\xff\xff\xff\xff\0\0\x01\xa2)\xe7\xdc2\0\0\0\0",
    b"\0\x03\0\x08consumer\0\0\0\x01\0\x05range\x005golden-g-classic-42d0b8dd-de08-4443-bb5a-a7653ff8c53d\0\
      \0\x01\xa2)\xe7\xdcC\0\0\0\x01\x005golden-g-classic-42d0b8dd-de08-4443-bb5a-a7653ff8c53d\xff\xff\0\x10\
      golden-g-classic\0\x0a/127.0.0.1\0\x04\x93\xe0\0\0\xaf\xc8\0\0\0\x1d\0\x03\0\0\0\x01\0\x07offsets\
      \xff\xff\xff\xff\0\0\0\0\xff\xff\xff\xff\xff\xff\0\0\0'\0\x03\0\0\0\x01\0\x07offsets\0\0\0\x04\0\0\0\
      \0\0\0\0\x01\0\0\0\x02\0\0\0\x03\xff\xff\xff\xff",
    b"\0\x03\0\x08consumer\0\0\0\x02\xff\xff\xff\xff\0\0\x01\xa2)\xe7\xdc\xb7\0\0\0\0",
];
const SUBSCRIPTION: &[u8] =
    b"\0\x03\0\0\0\x01\0\x07offsets\xff\xff\xff\xff\0\0\0\0\xff\xff\xff\xff\xff\xff";
const ASSIGNMENT: &[u8] = b"\0\x03\0\0\0\x01\0\x07offsets\0\0\0\x04\0\0\0\0\0\0\0\x01\0\0\0\x02\0\0\0\x03\xff\xff\xff\xff";

#[test]
fn group_lifecycle_records_match_kafkas_bytes() {
    let mut fixture = Fixture::new();
    let named = "golden-g-classic";
    let client = Client { id: Arc::from(named), host: Arc::from("/127.0.0.1") };
    let group = || text("g-classic").into();
    fixture.shard.set_next_id(0x42d0b8dd_de08_4443_bb5a_a7653ff8c53d);
    let at = |fixture: &mut Fixture, ms: i64| {
        fixture.shard.now.wall = Timestamp::new(1_795_999_390_000 + ms)
    };
    let join = |fixture: &mut Fixture, member_id: &str| {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text("range"))
            .with_metadata(Bytes::from_static(SUBSCRIPTION));
        let request = JoinGroupRequest::default()
            .with_group_id(group())
            .with_session_timeout_ms(45_000)
            .with_rebalance_timeout_ms(300_000)
            .with_member_id(text(member_id))
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        let call = Call::new(JOIN, client.clone(), request);
        let token = fixture.shard.send(GroupCommand::Join(call));
        fixture.join_response(token).member_id
    };
    at(&mut fixture, 770);
    let member_id = join(&mut fixture, "");
    at(&mut fixture, 787);
    join(&mut fixture, &member_id);
    at(&mut fixture, 803);
    let part = SyncGroupRequestAssignment::default()
        .with_member_id(member_id.clone())
        .with_assignment(Bytes::from_static(ASSIGNMENT));
    let request = SyncGroupRequest::default()
        .with_group_id(group())
        .with_generation_id(1)
        .with_member_id(member_id.clone())
        .with_assignments(vec![part]);
    let token = fixture.send_sync(request);
    assert_eq!(fixture.sync_response(token).assignment, ASSIGNMENT);
    at(&mut fixture, 903);
    fixture.leave(LEAVE, leave_request(&[(&member_id, None)]).with_group_id(group()));
    for (written, kafka) in fixture.shard.log.records().iter().zip(KAFKA) {
        assert_eq!(written.key, b"\0\x02\0\x09g-classic");
        assert_eq!(written.value.as_deref(), Some(kafka));
    }
    assert_eq!(fixture.shard.log.len(), KAFKA.len());
}
