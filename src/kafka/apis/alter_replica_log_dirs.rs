//! AlterReplicaLogDirs (34), versions 1-2. KIP-113, KIP-482, KIP-858.
//!
//! The response is sent once the moves have started. A partition that does not exist yet gets the
//! usual error, but its destination is remembered and used if the partition is created. A
//! cluster refuses every move with POLICY_VIOLATION.

use std::collections::BTreeMap;

use highwater_broker::MoveRequestError;
use highwater_broker::session::Session;
use highwater_observe::warn;
use highwater_types::{PartitionIndex, TopicName};
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};

use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;
use crate::{ErrorCode, codec};

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: AlterReplicaLogDirsRequest = request.decode()?;
    Ok(blocking::change(request, move |session| respond(session, &body)))
}

fn respond(session: &Session, body: &AlterReplicaLogDirsRequest) -> AlterReplicaLogDirsResponse {
    let mut topics: BTreeMap<&str, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for ((topic, index), path) in destinations(body) {
        let code = move_one(session, topic, index, path);
        let result = AlterReplicaLogDirPartitionResult::default()
            .with_partition_index(index)
            .with_error_code(code.number());
        topics.entry(topic).or_default().push(result);
    }
    let results = topics.into_iter().map(|(name, partitions)| {
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(codec::topic_name(name))
            .with_partitions(partitions)
    });
    AlterReplicaLogDirsResponse::default().with_results(results.collect())
}

/// If a partition is listed more than once, the last destination wins, as in Kafka.
fn destinations(body: &AlterReplicaLogDirsRequest) -> BTreeMap<(&str, i32), &str> {
    let mut destinations = BTreeMap::new();
    for dir in &body.dirs {
        for topic in &dir.topics {
            for &index in &topic.partitions {
                destinations.insert((topic.name.as_str(), index), dir.path.as_str());
            }
        }
    }
    destinations
}

fn move_one(session: &Session, topic: &str, index: i32, path: &str) -> ErrorCode {
    let error = match session.move_partition(topic, PartitionIndex::new(index), path) {
        Ok(Ok(())) => return ErrorCode::None,
        Ok(Err(error)) => error,
        Err(denied) => return denied.into(),
    };
    // An invalid topic name may be of any length, and is only reported to the client.
    if TopicName::new(topic).is_ok() {
        warn!(
            partition = %format_args!("{topic}-{index}"),
            log_dir = codec::truncate_topic_name(path),
            %error,
            "rejected a request to move the partition to another log directory"
        );
    }
    if session.disk_is_cache() { ErrorCode::PolicyViolation } else { code(&error) }
}

fn code(error: &MoveRequestError) -> ErrorCode {
    match error {
        MoveRequestError::NameTooLong => ErrorCode::InvalidTopicException,
        MoveRequestError::NoSuchDirectory => ErrorCode::LogDirNotFound,
        MoveRequestError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        MoveRequestError::Offline | MoveRequestError::Failed(_) => ErrorCode::KafkaStorageError,
    }
}
