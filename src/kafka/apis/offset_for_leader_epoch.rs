//! OffsetForLeaderEpoch (23), versions 2-4. KIP-101, KIP-279, KIP-320, KIP-482.

use highwater_broker::session::Denied;
use highwater_broker::{ListedOffset, ListedOffsets, OffsetQuery};
use highwater_log::Isolation;
use highwater_types::{LeaderEpoch, PartitionIndex};
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderTopic;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use super::shared::{duplicates, partition_errors};
use crate::request::{HandlerResult, RequestContext};
use crate::{ErrorCode, Outcome, codec};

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
    let mut denials = Vec::new();
    for topic in &body.topics {
        let allowed = session.topic_for_epochs(&topic.topic);
        denials.push(allowed.err());
        let Ok(allowed) = allowed else { continue };
        lookups.extend(topic.partitions.iter().map(|partition| {
            allowed.offset_lookup(
                PartitionIndex::new(partition.partition),
                LeaderEpoch::new(partition.current_leader_epoch),
                OffsetQuery::EndOfEpoch(LeaderEpoch::new(partition.leader_epoch)),
            )
        }));
    }
    let topics = body.topics;
    let run_lookups = move || session.list_offsets(lookups, Isolation::ReadUncommitted);
    Ok(Outcome::after_earlier_responses(run_lookups, move |offsets| {
        codec::encode(&response(topics, denials, &offsets), version)
    }))
}

fn response(
    topics: Vec<OffsetForLeaderTopic>,
    denials: Vec<Option<Denied>>,
    offsets: &ListedOffsets,
) -> OffsetForLeaderEpochResponse {
    let mut offsets = offsets.iter();
    let topics = topics.into_iter().zip(denials).map(|(topic, denied)| {
        let partitions = topic.partitions.iter().map(|requested| {
            let listed = match denied {
                Some(denied) => Err(denied.into()),
                None => offsets
                    .next()
                    .expect("one result per lookup")
                    .map_err(partition_errors::read_code),
            };
            partition(requested.partition, listed)
        });
        OffsetForLeaderTopicResult::default()
            .with_partitions(partitions.collect())
            .with_topic(topic.topic)
    });
    OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
}

/// An unknown epoch is not an error: both fields are -1, which is also their default.
fn partition(index: i32, listed: Result<ListedOffset, ErrorCode>) -> EpochEndOffset {
    let end = EpochEndOffset::default().with_partition(index);
    match listed {
        Ok(listed) => {
            end.with_leader_epoch(listed.leader_epoch.get()).with_end_offset(listed.offset.get())
        }
        Err(error) => end.with_error_code(error.number()),
    }
}
