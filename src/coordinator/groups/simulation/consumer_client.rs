//! A simulated client of the consumer protocol (KIP-848), which applies each assignment and
//! acknowledges it.

use std::collections::BTreeSet;

use highwater_types::TopicId;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::TOPIC;
use super::client::{Client, Membership, Positions, call, fetch_offsets, group, text};
use crate::groups::commands::wire_id;
use crate::groups::test_groups::error_of;
use crate::groups::{GroupCommand, GroupReply};

const REBALANCE_MS: i32 = 20_000;
const HEARTBEAT_MS: u64 = 3_000;

pub(super) struct ConsumerClient {
    member: Membership,
    topic_id: TopicId,
    owned: BTreeSet<i32>,
    positions: Positions,
    next_heartbeat_ms: u64,
    /// The optional fields of the next heartbeat.
    fields: HeartbeatFields,
    fenced: bool,
    commits: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum HeartbeatFields {
    Nothing,
    Owned,
    Everything,
}

impl ConsumerClient {
    pub(super) fn new(name: String, instance: Option<String>, topic_id: TopicId) -> Self {
        Self {
            member: Membership { id: name, instance, epoch: 0 },
            topic_id,
            owned: BTreeSet::new(),
            positions: Positions::default(),
            next_heartbeat_ms: 0,
            fields: HeartbeatFields::Everything,
            fenced: false,
            commits: false,
        }
    }

    fn heartbeat(&self) -> GroupCommand {
        let member = &self.member;
        let owned: Vec<i32> = self.owned.iter().copied().collect();
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group())
            .with_member_id(text(&member.id))
            .with_member_epoch(member.epoch)
            .with_instance_id(member.instance.as_deref().map(text))
            .with_rebalance_timeout_ms(-1)
            .with_subscribed_topic_names(None)
            .with_topic_partitions(None);
        if self.fields == HeartbeatFields::Everything {
            request.rebalance_timeout_ms = REBALANCE_MS;
            request.subscribed_topic_names =
                Some(vec![TopicName(StrBytes::from_static_str(TOPIC))]);
        }
        if self.fields != HeartbeatFields::Nothing {
            let partitions = TopicPartitions::default()
                .with_topic_id(wire_id(self.topic_id))
                .with_partitions(owned.clone());
            let some = if owned.is_empty() { Vec::new() } else { vec![partitions] };
            request.topic_partitions = Some(some);
        }
        GroupCommand::ConsumerHeartbeat(call(1, request))
    }

    fn on_heartbeat_response(&mut self, response: ConsumerGroupHeartbeatResponse) {
        if let Some(error) = error_of(response.error_code) {
            return self.on_error(error);
        }
        self.member.epoch = response.member_epoch;
        self.fields = HeartbeatFields::Nothing;
        let Some(assignment) = response.assignment else { return };
        let topics = assignment.topic_partitions.iter();
        let given: BTreeSet<i32> = topics.flat_map(|topic| topic.partitions.clone()).collect();
        if given != self.owned {
            self.owned = given;
            self.positions.retain(&self.owned);
            self.fields = HeartbeatFields::Owned;
            self.next_heartbeat_ms = 0;
        }
    }

    fn on_error(&mut self, error: ErrorCode) {
        match error {
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
                self.owned.clear();
                self.positions.clear();
                self.member.epoch = 0;
                self.fields = HeartbeatFields::Everything;
                self.next_heartbeat_ms = 0;
            }
            // The epoch has advanced; the next heartbeat response carries it.
            ErrorCode::StaleMemberEpoch => self.next_heartbeat_ms = 0,
            ErrorCode::FencedInstanceId => {
                self.owned.clear();
                self.positions.clear();
                self.fenced = true;
            }
            // The previous client holds the instance id until its session expires.
            ErrorCode::UnreleasedInstanceId => {}
            error => panic!("a conforming client received {error:?}"),
        }
    }
}

impl Client for ConsumerClient {
    fn next(&mut self, now_ms: u64) -> Option<GroupCommand> {
        let committed = std::mem::replace(&mut self.commits, false);
        if self.fenced {
            return None;
        }
        // Commit before the next heartbeat, so that a client resuming from a stall commits with its
        // stale epoch.
        let may_commit =
            !self.positions.is_empty() && self.fields == HeartbeatFields::Nothing && !committed;
        if self.member.epoch == 0 || (now_ms >= self.next_heartbeat_ms && !may_commit) {
            self.next_heartbeat_ms = now_ms + HEARTBEAT_MS;
            return Some(self.heartbeat());
        }
        let missing = self.positions.missing(&self.owned);
        if !missing.is_empty() {
            return Some(fetch_offsets(missing, Some(self.member.clone())));
        }
        self.positions.consume();
        self.commits = true;
        (!self.positions.is_empty()).then(|| self.positions.commit(&self.member))
    }

    fn on_response(&mut self, reply: GroupReply) {
        let code = match reply {
            GroupReply::ConsumerHeartbeat(response) => return self.on_heartbeat_response(response),
            GroupReply::CommitOffsets(response) => response.topics[0].partitions[0].error_code,
            GroupReply::FetchOffsets(group) => {
                if group.error_code == 0 {
                    self.positions.begin(&group, &self.owned);
                }
                group.error_code
            }
            other => panic!("unexpected response: {other:?}"),
        };
        if let Some(error) = error_of(code) {
            self.on_error(error);
        }
    }

    fn on_timeout(&mut self) {
        // The client cannot know what the coordinator received, so it sends a full heartbeat.
        self.fields = HeartbeatFields::Everything;
        self.next_heartbeat_ms = 0;
    }

    fn may_repeat(&self) -> bool {
        !self.commits
    }

    fn owned(&self) -> BTreeSet<i32> {
        self.owned.clone()
    }

    fn identity(&self) -> Option<(String, i32)> {
        (!self.fenced).then(|| (self.member.id.clone(), self.member.epoch))
    }
}
