//! Requests for the start offsets of a share group.

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest};

use super::{Reply, TopicPartition, check, text, topic_name};
use crate::cluster::Recipient;
use crate::node::Node;

pub fn alter(node: &mut Node, group: &str, at: TopicPartition, offset: i64) -> Reply<()> {
    let partition = AlterShareGroupOffsetsRequestPartition::default()
        .with_partition_index(at.index)
        .with_start_offset(offset);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name(at.topic))
        .with_partitions(vec![partition]);
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(text(group).into())
        .with_topics(vec![topic]);
    let response = node.call_to(Recipient::of_group(group), 0, &request)?;
    check(response.error_code)?;
    check(response.responses[0].partitions[0].error_code)
}

/// The start offset of each of the first `count` partitions; -1 where there is none.
pub fn describe(node: &mut Node, group: &str, topic: &str, count: usize) -> Reply<Vec<Reply<i64>>> {
    let topic = DescribeShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name(topic))
        .with_partitions((0..count as i32).collect());
    let recipient = Recipient::of_group(group);
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(text(group).into())
        .with_topics(Some(vec![topic]));
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    let group = node.call_to(recipient, 0, &request)?.groups.remove(0);
    check(group.error_code)?;
    let partitions = group.topics[0].partitions.iter();
    Ok(partitions
        .map(|partition| check(partition.error_code).map(|()| partition.start_offset))
        .collect())
}
