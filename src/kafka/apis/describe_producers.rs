//! DescribeProducers (61), version 0. KIP-664.
//!
//! Deviation: a partition that is listed twice is returned once. A partition can have very many
//! producers, so a small request that repeats it could otherwise cause an unbounded response.

use highwater_broker::DescribeProducersError;
use highwater_broker::session::{LeaderError, Session, TopicRef};
use highwater_env::Pool;
use highwater_log::ActiveProducer;
use highwater_security::acl::Operation;
use highwater_types::{Offset, PartitionIndex, TopicName};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, ProducerId as WireProducerId,
};

use super::shared::duplicates;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::{blocking, oversized};
use crate::{ErrorCode, codec};

/// The memory per producer while the response is built, as a struct and encoded.
const PRODUCER_BYTES: usize = 128;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: DescribeProducersRequest = request.decode()?;
    let name = |topic: &TopicRequest| topic.name.clone();
    duplicates::merge_topics(&mut body.topics, name, |topic| &mut topic.partition_indexes, |i| *i);
    // Without duplicates, the response is smaller than the producer state of all partitions.
    let bytes = request.session.memory_pool(Pool::ProducerState).used_bytes();
    let RequestContext { version, session, .. } = request;
    Ok(blocking::later_message(session, version, bytes, move |session| {
        response(session, &body.topics)
    }))
}

fn response(session: &Session, topics: &[TopicRequest]) -> DescribeProducersResponse {
    let mut followed = session.followed_producers(topics.iter().flat_map(|topic| {
        let indexes = topic.partition_indexes.iter();
        indexes.map(|index| (topic.name.as_str(), PartitionIndex::new(*index)))
    }));
    let mut bytes = 0;
    let topics = topics.iter().map(|topic| {
        let topic_error = topic_error(session, &topic.name);
        let mut partitions = Vec::new();
        for &index in &topic.partition_indexes {
            let mut described = match &topic_error {
                Some((code, message)) => failed(index, *code, Some(message)),
                None => match followed.remove(&(topic.name.as_str(), PartitionIndex::new(index))) {
                    Some(producers) => listed(index, &producers),
                    None => partition(session, &topic.name, index),
                },
            };
            let more = described.active_producers.len() * PRODUCER_BYTES;
            if oversized::too_large(session, "DescribeProducers", bytes + more) {
                described = failed(index, oversized::CODE, Some(oversized::MESSAGE));
            } else {
                bytes += more;
            }
            partitions.push(described);
        }
        TopicResponse::default().with_partitions(partitions).with_name(topic.name.clone())
    });
    DescribeProducersResponse::default().with_topics(topics.collect())
}

/// The error that applies to every partition of a topic, if any.
fn topic_error(session: &Session, name: &str) -> Option<(ErrorCode, String)> {
    let with_text = |code: ErrorCode| (code, code.text().to_owned());
    let exists = match session.metadata().topic_for(Operation::Read, TopicRef::Name(name)) {
        Ok(topic) => topic.is_some(),
        Err(denied) => return Some(with_text(denied.into())),
    };
    if let Err(invalid) = TopicName::new(name) {
        let mut message = format!("Topic name is invalid: {invalid}");
        if codec::truncate_topic_name(name) != name {
            // The message is repeated for each partition, so shorten a long name.
            message = message.replace(name, codec::truncate_topic_name(name));
        }
        return Some((ErrorCode::InvalidTopicException, message));
    }
    (!exists).then(|| with_text(ErrorCode::UnknownTopicOrPartition))
}

fn partition(session: &Session, topic: &str, index: i32) -> PartitionResponse {
    let partition = PartitionIndex::new(index);
    let code = match session.describe_producers(topic, partition) {
        Ok(producers) => return listed(index, &producers),
        Err(LeaderError::Denied(denied)) => denied.into(),
        Err(LeaderError::NotLeader) => ErrorCode::NotLeaderOrFollower,
        Err(LeaderError::Failed(error)) => match error {
            DescribeProducersError::NotLeader => ErrorCode::NotLeaderOrFollower,
            DescribeProducersError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            DescribeProducersError::Storage => ErrorCode::KafkaStorageError,
        },
    };
    failed(index, code, None)
}

fn listed(index: i32, producers: &[ActiveProducer]) -> PartitionResponse {
    PartitionResponse::default()
        .with_partition_index(index)
        .with_active_producers(producers.iter().map(state).collect())
}

fn failed(index: i32, code: ErrorCode, message: Option<&str>) -> PartitionResponse {
    PartitionResponse::default()
        .with_partition_index(index)
        .with_error_code(code.number())
        .with_error_message(codec::optional_text(message))
}

fn state(producer: &ActiveProducer) -> ProducerState {
    ProducerState::default()
        .with_producer_id(WireProducerId(producer.id.get()))
        .with_producer_epoch(i32::from(producer.epoch.get()))
        .with_last_sequence(producer.last_sequence)
        .with_last_timestamp(producer.last_timestamp.get())
        .with_coordinator_epoch(producer.coordinator_epoch)
        .with_current_txn_start_offset(producer.transaction_start.unwrap_or(Offset::NONE).get())
}
