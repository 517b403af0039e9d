//! The DescribeQuorum request.

use highwater_kafka::codec;
use highwater_types::Uuid;
use kafka_protocol::messages::DescribeQuorumRequest;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;

use super::{ClientError, Cluster, Route};

/// The first version with directory ids and endpoints.
const VERSION: i16 = 2;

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
    pub async fn describe_quorum(&mut self) -> Result<Quorum, ClientError> {
        self.on(Route::Any, async |client| {
            let version = client.connection.negotiate_version::<DescribeQuorumRequest>(VERSION)?;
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
