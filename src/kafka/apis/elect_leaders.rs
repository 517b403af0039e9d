//! ElectLeaders (43), versions 0-2. KIP-183, KIP-460, KIP-482.
//!
//! A single node leads every partition that it holds. An election is therefore never needed, and
//! cannot help a partition that the node does not hold.
//!
//! The brokers of a cluster move each partition to its first live replica by themselves. An
//! election changes nothing, and succeeds if that move is in progress.

use highwater_broker::cluster::LeaderState;
use highwater_broker::session::{MetadataView, Session, TopicRef};
use highwater_metadata::{PartitionState, Topic};
use highwater_security::acl::Operation;
use highwater_types::PartitionIndex;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

use super::shared::duplicates;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::{blocking, oversized};
use crate::{ErrorCode, codec};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// The most topics and partitions processed on an async thread.
const TOPICS_INLINE_MAX: usize = 1_000;

/// The memory per topic or partition while the response is built, as a struct and encoded.
const ELEMENT_BYTES: usize = 256;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: ElectLeadersRequest = request.decode()?;
    if let Some(topics) = &mut body.topic_partitions {
        let name = |topic: &TopicPartitions| topic.topic.clone();
        duplicates::merge_topics(topics, name, |topic| &mut topic.partitions, |index| *index);
    }
    let RequestContext { version, session, .. } = request;
    let metadata = match session.cluster_metadata(Operation::Alter) {
        Ok(metadata) => metadata,
        Err(denied) => {
            let code = ErrorCode::from(denied);
            return Ok(codec::respond(&failed(&body, code, code.text(), version), version));
        }
    };
    let requested: usize =
        body.topic_partitions.iter().flatten().map(|t| 1 + t.partitions.len()).sum();
    let scans = body.topic_partitions.is_none() && session.leaders_can_move();
    let scanned = if scans { metadata.partition_count() } else { 0 };
    let elements = requested.max(metadata.topic_count() + scanned);
    if elements <= TOPICS_INLINE_MAX {
        return Ok(codec::respond(&respond(&body, &metadata, &session, version), version));
    }
    let bytes = elements * ELEMENT_BYTES;
    if body.topic_partitions.is_none() && oversized::too_large(&session, "ElectLeaders", bytes) {
        return Ok(oversized::reject(version >= 1, version, |code| {
            ElectLeadersResponse::default().with_error_code(code)
        }));
    }
    Ok(blocking::later_message(session, version, bytes, move |session| {
        respond(&body, &metadata, session, version)
    }))
}

fn respond(
    body: &ElectLeadersRequest,
    metadata: &MetadataView,
    session: &Session,
    version: i16,
) -> ElectLeadersResponse {
    if !matches!(body.election_type, PREFERRED | UNCLEAN) {
        let message = format!("Unknown election type {}", body.election_type);
        return failed(body, ErrorCode::InvalidRequest, &message, version);
    }
    let election = Election { session, metadata, kind: body.election_type };
    let results = match &body.topic_partitions {
        Some(requested) => requested.iter().map(|topic| election.requested(topic)).collect(),
        None => metadata.sorted_topics().into_iter().map(|topic| election.needed(topic)).collect(),
    };
    ElectLeadersResponse::default().with_replica_election_results(results)
}

/// Fails the request and each of its partitions.
fn failed(
    body: &ElectLeadersRequest,
    code: ErrorCode,
    message: &str,
    version: i16,
) -> ElectLeadersResponse {
    let results = body.topic_partitions.iter().flatten().map(|topic| {
        let partitions = topic.partitions.iter().map(|index| result(*index, code, Some(message)));
        ReplicaElectionResult::default()
            .with_topic(topic.topic.clone())
            .with_partition_result(partitions.collect())
    });
    let response = ElectLeadersResponse::default().with_replica_election_results(results.collect());
    if version >= 1 {
        return response.with_error_code(code.number());
    }
    response
}

struct Election<'a> {
    session: &'a Session,
    metadata: &'a MetadataView,
    kind: i8,
}

impl Election<'_> {
    fn requested(&self, requested: &TopicPartitions) -> ReplicaElectionResult {
        let results =
            requested.partitions.iter().map(|&index| self.partition(&requested.topic, index));
        ReplicaElectionResult::default()
            .with_topic(requested.topic.clone())
            .with_partition_result(results.collect())
    }

    /// Kafka lists every topic, but only the partitions for which it attempted an election.
    fn needed(&self, topic: &Topic) -> ReplicaElectionResult {
        let partitions = if self.session.leaders_can_move() { &topic.partitions[..] } else { &[] };
        let codes = partitions.iter().map(|state| self.outcome(topic, state)).zip(0..);
        let needed = codes.filter(|(code, _)| *code != ErrorCode::ElectionNotNeeded);
        ReplicaElectionResult::default()
            .with_topic(codec::topic_name(topic.name.as_str()))
            .with_partition_result(needed.map(|(code, index)| result(index, code, None)).collect())
    }

    fn partition(&self, name: &str, index: i32) -> PartitionResult {
        let unknown =
            |message: String| result(index, ErrorCode::UnknownTopicOrPartition, Some(&message));
        let Some(topic) = self.metadata.topic_for_describe(TopicRef::Name(name)) else {
            return unknown(format!("No such topic as {}", codec::truncate_topic_name(name)));
        };
        let Some(state) = topic.partition(PartitionIndex::new(index)) else {
            return unknown(format!("No such partition as {name}-{index}"));
        };
        let code = self.outcome(topic, state);
        let message = "Leader election not needed for topic partition.";
        result(index, code, (code == ErrorCode::ElectionNotNeeded).then_some(message))
    }

    fn outcome(&self, topic: &Topic, state: &PartitionState) -> ErrorCode {
        let leadership = self.session.leadership(state);
        let is_led = leadership.state == LeaderState::Led;
        if !self.session.leaders_can_move() {
            return match is_led {
                true => ErrorCode::ElectionNotNeeded,
                false => ErrorCode::PreferredLeaderNotAvailable,
            };
        }
        let view = self.session.topology(self.metadata).partition(topic, state);
        match view.replicas.first() {
            _ if self.kind == UNCLEAN && is_led => ErrorCode::ElectionNotNeeded,
            _ if self.kind == UNCLEAN => ErrorCode::None,
            Some(preferred) if *preferred == leadership.leader => ErrorCode::ElectionNotNeeded,
            Some(preferred) if view.isr.contains(preferred) => ErrorCode::None,
            _ => ErrorCode::PreferredLeaderNotAvailable,
        }
    }
}

fn result(index: i32, code: ErrorCode, message: Option<&str>) -> PartitionResult {
    PartitionResult::default()
        .with_partition_id(index)
        .with_error_code(code.number())
        .with_error_message(codec::optional_text(message))
}
