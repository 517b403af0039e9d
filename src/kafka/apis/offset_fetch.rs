//! OffsetFetch (9), versions 1-10. KIP-88, KIP-320, KIP-447, KIP-482, KIP-709, KIP-848.
//!
//! Results are in request order, except that unknown ids and denied topics come last, as in Kafka.
//! A group, topic or partition that is listed twice is returned once.
//!
//! Deviation: a broker of a cluster that may have been the group's coordinator closes the
//! connection where Kafka returns NOT_COORDINATOR. After that code, librdkafka does not ask again,
//! and its partitions never start.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_broker::BoxFuture;
use highwater_broker::session::{MetadataView, Session, TopicRef};
use highwater_coordinator::groups::requests;
use highwater_security::acl::{Operation, Resource};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{GroupId, OffsetFetchRequest, OffsetFetchResponse};

use super::shared::{denials, duplicates, groups};
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators::{self, PendingResult};
use crate::responses::describe_list::{self, Entries, EntrySize, ROW_BYTES};
use crate::responses::oversized;
use crate::{Disconnect, ErrorCode, Outcome, codec};

/// The first version that names topics by id (KIP-848).
const TOPIC_IDS_FROM: i16 = 10;

/// The first version with a group-level error code, and with null meaning all topics.
const GROUP_ERROR_FROM: i16 = 2;
/// The first version with several groups.
const BATCHED_FROM: i16 = 8;

/// The most partitions that a request may list for one group. The coordinator processes them in one
/// step.
const GROUP_ROWS_MAX: usize = 262_144;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let has_moved = Arc::default();
    let outcome = fetch(request, Arc::clone(&has_moved))?;
    Ok(close_if_moved(has_moved, outcome))
}

/// Decides once the response is complete, because a group may move while it is pending.
fn close_if_moved(has_moved: Arc<AtomicBool>, outcome: Outcome) -> Outcome {
    let check = |has_moved: &AtomicBool, response| match has_moved.load(Ordering::Relaxed) {
        true => Err(Disconnect("this broker is not the coordinator of the group".to_owned())),
        false => Ok(response),
    };
    match outcome {
        Outcome::Ready(response) => check(&has_moved, response).into(),
        Outcome::Later(pending) => {
            Outcome::Later(Box::pin(async move { check(&has_moved, pending.await?) }))
        }
        Outcome::Serial(effect) => {
            Outcome::Serial(Box::pin(async move { close_if_moved(has_moved, effect.await) }))
        }
        Outcome::NoReply | Outcome::Close(_) => outcome,
    }
}

fn fetch(request: RequestContext, has_moved: Arc<AtomicBool>) -> HandlerResult {
    let version = request.version;
    let body: OffsetFetchRequest = request.decode()?;
    let require_stable = body.require_stable;
    let mut groups = requested_groups(body, version)?;
    remove_duplicates(&mut groups);
    let entries = Groups { version, require_stable, has_moved };
    let session = request.session;
    if version >= BATCHED_FROM {
        return Ok(describe_list::respond(&session, version, entries, groups));
    }
    let group = groups.pop().expect("versions before 8 have exactly one group");
    if version < GROUP_ERROR_FROM && has_too_many_rows(&session, &group) {
        // This version has only per-partition errors, and a response with all of them would not
        // fit.
        return Err(Disconnect(oversized::MESSAGE.to_owned()));
    }
    let bytes = entries.size(&session, &group).result_bytes();
    let owned_session = session.clone();
    Ok(coordinators::later_large(&session, version, bytes, move || {
        let result = entries.send(&owned_session, &group);
        async move {
            let result = result.await;
            let metadata = result.topics.iter().flat_map(|topic| &topic.partitions);
            let bytes = metadata.flat_map(|row| &row.metadata).map(|text| text.len()).sum();
            if !oversized::too_large(&owned_session, Groups::API, bytes) {
                return single_group_response(result);
            }
            let topics = if version < GROUP_ERROR_FROM { group.topics.clone() } else { None };
            let rejected = entries.oversized_entry(group);
            single_group_response(match topics {
                Some(topics) => error_in_partitions(rejected, &topics),
                None => rejected,
            })
        }
    }))
}

fn remove_duplicates(groups: &mut Vec<OffsetFetchRequestGroup>) {
    duplicates::merge(groups, |group| group.group_id.clone(), join_topics);
    for topics in groups.iter_mut().filter_map(|group| group.topics.as_mut()) {
        let key = |topic: &OffsetFetchRequestTopics| (topic.name.clone(), topic.topic_id);
        duplicates::merge_topics(topics, key, |topic| &mut topic.partition_indexes, |index| *index);
    }
}

fn join_topics(first: &mut OffsetFetchRequestGroup, later: OffsetFetchRequestGroup) {
    match (&mut first.topics, later.topics) {
        (Some(topics), Some(more)) => topics.extend(more),
        // Null selects all topics.
        _ => first.topics = None,
    }
}

