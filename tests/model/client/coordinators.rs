//! Requests to the group and transaction coordinators.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest,
    InitProducerIdRequest, InitProducerIdResponse, OffsetFetchRequest, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, Request};

use super::{
    Producer, Reply, TopicPartition, TransactionalId, check, share_offsets, text, topic_name,
};
use crate::cluster::Recipient;
use crate::ledger::Outcome;
use crate::node::Node;
use crate::support::group_requests::{commit_request, offset_of};

pub const TRANSACTION_TIMEOUT_MS: i32 = 900_000;

/// A share group. Its start offsets stand in for committed offsets.
pub const SHARE_GROUP: &str = "share-resets";

const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;
const SHARE_KEY: i8 = 2;

/// What a new producer does with the transaction of its predecessor.
#[derive(Clone, Copy, Debug)]
pub enum Ongoing {
    Abort = 0,
    Keep = 1,
}

/// One instance of a transactional producer.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    pub id: TransactionalId,
    pub producer: Producer,
}

impl Session {
    fn coordinator(self) -> Recipient {
        Recipient::of_transaction(self.id.name)
    }
}

pub fn commit_offset(node: &mut Node, group: &str, at: TopicPartition, offset: i64) -> Reply<()> {
    find_coordinator(node, GROUP_KEY, group)?;
    if group == SHARE_GROUP {
        return share_offsets::alter(node, group, at, offset);
    }
    let request = commit_request(group, at.topic, vec![offset_of(at.index, offset)]);
    check(node.call_to(Recipient::of_group(group), 8, &request)?.topics[0].partitions[0].error_code)
}

/// The stable offset of each of the first `count` partitions; -1 where there is none.
pub fn fetch_offsets(
    node: &mut Node,
    group: &str,
    topic: &str,
    count: usize,
) -> Reply<Vec<Reply<i64>>> {
    find_coordinator(node, GROUP_KEY, group)?;
    if group == SHARE_GROUP {
        return share_offsets::describe(node, group, topic, count);
    }
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partition_indexes((0..count as i32).collect());
    let request = OffsetFetchRequest::default()
        .with_group_id(text(group).into())
        .with_topics(Some(vec![topic]))
        .with_require_stable(true);
    let response = node.call_to(Recipient::of_group(group), 7, &request)?;
    check(response.error_code)?;
    let partitions = response.topics[0].partitions.iter();
    Ok(partitions
        .map(|partition| check(partition.error_code).map(|()| partition.committed_offset))
        .collect())
}

pub fn init_producer(node: &mut Node, id: Option<TransactionalId>) -> Reply<Producer> {
    if let Some(id) = id {
        find_coordinator(node, TRANSACTION_KEY, id.name)?;
    }
    let request = InitProducerIdRequest::default()
        .with_transactional_id(id.map(|id| text(id.name).into()))
        .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
    let recipient = id.map_or(Recipient::Any, |id| Recipient::of_transaction(id.name));
    let response = node.call_to(recipient, 4, &request)?;
    check(response.error_code)?;
    Ok(Producer { id: response.producer_id.0, epoch: response.producer_epoch })
}

/// InitProducerId with `Enable2Pc` (KIP-939). Returns the new producer, and with `Ongoing::Keep`
/// the one that wrote the ongoing transaction.
pub fn init_two_phase(
    node: &mut Node,
    id: TransactionalId,
    ongoing: Ongoing,
) -> Reply<(Producer, Option<Producer>)> {
    find_coordinator(node, TRANSACTION_KEY, id.name)?;
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(text(id.name).into()))
        .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
    // The codec cannot encode version 6. Its two flags precede the tagged fields.
    let mut body = Vec::new();
    request.encode(&mut body, 5).unwrap();
    body.splice(body.len() - 1.., [1, ongoing as u8, 0]);
    let recipient = Recipient::of_transaction(id.name);
    let mut response = node.call_raw(recipient, InitProducerIdRequest::KEY, 6, &body)?;
    let response = InitProducerIdResponse::decode(&mut response, 6).unwrap();
    check(response.error_code)?;
    let new = Producer { id: response.producer_id.0, epoch: response.producer_epoch };
    let writer = Producer {
        id: response.ongoing_txn_producer_id.0,
        epoch: response.ongoing_txn_producer_epoch,
    };
    Ok((new, (writer.id >= 0).then_some(writer)))
}

