//! ListPartitionReassignments (46), version 0. KIP-455.
//!
//! In a cluster, these are the partitions whose leader is about to change, also after a failure.
//! A single broker never reassigns partitions. Any that are listed were left unfinished in a
//! metadata log that was migrated from a larger cluster.

use highwater_broker::session::{LeaderMoves, MetadataView, Session, TopicRef, Topology};
use highwater_metadata::{PartitionState, Topic};
use highwater_security::acl::Operation;
use highwater_types::{BrokerId, PartitionIndex};
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use super::shared::{denials, duplicates};
use crate::codec;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;

/// The most partitions scanned on an async thread.
const PARTITIONS_INLINE_MAX: usize = 2_000;

/// The size of a reassignment in the response. Few run at a time, so the estimate assumes one for
/// every `MOVING_SHARE` partitions.
const MOVING_BYTES: usize = 256;
const MOVING_SHARE: usize = 16;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: ListPartitionReassignmentsRequest = request.decode()?;
    if let Some(topics) = &mut body.topics {
        duplicates::merge_topics(topics, |t| t.name.clone(), |t| &mut t.partition_indexes, |i| *i);
        topics.iter_mut().for_each(|topic| topic.partition_indexes.sort_unstable());
    }
    let metadata = match request.session.cluster_metadata(Operation::Describe) {
        Ok(metadata) => metadata,
        Err(denied) => {
            let response = ListPartitionReassignmentsResponse::default()
                .with_error_code(denials::code(denied))
                .with_error_message(denials::message(denied));
            return Ok(codec::respond(&response, request.version));
        }
    };
    if metadata.partition_count() <= PARTITIONS_INLINE_MAX {
        return Ok(codec::respond(&respond(&request.session, &body, &metadata), request.version));
    }
    let bytes = metadata.partition_count() / MOVING_SHARE * MOVING_BYTES;
    Ok(blocking::later_message(request.session, request.version, bytes, move |session| {
        respond(session, &body, &metadata)
    }))
}

fn respond(
    session: &Session,
    body: &ListPartitionReassignmentsRequest,
    metadata: &MetadataView,
) -> ListPartitionReassignmentsResponse {
    let lister =
        Lister { topology: session.topology(metadata), moves: session.leader_moves(metadata) };
    let mut topics = Vec::new();
    if body.topics.is_none() {
        let all = metadata.sorted_topics().into_iter();
        topics.extend(all.filter_map(|topic| lister.ongoing(topic, |_| true)));
    }
    for requested in body.topics.iter().flatten() {
        if let Some(topic) = metadata.topic_for_describe(TopicRef::Name(&requested.name)) {
            let indexes = &requested.partition_indexes;
            topics.extend(lister.ongoing(topic, |index| indexes.binary_search(&index).is_ok()));
        }
    }
    ListPartitionReassignmentsResponse::default().with_error_message(None).with_topics(topics)
}

struct Lister<'a> {
    topology: Topology<'a>,
    /// `None` on a single node.
    moves: Option<LeaderMoves>,
}

impl Lister<'_> {
    fn ongoing(
        &self,
        topic: &Topic,
        is_requested: impl Fn(i32) -> bool,
    ) -> Option<OngoingTopicReassignment> {
        let requested = topic.partitions.iter().zip(0..).filter(|(_, index)| is_requested(*index));
        let partitions: Vec<_> =
            requested.filter_map(|(state, index)| self.partition(topic, index, state)).collect();
        let topic =
            OngoingTopicReassignment::default().with_name(codec::topic_name(topic.name.as_str()));
        (!partitions.is_empty()).then(|| topic.with_partitions(partitions))
    }

    fn partition(
        &self,
        topic: &Topic,
        index: i32,
        state: &PartitionState,
    ) -> Option<OngoingPartitionReassignment> {
        let Some(moves) = &self.moves else {
            let adding = &state.adding_replicas;
            let removing = &state.removing_replicas;
            let is_reassigning = !adding.is_empty() || !removing.is_empty();
            return is_reassigning.then(|| entry(index, &state.replicas, adding, removing));
        };
        let next = moves.next_leader(topic, PartitionIndex::new(index), state)?;
        let replicas = self.topology.partition(topic, state).replicas;
        let (kept, removing): (Vec<BrokerId>, Vec<BrokerId>) =
            replicas.iter().partition(|id| state.replicas.contains(id));
        let adding: Vec<_> = kept.into_iter().filter(|id| *id == next).collect();
        Some(entry(index, &replicas, &adding, &removing))
    }
}

fn entry(
    index: i32,
    replicas: &[BrokerId],
    adding: &[BrokerId],
    removing: &[BrokerId],
) -> OngoingPartitionReassignment {
    OngoingPartitionReassignment::default()
        .with_partition_index(index)
        .with_replicas(codec::brokers(replicas))
        .with_adding_replicas(codec::brokers(adding))
        .with_removing_replicas(codec::brokers(removing))
}
