//! Metadata (3), versions 0-13. KIP-4, KIP-53, KIP-78, KIP-112, KIP-320, KIP-430, KIP-482, KIP-516,
//! KIP-700, KIP-1102.
//!
//! Deviations: an auto-created topic is returned with its leader immediately, whereas Kafka returns
//! UNKNOWN_TOPIC_OR_PARTITION until it exists. If creation fails, the topic has the error code of
//! the cause. Topics are in request order; Kafka puts unknown topics last.

use std::collections::{HashMap, HashSet};

use highwater_broker::cluster::OPERATIONS_NOT_REQUESTED;
use highwater_broker::session::{
    Denied, MetadataView, NoLeader, Node, Session, TopicRef, Topology,
};
use highwater_broker::topics::is_internal;
use highwater_metadata::leaders::NO_LEADER;
use highwater_metadata::{PartitionState, Topic};
use highwater_security::acl::{Operation, Resource};
use highwater_types::{TopicId, TopicName};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};

use super::create_topics;
use super::shared::denials;
use crate::codec::{self, LongList};
use crate::request::{HandlerResult, RequestContext};
use crate::responses::{blocking, oversized};
use crate::{Disconnect, ErrorCode, Response};

/// The most topics and partitions encoded on an async thread. Each takes about 0.3 µs, so this
/// stays below 0.1 ms. Larger responses are built on the blocking pool, within the memory budget.
const INLINE_MAX: usize = 300;

/// The approximate encoded size of a topic or partition. Topics are larger, most partitions
/// smaller.
const ELEMENT_BYTES: usize = 64;

/// The first version that knows LISTENER_NOT_FOUND.
const LISTENER_ERROR_FROM: i16 = 6;

/// The first version in which a topic name may be null.
const NULL_NAMES_FROM: i16 = 10;

/// The first version that can request topics by id.
const IDS_FROM: i16 = 12;

/// The first version with a top-level error code.
const TOP_LEVEL_ERROR_FROM: i16 = 13;

/// The first version with compact lengths and tagged fields.
const FLEXIBLE_FROM: i16 = 9;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: MetadataRequest = request.decode()?;
    let version = request.version;
    let has_null_name =
        version < NULL_NAMES_FROM && body.topics.iter().flatten().any(|topic| topic.name.is_none());
    if has_null_name || version == 0 && body.topics.is_none() {
        return Err(Disconnect(
            "malformed body: null topic list or name, which this version does not allow".to_owned(),
        ));
    }
    let selection = match TopicSelection::parse(&body, version) {
        Ok(selection) => selection,
        Err(error) => return Ok(codec::respond(&error_response(&body, version, error), version)),
    };
    if matches!(&selection, TopicSelection::Names(names) if !names.is_empty()) {
        request.session.record_leader_lookup(&request.client_id, body.allow_auto_topic_creation);
    }
    let metadata = request.session.metadata();
    let size = selection.size(&metadata);
    if oversized::too_large(&request.session, "Metadata", size * ELEMENT_BYTES) {
        let has_code = version >= TOP_LEVEL_ERROR_FROM || !matches!(selection, TopicSelection::All);
        return Ok(oversized::reject(has_code, version, |_| {
            error_response(&body, version, oversized::CODE)
        }));
    }
    // Versions before 4 cannot disable auto-creation; the decoder defaults the field to true.
    if body.allow_auto_topic_creation
        && let TopicSelection::Names(names) = &selection
        && request.session.would_auto_create(&metadata, names.iter().copied())
    {
        let session = request.session.clone();
        let elements = size.saturating_mul(1 + session.default_partition_count());
        let bytes = elements.saturating_mul(ELEMENT_BYTES);
        return Ok(blocking::serial(session, bytes, move |session| {
            let failed = auto_create(session, &body);
            respond(&request, &body, &session.metadata(), failed)
        }));
    }
    if size <= INLINE_MAX {
        return Ok(respond(&request, &body, &metadata, HashMap::new()).into());
    }
    let session = request.session.clone();
    Ok(blocking::later(session, size * ELEMENT_BYTES, move |_| {
        respond(&request, &body, &metadata, HashMap::new())
    }))
}

