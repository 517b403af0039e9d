//! Requests that describe, create, extend, trim and delete topics.

use std::collections::HashMap;
use std::time::Duration;

use highwater_kafka::codec::{self, topic_name};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    MetadataRequest, MetadataResponse,
};

use super::retry::Deadline;
use super::{Client, ClientError};

/// How long to wait for the leaders of a new topic.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(10);

const METADATA_VERSION: i16 = 12;
const RELIABLE_EPOCHS_FROM: i16 = 9;
const CREATE_TOPICS_VERSION: i16 = 7;
const DELETE_TOPICS_VERSION: i16 = 6;
/// The first DeleteTopics version that identifies a topic by name or id in a struct.
const DELETE_BY_STATE_FROM: i16 = 6;

const CREATE_PARTITIONS_VERSION: i16 = 3;
const DELETE_RECORDS_VERSION: i16 = 2;

/// The timeout that the broker is given to change a topic.
pub(super) const CHANGE_TIMEOUT_MS: i32 = 30_000;

/// Which topics to describe.
#[derive(Clone, Copy, Debug)]
pub enum Topics<'a> {
    All,
    /// No topics, only the brokers.
    None,
    Named(&'a [&'a str]),
}

/// The cluster metadata reported by one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The cluster id, if the broker reports one.
    pub cluster_id: Option<String>,
    /// The node id of the controller, or -1 if unknown.
    pub controller: i32,
    pub brokers: Vec<BrokerAddress>,
    pub topics: Vec<TopicDescription>,
}

impl ClusterDescription {
    /// The partitions of all described topics.
    pub fn partitions(&self) -> impl Iterator<Item = &PartitionDescription> {
        self.topics.iter().flat_map(|topic| &topic.partitions)
    }

    /// The indexes of those partitions.
    pub fn indexes(&self) -> Vec<PartitionIndex> {
        self.partitions().map(|partition| PartitionIndex::new(partition.index)).collect()
    }
}

/// The advertised endpoint of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerAddress {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    pub name: String,
    /// The topic id; zero if the broker does not report topic ids.
    pub id: Uuid,
    pub internal: bool,
    /// The partitions, sorted by index.
    pub partitions: Vec<PartitionDescription>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDescription {
    pub index: i32,
    /// The node id of the leader, or -1 if there is none.
    pub leader: i32,
    pub leader_epoch: i32,
    /// The node ids of the replicas.
    pub replicas: Vec<i32>,
    /// The node ids of the in-sync replicas.
    pub isr: Vec<i32>,
}

#[derive(Clone, Debug)]
pub struct NewTopic<'a> {
    pub name: &'a str,
    /// `None` for the broker's default.
    pub partitions: Option<i32>,
    /// `None` for the broker's default.
    pub replication_factor: Option<i16>,
    /// Topic configs that override the defaults.
    pub configs: &'a [(String, String)],
    /// Whether to validate the request without creating the topic.
    pub validate_only: bool,
}

/// Whether a metadata request may create the topics that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AutoCreate {
    Allowed,
    Refused,
}

impl Client {
    /// Describes the cluster and the requested topics, without creating any. A topic that does not
    /// exist is an error.
    pub async fn describe(
        &mut self,
        topics: Topics<'_>,
    ) -> Result<ClusterDescription, ClientError> {
        self.metadata(topics, AutoCreate::Refused).await
    }

    pub(super) async fn metadata(
        &mut self,
        topics: Topics<'_>,
        auto_create: AutoCreate,
    ) -> Result<ClusterDescription, ClientError> {
        describe(self.request_metadata(topics, auto_create).await?)
    }

    /// Returns a result for each name, without creating any topic.
    pub async fn describe_each(
        &mut self,
        names: &[&str],
    ) -> Result<Vec<Result<TopicDescription, ClientError>>, ClientError> {
        let response = self.request_metadata(Topics::Named(names), AutoCreate::Refused).await?;
        let topics = response.topics.iter();
        let by_name: HashMap<&str, _> =
            topics.filter_map(|topic| Some((topic.name.as_ref()?.as_str(), topic))).collect();
        let results = names.iter().map(|name| match by_name.get(name) {
            Some(topic) => describe_topic(topic),
            None => Err(self.connection.malformed("the response lacks a topic")),
        });
        Ok(results.collect())
    }

    /// The epoch to send as the current one. Before Kafka 2.4, that of the metadata can be stale
    /// during a reassignment (`MetadataResponse.hasReliableLeaderEpochs`).
    pub(super) fn current_epoch(&self, listed: LeaderEpoch) -> i32 {
        match self.connection.negotiate_version::<MetadataRequest>(METADATA_VERSION) {
            Ok(RELIABLE_EPOCHS_FROM..) => listed.get(),
            _ => LeaderEpoch::NONE.get(),
        }
    }

    async fn request_metadata(
        &mut self,
        topics: Topics<'_>,
        auto_create: AutoCreate,
    ) -> Result<MetadataResponse, ClientError> {
        let named = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let topics = match topics {
            Topics::All => None,
            Topics::None => Some(Vec::new()),
            Topics::Named(names) => Some(names.iter().map(named).collect()),
        };
        let request = MetadataRequest::default()
            .with_topics(topics)
            .with_allow_auto_topic_creation(auto_create == AutoCreate::Allowed);
        self.connection.call(&request, METADATA_VERSION).await
    }

    /// Creates a topic and waits, for a bounded time, until this broker knows a leader for each of
    /// its partitions.
    pub async fn create_topic(&mut self, topic: &NewTopic<'_>) -> Result<(), ClientError> {
        self.send_create_topic(topic, &[]).await?;
        if topic.validate_only {
            return Ok(());
        }
        let mut deadline = Deadline::after(ELECTION_WAIT_MAX);
        while !self.has_leaders(topic.name).await? && deadline.wait_for_retry().await {}
        Ok(())
    }

