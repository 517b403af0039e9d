//! A member of a classic protocol group, with its own connection.

use std::net::SocketAddr;

use bytes::Bytes;
use highwater_kafka::api_table::Api;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    GroupId, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::{Decodable, StrBytes};

use crate::calls::call;
use crate::peer::{Peer, api, body_of, encoded, request};

pub(crate) const JOIN_GROUP: i16 = 11;
pub(crate) const HEARTBEAT: i16 = 12;
pub(crate) const LEAVE_GROUP: i16 = 13;
pub(crate) const SYNC_GROUP: i16 = 14;

const NONE: i16 = 0;
const REBALANCE_IN_PROGRESS: i16 = 27;
const MEMBER_ID_REQUIRED: i16 = 79;

/// The correlation id of a JoinGroup request, whose response is read later.
const PENDING_ID: i32 = 0x0707_0707;

/// A group member. It uses `version`, capped at the highest version of each API.
pub(crate) struct Member {
    pub(crate) peer: Peer,
    pub(crate) version: i16,
    pub(crate) group: GroupId,
    pub(crate) id: StrBytes,
    pub(crate) generation: i32,
    pub(crate) instance: Option<StrBytes>,
    /// The protocol metadata that it sends in JoinGroup.
    pub(crate) subscription: &'static [u8],
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// A JoinGroup request with the protocol `range` and a subscription of four bytes.
pub(crate) fn join_request(group: &str, version: i16) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(text("range"))
        .with_metadata(Bytes::from_static(b"subs"));
    let request = JoinGroupRequest::default()
        .with_group_id(text(group).into())
        .with_session_timeout_ms(30_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    if version >= 1 { request.with_rebalance_timeout_ms(60_000) } else { request }
}

impl Member {
    pub(crate) async fn new(address: SocketAddr, group: &str, version: i16) -> Self {
        let peer = Peer::connect(address).await;
        let group = text(group).into();
        let id = StrBytes::default();
        Self { peer, version, group, id, generation: -1, instance: None, subscription: b"subs" }
    }

    fn api(&self, key: i16) -> (&'static Api, i16) {
        let api = api(key);
        (api, self.version.min(*api.versions.end()))
    }

    /// Sends JoinGroup, first obtaining a member id if the version requires that.
    /// [`Member::await_join`] reads the response.
    pub(crate) async fn join(&mut self) {
        self.send_join().await;
        if self.version >= 4 && self.id.is_empty() && self.instance.is_none() {
            let response = self.read_join_response().await;
            assert_eq!(response.error_code, MEMBER_ID_REQUIRED, "v{}", self.version);
            assert!(!response.member_id.is_empty());
            self.id = response.member_id;
            self.send_join().await;
        }
    }

    async fn send_join(&mut self) {
        let (api, version) = self.api(JOIN_GROUP);
        let mut join = join_request(&self.group, version).with_member_id(self.id.clone());
        join.protocols[0].metadata = Bytes::from_static(self.subscription);
        if version >= 5 {
            join.group_instance_id = self.instance.clone();
        }
        let body = encoded(&join, version);
        self.peer.send_frame(&request(api, version, PENDING_ID, &body)).await;
    }

    async fn read_join_response(&mut self) -> JoinGroupResponse {
        let (api, version) = self.api(JOIN_GROUP);
        let frame = self.peer.frame().await.expect("a response");
        let mut body = body_of(api, version, PENDING_ID, &frame);
        let response = JoinGroupResponse::decode(&mut body, version).expect("decodes");
        assert!(body.is_empty());
        response
    }

    /// Waits for the response to [`Member::join`] and adopts its member id and generation.
    pub(crate) async fn await_join(&mut self) -> JoinGroupResponse {
        let response = self.read_join_response().await;
        assert_eq!(response.error_code, NONE, "v{}", self.version);
        self.id = response.member_id.clone();
        self.generation = response.generation_id;
        response
    }

    /// Sends SyncGroup. Only the leader passes assignments.
    pub(crate) async fn sync(
        &mut self,
        assignments: &[(&StrBytes, &'static [u8])],
    ) -> SyncGroupResponse {
        let (_, version) = self.api(SYNC_GROUP);
        let assignment = |(member, bytes): &(&StrBytes, &'static [u8])| {
            SyncGroupRequestAssignment::default()
                .with_member_id((*member).clone())
                .with_assignment(Bytes::from_static(bytes))
        };
        let mut sync = SyncGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation)
            .with_assignments(assignments.iter().map(assignment).collect());
        if version >= 5 {
            sync.protocol_type = Some(text("consumer"));
            sync.protocol_name = Some(text("range"));
        }
        call(&mut self.peer, SYNC_GROUP, version, &sync).await
    }

    pub(crate) async fn heartbeat(&mut self) -> i16 {
        let (_, version) = self.api(HEARTBEAT);
        let heartbeat = HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation);
        let response: HeartbeatResponse =
            call(&mut self.peer, HEARTBEAT, version, &heartbeat).await;
        response.error_code
    }

    /// Heartbeats until a response has REBALANCE_IN_PROGRESS.
    pub(crate) async fn heartbeat_until_rebalance(&mut self) {
        loop {
            match self.heartbeat().await {
                NONE => {}
                REBALANCE_IN_PROGRESS => return,
                error => panic!("v{}: {error}", self.version),
            }
        }
    }

    /// Sends LeaveGroup and returns the error code for this member.
    pub(crate) async fn leave(&mut self) -> i16 {
        let (_, version) = self.api(LEAVE_GROUP);
        let mut leave = LeaveGroupRequest::default().with_group_id(self.group.clone());
        if version < 3 {
            leave.member_id = self.id.clone();
        } else {
            leave.members = vec![MemberIdentity::default().with_member_id(self.id.clone())];
        }
        let response: LeaveGroupResponse = call(&mut self.peer, LEAVE_GROUP, version, &leave).await;
        if version < 3 {
            return response.error_code;
        }
        assert_eq!((response.error_code, response.members.len()), (NONE, 1), "v{version}");
        assert_eq!(response.members[0].member_id, self.id);
        response.members[0].error_code
    }
}
