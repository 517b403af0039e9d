//! Requests about the brokers of a cluster, their replicas, their feature levels (KIP-584) and the
//! metadata quorum.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_kafka::codec::{self, store_requests, topic_name};
use highwater_types::{BrokerId, PartitionIndex, Uuid};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, ApiVersionsRequest, DescribeClusterRequest,
    DescribeQuorumRequest, UnregisterBrokerRequest, UpdateFeaturesRequest,
};

use super::connection::api_versions_request;
use super::topics::CHANGE_TIMEOUT_MS;
use super::{BrokerAddress, Client, ClientError, Cluster, Route};

/// The first DescribeCluster version that lists fenced brokers.
const FENCED_BROKERS_FROM: i16 = 2;
const REASSIGN_VERSION: i16 = 0;
const UNREGISTER_VERSION: i16 = 0;

/// The first version with features.
const API_VERSIONS_VERSION: i16 = 3;
/// The first version whose only error is that of the response.
const UPDATE_VERSION: i16 = 2;

/// The first version with directory ids and endpoints.
const DESCRIBE_QUORUM_VERSION: i16 = 2;

/// A broker that is registered, but need not be running.
#[derive(Clone, Debug)]
pub struct RegisteredBroker {
    pub address: BrokerAddress,
    pub is_fenced: bool,
}

#[derive(Clone, Debug)]
pub struct Reassignment {
    pub topic: String,
    pub partition: PartitionIndex,
    pub replicas: Vec<BrokerId>,
}

/// The replicas of the metadata log.
#[derive(Debug)]
pub struct Quorum {
    pub leader: i32,
    pub leader_epoch: i32,
    pub high_watermark: i64,
    pub voters: Vec<QuorumReplica>,
    pub observers: Vec<QuorumReplica>,
}

/// What is unknown is -1, or the zero id.
#[derive(Debug)]
pub struct QuorumReplica {
    pub id: i32,
    pub directory_id: Uuid,
    pub log_end_offset: i64,
    pub fetched_ms: i64,
    pub caught_up_ms: i64,
    /// Each as `LISTENER://HOST:PORT`.
    pub endpoints: Vec<String>,
}

impl Cluster {
    /// The brokers by id. Kafka before 4.0 omits the fenced ones.
    pub async fn registered_brokers(&mut self) -> Result<Vec<RegisteredBroker>, ClientError> {
        self.on(Route::Any, async |client| {
            let version = client
                .connection
                .negotiate_version::<DescribeClusterRequest>(FENCED_BROKERS_FROM)?;
            let request = DescribeClusterRequest::default()
                .with_include_fenced_brokers(version >= FENCED_BROKERS_FROM);
            let response = client.connection.call(&request, version).await?;
            let message = response.error_message.as_deref();
            ClientError::check(response.error_code, message, || "the cluster".to_owned())?;
            let brokers = response.brokers.iter().map(|broker| RegisteredBroker {
                address: BrokerAddress {
                    id: broker.broker_id.0,
                    host: broker.host.to_string(),
                    port: broker.port,
                    rack: broker.rack.as_ref().map(ToString::to_string),
                },
                is_fenced: broker.is_fenced,
            });
            let mut brokers: Vec<_> = brokers.collect();
            brokers.sort_by_key(|broker| broker.address.id);
            Ok(brokers)
        })
        .await
    }

    pub async fn unregister_broker(&mut self, id: BrokerId) -> Result<(), ClientError> {
        let request = UnregisterBrokerRequest::default().with_broker_id(codec::broker(id));
        self.on(Route::Controller, async |client| {
            let response = client.connection.call(&request, UNREGISTER_VERSION).await?;
            let message = response.error_message.as_deref();
            ClientError::check(response.error_code, message, || format!("broker {id}"))
        })
        .await
    }

    /// Starts reassignments, and returns the first error. The other partitions may still move.
    pub async fn reassign(&mut self, all: &[Reassignment]) -> Result<(), ClientError> {
        let partition = |reassignment: &Reassignment| {
            ReassignablePartition::default()
                .with_partition_index(reassignment.partition.get())
                .with_replicas(Some(codec::brokers(&reassignment.replicas)))
        };
        let topics = all.chunk_by(|a, b| a.topic == b.topic).map(|run| {
            ReassignableTopic::default()
                .with_name(topic_name(&run[0].topic))
                .with_partitions(run.iter().map(partition).collect())
        });
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(CHANGE_TIMEOUT_MS)
            .with_topics(topics.collect());
        self.on(Route::Controller, async |client| {
            let response = client.connection.call(&request, REASSIGN_VERSION).await?;
            let message = response.error_message.as_deref();
            ClientError::check(response.error_code, message, || "the reassignment".to_owned())?;
            for topic in &response.responses {
                for result in &topic.partitions {
                    let name = || format!("{}-{}", topic.name.as_str(), result.partition_index);
                    ClientError::check(result.error_code, result.error_message.as_deref(), name)?;
                }
            }
            Ok(())
        })
        .await
    }

