//! The administrative requests for a group in plain types, for front ends that do not speak the
//! Kafka protocol.

use highwater_types::error_code::ErrorCode;
use highwater_types::{Offset, PartitionIndex, ProducerIdAndEpoch};
use kafka_protocol::messages::consumer_group_describe_response::{
    DescribedGroup as DescribedConsumerGroup, Member,
};
use kafka_protocol::messages::describe_groups_response::{
    DescribedGroup as DescribedClassicGroup, DescribedGroupMember,
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};

use super::classic::consumer_protocol::{PROTOCOL_TYPE, read_assignment};
use super::commands::text;
use super::streams::messages::DescribedGroup as DescribedStreamsGroup;
use super::{Call, Client, GroupCommand, requests};
use crate::Request;

/// The first version that reports an unknown group as an error.
const DESCRIBE_GROUPS_VERSION: i16 = 6;
/// The last version of OffsetFetch and OffsetCommit that identifies topics by name.
const OFFSETS_VERSION: i16 = 9;
/// The version of TxnOffsetCommit that adds the group to the transaction (KIP-890).
const TXN_OFFSET_COMMIT_VERSION: i16 = 5;

const CLASSIC_MEMBER_TYPE: i8 = 0;

/// A request, and the function that interprets its response.
pub struct AdminRequest<R: Request<GroupCommand>, T> {
    pub request: R,
    pub interpret: fn(R::Response) -> Result<T, ErrorCode>,
}

/// A classic, consumer or streams group.
#[derive(Debug)]
pub struct DescribedGroup {
    pub protocol_type: String,
    pub state: String,
    pub assignor: String,
    pub members: Vec<DescribedMember>,
}

#[derive(Debug)]
pub struct DescribedMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub uses_classic_protocol: bool,
    /// The partitions by topic; empty if the member is not a consumer.
    pub assignment: Vec<(String, Vec<i32>)>,
}

pub type TopicOffsets = (String, Vec<(PartitionIndex, Offset)>);

/// Fails with `GroupIdNotFound` for a group of another type.
pub fn describe_classic(group: &str) -> AdminRequest<requests::DescribeClassic, DescribedGroup> {
    let request =
        requests::DescribeClassic { version: DESCRIBE_GROUPS_VERSION, group: group.into() };
    AdminRequest { request, interpret: classic_group }
}

fn classic_group(group: DescribedClassicGroup) -> Result<DescribedGroup, ErrorCode> {
    check([group.error_code])?;
    let members = group.members.iter().map(|member| classic_member(member, &group.protocol_type));
    Ok(DescribedGroup {
        protocol_type: group.protocol_type.to_string(),
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
        members: members.collect(),
    })
}

fn classic_member(member: &DescribedGroupMember, protocol_type: &str) -> DescribedMember {
    let assignment = match protocol_type {
        PROTOCOL_TYPE => read_assignment(&member.member_assignment).ok(),
        _ => None,
    };
    DescribedMember {
        member_id: member.member_id.to_string(),
        instance_id: member.group_instance_id.as_deref().map(str::to_owned),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        uses_classic_protocol: true,
        assignment: assignment.map_or(Vec::new(), |assignment| assignment.partitions),
    }
}

/// Fails with `GroupIdNotFound` for a group of another type.
pub fn describe_consumer(group: &str) -> AdminRequest<requests::DescribeConsumer, DescribedGroup> {
    AdminRequest { request: requests::DescribeConsumer(group.into()), interpret: consumer_group }
}

fn consumer_group(group: DescribedConsumerGroup) -> Result<DescribedGroup, ErrorCode> {
    check([group.error_code])?;
    Ok(DescribedGroup {
        protocol_type: PROTOCOL_TYPE.to_owned(),
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        members: group.members.into_iter().map(consumer_member).collect(),
    })
}

fn consumer_member(member: Member) -> DescribedMember {
    let topics = member.assignment.topic_partitions.into_iter();
    DescribedMember {
        member_id: member.member_id.to_string(),
        instance_id: member.instance_id.as_deref().map(str::to_owned),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        uses_classic_protocol: member.member_type == CLASSIC_MEMBER_TYPE,
        assignment: topics.map(|topic| (topic.topic_name.to_string(), topic.partitions)).collect(),
    }
}

impl From<DescribedStreamsGroup> for DescribedGroup {
    /// A member's assignment is the input of its active tasks.
    fn from(group: DescribedStreamsGroup) -> Self {
        let members = group.members.iter().map(|member| DescribedMember {
            member_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            uses_classic_protocol: member.is_classic,
            assignment: group.inputs_of(&member.assignment.active),
        });
        Self {
            members: members.collect(),
            protocol_type: "streams".to_owned(),
            state: group.group_state,
            assignor: group.assignor_name.unwrap_or_default(),
        }
    }
}

