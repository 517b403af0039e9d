//! DeleteRecords (21), versions 0-2. KIP-107, KIP-482.
//!
//! The new log start offset is durable before the response is sent; Kafka checkpoints it within a
//! minute.

use std::time::Duration;

use highwater_broker::DeleteRecordsError;
use highwater_broker::session::{LeaderError, RecordDeletion};
use highwater_types::{Offset, PartitionIndex};
use kafka_protocol::messages::delete_records_request::DeleteRecordsTopic;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};

use super::shared::duplicates;
use crate::request::{HandlerResult, RequestContext};
use crate::{ErrorCode, Outcome, codec};

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: DeleteRecordsRequest = request.decode()?;
    let RequestContext { version, session, .. } = request;
    duplicates::merge_topics(
        &mut body.topics,
        |topic| topic.name.clone(),
        |topic| &mut topic.partitions,
        |partition| partition.partition_index,
    );
    let deletions = body.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| RecordDeletion {
            topic: &topic.name,
            partition: PartitionIndex::new(partition.partition_index),
            before: Offset::new(partition.offset),
        })
    });
    let timeout = Duration::from_millis(u64::try_from(body.timeout_ms).unwrap_or(0));
    let step = session.delete_records(deletions, timeout);
    let mut topics = body.topics;
    // Kafka omits topics without partitions from the response.
    topics.retain(|topic| !topic.partitions.is_empty());
    Ok(Outcome::from_step(step, move |deleted| codec::encode(&response(topics, deleted), version)))
}

fn response(
    topics: Vec<DeleteRecordsTopic>,
    deleted: Vec<Result<Offset, LeaderError<DeleteRecordsError>>>,
) -> DeleteRecordsResponse {
    let mut results = deleted.into_iter().map(|result| result.map_err(code));
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(results.by_ref());
        let partitions =
            partitions.map(|(requested, result)| partition(requested.partition_index, result));
        DeleteRecordsTopicResult::default()
            .with_partitions(partitions.collect())
            .with_name(topic.name)
    });
    DeleteRecordsResponse::default().with_topics(topics.collect())
}

fn partition(index: i32, result: Result<Offset, ErrorCode>) -> DeleteRecordsPartitionResult {
    DeleteRecordsPartitionResult::default()
        .with_partition_index(index)
        .with_low_watermark(result.unwrap_or(Offset::NONE).get())
        .with_error_code(result.err().map_or(0, ErrorCode::number))
}

fn code(error: LeaderError<DeleteRecordsError>) -> ErrorCode {
    let error = match error {
        LeaderError::NotLeader => return ErrorCode::NotLeaderOrFollower,
        LeaderError::Denied(denied) => return denied.into(),
        LeaderError::Failed(error) => error,
    };
    match error {
        DeleteRecordsError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        DeleteRecordsError::InternalTopic => ErrorCode::InvalidTopicException,
        DeleteRecordsError::NotLeader => ErrorCode::NotLeaderOrFollower,
        DeleteRecordsError::Policy
        | DeleteRecordsError::ReadOnly
        | DeleteRecordsError::PendingSchedule
        | DeleteRecordsError::WaitingDeadLetter => ErrorCode::PolicyViolation,
        DeleteRecordsError::OutOfRange => ErrorCode::OffsetOutOfRange,
        DeleteRecordsError::Storage => ErrorCode::KafkaStorageError,
        DeleteRecordsError::TimedOut | DeleteRecordsError::Held => ErrorCode::RequestTimedOut,
    }
}
