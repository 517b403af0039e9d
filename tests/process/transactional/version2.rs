//! A producer for transaction version 2 (KIP-890), written with raw requests because librdkafka
//! does not support it yet.
//!
//! Produce and TxnOffsetCommit add their partitions implicitly, and each EndTxn bumps the epoch.
//! Requests without a response are resent unchanged and in order, as Kafka's own client does.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::time::{Duration, Instant};

use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{ProducerEpoch, ProducerId, Timestamp};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, ProduceRequest, TransactionalId,
    TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::{Request, StrBytes};

use crate::harness::TIMEOUT;
use crate::support::raw::Connection;
use crate::transactional::producers::{End, GROUP, Producer, SOURCE};

const FIND_COORDINATOR: i16 = 4;
const INIT_PRODUCER_ID: i16 = 5;
const PRODUCE: i16 = 12;
const TXN_OFFSET_COMMIT: i16 = 5;
const END_TXN: i16 = 5;

/// FindCoordinator's key type of transactional ids.
const TRANSACTION: i8 = 1;

/// Retriable error codes: the broker is starting, the previous transaction is still completing, or
/// an earlier batch failed with one of these.
const RETRIABLE: [i16; 8] = [3, 6, 14, 15, 16, 45, 51, 56];

pub struct V2 {
    address: String,
    id: StrBytes,
    connection: Option<Connection>,
    producer: (i64, i16),
    sequences: HashMap<(String, i32), i32>,
    /// Unacknowledged requests, in order. All of them were sent on the current connection, if there
    /// is one.
    pending: VecDeque<ProduceRequest>,
}

impl Producer for V2 {
    fn init(address: &str, id: &str) -> Self {
        let mut taken = Self {
            address: address.to_owned(),
            id: StrBytes::from_string(id.to_owned()),
            connection: None,
            producer: (-1, -1),
            sequences: HashMap::new(),
            pending: VecDeque::new(),
        };
        let find = FindCoordinatorRequest::default()
            .with_key_type(TRANSACTION)
            .with_coordinator_keys(vec![taken.id.clone()]);
        taken.call_with_retries(FIND_COORDINATOR, &find, |found| found.coordinators[0].error_code);
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(taken.id.clone())))
            .with_transaction_timeout_ms(600_000)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1);
        let response =
            taken.call_with_retries(INIT_PRODUCER_ID, &init, |response| response.error_code);
        assert_eq!(response.error_code, 0, "the id is ours");
        taken.producer = (response.producer_id.0, response.producer_epoch);
        taken
    }

    fn begin(&mut self) {}

    fn send(&mut self, topic: &str, partition: i32, value: &str) {
        let sequence = self.sequences.entry((topic.to_owned(), partition)).or_default();
        let mut batch = BatchBuilder::new(BatchTemplate {
            transactional: true,
            producer_id: ProducerId::new(self.producer.0),
            producer_epoch: ProducerEpoch::new(self.producer.1),
            base_sequence: *sequence,
            ..BatchTemplate::default()
        });
        *sequence += 1;
        batch.append(Timestamp::new(0), None, Some(value.as_bytes()));
        let records = PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(batch.build().expect("memory").into()));
        let topic = TopicProduceData::default()
            .with_name(StrBytes::from_string(topic.to_owned()).into())
            .with_partition_data(vec![records]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(TransactionalId(self.id.clone())))
            .with_acks(-1)
            .with_timeout_ms(60_000)
            .with_topic_data(vec![topic]);
        let sent = self.connection.as_mut().is_some_and(|to| to.send(PRODUCE, &request).is_ok());
        self.pending.push_back(request);
        if !sent {
            self.connection = None;
        }
    }

    fn flush(&mut self) {
        let limit = Instant::now() + TIMEOUT;
        while !self.pending.is_empty() {
            assert!(Instant::now() < limit, "the records are not acknowledged");
            let received = self.connected().and_then(|to| to.receive::<ProduceRequest>(PRODUCE));
            let Ok(response) = received else {
                self.retry_later();
                continue;
            };
            match response.responses[0].partition_responses[0].error_code {
                0 => drop(self.pending.pop_front()),
                code if RETRIABLE.contains(&code) => self.retry_later(),
                code => panic!("Produce failed with error {code}"),
            }
        }
    }

    fn send_offset(&mut self, offset: i64) {
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_committed_offset(offset)
            .with_committed_leader_epoch(-1)
            .with_committed_metadata(Some(StrBytes::default()));
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(StrBytes::from_static_str(SOURCE).into())
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(TransactionalId(self.id.clone()))
            .with_group_id(StrBytes::from_static_str(GROUP).into())
            .with_producer_id(self.producer.0.into())
            .with_producer_epoch(self.producer.1)
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic]);
        let response = self.call_with_retries(TXN_OFFSET_COMMIT, &request, |response| {
            response.topics[0].partitions[0].error_code
        });
        assert_eq!(response.topics[0].partitions[0].error_code, 0, "the offset is part of it");
    }

    fn end(&mut self, end: End) -> Result<(), String> {
        self.flush();
        let request = self.end_request(end);
        let response = self.call_with_retries(END_TXN, &request, |response| response.error_code);
        if response.error_code != 0 {
            return Err(format!("code {}", response.error_code));
        }
        let next = (response.producer_id.0, response.producer_epoch);
        assert_ne!(next, self.producer, "every end gives the producer a new epoch");
        self.producer = next;
        self.sequences.clear();
        Ok(())
    }

    fn commit_and_leave(&mut self) {
        let request = self.end_request(End::Commit);
        let _ = self.connected().and_then(|to| to.send(END_TXN, &request));
    }
}

impl V2 {
    fn end_request(&self, end: End) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(TransactionalId(self.id.clone()))
            .with_producer_id(self.producer.0.into())
            .with_producer_epoch(self.producer.1)
            .with_committed(end == End::Commit)
    }

    /// Retries a request until it succeeds or fails with a non-retriable error.
    fn call_with_retries<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> R::Response {
        self.flush();
        let limit = Instant::now() + TIMEOUT;
        loop {
            let result = self.connected().and_then(|to| to.call(version, request));
            if let Ok(response) = result
                && !RETRIABLE.contains(&code(&response))
            {
                return response;
            }
            assert!(Instant::now() < limit, "timed out retrying the request");
            self.retry_later();
        }
    }

    /// Returns the connection. A new one first resends the unacknowledged requests.
    fn connected(&mut self) -> io::Result<&mut Connection> {
        if self.connection.is_none() {
            let mut connection = Connection::open(&self.address, TIMEOUT)?;
            for request in &self.pending {
                connection.send(PRODUCE, request)?;
            }
            self.connection = Some(connection);
        }
        Ok(self.connection.as_mut().expect("it was just made"))
    }

    fn retry_later(&mut self) {
        self.connection = None;
        // A client gets no notification when the broker is back, so it backs off.
        std::thread::sleep(Duration::from_millis(10));
    }
}
