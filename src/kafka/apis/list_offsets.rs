//! ListOffsets (2), versions 1-11. KIP-79, KIP-98, KIP-207, KIP-320, KIP-405, KIP-482, KIP-734,
//! KIP-1005, KIP-1023, KIP-1075.
//!
//! `timeout_ms` (version 10) is ignored: a search in remote segments has a fixed limit.

use std::collections::HashSet;

use highwater_broker::session::{OffsetLookup, Session};
use highwater_broker::{ListedOffset, ListedOffsets, OffsetQuery};
use highwater_log::Isolation;
use highwater_types::{LeaderEpoch, PartitionIndex, Timestamp};
use kafka_protocol::messages::list_offsets_request::ListOffsetsTopic;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse, TopicName};

use super::shared::partition_errors;
use crate::request::{HandlerResult, RequestContext};
use crate::{ErrorCode, Outcome, codec};

/// The replica id of a consumer.
const CONSUMER: i32 = -1;

/// The first version whose response has a leader epoch.
const LEADER_EPOCH_FROM: i16 = 4;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: ListOffsetsRequest = request.decode()?;
    let RequestContext { version, session, .. } = request;
    let isolation = isolation(&body);
    let mut topics = body.topics;
    // Kafka reads the level only if some topic is allowed, and then fails the whole request.
    let fails = isolation.is_none()
        && topics.iter().any(|topic| session.topic_for_offsets(&topic.name).is_ok());
    let (lookups, errors) = if fails {
        let count = topics.iter().map(|topic| topic.partitions.len()).sum();
        (Vec::new(), vec![Some(ErrorCode::UnknownServerError); count])
    } else {
        let repeated_partitions = remove_duplicates(&mut topics);
        // Kafka omits topics without partitions from the response.
        topics.retain(|topic| !topic.partitions.is_empty());
        lookups(&session, &topics, &repeated_partitions, version)
    };
    let isolation = isolation.unwrap_or(Isolation::ReadUncommitted);
    let run_lookups = move || session.list_offsets(lookups, isolation);
    Ok(Outcome::after_earlier_responses(run_lookups, move |offsets| {
        codec::encode(&response(topics, &errors, &offsets, version), version)
    }))
}

/// The isolation level applies only to consumers. `None` for an invalid level, on which Kafka
/// fails.
fn isolation(body: &ListOffsetsRequest) -> Option<Isolation> {
    let level = codec::isolation(body.isolation_level)?;
    Some(if body.replica_id.0 == CONSUMER { level } else { Isolation::ReadUncommitted })
}

/// Returns a lookup for each valid partition, and for every partition in request order the error
/// that makes it invalid, if any.
fn lookups(
    session: &Session,
    topics: &[ListOffsetsTopic],
    repeated_partitions: &HashSet<(TopicName, i32)>,
    version: i16,
) -> (Vec<OffsetLookup>, Vec<Option<ErrorCode>>) {
    let mut lookups = Vec::new();
    let mut errors = Vec::new();
    for topic in topics {
        let allowed = match session.topic_for_offsets(&topic.name) {
            Ok(allowed) => allowed,
            Err(denied) => {
                errors.extend(topic.partitions.iter().map(|_| Some(denied.into())));
                continue;
            }
        };
        for requested in &topic.partitions {
            let repeated =
                repeated_partitions.contains(&(topic.name.clone(), requested.partition_index));
            match query(requested.timestamp, version) {
                _ if repeated => errors.push(Some(ErrorCode::InvalidRequest)),
                None => errors.push(Some(ErrorCode::UnsupportedVersion)),
                Some(query) => {
                    errors.push(None);
                    let index = PartitionIndex::new(requested.partition_index);
                    let epoch = LeaderEpoch::new(requested.current_leader_epoch);
                    lookups.push(allowed.offset_lookup(index, epoch, query));
                }
            }
        }
    }
    (lookups, errors)
}

/// Removes repeated partitions, so that each gets one result, and returns those that were repeated.
fn remove_duplicates(topics: &mut [ListOffsetsTopic]) -> HashSet<(TopicName, i32)> {
    let mut seen = HashSet::new();
    let mut repeated_partitions = HashSet::new();
    for ListOffsetsTopic { name, partitions, .. } in topics {
        partitions.retain(|requested| {
            let is_first = seen.insert((name.clone(), requested.partition_index));
            if !is_first {
                repeated_partitions.insert((name.clone(), requested.partition_index));
            }
            is_first
        });
    }
    repeated_partitions
}

/// The query that a timestamp stands for; `None` for a special value that `version` does not
/// support.
fn query(timestamp: i64, version: i16) -> Option<OffsetQuery> {
    match timestamp {
        0.. => Some(OffsetQuery::At(Timestamp::new(timestamp))),
        -1 => Some(OffsetQuery::Latest),
        -2 => Some(OffsetQuery::Earliest),
        -3 if version >= 7 => Some(OffsetQuery::MaxTimestamp),
        -4 if version >= 8 => Some(OffsetQuery::EarliestLocal),
        -5 if version >= 9 => Some(OffsetQuery::Tiered),
        -6 if version >= 11 => Some(OffsetQuery::EarliestPendingUpload),
        _ => None,
    }
}

/// `offsets` has the results of the partitions without an entry in `errors`.
fn response(
    topics: Vec<ListOffsetsTopic>,
    errors: &[Option<ErrorCode>],
    offsets: &ListedOffsets,
    version: i16,
) -> ListOffsetsResponse {
    let mut errors = errors.iter();
    let mut offsets = offsets.iter();
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|requested| {
            let result = match errors.next().copied().flatten() {
                Some(error) => Err(error),
                None => offsets.next().map_or(Err(ErrorCode::UnknownServerError), |listed| {
                    listed.map_err(partition_errors::read_code)
                }),
            };
            partition(requested.partition_index, result, version)
        });
        let partitions = partitions.collect();
        ListOffsetsTopicResponse::default().with_partitions(partitions).with_name(topic.name)
    });
    ListOffsetsResponse::default().with_topics(topics.collect())
}

fn partition(
    index: i32,
    result: Result<ListedOffset, ErrorCode>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let mut partition = ListOffsetsPartitionResponse::default().with_partition_index(index);
    // After an error, offset, timestamp and leader epoch keep their default of -1.
    let listed = match result {
        Ok(listed) => listed,
        Err(error) => return partition.with_error_code(error.number()),
    };
    if version >= LEADER_EPOCH_FROM {
        partition.leader_epoch = listed.leader_epoch.get();
    }
    partition.with_offset(listed.offset.get()).with_timestamp(listed.timestamp.get())
}
