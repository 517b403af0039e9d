//! Requests that write, read and delete records.

use bytes::Bytes;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    DeleteRecordsRequest, FetchRequest, ListOffsetsRequest, MetadataRequest,
    OffsetForLeaderEpochRequest, ProduceRequest,
};

use super::{Reply, TopicPartition, TransactionalId, check, text, topic_name};
use crate::cluster::Recipient::{Leader, NewestLeader};
use crate::node::Node;

/// The timestamps of ListOffsets that select the high watermark and the log start offset.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;

const TIMEOUT_MS: i32 = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// Survives a kill, but not a power cut or a failed sync.
    Leader = 1,
    All = -1,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    ReadUncommitted = 0,
    ReadCommitted = 1,
}

/// Returns the base offset.
pub fn produce(
    node: &mut Node,
    partition: TopicPartition,
    batch: Bytes,
    acks: Acks,
    transactional_id: Option<TransactionalId>,
) -> Reply<i64> {
    let data =
        PartitionProduceData::default().with_index(partition.index).with_records(Some(batch));
    let topic = TopicProduceData::default()
        .with_name(topic_name(partition.topic))
        .with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_acks(acks as i16)
        .with_timeout_ms(TIMEOUT_MS)
        .with_transactional_id(transactional_id.map(|id| text(id.name).into()))
        .with_topic_data(vec![topic]);
    let version = if transactional_id.is_some_and(|id| id.uses_version_2) { 12 } else { 9 };
    let mut response = node.call_to(Leader(partition), version, &request)?;
    let produced = response.responses.remove(0).partition_responses.remove(0);
    check(produced.error_code).map(|()| produced.base_offset)
}

pub fn fetch(
    node: &mut Node,
    partition: TopicPartition,
    offset: i64,
    isolation: Isolation,
    bytes_max: i32,
) -> Reply<PartitionData> {
    let position = FetchPartition::default()
        .with_partition(partition.index)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(bytes_max);
    fetch_from(node, partition, position, isolation)
}

/// Fetches as a consumer that takes `epoch` for the current leader epoch.
pub fn fetch_in_epoch(node: &mut Node, partition: TopicPartition, epoch: i32) -> Reply<()> {
    let position =
        FetchPartition::default().with_partition(partition.index).with_current_leader_epoch(epoch);
    fetch_from(node, partition, position, Isolation::ReadUncommitted).map(drop)
}

fn fetch_from(
    node: &mut Node,
    partition: TopicPartition,
    position: FetchPartition,
    isolation: Isolation,
) -> Reply<PartitionData> {
    let topic = FetchTopic::default()
        .with_topic(topic_name(partition.topic))
        .with_partitions(vec![position]);
    let request =
        FetchRequest::default().with_isolation_level(isolation as i8).with_topics(vec![topic]);
    let mut response = node.call_to(NewestLeader(partition), 12, &request)?;
    check(response.error_code)?;
    let fetched = response.responses.remove(0).partitions.remove(0);
    check(fetched.error_code).map(|()| fetched)
}

pub fn list_offset(
    node: &mut Node,
    partition: TopicPartition,
    timestamp: i64,
    isolation: Isolation,
) -> Reply<i64> {
    let request = list_offsets_request(partition.topic, partition.index, timestamp)
        .with_isolation_level(isolation as i8);
    let listed =
        node.call_to(Leader(partition), 7, &request)?.topics.remove(0).partitions.remove(0);
    check(listed.error_code).map(|()| listed.offset)
}

pub fn list_offsets_request(topic: &str, index: i32, timestamp: i64) -> ListOffsetsRequest {
    let query =
        ListOffsetsPartition::default().with_partition_index(index).with_timestamp(timestamp);
    let topic =
        ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(vec![query]);
    ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic])
}

/// Returns the current leader epoch.
pub fn leader_epoch(node: &mut Node, partition: TopicPartition) -> Reply<i32> {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(partition.topic)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let topic = node.call(12, &request)?.topics.remove(0);
    check(topic.error_code)?;
    let described = &topic.partitions[partition.index as usize];
    check(described.error_code).map(|()| described.leader_epoch)
}

/// Returns the end offset of a leader epoch, or -1 if the broker does not know that epoch.
pub fn end_of_epoch(node: &mut Node, partition: TopicPartition, epoch: i32) -> Reply<i64> {
    let query = OffsetForLeaderPartition::default()
        .with_partition(partition.index)
        .with_leader_epoch(epoch);
    let topic = OffsetForLeaderTopic::default()
        .with_topic(topic_name(partition.topic))
        .with_partitions(vec![query]);
    let request = OffsetForLeaderEpochRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![topic]);
    let ended = node.call_to(Leader(partition), 4, &request)?.topics.remove(0).partitions.remove(0);
    check(ended.error_code).map(|()| ended.end_offset)
}

/// Returns the new log start offset.
pub fn delete_records(node: &mut Node, partition: TopicPartition, before: i64) -> Reply<i64> {
    let request = delete_records_request(partition, before);
    let deleted =
        node.call_to(Leader(partition), 2, &request)?.topics.remove(0).partitions.remove(0);
    check(deleted.error_code).map(|()| deleted.low_watermark)
}

pub fn delete_records_request(partition: TopicPartition, before: i64) -> DeleteRecordsRequest {
    let bound =
        DeleteRecordsPartition::default().with_partition_index(partition.index).with_offset(before);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(partition.topic))
        .with_partitions(vec![bound]);
    DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS)
}
