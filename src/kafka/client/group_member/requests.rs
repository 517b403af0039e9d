//! The requests of a member of a classic consumer group, and the consumer protocol embedded in them
//! (Kafka's `ConsumerProtocol`, version 0).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use highwater_kafka::ErrorCode;
use highwater_kafka::codec::{self, topic_name};
use highwater_types::wire::{Malformed, Reader, StructWriter};
use highwater_types::{Offset, PartitionIndex};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, OffsetFetchRequest,
    SyncGroupRequest,
};

use super::assignor::Assignor;
use crate::assignment::assigned_partitions;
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

/// The topics of another member's subscription. Newer versions only append fields.
pub(super) fn subscribed_topics(bytes: &[u8]) -> Result<BTreeSet<String>, Malformed> {
    const TOPIC_LEN_MIN: usize = 2;
    let mut reader = Reader::new(bytes, false);
    reader.int16()?;
    (0..reader.elements(TOPIC_LEN_MIN)?).map(|_| reader.text().map(str::to_owned)).collect()
}

fn encode_subscription(topics: &[String]) -> Bytes {
    encode(|writer| writer.array_of(topics, |writer, topic| writer.string(topic)))
}

fn encode_assignment(partitions: &[PartitionKey]) -> Bytes {
    let topics: Vec<_> = partitions.chunk_by(|a, b| a.0 == b.0).collect();
    encode(|writer| {
        writer.array_of(&topics, |writer, of_topic| {
            writer.string(&of_topic[0].0);
            writer.array_of(of_topic, |writer, (_, index)| writer.i32(index.get()));
        });
    })
}

/// Writes the version, the topics and empty user data.
fn encode(topics: impl FnOnce(&mut StructWriter)) -> Bytes {
    let mut writer = StructWriter::inflexible();
    writer.i16(0);
    topics(&mut writer);
    writer.bytes(&[]);
    writer.into_bytes().into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn damaged_subscription_does_not_panic(at in 0..16_usize, byte: u8, len in 0..=16_usize) {
            let mut bytes = encode_subscription(&["t".to_owned(), "u".to_owned()]).to_vec();
            prop_assert_eq!(subscribed_topics(&bytes).unwrap().len(), 2);
            bytes[at] = byte;
            prop_assert!(subscribed_topics(&bytes[..len]).map_or(0, |topics| topics.len()) <= 5);
        }
    }
}