fn rows(group: &OffsetFetchRequestGroup) -> usize {
    group.topics.iter().flatten().map(|topic| topic.partition_indexes.len()).sum()
}

fn has_too_many_rows(session: &Session, group: &OffsetFetchRequestGroup) -> bool {
    let limit = session.response_memory().limit_bytes().min(GROUP_ROWS_MAX * ROW_BYTES);
    oversized::exceeds(session, Groups::API, rows(group) * ROW_BYTES, limit)
}

#[derive(Clone)]
struct Groups {
    version: i16,
    require_stable: bool,
    /// Set if this broker may have coordinated one of the groups, and does not now.
    has_moved: Arc<AtomicBool>,
}

impl Entries for Groups {
    const API: &'static str = "OffsetFetch";
    const FLEXIBLE_FROM: i16 = 6;
    type Key = OffsetFetchRequestGroup;
    type Entry = OffsetFetchResponseGroup;

    fn size(&self, session: &Session, group: &Self::Key) -> EntrySize {
        /// The default of `offset.metadata.max.bytes`.
        const METADATA_BYTES: usize = 4096;
        let all = session.group_state_bytes(&group.group_id);
        let rows = rows(group);
        let state_bytes = if group.topics.is_some() { all.min(rows * METADATA_BYTES) } else { all };
        EntrySize { state_bytes, rows }
    }

    fn send(&self, session: &Session, group: &Self::Key) -> BoxFuture<Self::Entry> {
        if has_too_many_rows(session, group) {
            return Box::pin(std::future::ready(oversized_group(group.group_id.clone())));
        }
        let pending = PendingGroup::send(session, self, group.clone());
        let options = self.clone();
        let session = session.clone();
        Box::pin(async move { pending.result(&session, &options).await })
    }

    fn oversized_entry(&self, group: Self::Key) -> Self::Entry {
        oversized_group(group.group_id)
    }
}

fn oversized_group(group: GroupId) -> OffsetFetchResponseGroup {
    let entry = OffsetFetchResponseGroup::default().with_group_id(group);
    entry.with_error_code(oversized::CODE.number())
}

/// The requested groups. Before version 8 there is one, in the top-level fields.
fn requested_groups(
    body: OffsetFetchRequest,
    version: i16,
) -> Result<Vec<OffsetFetchRequestGroup>, Disconnect> {
    if version >= BATCHED_FROM {
        return Ok(body.groups);
    }
    if body.topics.is_none() && version < GROUP_ERROR_FROM {
        return Err(Disconnect(format!("malformed body: null topics in version {version}")));
    }
    let topics = body.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| {
            OffsetFetchRequestTopics::default()
                .with_name(topic.name)
                .with_partition_indexes(topic.partition_indexes)
        });
        topics.collect()
    });
    Ok(vec![OffsetFetchRequestGroup::default().with_group_id(body.group_id).with_topics(topics)])
}

/// A group whose command has been sent to its coordinator.
struct PendingGroup {
    id: GroupId,
    /// The requested topics, with the names of known topic ids filled in. `None` selects all
    /// topics.
    topics: Option<Vec<OffsetFetchRequestTopics>>,
    /// The results for the requested topics that the caller may not describe.
    denied: Vec<OffsetFetchResponseTopics>,
    result: PendingResult<OffsetFetchResponseGroup>,
}

impl PendingGroup {
    fn send(session: &Session, options: &Groups, mut group: OffsetFetchRequestGroup) -> Self {
        let Groups { version, require_stable, .. } = *options;
        let by_id = version >= TOPIC_IDS_FROM;
        let denied = remove_denied(session, &mut group, by_id);
        if by_id {
            let metadata = session.metadata();
            group.topics.iter_mut().flatten().for_each(|topic| set_name(topic, &metadata));
        }
        let id = group.group_id.clone();
        let topics = group.topics.clone();
        if by_id && let Some(topics) = &mut group.topics {
            topics.retain(|topic| !topic.name.is_empty());
        }
        let command = requests::FetchOffsets { version, group, require_stable };
        let result = groups::send(session, &id, command);
        Self { id, topics, denied, result }
    }

    async fn result(self, session: &Session, options: &Groups) -> OffsetFetchResponseGroup {
        let version = options.version;
        let mut result = match self.result.await {
            Ok(result) => result.with_group_id(self.id),
            Err(code) => {
                if code == ErrorCode::NotCoordinator && session.may_have_coordinated(&self.id) {
                    options.has_moved.store(true, Ordering::Relaxed);
                }
                let group = OffsetFetchResponseGroup::default().with_group_id(self.id);
                group.with_error_code(retriable(code).number())
            }
        };
        if self.topics.is_none() {
            result
                .topics
                .retain(|topic| session.allows(Operation::Describe, Resource::topic(&topic.name)));
        }
        let mut result = match self.topics {
            Some(topics) if result.error_code != 0 && version < GROUP_ERROR_FROM => {
                error_in_partitions(result, &topics)
            }
            Some(topics) if result.error_code == 0 && version >= TOPIC_IDS_FROM => {
                with_unknown_ids(result, &topics)
            }
            None if version >= TOPIC_IDS_FROM => with_ids(result, &session.metadata()),
            _ => result,
        };
        if result.error_code == 0 {
            result.topics.extend(self.denied);
        }
        result
    }
}