pub fn fetch_offsets(group: &str) -> AdminRequest<requests::FetchOffsets, Vec<TopicOffsets>> {
    let group =
        OffsetFetchRequestGroup::default().with_group_id(text(group).into()).with_topics(None);
    let request = requests::FetchOffsets { version: OFFSETS_VERSION, group, require_stable: false };
    AdminRequest { request, interpret: fetched_offsets }
}

fn fetched_offsets(group: OffsetFetchResponseGroup) -> Result<Vec<TopicOffsets>, ErrorCode> {
    check([group.error_code])?;
    let topics = group.topics.iter().map(|topic| {
        let committed = topic.partitions.iter().filter(|row| row.committed_offset >= 0);
        let offsets = committed.map(|row| {
            (PartitionIndex::new(row.partition_index), Offset::new(row.committed_offset))
        });
        (topic.name.to_string(), offsets.collect())
    });
    Ok(topics.collect())
}

/// Commits without being a member. Fails with `UnknownMemberId` if the group has members.
pub fn commit_offsets(
    group: &str,
    client: Client,
    topics: &[TopicOffsets],
) -> AdminRequest<requests::CommitOffsets, ()> {
    let topics = topics.iter().map(|(topic, offsets)| {
        let partitions = offsets.iter().map(|(partition, offset)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(partition.get())
                .with_committed_offset(offset.get())
        });
        OffsetCommitRequestTopic::default()
            .with_name(text(topic).into())
            .with_partitions(partitions.collect())
    });
    let request = OffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_topics(topics.collect());
    let request = requests::CommitOffsets(Call::new(OFFSETS_VERSION, client, request));
    AdminRequest { request, interpret: check_committed }
}

fn check_committed(response: OffsetCommitResponse) -> Result<(), ErrorCode> {
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    check(partitions.map(|partition| partition.error_code))
}

/// Commits one offset in a transaction of version 2, without being a member.
pub fn commit_in_transaction(
    group: &str,
    client: Client,
    (transactional_id, producer): (&str, ProducerIdAndEpoch),
    (topic, partition, offset): (&str, PartitionIndex, Offset),
) -> AdminRequest<requests::CommitInTransaction, ()> {
    let partition = TxnOffsetCommitRequestPartition::default()
        .with_partition_index(partition.get())
        .with_committed_offset(offset.get());
    let topic = TxnOffsetCommitRequestTopic::default().with_name(text(topic).into());
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(text(transactional_id).into())
        .with_producer_id(producer.id.get().into())
        .with_producer_epoch(producer.epoch.get())
        .with_group_id(text(group).into())
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    let call = Call::new(TXN_OFFSET_COMMIT_VERSION, client, request);
    AdminRequest { request: requests::CommitInTransaction(call), interpret: check_pending }
}

fn check_pending(response: TxnOffsetCommitResponse) -> Result<(), ErrorCode> {
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    check(partitions.map(|partition| partition.error_code))
}

/// Deletes the offsets in a topic that has this many partitions.
pub fn delete_offsets(
    group: &str,
    topic: &str,
    partitions: usize,
) -> AdminRequest<requests::DeleteOffsets, ()> {
    let partitions = (0..)
        .take(partitions)
        .map(|index| OffsetDeleteRequestPartition::default().with_partition_index(index));
    let topic = OffsetDeleteRequestTopic::default()
        .with_name(text(topic).into())
        .with_partitions(partitions.collect());
    let request =
        OffsetDeleteRequest::default().with_group_id(text(group).into()).with_topics(vec![topic]);
    AdminRequest { request: requests::DeleteOffsets(request), interpret: check_deleted }
}

fn check_deleted(response: OffsetDeleteResponse) -> Result<(), ErrorCode> {
    check([response.error_code])?;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    check(partitions.map(|partition| partition.error_code))
}

pub fn delete_group(group: &str) -> AdminRequest<requests::DeleteGroup, ()> {
    let request = requests::DeleteGroup(group.into());
    AdminRequest { request, interpret: |result| check([result.error_code]) }
}

fn check(codes: impl IntoIterator<Item = i16>) -> Result<(), ErrorCode> {
    match codes.into_iter().find(|code| *code != 0) {
        Some(code) => Err(ErrorCode::from_number(code).unwrap_or(ErrorCode::UnknownServerError)),
        None => Ok(()),
    }
}
