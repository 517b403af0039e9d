//! DescribeTopicPartitions (75), version 0. KIP-966.
//!
//! Topics are sorted by name, regardless of request order. The cursor points to the first partition
//! of the next page.

use std::collections::BTreeSet;

use highwater_broker::session::{MetadataView, Session, TopicRef};
use highwater_broker::topics::is_internal;
use highwater_metadata::leaders::NO_LEADER;
use highwater_metadata::{PartitionState, Topic};
use highwater_security::acl::{Operation, Resource};
use highwater_types::TopicName;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};

use super::shared::denials;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;
use crate::{ErrorCode, codec};

/// The most topics or partitions processed on an async thread. Larger requests use the blocking
/// pool.
const INLINE_MAX: usize = 300;

/// The memory per topic or partition while the response is built, as a struct and encoded.
const ELEMENT_BYTES: usize = 640;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: DescribeTopicPartitionsRequest = request.decode()?;
    let requested = usize::try_from(body.response_partition_limit).unwrap_or(0);
    let page = Page {
        metadata: request.session.metadata(),
        session: request.session.clone(),
        partitions_max: requested.min(request.session.partitions_per_page_max()).max(1),
    };
    let topics =
        if body.topics.is_empty() { page.metadata.topic_count() } else { body.topics.len() };
    let partitions = page.partitions_max.min(page.metadata.partition_count());
    if topics.max(partitions) <= INLINE_MAX {
        return Ok(codec::respond(&page.build(&body), request.version));
    }
    let bytes = (body.topics.len() + partitions) * ELEMENT_BYTES;
    Ok(blocking::later_message(request.session, request.version, bytes, move |_| page.build(&body)))
}

struct PageStart<'a> {
    topic: &'a str,
    partition: usize,
}

/// Returns `None` if the cursor has a topic that is not in the request, or a negative index.
fn page_start(body: &DescribeTopicPartitionsRequest) -> Option<PageStart<'_>> {
    let Some(cursor) = &body.cursor else { return Some(PageStart { topic: "", partition: 0 }) };
    let topic = cursor.topic_name.as_str();
    let requested = body.topics.is_empty() || body.topics.iter().any(|t| t.name.as_str() == topic);
    let partition = usize::try_from(cursor.partition_index).ok()?;
    requested.then_some(PageStart { topic, partition })
}

fn invalid_request(body: &DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse {
    let code = ErrorCode::InvalidRequest.number();
    let topics = body.topics.iter().map(|topic| failed(&topic.name, code)).collect();
    DescribeTopicPartitionsResponse::default().with_topics(topics)
}

struct Page {
    metadata: MetadataView,
    session: Session,
    partitions_max: usize,
}

impl Page {
    fn build(&self, body: &DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse {
        let Some(start) = page_start(body) else { return invalid_request(body) };
        let mut remaining = self.partitions_max;
        let mut response = DescribeTopicPartitionsResponse::default();
        for name in self.names(&start, body) {
            if remaining == 0 {
                return response.with_next_cursor(Some(cursor(name, 0)));
            }
            let first = if name == start.topic { start.partition } else { 0 };
            let topic = match self.metadata.topic_for(Operation::Describe, TopicRef::Name(name)) {
                Ok(Some(topic)) => topic,
                Ok(None) => {
                    response.topics.push(unknown(name, self.operations(name)));
                    continue;
                }
                Err(denied) => {
                    response.topics.push(failed(name, denials::code(denied)));
                    continue;
                }
            };
            let entry = self.topic(topic, first, remaining);
            let next = first + entry.partitions.len();
            remaining -= entry.partitions.len();
            response.topics.push(entry);
            if next < topic.partitions.len() {
                return response.with_next_cursor(Some(cursor(name, next)));
            }
        }
        response
    }

    /// The selected topics from `start` onward, sorted by name.
    fn names<'a>(
        &'a self,
        start: &PageStart<'_>,
        body: &'a DescribeTopicPartitionsRequest,
    ) -> BTreeSet<&'a str> {
        let reached = |name: &&str| *name >= start.topic;
        if body.topics.is_empty() {
            let names = self.metadata.topics().map(|topic| topic.name.as_str());
            return names.filter(reached).collect();
        }
        body.topics.iter().map(|topic| topic.name.as_str()).filter(reached).collect()
    }

    fn topic(
        &self,
        topic: &Topic,
        first: usize,
        remaining: usize,
    ) -> DescribeTopicPartitionsResponseTopic {
        let partitions = topic.partitions.iter().zip(0..).skip(first).take(remaining);
        DescribeTopicPartitionsResponseTopic::default()
            .with_name(Some(codec::topic_name(topic.name.as_str())))
            .with_topic_id(codec::id_to_wire(topic.id))
            .with_is_internal(is_internal(topic.name.as_str()))
            .with_partitions(
                partitions.map(|(state, index)| self.partition(topic, index, state)).collect(),
            )
            .with_topic_authorized_operations(self.operations(topic.name.as_str()))
    }

    fn operations(&self, topic: &str) -> i32 {
        self.session.authorized_operations(Resource::topic(topic))
    }

    fn partition(
        &self,
        topic: &Topic,
        index: i32,
        state: &PartitionState,
    ) -> DescribeTopicPartitionsResponsePartition {
        let view = self.session.topology(&self.metadata).partition(topic, state);
        let error = view.leader.map_or(ErrorCode::LeaderNotAvailable, |_| ErrorCode::None);
        DescribeTopicPartitionsResponsePartition::default()
            .with_error_code(error.number())
            .with_partition_index(index)
            .with_leader_id(codec::broker(view.leader.unwrap_or(NO_LEADER)))
            .with_leader_epoch(state.leader_epoch.get())
            .with_replica_nodes(codec::brokers(&view.replicas))
            .with_isr_nodes(codec::brokers(&view.isr))
            .with_eligible_leader_replicas(Some(codec::brokers(&state.eligible_leader_replicas)))
            .with_last_known_elr(Some(codec::brokers(&state.last_known_elr)))
            .with_offline_replicas(codec::brokers(&view.offline_replicas))
    }
}

fn unknown(name: &str, operations: i32) -> DescribeTopicPartitionsResponseTopic {
    let error = match TopicName::new(name) {
        Ok(_) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::InvalidTopicException,
    };
    failed(name, error.number())
        .with_is_internal(is_internal(name))
        .with_topic_authorized_operations(operations)
}

fn failed(name: &str, code: i16) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(code)
        .with_name(Some(codec::topic_name(name)))
}

fn cursor(name: &str, partition: usize) -> Cursor {
    Cursor::default()
        .with_topic_name(codec::topic_name(name))
        .with_partition_index(i32::try_from(partition).unwrap_or(i32::MAX))
}