    async fn has_leaders(&mut self, topic: &str) -> Result<bool, ClientError> {
        match self.describe(Topics::Named(&[topic])).await {
            Ok(cluster) => Ok(cluster.partitions().all(|partition| partition.leader >= 0)),
            // This broker's metadata does not include the topic yet.
            Err(ClientError::Broker { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// `replicas` has the node ids for each partition, or is empty.
    pub(super) async fn send_create_topic(
        &mut self,
        topic: &NewTopic<'_>,
        replicas: &[Vec<i32>],
    ) -> Result<(), ClientError> {
        let assignments = (0..).zip(replicas).map(|(index, nodes)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(nodes.iter().map(|node| (*node).into()).collect())
        });
        let configs = topic.configs.iter().map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(codec::text(key))
                .with_value(Some(codec::text(value)))
        });
        let new = CreatableTopic::default()
            .with_name(topic_name(topic.name))
            .with_num_partitions(topic.partitions.unwrap_or(-1))
            .with_replication_factor(topic.replication_factor.unwrap_or(-1))
            .with_assignments(assignments.collect())
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![new])
            .with_timeout_ms(CHANGE_TIMEOUT_MS)
            .with_validate_only(topic.validate_only);
        let response = self.connection.call(&request, CREATE_TOPICS_VERSION).await?;
        let result = self.connection.require(response.topics.first(), "topic")?;
        let message = result.error_message.as_deref();
        ClientError::check(result.error_code, message, || format!("topic {}", topic.name))
    }

    /// Deletes a topic with all its records.
    pub async fn delete_topic(&mut self, name: &str) -> Result<(), ClientError> {
        let mut request = DeleteTopicsRequest::default().with_timeout_ms(CHANGE_TIMEOUT_MS);
        let version =
            self.connection.negotiate_version::<DeleteTopicsRequest>(DELETE_TOPICS_VERSION)?;
        if version >= DELETE_BY_STATE_FROM {
            request.topics = vec![DeleteTopicState::default().with_name(Some(topic_name(name)))];
        } else {
            request.topic_names = vec![topic_name(name)];
        }
        let response = self.connection.call(&request, version).await?;
        let result = self.connection.require(response.responses.first(), "topic")?;
        let message = result.error_message.as_deref();
        ClientError::check(result.error_code, message, || format!("topic {name}"))
    }
}

fn describe(response: MetadataResponse) -> Result<ClusterDescription, ClientError> {
    let brokers = response.brokers.iter().map(|broker| BrokerAddress {
        id: broker.node_id.0,
        host: broker.host.to_string(),
        port: broker.port,
        rack: broker.rack.as_ref().map(ToString::to_string),
    });
    Ok(ClusterDescription {
        cluster_id: response.cluster_id.as_ref().map(ToString::to_string),
        controller: response.controller_id.0,
        brokers: brokers.collect(),
        topics: response.topics.iter().map(describe_topic).collect::<Result<_, _>>()?,
    })
}

fn describe_topic(topic: &MetadataResponseTopic) -> Result<TopicDescription, ClientError> {
    let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
    ClientError::check(topic.error_code, None, || format!("topic {name}"))?;
    let mut partitions: Vec<_> = topic.partitions.iter().map(describe_partition).collect();
    partitions.sort_by_key(|partition| partition.index);
    let id = codec::id_from_wire(topic.topic_id);
    Ok(TopicDescription { name, id, internal: topic.is_internal, partitions })
}

fn describe_partition(partition: &MetadataResponsePartition) -> PartitionDescription {
    PartitionDescription {
        index: partition.partition_index,
        leader: partition.leader_id.0,
        leader_epoch: partition.leader_epoch,
        replicas: partition.replica_nodes.iter().map(|node| node.0).collect(),
        isr: partition.isr_nodes.iter().map(|node| node.0).collect(),
    }
}

impl Client {
    pub(super) async fn create_partitions(
        &mut self,
        topic: &str,
        total: i32,
    ) -> Result<(), ClientError> {
        let grown = CreatePartitionsTopic::default()
            .with_name(topic_name(topic))
            .with_count(total)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![grown])
            .with_timeout_ms(CHANGE_TIMEOUT_MS);
        let response = self.connection.call(&request, CREATE_PARTITIONS_VERSION).await?;
        let result = self.connection.require(response.results.first(), "topic")?;
        let message = result.error_message.as_deref();
        ClientError::check(result.error_code, message, || format!("topic {topic}"))
    }

    /// Returns the new log start offset of each partition.
    pub(super) async fn delete_records(
        &mut self,
        topic: &str,
        below: &[(PartitionIndex, Offset)],
    ) -> Result<Vec<(PartitionIndex, Result<Offset, ClientError>)>, ClientError> {
        let partitions = below.iter().map(|(partition, offset)| {
            DeleteRecordsPartition::default()
                .with_partition_index(partition.get())
                .with_offset(offset.get())
        });
        let trimmed = DeleteRecordsTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.collect());
        let request = DeleteRecordsRequest::default()
            .with_topics(vec![trimmed])
            .with_timeout_ms(CHANGE_TIMEOUT_MS);
        let response = self.connection.call(&request, DELETE_RECORDS_VERSION).await?;
        let results = response.topics.iter().flat_map(|topic| &topic.partitions).map(|result| {
            let partition = PartitionIndex::new(result.partition_index);
            let checked =
                ClientError::check(result.error_code, None, || format!("{topic}-{partition}"));
            (partition, checked.map(|()| Offset::new(result.low_watermark)))
        });
        Ok(results.collect())
    }
}
