//! Tests of the classic protocol on a manual clock. Expected values are those of Kafka 4.4.

mod bad_input;
mod commit;
mod convert;
mod describe;
mod heartbeat;
mod join;
mod large_groups;
mod leave;
mod pending;
mod random;
mod restart;
mod static_members;
mod sync;

use std::sync::Arc;

use bytes::Bytes;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::records::ClassicGroupValue;
use crate::GroupId;
use crate::groups::test_groups::{TestGroups, error_of};
use crate::groups::{Call, Client, GroupCommand, GroupKind, GroupReply, GroupSettings, HardGroup};
use crate::machine::Token;

const GROUP: &str = "g";
const SESSION_MS: i32 = 10_000;
const REBALANCE_MS: i32 = 60_000;
/// The newest API versions.
const JOIN: i16 = 9;
const SYNC: i16 = 5;
const HEARTBEAT: i16 = 4;
const LEAVE: i16 = 5;

/// A shard with one group under test.
struct Fixture {
    shard: TestGroups,
}

/// The request fields of one client.
#[derive(Clone, Debug)]
struct Consumer {
    version: i16,
    member_id: String,
    instance: Option<&'static str>,
    protocol_type: &'static str,
    protocols: Vec<(&'static str, Bytes)>,
    session_timeout_ms: i32,
    rebalance_timeout_ms: i32,
    generation: i32,
}

impl Consumer {
    /// A new consumer that supports the `range` protocol.
    fn new() -> Self {
        Self {
            version: JOIN,
            member_id: String::new(),
            instance: None,
            protocol_type: "consumer",
            protocols: vec![("range", topics(&["t"]))],
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: REBALANCE_MS,
            generation: -1,
        }
    }

    fn with_instance(instance: &'static str) -> Self {
        Self { instance: Some(instance), ..Self::new() }
    }

    fn with_protocols(protocols: &[&'static str]) -> Self {
        let protocols = protocols.iter().map(|name| (*name, topics(&["t"]))).collect();
        Self { protocols, ..Self::new() }
    }

    fn as_member(&self, id: &str) -> Self {
        Self { member_id: id.to_owned(), ..self.clone() }
    }

    fn join_request(&self) -> JoinGroupRequest {
        let protocols = self.protocols.iter().map(|(name, metadata)| {
            JoinGroupRequestProtocol::default()
                .with_name(text(name))
                .with_metadata(metadata.clone())
        });
        JoinGroupRequest::default()
            .with_group_id(text(GROUP).into())
            .with_session_timeout_ms(self.session_timeout_ms)
            .with_rebalance_timeout_ms(self.rebalance_timeout_ms)
            .with_member_id(text(&self.member_id))
            .with_group_instance_id(self.instance.map(text))
            .with_protocol_type(text(self.protocol_type))
            .with_protocols(protocols.collect())
    }
}

impl Fixture {
    fn new() -> Self {
        Self::with(GroupSettings::default())
    }

    fn with(settings: GroupSettings) -> Self {
        Self { shard: TestGroups::new(settings) }
    }

    /// A stable group of `size` members that use the `range` protocol. The first is the leader.
    fn stable(size: usize) -> (Self, Vec<Consumer>) {
        let mut fixture = Self::new();
        let consumers = vec![Consumer::new(); size];
        let members = fixture.form_group(consumers);
        (fixture, members)
    }

    /// Joins and syncs the consumers into one stable generation. The first is the leader.
    fn form_group(&mut self, consumers: Vec<Consumer>) -> Vec<Consumer> {
        let mut members: Vec<Consumer> = Vec::new();
        for consumer in consumers {
            let id = match consumer.member_id.is_empty() && consumer.instance.is_none() {
                true => self.new_member_id(&consumer),
                false => consumer.member_id.clone(),
            };
            members.push(consumer.as_member(&id));
        }
        // Join the first member alone, then all of them.
        let first = self.join(&members[0]);
        let first = self.join_response(first);
        members[0].member_id = first.member_id.to_string();
        if members.len() > 1 {
            let tokens: Vec<Token> =
                members[1..].iter().chain(&members[..1]).map(|member| self.join(member)).collect();
            let rest = members.len() - 1;
            for (at, token) in tokens.into_iter().enumerate() {
                let response = self.join_response(token);
                let member = &mut members[(at + 1) % (rest + 1)];
                member.member_id = response.member_id.to_string();
                member.generation = response.generation_id;
            }
        } else {
            members[0].generation = first.generation_id;
        }
        self.sync_all(&members);
        members
    }

