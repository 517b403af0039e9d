//! DeleteTopics (20), versions 1-6. KIP-4, KIP-322, KIP-482, KIP-516, KIP-599.
//!
//! Results are in request order, followed by throttled and denied topics; Kafka shuffles them.

use highwater_broker::session::TopicChanges;
use highwater_broker::topics::{DeleteTopicError, DeleteTopicOutcome, TopicToDelete};
use highwater_metadata::ChangeError;
use highwater_types::Uuid;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};

use super::shared::changes::{THROTTLED, over_quota};
use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;
use crate::{ErrorCode, codec};

/// The first version with THROTTLING_QUOTA_EXCEEDED.
const THROTTLED_FROM: i16 = 5;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: DeleteTopicsRequest = request.decode()?;
    let version = request.version;
    let topics_to_delete = topics_to_delete(&body);
    Ok(blocking::change(request, move |session| {
        let TopicChanges { outcomes, throttled, denied } =
            session.delete_topics(topics_to_delete, over_quota(version, THROTTLED_FROM));
        let results =
            outcomes.into_iter().map(|DeleteTopicOutcome { name, id, result: deleted }| {
                let failure = deleted.err().map(|error| (code(&error, version), error.to_string()));
                result(TopicToDelete { name, id }, failure, version)
            });
        let throttled = throttled
            .into_iter()
            .map(|topic| result(topic, None, version).with_error_code(THROTTLED.number()));
        let denial = ErrorCode::TopicAuthorizationFailed;
        let denied = denied
            .into_iter()
            .map(|topic| result(topic, Some((denial, denial.text().to_owned())), version));
        let results = results.chain(throttled).chain(denied);
        DeleteTopicsResponse::default().with_responses(results.collect())
    }))
}

/// Versions before 6 have only names.
fn topics_to_delete(body: &DeleteTopicsRequest) -> Vec<TopicToDelete> {
    let names = body.topic_names.iter();
    let named = names.map(|name| TopicToDelete { name: Some(name.to_string()), id: Uuid::ZERO });
    let by_name_or_id = body.topics.iter().map(|topic| TopicToDelete {
        name: topic.name.as_ref().map(|name| name.to_string()),
        id: codec::id_from_wire(topic.topic_id),
    });
    named.chain(by_name_or_id).collect()
}

fn result(
    topic: TopicToDelete,
    failure: Option<(ErrorCode, String)>,
    version: i16,
) -> DeletableTopicResult {
    let result = DeletableTopicResult::default()
        .with_name(topic.name.as_deref().map(codec::topic_name))
        .with_error_message(None);
    let result =
        if version >= 6 { result.with_topic_id(codec::id_to_wire(topic.id)) } else { result };
    let Some((code, message)) = failure else { return result };
    let result = result.with_error_code(code.number());
    if version < 5 {
        return result;
    }
    result.with_error_message(Some(codec::text(&message)))
}

fn code(error: &ChangeError<DeleteTopicError>, version: i16) -> ErrorCode {
    let ChangeError::Failed(error) = error else { return ErrorCode::PolicyViolation };
    match error {
        DeleteTopicError::Disabled if version < 3 => ErrorCode::InvalidRequest,
        DeleteTopicError::Disabled => ErrorCode::TopicDeletionDisabled,
        DeleteTopicError::HasSchemaIds => ErrorCode::PolicyViolation,
        DeleteTopicError::Neither
        | DeleteTopicError::Both
        | DeleteTopicError::DuplicateName
        | DeleteTopicError::DuplicateId
        | DeleteTopicError::NameAndIdOfOne => ErrorCode::InvalidRequest,
        DeleteTopicError::UnknownName => ErrorCode::UnknownTopicOrPartition,
        DeleteTopicError::UnknownId => ErrorCode::UnknownTopicId,
        DeleteTopicError::Storage(_) => ErrorCode::KafkaStorageError,
    }
}
