//! OffsetForLeaderEpoch (23), versions 2-4. KIP-101, KIP-279, KIP-320, KIP-482.

use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderTopic;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use super::shared::{duplicates, read_errors};
use crate::broker::{FetchError, ListedOffset, ListedOffsets, OffsetQuery};
use crate::kafka::request::{HandlerResult, RequestContext};
use crate::kafka::{Outcome, codec};
use crate::log::Isolation;
use crate::types::{LeaderEpoch, PartitionIndex};

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: OffsetForLeaderEpochRequest = request.decode()?;
    let RequestContext { version, session, .. } = request;
    duplicates::merge_topics(
        &mut body.topics,
        |topic| topic.topic.clone(),
        |topic| &mut topic.partitions,
        |requested| (requested.partition, requested.current_leader_epoch, requested.leader_epoch),
    );
    let mut lookups = Vec::new();
    for topic in &body.topics {
        lookups.extend(topic.partitions.iter().map(|partition| {
            session.offset_lookup(
                &topic.topic,
                PartitionIndex::new(partition.partition),
                LeaderEpoch::new(partition.current_leader_epoch),
                OffsetQuery::EndOfEpoch(LeaderEpoch::new(partition.leader_epoch)),
            )
        }));
    }
    let topics = body.topics;
    let run_lookups = move || session.list_offsets(lookups, Isolation::ReadUncommitted);
    Ok(Outcome::after_earlier_responses(run_lookups, move |offsets| {
        codec::encode(&response(topics, &offsets), version)
    }))
}

fn response(
    topics: Vec<OffsetForLeaderTopic>,
    offsets: &ListedOffsets,
) -> OffsetForLeaderEpochResponse {
    let mut offsets = offsets.iter();
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(offsets.by_ref());
        let partitions =
            partitions.map(|(requested, listed)| partition(requested.partition, listed));
        OffsetForLeaderTopicResult::default()
            .with_partitions(partitions.collect())
            .with_topic(topic.topic)
    });
    OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
}

/// An unknown epoch is not an error: both fields are -1, which is also their default.
fn partition(index: i32, listed: &Result<ListedOffset, FetchError>) -> EpochEndOffset {
    let end = EpochEndOffset::default().with_partition(index);
    match listed {
        Ok(listed) => {
            end.with_leader_epoch(listed.leader_epoch.get()).with_end_offset(listed.offset.get())
        }
        Err(error) => end.with_error_code(read_errors::code(*error).number()),
    }
}
