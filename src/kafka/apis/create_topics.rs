//! CreateTopics (19), versions 2-7. KIP-4, KIP-195, KIP-464, KIP-482, KIP-525, KIP-599.
//!
//! Results are in request order; Kafka puts duplicate names last. Throttled and denied topics
//! come last.

use highwater_broker::session::{Session, TopicChanges};
use highwater_broker::topics::{
    Assignment, CreateTopicError, CreateTopicOutcome, CreateTopics, CreatedTopic, Mode, TopicSpec,
};
use highwater_config::DescribedConfig;
use highwater_metadata::ChangeError;
use highwater_types::PartitionIndex;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};

use super::shared::changes::{THROTTLED, over_quota};
use crate::request::{HandlerResult, RequestContext};
use crate::responses::{blocking, oversized};
use crate::{Disconnect, ErrorCode, Response, codec};

/// The size of a topic in the response, including its configs.
const TOPIC_BYTES: usize = 2 * 1024;

/// The first version with compact lengths and tagged fields.
const FLEXIBLE_FROM: i16 = 5;

/// The first version with THROTTLING_QUOTA_EXCEEDED.
const THROTTLED_FROM: i16 = 6;

const DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: CreateTopicsRequest = request.decode()?;
    let RequestContext { version, session, .. } = request;
    // Older versions return no configs, so their response is no larger than the request.
    let bytes = if version >= FLEXIBLE_FROM { body.topics.len() * TOPIC_BYTES } else { 0 };
    if oversized::too_large(&session, "CreateTopics", bytes) {
        let rejected = |number: usize, _| {
            failed(&body.topics[number].name, oversized::CODE, oversized::MESSAGE)
        };
        return Ok(codec::encode_list(version, FLEXIBLE_FROM, body.topics.len(), rejected).into());
    }
    let command = CreateTopics {
        mode: if body.validate_only { Mode::ValidateOnly } else { Mode::Apply },
        topics: body.topics.iter().map(spec).collect(),
    };
    Ok(blocking::serial(session, bytes, move |session| respond(session, command, version)))
}

fn spec(topic: &CreatableTopic) -> TopicSpec {
    let assignments = topic.assignments.iter().map(|assignment| Assignment {
        partition: PartitionIndex::new(assignment.partition_index),
        replicas: codec::brokers_from_wire(&assignment.broker_ids),
    });
    let configs = topic.configs.iter().map(|config| {
        (config.name.to_string(), config.value.as_ref().map(|value| value.to_string()))
    });
    TopicSpec {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: configs.collect(),
    }
}

/// Each result includes the topic's configs. For ten thousand topics that fits in memory only in
/// encoded form, so results are encoded one at a time.
fn respond(session: &Session, command: CreateTopics, version: i16) -> Result<Response, Disconnect> {
    let TopicChanges { outcomes, throttled, denied } =
        session.create_topics(command, over_quota(version, THROTTLED_FROM));
    let configs = session.created_topic_configs();
    let brokers = session.broker_count();
    let len = outcomes.len() + throttled.len() + denied.len();
    let mut results = (outcomes.iter().map(|outcome| result(outcome, &configs, brokers, version)))
        .chain(throttled.iter().map(|name| failed(name, THROTTLED, "").with_error_message(None)))
        .chain(denied.iter().map(|name| failed(name, DENIED, "Authorization failed.")));
    codec::encode_list(version, FLEXIBLE_FROM, len, |_, _| results.next().expect("`len` results"))
}

fn failed(name: &str, code: ErrorCode, message: &str) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(codec::topic_name(name))
        .with_error_code(code.number())
        .with_error_message(Some(codec::text(message)))
        .with_configs(Some(Vec::new()))
}

fn result(
    outcome: &CreateTopicOutcome,
    configs: &impl Fn(&str, &CreatedTopic) -> Option<Vec<DescribedConfig>>,
    brokers: usize,
    version: i16,
) -> CreatableTopicResult {
    let name = &outcome.name;
    let created = match &outcome.result {
        Ok(created) => created,
        Err(error @ ChangeError::Failed(cause)) => {
            return failed(name, code(error), &cause.message(brokers));
        }
        Err(error) => return failed(name, code(error), &error.to_string()),
    };
    let mut result =
        CreatableTopicResult::default().with_name(codec::topic_name(name)).with_error_message(None);
    if version >= 7 {
        result.topic_id = codec::id_to_wire(created.id);
    }
    if version < 5 {
        return result;
    }
    let Some(configs) = configs(name, created) else {
        return result.with_topic_config_error_code(DENIED.number()).with_configs(Some(Vec::new()));
    };
    result
        .with_num_partitions(created.partitions)
        .with_replication_factor(created.replication_factor)
        .with_configs(Some(configs.iter().map(config).collect()))
}

fn config(described: &DescribedConfig) -> CreatableTopicConfigs {
    CreatableTopicConfigs::default()
        .with_name(codec::text(&described.name))
        .with_value(codec::optional_text(described.value.as_deref()))
        .with_read_only(described.read_only)
        .with_config_source(described.source.wire_code())
        .with_is_sensitive(described.sensitive)
}

pub(super) fn code(error: &ChangeError<CreateTopicError>) -> ErrorCode {
    let error = match error {
        ChangeError::OverLimit(_) | ChangeError::ReadOnly(_) => return ErrorCode::PolicyViolation,
        ChangeError::Failed(error) => error,
    };
    match error {
        CreateTopicError::Duplicate
        | CreateTopicError::Prohibited
        | CreateTopicError::AssignmentAndPartitions
        | CreateTopicError::AssignmentAndReplicationFactor => ErrorCode::InvalidRequest,
        CreateTopicError::InvalidName(_) | CreateTopicError::Collides { .. } => {
            ErrorCode::InvalidTopicException
        }
        CreateTopicError::Exists(_) => ErrorCode::TopicAlreadyExists,
        CreateTopicError::NullConfig(_) | CreateTopicError::Config(_) => ErrorCode::InvalidConfig,
        CreateTopicError::Partitions => ErrorCode::InvalidPartitions,
        CreateTopicError::ReplicationFactor | CreateTopicError::TooFewBrokers(_) => {
            ErrorCode::InvalidReplicationFactor
        }
        CreateTopicError::Assignment(_) => ErrorCode::InvalidReplicaAssignment,
        CreateTopicError::TooManyPartitions | CreateTopicError::TooManyRecords => {
            ErrorCode::PolicyViolation
        }
        CreateTopicError::Storage(_) => ErrorCode::KafkaStorageError,
    }
}