    /// Sends SyncGroup for every member, the leader first. Each member's assignment is its own id.
    fn sync_all(&mut self, members: &[Consumer]) {
        let parts = members.iter().map(|member| (&*member.member_id, &*member.member_id));
        let parts: Vec<_> = parts.collect();
        let tokens: Vec<Token> = members.iter().map(|member| self.sync(member, &parts)).collect();
        for (member, token) in members.iter().zip(tokens) {
            let response = self.sync_response(token);
            assert_eq!(response.error_code, 0);
            assert_eq!(response.assignment, member.member_id.as_bytes());
        }
    }

    /// Sends a JoinGroup that obtains a member id.
    fn new_member_id(&mut self, consumer: &Consumer) -> String {
        let token = self.join(consumer);
        let response = self.join_response(token);
        assert_eq!(response.error_code, ErrorCode::MemberIdRequired.number());
        response.member_id.to_string()
    }

    fn join(&mut self, consumer: &Consumer) -> Token {
        self.send_join(consumer.version, consumer.join_request())
    }

    fn send_join(&mut self, version: i16, request: JoinGroupRequest) -> Token {
        self.shard.send(GroupCommand::Join(call(version, request)))
    }

    /// The JoinGroup response, if it has been sent.
    fn try_join_response(&mut self, token: Token) -> Option<JoinGroupResponse> {
        self.shard.take(token).map(|reply| match reply {
            GroupReply::Join(response) => response,
            other => panic!("{other:?}"),
        })
    }

    #[track_caller]
    fn join_response(&mut self, token: Token) -> JoinGroupResponse {
        self.try_join_response(token).expect("a JoinGroup response")
    }

    /// Sends a JoinGroup that must fail immediately.
    #[track_caller]
    fn join_error(&mut self, consumer: &Consumer) -> (ErrorCode, String) {
        let token = self.join(consumer);
        let response = self.join_response(token);
        assert_eq!(response.generation_id, -1);
        assert_eq!((response.protocol_type, response.protocol_name), (None, None));
        (error(response.error_code), response.member_id.to_string())
    }

    fn sync(&mut self, member: &Consumer, parts: &[(&str, &str)]) -> Token {
        self.send_sync(sync_request(member, parts))
    }

    fn send_sync(&mut self, request: SyncGroupRequest) -> Token {
        self.shard.send(GroupCommand::Sync(call(SYNC, request)))
    }

    fn try_sync_response(&mut self, token: Token) -> Option<SyncGroupResponse> {
        self.shard.take(token).map(|reply| match reply {
            GroupReply::Sync(response) => response,
            other => panic!("{other:?}"),
        })
    }

    #[track_caller]
    fn sync_response(&mut self, token: Token) -> SyncGroupResponse {
        self.try_sync_response(token).expect("a SyncGroup response")
    }

    #[track_caller]
    fn sync_error(&mut self, request: SyncGroupRequest) -> ErrorCode {
        let token = self.send_sync(request);
        let response = self.sync_response(token);
        assert!(response.assignment.is_empty());
        error(response.error_code)
    }

    fn send_heartbeat(&mut self, request: HeartbeatRequest) -> i16 {
        match self.shard.call(GroupCommand::Heartbeat(call(HEARTBEAT, request))) {
            GroupReply::Heartbeat(response) => response.error_code,
            other => panic!("{other:?}"),
        }
    }

