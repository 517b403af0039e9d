//! AlterPartitionReassignments (45), versions 0-1. KIP-455, KIP-860.
//!
//! On a single node, the only valid target is the current assignment. It is accepted, as in Kafka,
//! because `kafka-reassign-partitions.sh` sends it before moving partitions between log
//! directories. The error messages are Kafka's
//! (`ReplicationControlManager.alterPartitionReassignment`).
//!
//! Deviations in a cluster: the replicas are replaced at once, so there is nothing to cancel, and
//! the leader moves to the first live replica without an election.

use highwater_broker::session::{
    Denied, FactorChange, MetadataView, Reassignment, ReassignmentError, Session, TopicRef,
};
use highwater_security::acl::Operation;
use highwater_types::PartitionIndex;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};

use super::shared::{denials, duplicates};
use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;
use crate::{ErrorCode, codec};

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: AlterPartitionReassignmentsRequest = request.decode()?;
    duplicates::merge_topics(
        &mut body.topics,
        |topic| topic.name.clone(),
        |topic| &mut topic.partitions,
        |partition| partition.partition_index,
    );
    Ok(blocking::change(request, move |session| respond(session, &body)))
}

fn respond(
    session: &Session,
    body: &AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let results = match session.leaders_can_move() {
        true => reassign_in_cluster(session, body),
        false => validate_on_single_node(session, body),
    };
    if body.topics.is_empty() && results.is_ok() {
        // Kafka returns a response with default values without further checks.
        return AlterPartitionReassignmentsResponse::default();
    }
    let denied = results.as_ref().err().copied();
    let mut results = results.into_iter().flatten();
    let topic = |topic: &ReassignableTopic| {
        let partitions = topic.partitions.iter().map(|requested| {
            let rejection = match denied {
                Some(denied) => Some((denied.into(), None)),
                None => results.next().expect("one result per partition").err(),
            };
            partition(requested.partition_index, rejection)
        });
        ReassignableTopicResponse::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    };
    AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(body.allow_replication_factor_change)
        .with_error_code(denied.map_or(0, denials::code))
        .with_error_message(denied.and_then(denials::message))
        .with_responses(body.topics.iter().map(topic).collect())
}

type Rejection = (ErrorCode, Option<String>);

/// The result of each partition, in request order.
type Results = Result<Vec<Result<(), Rejection>>, Denied>;

fn partition(index: i32, rejection: Option<Rejection>) -> ReassignablePartitionResponse {
    let (code, message) = rejection.unwrap_or((ErrorCode::None, None));
    ReassignablePartitionResponse::default()
        .with_partition_index(index)
        .with_error_code(code.number())
        .with_error_message(codec::optional_text(message.as_deref()))
}

fn requested(
    body: &AlterPartitionReassignmentsRequest,
) -> impl Iterator<Item = (&str, &ReassignablePartition)> {
    body.topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.name.as_str(), partition)))
}

fn reassign_in_cluster(session: &Session, body: &AlterPartitionReassignmentsRequest) -> Results {
    let reassignments = requested(body).map(|(topic, partition)| Reassignment {
        topic,
        partition: PartitionIndex::new(partition.partition_index),
        replicas: partition.replicas.as_deref().map(codec::brokers_from_wire),
    });
    let factor_change = match body.allow_replication_factor_change {
        true => FactorChange::Allowed,
        false => FactorChange::Refused,
    };
    let results = session.reassign_partitions(reassignments, factor_change)?.into_iter();
    let results = results.zip(requested(body)).map(|(result, (topic, partition))| {
        result.map_err(|error| {
            rejection(&error, codec::truncate_topic_name(topic), partition.partition_index)
        })
    });
    Ok(results.collect())
}

fn rejection(error: &ReassignmentError, topic: &str, index: i32) -> Rejection {
    let (code, message) = match error {
        ReassignmentError::UnknownTopic => {
            (ErrorCode::UnknownTopicOrPartition, format!("Unable to find a topic named {topic}."))
        }
        ReassignmentError::UnknownPartition => (
            ErrorCode::UnknownTopicOrPartition,
            format!("Unable to find partition {topic}:{index}."),
        ),
        ReassignmentError::NothingToCancel => return (ErrorCode::NoReassignmentInProgress, None),
        ReassignmentError::Assignment(error) => {
            (ErrorCode::InvalidReplicaAssignment, error.to_string())
        }
        ReassignmentError::FactorChanged { from, to } => (
            ErrorCode::InvalidReplicationFactor,
            format!("The replication factor is changed from {from} to {to}"),
        ),
        ReassignmentError::TooManyRecords => (
            ErrorCode::PolicyViolation,
            "Unable to perform excessively large batch operation.".to_owned(),
        ),
        ReassignmentError::Storage(error) => {
            (ErrorCode::KafkaStorageError, format!("The change was not applied: {error}"))
        }
    };
    (code, Some(message))
}

fn validate_on_single_node(
    session: &Session,
    body: &AlterPartitionReassignmentsRequest,
) -> Results {
    let metadata = session.cluster_metadata(Operation::Alter)?;
    Ok(requested(body)
        .map(|(topic, partition)| validate(session, &metadata, topic, partition))
        .collect())
}

fn validate(
    session: &Session,
    metadata: &MetadataView,
    topic: &str,
    requested: &ReassignablePartition,
) -> Result<(), Rejection> {
    let index = requested.partition_index;
    let state = metadata.partition_for_describe(TopicRef::Name(topic), PartitionIndex::new(index));
    let Some(state) = state else {
        let topic = codec::truncate_topic_name(topic);
        let message =
            format!("Unable to find a topic named {topic}, or a partition {index} of it.");
        return Err((ErrorCode::UnknownTopicOrPartition, Some(message)));
    };
    let Some(replicas) = &requested.replicas else {
        return Err((ErrorCode::NoReassignmentInProgress, None));
    };
    let node = session.node_id().get();
    if let Some(other) = replicas.iter().find(|id| id.0 != node) {
        let message = format!(
            "The manual partition assignment includes broker {}, but no such broker is registered.",
            other.0
        );
        return Err((ErrorCode::InvalidReplicaAssignment, Some(message)));
    }
    if codec::brokers_from_wire(replicas) == state.replicas {
        return Ok(());
    }
    let message = match replicas.len() {
        0 => "The manual partition assignment includes an empty replica list.".to_owned(),
        _ => format!("The manual partition assignment includes the broker {node} more than once."),
    };
    Err((ErrorCode::InvalidReplicaAssignment, Some(message)))
}