enum TopicSelection<'a> {
    All,
    Names(Vec<&'a str>),
    Ids(Vec<TopicId>),
}

impl<'a> TopicSelection<'a> {
    /// Fails with INVALID_REQUEST if the version cannot request topics by id. A topic with neither
    /// name nor id gets UNKNOWN_SERVER_ERROR, as in Kafka.
    fn parse(body: &'a MetadataRequest, version: i16) -> Result<Self, ErrorCode> {
        let Some(topics) = &body.topics else { return Ok(Self::All) };
        if topics.is_empty() && version == 0 {
            return Ok(Self::All);
        }
        let by_id = topics.iter().any(|topic| !topic.topic_id.is_nil());
        let has_null = topics.iter().any(|topic| topic.name.is_none());
        if (by_id || has_null) && version < IDS_FROM {
            return Err(ErrorCode::InvalidRequest);
        }
        if by_id {
            // If any topic has an id, the request is by id and all names are ignored.
            let ids = topics.iter().filter(|topic| !topic.topic_id.is_nil());
            return Ok(Self::Ids(unique(ids.map(|topic| codec::id_from_wire(topic.topic_id)))));
        }
        if has_null {
            return Err(ErrorCode::UnknownServerError);
        }
        Ok(Self::Names(unique(topics.iter().map(name))))
    }

    /// The number of topics and partitions in the response.
    fn size(&self, metadata: &MetadataView) -> usize {
        let count = |key: TopicRef<'_>| {
            1 + metadata.topic_for_describe(key).map_or(0, |topic| topic.partitions.len())
        };
        match self {
            Self::All => metadata.partition_count() + metadata.topic_count(),
            Self::Names(names) => names.iter().map(|name| count(TopicRef::Name(name))).sum(),
            Self::Ids(ids) => ids.iter().map(|id| count(TopicRef::Id(*id))).sum(),
        }
    }
}

fn name(topic: &MetadataRequestTopic) -> &str {
    topic.name.as_ref().map_or("", |name| name.as_str())
}

fn unique<T: Copy + Eq + std::hash::Hash>(all: impl Iterator<Item = T>) -> Vec<T> {
    let mut seen = HashSet::new();
    all.filter(|one| seen.insert(*one)).collect()
}

/// Returns the topics that could not be created. Blocks.
fn auto_create(session: &Session, body: &MetadataRequest) -> HashMap<String, ErrorCode> {
    let created = session.auto_create_topics(body.topics.iter().flatten().map(name));
    let failed = created.outcomes.into_iter();
    let failed = failed.map(|outcome| (outcome.name, create_topics::code(&outcome.error)));
    let denied = created.denied.into_iter().map(|name| (name, ErrorCode::TopicAuthorizationFailed));
    failed.chain(denied).collect()
}

/// Kafka's response when the whole request fails: the error in every topic, and nothing else.
fn error_response(body: &MetadataRequest, version: i16, error: ErrorCode) -> MetadataResponse {
    let topics = body.topics.iter().flatten().map(|topic| {
        let failed = MetadataResponseTopic::default()
            .with_error_code(error.number())
            .with_name(Some(codec::topic_name(name(topic))));
        if version >= 10 { failed.with_topic_id(topic.topic_id) } else { failed }
    });
    let top_level = if version >= TOP_LEVEL_ERROR_FROM { error } else { ErrorCode::None };
    MetadataResponse::default()
        .with_error_code(top_level.number())
        .with_controller_id(kafka_protocol::messages::BrokerId(-1))
        .with_cluster_id(None)
        .with_topics(topics.collect())
}

