//! DeleteShareGroupOffsets (92), version 0. KIP-932.
//!
//! Topics are returned in request order; Kafka returns those that failed last. A topic that is
//! listed twice is returned once.

use highwater_types::TopicId;
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as TopicResult;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};

use super::shared::{duplicates, groups};
use crate::codec;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: DeleteShareGroupOffsetsRequest = request.decode()?;
    duplicates::remove(&mut body.topics, |topic| topic.topic_name.clone());
    let names = body.topics.iter().map(|topic| topic.topic_name.as_str());
    let pending = request.session.delete_share_offsets(&body.group_id, names);
    Ok(coordinators::later(request.version, async move {
        let response = DeleteShareGroupOffsetsResponse::default();
        let outcomes = match async { pending?.await }.await {
            Ok(outcomes) => outcomes,
            Err(error) => {
                let (code, message) = groups::share_failure(&error);
                return response.with_error_code(code).with_error_message(message);
            }
        };
        let results = body.topics.into_iter().zip(outcomes).map(|(topic, outcome)| {
            let (code, message) = groups::share_outcome(&outcome);
            TopicResult::default()
                .with_topic_name(topic.topic_name)
                .with_topic_id(codec::id_to_wire(outcome.unwrap_or(TopicId::ZERO)))
                .with_error_code(code)
                .with_error_message(message)
        });
        response.with_responses(results.collect())
    }))
}