/// Removes the topics that the caller may not describe, and returns their results. If the group is
/// denied as well, its error applies to all topics instead.
fn remove_denied(
    session: &Session,
    group: &mut OffsetFetchRequestGroup,
    by_id: bool,
) -> Vec<OffsetFetchResponseTopics> {
    let mut denied = Vec::new();
    let is_allowed = session.allows(Operation::Describe, Resource::group(&group.group_id));
    if is_allowed && let Some(topics) = group.topics.as_mut() {
        topics.retain(|topic| {
            let id = TopicRef::Id(codec::id_from_wire(topic.topic_id));
            let key = if by_id { id } else { TopicRef::Name(&topic.name) };
            let verdict = session.authorize_topic(Operation::Describe, key);
            denied.extend(verdict.err().map(|denial| failed(topic, denials::code(denial))));
            verdict.is_ok()
        });
    }
    denied
}

/// Consumers before Kafka 3.9 treat COORDINATOR_NOT_AVAILABLE as fatal. NOT_COORDINATOR makes them
/// find the coordinator again (Kafka's `handleOffsetFetchException`).
fn retriable(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::CoordinatorNotAvailable => ErrorCode::NotCoordinator,
        code => code,
    }
}

fn set_name(topic: &mut OffsetFetchRequestTopics, metadata: &MetadataView) {
    let id = codec::id_from_wire(topic.topic_id);
    if let Some(known) = metadata.topic_for_describe(TopicRef::Id(id)) {
        topic.name = codec::topic_name(known.name.as_str());
    }
}

/// Moves the group's error code into every partition of `topics`.
fn error_in_partitions(
    group: OffsetFetchResponseGroup,
    topics: &[OffsetFetchRequestTopics],
) -> OffsetFetchResponseGroup {
    let code = group.error_code;
    let failed = topics.iter().map(|topic| failed(topic, code)).collect();
    group.with_error_code(0).with_topics(failed)
}

fn failed(topic: &OffsetFetchRequestTopics, code: i16) -> OffsetFetchResponseTopics {
    let partition = |&index: &i32| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(index)
            .with_committed_offset(-1)
            .with_error_code(code)
    };
    OffsetFetchResponseTopics::default()
        .with_name(topic.name.clone())
        .with_topic_id(topic.topic_id)
        .with_partitions(topic.partition_indexes.iter().map(partition).collect())
}

/// Restores the topic ids in the coordinator's result, which is in request order, and appends the
/// unknown ids with UNKNOWN_TOPIC_ID.
fn with_unknown_ids(
    mut group: OffsetFetchResponseGroup,
    topics: &[OffsetFetchRequestTopics],
) -> OffsetFetchResponseGroup {
    let (known, unknown): (Vec<_>, Vec<_>) = topics.iter().partition(|t| !t.name.is_empty());
    for (result, requested) in group.topics.iter_mut().zip(known) {
        result.topic_id = requested.topic_id;
    }
    let code = ErrorCode::UnknownTopicId.number();
    group.topics.extend(unknown.into_iter().map(|topic| failed(topic, code)));
    group
}

/// Fills in the topic ids of a result for all topics, and drops deleted topics, which have none.
fn with_ids(
    mut group: OffsetFetchResponseGroup,
    metadata: &MetadataView,
) -> OffsetFetchResponseGroup {
    group.topics.retain_mut(|topic| {
        if let Some(known) = metadata.topic_for_describe(TopicRef::Name(&topic.name))
            && topic.topic_id.is_nil()
        {
            topic.topic_id = codec::id_to_wire(known.id);
        }
        !topic.topic_id.is_nil()
    });
    group
}

/// The response of versions before 8, which have one group.
fn single_group_response(group: OffsetFetchResponseGroup) -> OffsetFetchResponse {
    OffsetFetchResponse::default()
        .with_error_code(group.error_code)
        .with_topics(group.topics.into_iter().map(single_group_topic).collect())
}

fn single_group_topic(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partition = |partition: OffsetFetchResponsePartitions| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_committed_offset(partition.committed_offset)
            .with_committed_leader_epoch(partition.committed_leader_epoch)
            .with_metadata(partition.metadata)
            .with_error_code(partition.error_code)
    };
    OffsetFetchResponseTopic::default()
        .with_name(topic.name)
        .with_partitions(topic.partitions.into_iter().map(partition).collect())
}
