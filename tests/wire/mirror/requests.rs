//! The requests of the tests, as methods of a [`Node`]. They concern partition 0.

use std::time::Duration;

use highwater_env::{Clock, SystemClock};
use highwater_records::builder::BatchTemplate;
use highwater_types::{ProducerEpoch, ProducerId};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;

use super::contents::{self, Commit, READ_COMMITTED};
use super::node::{Node, wait_for};
use crate::support::group_requests::{commit_request, offset_of, text};
use crate::support::requests::produce_batch;
use crate::support::scheduling::{Message, decode, encode, fetch_at};

pub(super) struct Producer {
    transactional_id: Option<TransactionalId>,
    pub(super) id: i64,
    epoch: i16,
    sequence: i32,
}

impl Node {
    /// Produces one batch, in which `key=value` has a key and `key=` is a tombstone. Returns its
    /// base offset.
    #[track_caller]
    pub(super) fn produce(&self, topic: &str, values: &[&str]) -> i64 {
        self.try_produce(topic, &messages(values)).unwrap()
    }

    pub(super) fn try_produce(&self, topic: &str, all: &[Message]) -> Result<i64, ResponseError> {
        self.send(produce_batch(topic, 0, self.batch(all, BatchTemplate::default())))
    }

    fn batch(&self, messages: &[Message], template: BatchTemplate) -> Vec<u8> {
        let timestamp =
            SystemClock::default().wall().get() + self.clock_offset().as_millis() as i64;
        let stamped = messages.iter().map(|message| Message { timestamp, ..message.clone() });
        encode(&Vec::from_iter(stamped), template)
    }

    fn send(&self, request: ProduceRequest) -> Result<i64, ResponseError> {
        let response = self.connect().call(9, &request).unwrap();
        let result = &response.responses[0].partition_responses[0];
        ResponseError::try_from_code(result.error_code).map_or(Ok(result.base_offset), Err)
    }

    /// The values that a `read_committed` consumer gets, if no producer has both committed and
    /// aborted records.
    pub(super) fn values(&self, topic: &str) -> Vec<String> {
        let mut connection = self.connect();
        let start = contents::list_offset(&mut connection, topic, 0, -2, READ_COMMITTED);
        let mut offset = start;
        let mut values = Vec::new();
        loop {
            let mut request = fetch_at(topic, 0, offset, Duration::ZERO);
            request.isolation_level = READ_COMMITTED;
            // One batch.
            request.max_bytes = 1;
            let fetched =
                connection.call(12, &request).unwrap().responses.remove(0).partitions.remove(0);
            assert_eq!(fetched.error_code, 0);
            let bytes = fetched.records.unwrap_or_default();
            let (messages, Some(next)) = decode(&bytes) else { return values };
            let producer = i64::from_be_bytes(bytes[43..51].try_into().unwrap());
            let mut aborted = fetched.aborted_transactions.iter().flatten();
            if !aborted.any(|transaction| transaction.producer_id == producer) {
                let kept = messages.into_iter().filter(|message| message.offset >= start);
                values.extend(kept.filter_map(|message| message.value));
            }
            offset = next;
        }
    }

    pub(super) fn commit(
        &self,
        group: &str,
        topic: &str,
        (offset, epoch, metadata): (i64, i32, &str),
    ) {
        self.find_coordinator(0, group);
        let offset = offset_of(0, offset).with_committed_leader_epoch(epoch);
        let offset = offset.with_committed_metadata(Some(text(metadata)));
        let request = commit_request(group, topic, vec![offset]);
        let commit =
            || self.connect().call(8, &request).unwrap().topics[0].partitions[0].error_code;
        wait_for(commit, |code| *code == 0);
    }

    pub(super) fn committed(&self, group: &str, topic: &str) -> Option<Commit> {
        contents::commits(&mut self.connect(), group)?.remove(&(topic.to_owned(), 0))
    }

    #[track_caller]
    pub(super) fn await_commit(&self, group: &str, topic: &str, offset: i64) -> Commit {
        let is_there =
            |commit: &Option<Commit>| commit.as_ref().is_some_and(|commit| commit.offset == offset);
        wait_for(|| self.committed(group, topic), is_there).unwrap()
    }

