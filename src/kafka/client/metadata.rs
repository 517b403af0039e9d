//! Metadata requests: the brokers, topics and partitions of a cluster.

use std::collections::HashMap;

use highwater_kafka::ErrorCode;
use highwater_kafka::codec::{self, topic_name};
use highwater_types::{LeaderEpoch, PartitionIndex, Uuid};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};

use super::{Backoff, Client, ClientError};

const METADATA_VERSION: i16 = 12;
const RELIABLE_EPOCHS_FROM: i16 = 9;

/// A broker returns the same error for a topic that it is creating and for one that it will not
/// create. This many requests, over about a second, distinguish the two.
const UNKNOWN_RESPONSES_MAX: u32 = 7;

/// The number of requests while a new topic has no leader, over about ten seconds.
const LEADERLESS_RESPONSES_MAX: u32 = 15;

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AutoCreate {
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
        describe(self.request_metadata(topics, AutoCreate::Refused).await?)
    }

    /// Describes a topic, and lets the broker create it if `auto.create.topics.enable` allows.
    pub(crate) async fn auto_create_topic(
        &mut self,
        topic: &str,
    ) -> Result<ClusterDescription, ClientError> {
        let mut backoff = Backoff::default();
        let mut responses = 0;
        loop {
            let described = self
                .request_metadata(Topics::Named(&[topic]), AutoCreate::Allowed)
                .await
                .and_then(describe);
            responses += 1;
            let responses_max = match described.as_ref().err().and_then(ClientError::code) {
                Some(ErrorCode::UnknownTopicOrPartition) => UNKNOWN_RESPONSES_MAX,
                Some(ErrorCode::LeaderNotAvailable) => LEADERLESS_RESPONSES_MAX,
                _ => 0,
            };
            if responses >= responses_max {
                return described;
            }
            backoff.wait().await;
        }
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
