//! CreatePartitions (37), versions 0-3. KIP-195, KIP-482, KIP-599.
//!
//! Results are in request order, followed by schedule topics with pending ids, and by throttled and
//! denied topics; Kafka puts failures first.

use highwater_broker::session::{GrowthError, TopicChanges, TopicGrowth};
use highwater_broker::topics::{CreatePartitions, CreatePartitionsError, Mode, NewPartitions};
use highwater_metadata::ChangeError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use super::shared::changes::{THROTTLED, over_quota};
use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;
use crate::{ErrorCode, codec};

/// The first version with THROTTLING_QUOTA_EXCEEDED.
const THROTTLED_FROM: i16 = 3;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: CreatePartitionsRequest = request.decode()?;
    let version = request.version;
    let command = CreatePartitions {
        mode: if body.validate_only { Mode::ValidateOnly } else { Mode::Apply },
        topics: body.topics.iter().map(growth).collect(),
    };
    Ok(blocking::change(request, move |session| {
        let TopicChanges { outcomes, throttled, denied } =
            session.create_partitions(command, over_quota(version, THROTTLED_FROM));
        let results = outcomes
            .into_iter()
            .map(result)
            .chain(throttled.iter().map(|name| with_code(name, THROTTLED)))
            .chain(denied.iter().map(|name| with_code(name, ErrorCode::TopicAuthorizationFailed)))
            .collect();
        CreatePartitionsResponse::default().with_results(results)
    }))
}

fn growth(topic: &CreatePartitionsTopic) -> NewPartitions {
    let assignments = topic.assignments.as_ref().map(|all| {
        all.iter().map(|assignment| codec::brokers_from_wire(&assignment.broker_ids)).collect()
    });
    NewPartitions { name: topic.name.to_string(), count: topic.count, assignments }
}

fn with_code(name: &str, code: ErrorCode) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult::default()
        .with_name(codec::topic_name(name))
        .with_error_code(code.number())
        .with_error_message(None)
}

fn result(outcome: TopicGrowth) -> CreatePartitionsTopicResult {
    let Err(error) = outcome.result else { return with_code(&outcome.name, ErrorCode::None) };
    let result = with_code(&outcome.name, code(&error));
    match error {
        // Kafka sends no error message in this case.
        GrowthError::Change(ChangeError::Failed(CreatePartitionsError::UnknownTopic)) => result,
        _ => result.with_error_message(Some(codec::text(&error.to_string()))),
    }
}

fn code(error: &GrowthError) -> ErrorCode {
    let error = match error {
        GrowthError::Change(ChangeError::OverLimit(_) | ChangeError::ReadOnly(_))
        | GrowthError::PendingScheduleIds => {
            return ErrorCode::PolicyViolation;
        }
        GrowthError::ScheduleUnavailable => return ErrorCode::KafkaStorageError,
        GrowthError::Change(ChangeError::Failed(error)) => error,
    };
    match error {
        CreatePartitionsError::Duplicate => ErrorCode::InvalidRequest,
        CreatePartitionsError::UnknownTopic => ErrorCode::UnknownTopicOrPartition,
        CreatePartitionsError::SameCount(_) | CreatePartitionsError::FewerPartitions { .. } => {
            ErrorCode::InvalidPartitions
        }
        CreatePartitionsError::AssignmentCount { .. } | CreatePartitionsError::Assignment(_) => {
            ErrorCode::InvalidReplicaAssignment
        }
        CreatePartitionsError::TooManyPartitions => ErrorCode::PolicyViolation,
        CreatePartitionsError::Storage(_) => ErrorCode::KafkaStorageError,
    }
}
