//! AlterShareGroupOffsets (91), version 0. KIP-932.
//!
//! Deviations: topics are returned in request order. Of a partition that is listed twice, the last
//! offset counts. The response has the id of a topic only if the caller may describe it.

use highwater_broker::session::{MetadataView, ShareOffsetError, TopicRef};
use highwater_types::{Offset, PartitionIndex, TopicId};
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as PartitionResult,
    AlterShareGroupOffsetsResponseTopic as TopicResult,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};

use super::shared::{duplicates, groups};
use crate::codec;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: AlterShareGroupOffsetsRequest = request.decode()?;
    duplicates::merge_topics(
        &mut body.topics,
        |topic| topic.topic_name.clone(),
        |topic| &mut topic.partitions,
        |partition| partition.partition_index,
    );
    let offsets = body.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let index = PartitionIndex::new(partition.partition_index);
            (topic.topic_name.as_str(), index, Offset::new(partition.start_offset))
        })
    });
    let pending = request.session.alter_share_offsets(&body.group_id, offsets);
    let RequestContext { session, version, .. } = request;
    Ok(coordinators::later(version, async move {
        let response = AlterShareGroupOffsetsResponse::default();
        match async { pending?.await }.await {
            Ok(outcomes) => response.with_responses(results(body, &session.metadata(), outcomes)),
            Err(error) => {
                let (code, message) = groups::share_failure(&error);
                response.with_error_code(code).with_error_message(message)
            }
        }
    }))
}

fn results(
    request: AlterShareGroupOffsetsRequest,
    metadata: &MetadataView,
    outcomes: Vec<Result<(), ShareOffsetError>>,
) -> Vec<TopicResult> {
    let mut outcomes = outcomes.into_iter();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions =
            topic.partitions.iter().zip(outcomes.by_ref()).map(|(partition, outcome)| {
                let (code, message) = groups::share_outcome(&outcome);
                let result =
                    PartitionResult::default().with_partition_index(partition.partition_index);
                result.with_error_code(code).with_error_message(message)
            });
        let known = metadata.topic_for_describe(TopicRef::Name(&topic.topic_name));
        TopicResult::default()
            .with_partitions(partitions.collect())
            .with_topic_id(codec::id_to_wire(known.map_or(TopicId::ZERO, |known| known.id)))
            .with_topic_name(topic.topic_name)
    });
    topics.collect()
}
