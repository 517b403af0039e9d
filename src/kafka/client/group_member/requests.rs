//! The requests of a member of a classic consumer group.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_kafka::ErrorCode;
use highwater_kafka::codec::{self, topic_name};
use highwater_types::{Offset, PartitionIndex};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, OffsetFetchRequest,
    SyncGroupRequest,
};

use crate::assignment::{Assignor, assigned_partitions, encode_assignment, encode_subscription};
use crate::groups::{CONSUMER_PROTOCOL, group_id, group_label};
use crate::{Client, ClientError, PartitionKey};

// Later versions add nothing that a dynamic member needs.
const JOIN_GROUP_VERSION: i16 = 5;
const SYNC_GROUP_VERSION: i16 = 3;
const HEARTBEAT_VERSION: i16 = 3;
const LEAVE_GROUP_VERSION: i16 = 2;
const OFFSET_FETCH_VERSION: i16 = 7;
/// The first OffsetFetch version that can wait for pending transactional commits (KIP-447).
const REQUIRE_STABLE_FROM: i16 = 7;

/// The Java consumer's `session.timeout.ms`.
const SESSION_TIMEOUT: Duration = Duration::from_secs(45);
/// The Java consumer's `max.poll.interval.ms`, for which a rebalance may wait for a member.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(300);

/// A member in one generation of a group.
#[derive(Clone, Debug)]
pub(super) struct Membership {
    pub group: String,
    /// Empty until the coordinator has assigned one.
    pub member_id: String,
    pub generation: i32,
}

impl Membership {
    /// Joins the next generation. The coordinator responds once all members have joined.
    pub(super) async fn join(
        &mut self,
        client: &mut Client,
        topics: &[String],
    ) -> Result<JoinGroupResponse, ClientError> {
        let protocols = Assignor::ALL.map(|assignor| {
            JoinGroupRequestProtocol::default()
                .with_name(codec::text(assignor.name()))
                .with_metadata(encode_subscription(topics))
        });
        let request = JoinGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_member_id(codec::text(&self.member_id))
            .with_session_timeout_ms(SESSION_TIMEOUT.as_millis() as i32)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT.as_millis() as i32)
            .with_protocol_type(codec::text(CONSUMER_PROTOCOL))
            .with_protocols(protocols.into());
        let connection = &mut client.connection;
        let response =
            connection.call_with_wait(&request, JOIN_GROUP_VERSION, REBALANCE_TIMEOUT).await?;
        if [0, ErrorCode::MemberIdRequired.number()].contains(&response.error_code) {
            self.member_id = response.member_id.to_string();
            self.generation = response.generation_id;
        }
        self.check(response.error_code)?;
        Ok(response)
    }

    /// Sends the leader's `assignments`, and returns the partitions of this member.
    pub(super) async fn sync(
        &self,
        client: &mut Client,
        assignments: &[(String, Vec<PartitionKey>)],
    ) -> Result<Vec<PartitionKey>, ClientError> {
        let assignments = assignments.iter().map(|(member, partitions)| {
            SyncGroupRequestAssignment::default()
                .with_member_id(codec::text(member))
                .with_assignment(encode_assignment(partitions))
        });
        let request = SyncGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_member_id(codec::text(&self.member_id))
            .with_generation_id(self.generation)
            .with_assignments(assignments.collect());
        let connection = &mut client.connection;
        let response =
            connection.call_with_wait(&request, SYNC_GROUP_VERSION, REBALANCE_TIMEOUT).await?;
        self.check(response.error_code)?;
        assigned_partitions(&response.assignment)
            .map_err(|damage| connection.malformed(format!("the assignment: {damage}")))
    }

    pub(super) async fn heartbeat(&self, client: &mut Client) -> Result<(), ClientError> {
        let request = HeartbeatRequest::default()
            .with_group_id(group_id(&self.group))
            .with_member_id(codec::text(&self.member_id))
            .with_generation_id(self.generation);
        self.check(client.connection.call(&request, HEARTBEAT_VERSION).await?.error_code)
    }

    pub(super) async fn leave(&self, client: &mut Client) -> Result<(), ClientError> {
        let request = LeaveGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_member_id(codec::text(&self.member_id));
        self.check(client.connection.call(&request, LEAVE_GROUP_VERSION).await?.error_code)
    }

    /// The committed offsets of those of the sorted `partitions` that have one.
    pub(super) async fn committed(
        &self,
        client: &mut Client,
        partitions: &[PartitionKey],
    ) -> Result<BTreeMap<PartitionKey, Offset>, ClientError> {
        let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(|of_topic| {
            OffsetFetchRequestTopic::default()
                .with_name(topic_name(&of_topic[0].0))
                .with_partition_indexes(of_topic.iter().map(|(_, index)| index.get()).collect())
        });
        let version =
            client.connection.negotiate_version::<OffsetFetchRequest>(OFFSET_FETCH_VERSION)?;
        let request = OffsetFetchRequest::default()
            .with_group_id(group_id(&self.group))
            .with_topics(Some(topics.collect()))
            .with_require_stable(version >= REQUIRE_STABLE_FROM);
        let response = client.connection.call(&request, version).await?;
        self.check(response.error_code)?;
        let mut committed = BTreeMap::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                self.check(partition.error_code)?;
                let key = (topic.name.to_string(), PartitionIndex::new(partition.partition_index));
                committed.insert(key, Offset::new(partition.committed_offset));
            }
        }
        committed.retain(|_, offset| *offset > Offset::NONE);
        Ok(committed)
    }

    fn check(&self, error_code: i16) -> Result<(), ClientError> {
        ClientError::check(error_code, None, || group_label(&self.group))
    }
}