/// Creates the topics of the group and share coordinators.
pub fn create_group_topics(node: &mut Node) -> Reply<()> {
    find_coordinator(node, GROUP_KEY, "any")?;
    let key = text("any:AAAAAAAAAAAAAAAAAAAAAg:0");
    let request = FindCoordinatorRequest::default().with_key_type(SHARE_KEY);
    check(node.call(6, &request.with_coordinator_keys(vec![key]))?.coordinators[0].error_code)
}

/// Sends nothing where the protocol version adds partitions implicitly.
pub fn add_partition(node: &mut Node, session: Session, partition: TopicPartition) -> Reply<()> {
    if session.id.uses_version_2 {
        return Ok(());
    }
    let topic = AddPartitionsToTxnTopic::default()
        .with_name(topic_name(partition.topic))
        .with_partitions(vec![partition.index]);
    let request = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(text(session.id.name).into())
        .with_v3_and_below_producer_id(session.producer.id.into())
        .with_v3_and_below_producer_epoch(session.producer.epoch)
        .with_v3_and_below_topics(vec![topic]);
    let results = node.call_to(session.coordinator(), 3, &request)?.results_by_topic_v3_and_below;
    check(results[0].results_by_partition[0].partition_error_code)
}

pub fn commit_offset_in_transaction(
    node: &mut Node,
    session: Session,
    group: &str,
    at: TopicPartition,
    offset: i64,
) -> Reply<()> {
    find_coordinator(node, GROUP_KEY, group)?;
    if !session.id.uses_version_2 {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(text(session.id.name).into())
            .with_producer_id(session.producer.id.into())
            .with_producer_epoch(session.producer.epoch)
            .with_group_id(text(group).into());
        check(node.call_to(session.coordinator(), 3, &request)?.error_code)?;
    }
    let partition = TxnOffsetCommitRequestPartition::default()
        .with_partition_index(at.index)
        .with_committed_offset(offset);
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(topic_name(at.topic))
        .with_partitions(vec![partition]);
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(text(session.id.name).into())
        .with_group_id(text(group).into())
        .with_producer_id(session.producer.id.into())
        .with_producer_epoch(session.producer.epoch)
        .with_topics(vec![topic]);
    let version = if session.id.uses_version_2 { 5 } else { 3 };
    let response = node.call_to(Recipient::of_group(group), version, &request)?;
    check(response.topics[0].partitions[0].error_code)
}

/// Returns the producer id and epoch for the next transaction.
pub fn end_transaction(node: &mut Node, session: Session, outcome: Outcome) -> Reply<Producer> {
    let request = EndTxnRequest::default()
        .with_transactional_id(text(session.id.name).into())
        .with_producer_id(session.producer.id.into())
        .with_producer_epoch(session.producer.epoch)
        .with_committed(outcome == Outcome::Commit);
    let version = if session.id.uses_version_2 { 5 } else { 3 };
    let response = node.call_to(session.coordinator(), version, &request)?;
    check(response.error_code)?;
    let bumped = Producer { id: response.producer_id.0, epoch: response.producer_epoch };
    Ok(if session.id.uses_version_2 { bumped } else { session.producer })
}

/// Creates the coordinator's topic on first use.
fn find_coordinator(node: &mut Node, key_type: i8, key: &str) -> Reply<()> {
    let request = FindCoordinatorRequest::default().with_key_type(key_type).with_key(text(key));
    check(node.call(3, &request)?.error_code)
}