    fn heartbeat(&mut self, member: &Consumer) -> Result<(), ErrorCode> {
        match self.send_heartbeat(heartbeat_request(member)) {
            0 => Ok(()),
            code => Err(error(code)),
        }
    }

    fn leave(&mut self, version: i16, request: LeaveGroupRequest) -> LeaveGroupResponse {
        match self.shard.call(GroupCommand::Leave(call(version, request))) {
            GroupReply::Leave(response) => response,
            other => panic!("{other:?}"),
        }
    }

    /// Sends LeaveGroup for one member and returns its error code.
    fn leave_one(&mut self, member: &Consumer) -> i16 {
        let response = self.leave(LEAVE, leave_request(&[(&member.member_id, member.instance)]));
        assert_eq!(response.error_code, 0);
        response.members[0].error_code
    }

    /// Advances the clock while the members in `alive` send heartbeats.
    fn advance_with_heartbeats(&mut self, ms: u64, alive: &[&Consumer]) {
        let mut left = ms;
        while left > 0 {
            let step = left.min(1_000);
            self.shard.advance_ms(step);
            left -= step;
            for member in alive {
                let _ = self.heartbeat(member);
            }
        }
    }

    /// The state name used by ListGroups; `Dead` if the group does not exist.
    fn state(&self) -> &'static str {
        GroupKind::Classic.state(&self.shard.machine, &self.shard.hard, &GroupId::new(GROUP))
    }

    fn size(&self) -> usize {
        GroupKind::Classic.members(&self.shard.machine, &self.shard.hard, &GroupId::new(GROUP))
    }

    fn group(&self) -> &super::ClassicGroup {
        &self.shard.machine.classic[GROUP]
    }

    /// The group's persisted state.
    fn written(&self) -> Option<&ClassicGroupValue> {
        match self.shard.hard.groups.get(GROUP)? {
            HardGroup::Classic(value) => Some(value),
            HardGroup::Consumer(group) => panic!("{group:?}"),
        }
    }
}

fn sync_request(member: &Consumer, parts: &[(&str, &str)]) -> SyncGroupRequest {
    let parts = parts.iter().map(|(id, part)| {
        SyncGroupRequestAssignment::default()
            .with_member_id(text(id))
            .with_assignment(Bytes::copy_from_slice(part.as_bytes()))
    });
    SyncGroupRequest::default()
        .with_group_id(text(GROUP).into())
        .with_generation_id(member.generation)
        .with_member_id(text(&member.member_id))
        .with_group_instance_id(member.instance.map(text))
        .with_protocol_type(Some(text("consumer")))
        .with_protocol_name(Some(text("range")))
        .with_assignments(parts.collect())
}

fn heartbeat_request(member: &Consumer) -> HeartbeatRequest {
    HeartbeatRequest::default()
        .with_group_id(text(GROUP).into())
        .with_generation_id(member.generation)
        .with_member_id(text(&member.member_id))
        .with_group_instance_id(member.instance.map(text))
}

fn leave_request(members: &[(&str, Option<&str>)]) -> LeaveGroupRequest {
    let members = members.iter().map(|(id, instance)| {
        MemberIdentity::default()
            .with_member_id(text(id))
            .with_group_instance_id(instance.map(text))
    });
    LeaveGroupRequest::default().with_group_id(text(GROUP).into()).with_members(members.collect())
}

fn call<R>(version: i16, request: R) -> Call<R> {
    let client = Client { id: Arc::from("client"), host: Arc::from("/127.0.0.1") };
    Call::new(version, client, request)
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

#[track_caller]
fn error(code: i16) -> ErrorCode {
    error_of(code).expect("an error")
}

/// A subscription of version 0.
fn topics(names: &[&str]) -> Bytes {
    let mut bytes = vec![0, 0];
    bytes.extend(u32::try_from(names.len()).expect("few").to_be_bytes());
    for name in names {
        bytes.extend(u16::try_from(name.len()).expect("short").to_be_bytes());
        bytes.extend(name.as_bytes());
    }
    bytes.extend((-1i32).to_be_bytes());
    bytes.into()
}
