//! DescribeQuorum (55), versions 0-2. KIP-595, KIP-836, KIP-853.
//!
//! This node is the leader and only voter of the metadata log, and there are no observers. A
//! cluster has no quorum, and shows its controller in that role.

use highwater_broker::session::{QuorumDescription, Session};
use kafka_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use kafka_protocol::messages::{
    DescribeQuorumRequest, DescribeQuorumResponse, describe_quorum_request,
};
use kafka_protocol::protocol::StrBytes;

use super::shared::denials;
use crate::request::{HandlerResult, RequestContext};
use crate::{ErrorCode, codec};

const METADATA_TOPIC: &str = "__cluster_metadata";

/// The first version with directory ids and listeners.
const DIRECTORIES_FROM: i16 = 2;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: DescribeQuorumRequest = request.decode()?;
    let response = match request.session.describe_quorum() {
        Ok(quorum) if is_for_metadata_log(&body) => {
            describe(&request.session, &quorum, request.version)
        }
        Ok(_) => {
            DescribeQuorumResponse::default().with_topics(body.topics.iter().map(unknown).collect())
        }
        Err(denied) => DescribeQuorumResponse::default()
            .with_error_code(denials::code(denied))
            .with_error_message(denials::message(denied)),
    };
    Ok(codec::respond(&response, request.version))
}

/// As in Kafka, a request that names anything else as well fails as a whole.
fn is_for_metadata_log(body: &DescribeQuorumRequest) -> bool {
    let [topic] = &body.topics[..] else { return false };
    let [partition] = &topic.partitions[..] else { return false };
    topic.topic_name.as_str() == METADATA_TOPIC && partition.partition_index == 0
}

fn describe(session: &Session, quorum: &QuorumDescription, version: i16) -> DescribeQuorumResponse {
    let leader = codec::broker(quorum.leader.id);
    let now = session.clock().wall().get();
    let mut response = DescribeQuorumResponse::default();
    let mut voter = ReplicaState::default()
        .with_replica_id(leader)
        .with_log_end_offset(quorum.high_watermark.get())
        .with_last_fetch_timestamp(now)
        .with_last_caught_up_timestamp(now);
    if version >= DIRECTORIES_FROM {
        voter.replica_directory_id = codec::id_to_wire(quorum.leader.directory);
        response.nodes.push(node(quorum));
    }
    let partition = PartitionData::default()
        .with_leader_id(leader)
        .with_leader_epoch(quorum.leader_epoch.get())
        .with_high_watermark(quorum.high_watermark.get())
        .with_current_voters(vec![voter]);
    let topic = TopicData::default().with_topic_name(codec::topic_name(METADATA_TOPIC));
    response.with_topics(vec![topic.with_partitions(vec![partition])])
}

fn node(quorum: &QuorumDescription) -> Node {
    let listeners = quorum.listeners.iter().map(|(name, host, port)| {
        Listener::default()
            .with_name(codec::text(name))
            .with_host(codec::text(host))
            .with_port(*port)
    });
    Node::default()
        .with_node_id(codec::broker(quorum.leader.id))
        .with_listeners(listeners.collect())
}

fn unknown(topic: &describe_quorum_request::TopicData) -> TopicData {
    let code = ErrorCode::UnknownTopicOrPartition;
    let partitions = topic.partitions.iter().map(|partition| {
        PartitionData::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(code.number())
            .with_error_message(Some(StrBytes::from_static_str(code.text())))
    });
    TopicData::default()
        .with_topic_name(topic.topic_name.clone())
        .with_partitions(partitions.collect())
}