fn respond(
    request: &RequestContext,
    body: &MetadataRequest,
    metadata: &MetadataView,
    failed: HashMap<String, ErrorCode>,
) -> Result<Response, Disconnect> {
    let wants_operations = body.include_topic_authorized_operations;
    let topology = request.session.topology(metadata);
    let builder = ResponseBuilder { request, metadata, topology, failed, wants_operations };
    let cluster_operations = if body.include_cluster_authorized_operations {
        request.session.authorized_operations(Resource::CLUSTER)
    } else {
        OPERATIONS_NOT_REQUESTED
    };
    let envelope = MetadataResponse::default()
        .with_brokers(topology.nodes().into_iter().map(|node| builder.broker(node)).collect())
        .with_cluster_id((request.version >= 2).then(|| codec::text(metadata.cluster_id())))
        .with_controller_id(codec::broker(topology.controller()))
        .with_cluster_authorized_operations(cluster_operations);
    builder.encode(&envelope, body)
}

/// The bytes that follow the topic list: authorized operations, error code and tagged fields.
fn bytes_after_topics(version: i16) -> usize {
    match version {
        ..=7 => 0,
        8 => 4,
        9..=10 => 4 + 1,
        11..=12 => 1,
        13.. => 2 + 1,
    }
}

fn denied_topic(denied: Denied) -> MetadataResponseTopic {
    MetadataResponseTopic::default().with_error_code(denials::code(denied)).with_name(None)
}

struct ResponseBuilder<'a> {
    request: &'a RequestContext,
    metadata: &'a MetadataView,
    topology: Topology<'a>,
    /// The topics that could not be auto-created.
    failed: HashMap<String, ErrorCode>,
    wants_operations: bool,
}

