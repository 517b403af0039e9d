//! Requests about topics, configs and log directories.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, CreatePartitionsRequest,
    CreateTopicsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    IncrementalAlterConfigsRequest, MetadataRequest,
};
use uuid::Uuid;

use super::{Reply, TopicPartition, check, text, topic_name};
use crate::node::Node;

pub type Configs = BTreeMap<String, String>;

const TIMEOUT_MS: i32 = 60_000;
const TOPIC_RESOURCE: i8 = 2;
const DYNAMIC_TOPIC_CONFIG: i8 = 1;

pub fn create_topic(node: &mut Node, name: &str, count: usize, configs: &Configs) -> Reply<Uuid> {
    let configs = configs.iter().map(|(key, value)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(count as i32)
        .with_replication_factor(1)
        .with_configs(configs.collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let created = node.call(7, &request.with_timeout_ms(TIMEOUT_MS))?.topics.remove(0);
    check(created.error_code).map(|()| created.topic_id)
}

pub fn delete_topic(node: &mut Node, name: &str) -> Reply<()> {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(name)]);
    check(node.call(5, &request.with_timeout_ms(TIMEOUT_MS))?.responses[0].error_code)
}

pub fn create_partitions(node: &mut Node, name: &str, count: usize) -> Reply<()> {
    let topic = CreatePartitionsTopic::default()
        .with_name(topic_name(name))
        .with_count(count as i32)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![topic]);
    check(node.call(3, &request.with_timeout_ms(TIMEOUT_MS))?.results[0].error_code)
}

pub fn add_partition(node: &mut Node, name: &str) -> Reply<()> {
    let count = partition_count(node, name)?;
    create_partitions(node, name, count + 1)
}

pub fn partition_count(node: &mut Node, name: &str) -> Reply<usize> {
    Ok(list_topics(node)?[name].1)
}

pub fn configs(entries: &[(&str, &str)]) -> Configs {
    entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

pub fn alter_configs(node: &mut Node, name: &str, configs: &Configs) -> Reply<()> {
    let configs = configs.iter().map(|(key, value)| {
        AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(name))
        .with_configs(configs.collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    check(node.call(1, &request)?.responses[0].error_code)
}

/// The overrides of a topic.
pub fn describe_configs(node: &mut Node, name: &str) -> Reply<Configs> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(name))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let result = node.call(4, &request)?.results.remove(0);
    check(result.error_code)?;
    let set =
        result.configs.into_iter().filter(|config| config.config_source == DYNAMIC_TOPIC_CONFIG);
    Ok(set.map(|config| (config.name.to_string(), config.value.unwrap().to_string())).collect())
}

/// The id and partition count of each topic that is not internal.
pub fn list_topics(node: &mut Node) -> Reply<BTreeMap<String, (Uuid, usize)>> {
    let topics = node.call(12, &MetadataRequest::default().with_topics(None))?.topics;
    let topics = topics.into_iter().filter(|topic| !topic.is_internal);
    Ok(topics
        .map(|topic| (topic.name.unwrap().to_string(), (topic.topic_id, topic.partitions.len())))
        .collect())
}

pub fn move_partition(node: &mut Node, partition: TopicPartition, log_dir: &str) -> Reply<()> {
    let topic = AlterReplicaLogDirTopic::default()
        .with_name(topic_name(partition.topic))
        .with_partitions(vec![partition.index]);
    let directory = AlterReplicaLogDir::default().with_path(text(log_dir)).with_topics(vec![topic]);
    let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![directory]);
    check(node.call(2, &request)?.results[0].partitions[0].error_code)
}

/// Makes `leader` the only replica.
pub fn reassign(node: &mut Node, at: TopicPartition, replicas: &[i32]) -> Reply<()> {
    let partition = ReassignablePartition::default()
        .with_partition_index(at.index)
        .with_replicas(Some(replicas.iter().map(|id| (*id).into()).collect()));
    let topic = ReassignableTopic::default()
        .with_name(topic_name(at.topic))
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let response = node.call(0, &request)?;
    check(response.error_code)?;
    check(response.responses[0].partitions[0].error_code)
}