    pub(super) fn leader_epoch(&self, topic: &str) -> i32 {
        let topics = contents::topics(&mut self.connect());
        let topic = topics.iter().find(|listed| listed.name.as_ref().unwrap().as_str() == topic);
        topic.unwrap().partitions[0].leader_epoch
    }

    pub(super) fn producer(&self, transactional_id: Option<&str>) -> Producer {
        transactional_id.into_iter().for_each(|id| self.find_coordinator(1, id));
        let transactional_id = transactional_id.map(|id| TransactionalId(text(id)));
        let request = InitProducerIdRequest::default()
            .with_transactional_id(transactional_id.clone())
            .with_transaction_timeout_ms(900_000);
        let init = || self.connect().call(4, &request).unwrap();
        let response = wait_for(init, |response| response.error_code == 0);
        Producer {
            transactional_id,
            id: response.producer_id.0,
            epoch: response.producer_epoch,
            sequence: 0,
        }
    }

    pub(super) fn find_coordinator(&self, key_type: i8, key: &str) {
        let request = FindCoordinatorRequest::default().with_key_type(key_type).with_key(text(key));
        wait_for(|| self.connect().call(3, &request).unwrap().error_code, |code| *code == 0);
    }
}

impl Producer {
    /// It writes to one topic only.
    pub(super) fn send(&mut self, node: &Node, topic: &str, values: &[&str]) -> i64 {
        if let Some(id) = &self.transactional_id {
            let topic = AddPartitionsToTxnTopic::default().with_name(text(topic).into());
            let request = AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(id.clone())
                .with_v3_and_below_producer_id(self.id.into())
                .with_v3_and_below_producer_epoch(self.epoch)
                .with_v3_and_below_topics(vec![topic.with_partitions(vec![0])]);
            let add = || node.connect().call(3, &request).unwrap().results_by_topic_v3_and_below;
            wait_for(add, |topics| topics[0].results_by_partition[0].partition_error_code == 0);
        }
        let template = BatchTemplate {
            transactional: self.transactional_id.is_some(),
            producer_id: ProducerId::new(self.id),
            producer_epoch: ProducerEpoch::new(self.epoch),
            base_sequence: self.sequence,
            ..BatchTemplate::default()
        };
        self.sequence += values.len() as i32;
        let request = produce_batch(topic, 0, node.batch(&messages(values), template));
        node.send(request.with_transactional_id(self.transactional_id.clone())).unwrap()
    }

    /// For the group `g`.
    pub(super) fn send_offset(&self, node: &Node, topic: &str, offset: i64) {
        node.find_coordinator(0, "g");
        let id = self.transactional_id.clone().unwrap();
        let add = AddOffsetsToTxnRequest::default()
            .with_transactional_id(id.clone())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_group_id(text("g").into());
        wait_for(|| node.connect().call(3, &add).unwrap().error_code, |code| *code == 0);
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default().with_name(text(topic).into());
        let commit = TxnOffsetCommitRequest::default()
            .with_transactional_id(id)
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_group_id(text("g").into())
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let send = || node.connect().call(2, &commit).unwrap().topics[0].partitions[0].error_code;
        wait_for(send, |code| *code == 0);
    }

    pub(super) fn commit(&self, node: &Node) {
        assert_eq!(self.try_commit(node), None);
    }

    pub(super) fn try_commit(&self, node: &Node) -> Option<ResponseError> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id.clone().unwrap())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(true);
        ResponseError::try_from_code(node.connect().call(3, &request).unwrap().error_code)
    }
}

pub(super) fn messages(values: &[&str]) -> Vec<Message> {
    let message = |text: &&str| match text.split_once('=') {
        Some((key, value)) => Message {
            key: Some(key.into()),
            value: (!value.is_empty()).then(|| (*text).to_owned()),
            ..Message::default()
        },
        None => Message::new(text),
    };
    values.iter().map(message).collect()
}