impl ResponseBuilder<'_> {
    fn broker(&self, node: Node<'_>) -> MetadataResponseBroker {
        let rack = if self.request.version >= 1 { node.rack } else { None };
        MetadataResponseBroker::default()
            .with_node_id(codec::broker(node.id))
            .with_host(codec::text(node.host))
            .with_port(i32::from(node.port))
            .with_rack(codec::optional_text(rack))
    }

    /// Encodes one topic at a time, so that only the encoded response is held in memory.
    fn encode(
        &self,
        envelope: &MetadataResponse,
        body: &MetadataRequest,
    ) -> Result<Response, Disconnect> {
        let version = self.request.version;
        let list =
            LongList { version, flexible_from: FLEXIBLE_FROM, behind: bytes_after_topics(version) };
        // `handle` has already rejected an invalid selection.
        let selection =
            TopicSelection::parse(body, version).unwrap_or(TopicSelection::Names(Vec::new()));
        let capacity = selection.size(self.metadata) * ELEMENT_BYTES;
        match selection {
            TopicSelection::All => {
                let topics =
                    self.metadata.sorted_topics().into_iter().map(|topic| self.topic(topic));
                codec::encode_around(envelope, list, capacity, topics)
            }
            TopicSelection::Names(names) => {
                let topics = names.into_iter().map(|name| self.by_name(name));
                codec::encode_around(envelope, list, capacity, topics)
            }
            TopicSelection::Ids(ids) => {
                let topics = ids.into_iter().map(|id| self.by_id(id));
                codec::encode_around(envelope, list, capacity, topics)
            }
        }
    }

    fn by_name(&self, name: &str) -> MetadataResponseTopic {
        match self.metadata.topic_for(Operation::Describe, TopicRef::Name(name)) {
            Ok(Some(topic)) => return self.topic(topic),
            Ok(None) => {}
            Err(denied) => return denied_topic(denied).with_name(Some(codec::topic_name(name))),
        }
        let error = match self.failed.get(name) {
            Some(&error) => error,
            None if TopicName::new(name).is_err() => ErrorCode::InvalidTopicException,
            None => ErrorCode::UnknownTopicOrPartition,
        };
        self.without_partitions(Some(name), error)
            .with_topic_authorized_operations(self.operations(name))
    }

    fn by_id(&self, id: TopicId) -> MetadataResponseTopic {
        let failed = match self.metadata.topic_for(Operation::Describe, TopicRef::Id(id)) {
            Ok(Some(topic)) => return self.topic(topic),
            Ok(None) => self.without_partitions(None, ErrorCode::UnknownTopicId),
            Err(denied) => denied_topic(denied),
        };
        failed.with_topic_id(codec::id_to_wire(id))
    }

    fn operations(&self, topic: &str) -> i32 {
        if !self.wants_operations {
            return OPERATIONS_NOT_REQUESTED;
        }
        self.request.session.authorized_operations(Resource::topic(topic))
    }

    fn without_partitions(&self, name: Option<&str>, error: ErrorCode) -> MetadataResponseTopic {
        MetadataResponseTopic::default()
            .with_error_code(error.number())
            .with_name(name.map(codec::topic_name))
            .with_is_internal(self.request.version >= 1 && name.is_some_and(is_internal))
    }

    fn topic(&self, topic: &Topic) -> MetadataResponseTopic {
        let version = self.request.version;
        let partitions = topic.partitions.iter().zip(0..);
        let entry = MetadataResponseTopic::default()
            .with_name(Some(codec::topic_name(topic.name.as_str())))
            .with_is_internal(version >= 1 && is_internal(topic.name.as_str()))
            .with_partitions(
                partitions.map(|(state, index)| self.partition(topic, index, state)).collect(),
            )
            .with_topic_authorized_operations(self.operations(topic.name.as_str()));
        if version >= 10 { entry.with_topic_id(codec::id_to_wire(topic.id)) } else { entry }
    }

    fn partition(
        &self,
        topic: &Topic,
        index: i32,
        state: &PartitionState,
    ) -> MetadataResponsePartition {
        let version = self.request.version;
        let mut view = self.topology.partition(topic, state);
        // Version 0 lists only the brokers that it has an address for.
        let is_listed = |id: &_| self.topology.node(*id).is_some();
        let is_filtered = version == 0 && !view.replicas.iter().all(is_listed);
        if is_filtered {
            view.replicas.to_mut().retain(is_listed);
            view.isr.to_mut().retain(is_listed);
        }
        let error = match view.leader {
            Ok(_) if is_filtered => ErrorCode::ReplicaNotAvailable,
            Ok(_) => ErrorCode::None,
            Err(NoLeader::ListenerNotFound) if version >= LISTENER_ERROR_FROM => {
                ErrorCode::ListenerNotFound
            }
            Err(NoLeader::ListenerNotFound | NoLeader::NotAvailable) => {
                ErrorCode::LeaderNotAvailable
            }
        };
        let entry = MetadataResponsePartition::default()
            .with_error_code(error.number())
            .with_partition_index(index)
            .with_leader_id(codec::broker(view.leader.unwrap_or(NO_LEADER)))
            .with_replica_nodes(codec::brokers(&view.replicas))
            .with_isr_nodes(codec::brokers(&view.isr));
        let entry =
            if version >= 7 { entry.with_leader_epoch(state.leader_epoch.get()) } else { entry };
        if version < 5 {
            return entry;
        }
        entry.with_offline_replicas(codec::brokers(&view.offline_replicas))
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::Encodable;

    use super::*;

    #[test]
    fn streamed_encoding_equals_whole_message_encoding_in_every_version() {
        for version in 0..=13 {
            let topic = |name: &str| {
                let partitions = vec![MetadataResponsePartition::default().with_partition_index(7)];
                MetadataResponseTopic::default()
                    .with_name(Some(codec::topic_name(name)))
                    .with_partitions(partitions)
            };
            let broker = MetadataResponseBroker::default().with_host(codec::text("host"));
            let envelope = MetadataResponse::default()
                .with_brokers(vec![broker])
                .with_cluster_id((version >= 2).then(|| codec::text("cluster")));
            let list = LongList {
                version,
                flexible_from: FLEXIBLE_FROM,
                behind: bytes_after_topics(version),
            };
            let topics = vec![topic("a"), topic("b")];
            let streamed = codec::encode_around(&envelope, list, 0, topics.clone().into_iter());
            let mut whole = bytes::BytesMut::new();
            envelope.with_topics(topics).encode(&mut whole, version).expect("encodable");
            let parts = streamed.expect("encodable").parts;
            let [crate::handler::ResponsePart::Inline(bytes)] = &parts[..] else {
                panic!("{parts:?}");
            };
            assert_eq!(bytes[..], whole[..], "version {version}");
        }
    }
}