    /// Returns `None` if the broker reports no level of this feature.
    pub async fn feature_level(
        &mut self,
        route: Route<'_>,
        name: &str,
    ) -> Result<Option<i16>, ClientError> {
        self.on(route, async |client| {
            let response =
                client.connection.call(&api_versions_request(), API_VERSIONS_VERSION).await?;
            let feature = response.finalized_features.iter().find(|feature| *feature.name == *name);
            Ok(feature.map(|feature| feature.max_version_level))
        })
        .await
    }

    pub async fn raise_feature(&mut self, name: &str, level: i16) -> Result<(), ClientError> {
        let update = FeatureUpdateKey::default()
            .with_feature(codec::text(name))
            .with_max_version_level(level);
        let request = UpdateFeaturesRequest::default()
            .with_timeout_ms(CHANGE_TIMEOUT_MS)
            .with_feature_updates(vec![update]);
        self.on(Route::Controller, async |client| {
            let response = client.connection.call(&request, UPDATE_VERSION).await?;
            let message = response.error_message.as_deref();
            ClientError::check(response.error_code, message, || name.to_owned())
        })
        .await
    }

    pub async fn describe_quorum(&mut self) -> Result<Quorum, ClientError> {
        self.on(Route::Any, async |client| {
            let version = client
                .connection
                .negotiate_version::<DescribeQuorumRequest>(DESCRIBE_QUORUM_VERSION)?;
            let topic =
                TopicData::default().with_topic_name(codec::topic_name("__cluster_metadata"));
            let topics = vec![topic.with_partitions(vec![PartitionData::default()])];
            let request = DescribeQuorumRequest::default().with_topics(topics);
            let response = client.connection.call(&request, version).await?;
            let subject = || "the metadata log".to_owned();
            ClientError::check(response.error_code, None, subject)?;
            let found = response.topics.first().and_then(|topic| topic.partitions.first());
            let log = found
                .ok_or_else(|| client.connection.malformed("the response has no partition"))?;
            ClientError::check(log.error_code, None, subject)?;
            let replica = |state: &ReplicaState| {
                let nodes = response.nodes.iter().filter(|node| node.node_id == state.replica_id);
                let listeners = nodes.flat_map(|node| &node.listeners);
                QuorumReplica {
                    id: state.replica_id.0,
                    directory_id: codec::id_from_wire(state.replica_directory_id),
                    log_end_offset: state.log_end_offset,
                    fetched_ms: state.last_fetch_timestamp,
                    caught_up_ms: state.last_caught_up_timestamp,
                    endpoints: listeners
                        .map(|listener| {
                            format!("{}://{}:{}", listener.name, listener.host, listener.port)
                        })
                        .collect(),
                }
            };
            Ok(Quorum {
                leader: log.leader_id.0,
                leader_epoch: log.leader_epoch,
                high_watermark: log.high_watermark,
                voters: log.current_voters.iter().map(replica).collect(),
                observers: log.observers.iter().map(replica).collect(),
            })
        })
        .await
    }
}

impl Client {
    /// The broker's PUT, GET, LIST and DELETE requests to its cluster's store, if it tells them.
    pub async fn store_requests_per_hour(&mut self) -> Result<Option<[u64; 4]>, ClientError> {
        let request = DescribeClusterRequest::default()
            .with_unknown_tagged_field(store_requests::TAG, Bytes::new());
        let response = self.connection.call(&request, 0).await?;
        let field = response.unknown_tagged_fields.get(&store_requests::TAG);
        Ok(field.and_then(|field| store_requests::decode(field)))
    }

    /// The oldest and newest version of each API key that the broker supports.
    pub async fn api_versions(&mut self) -> Result<BTreeMap<i16, (i16, i16)>, ClientError> {
        let response = self.connection.call(&ApiVersionsRequest::default(), 0).await?;
        ClientError::check(response.error_code, None, || "ApiVersions request".to_owned())?;
        let apis = response.api_keys.iter();
        Ok(apis.map(|api| (api.api_key, (api.min_version, api.max_version))).collect())
    }
}
