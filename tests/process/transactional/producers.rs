//! A common interface for transactional producers, and its implementation with librdkafka.

use std::time::Duration;

use rdkafka::consumer::Consumer;
use rdkafka::producer::{DefaultProducerContext, Producer as _, ThreadedProducer};
use rdkafka::{Offset, TopicPartitionList};

use crate::harness::{TIMEOUT, config, group_client, send};

/// The group whose offsets the transactions commit, and the topic of those offsets.
pub const GROUP: &str = "group";
pub const SOURCE: &str = "source";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Commit,
    Abort,
}

/// A transactional producer that survives broker restarts.
pub trait Producer: Send {
    /// Initializes a producer for `id`, which aborts any open transaction of that id.
    fn init(address: &str, id: &str) -> Self;
    fn begin(&mut self);
    /// Queues a record; `flush` waits for its acknowledgement.
    fn send(&mut self, topic: &str, partition: i32, value: &str);
    fn flush(&mut self);
    /// Adds an offset of [`GROUP`] in [`SOURCE`] to the transaction.
    fn send_offset(&mut self, offset: i64);
    /// Commits or aborts the transaction, or returns the broker's error.
    fn end(&mut self, end: End) -> Result<(), String>;
    /// Starts a commit without waiting for the response.
    fn commit_and_leave(&mut self);
}

/// Version 1: librdkafka.
pub struct V1 {
    address: String,
    producer: ThreadedProducer<DefaultProducerContext>,
}

impl Producer for V1 {
    fn init(address: &str, id: &str) -> Self {
        let producer: ThreadedProducer<DefaultProducerContext> = config(address)
            .set("transactional.id", id)
            .set("transaction.timeout.ms", "600000")
            .create()
            .expect("a producer");
        producer.init_transactions(TIMEOUT).expect("the id is ours");
        Self { address: address.to_owned(), producer }
    }

    fn begin(&mut self) {
        self.producer.begin_transaction().expect("a transaction begins");
    }

    fn send(&mut self, topic: &str, partition: i32, value: &str) {
        send(&self.producer, topic, partition, value);
    }

    fn flush(&mut self) {
        self.producer.flush(TIMEOUT).expect("the records are acknowledged");
    }

    fn send_offset(&mut self, offset: i64) {
        let consumer = group_client(&self.address, GROUP);
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(SOURCE, 0, Offset::Offset(offset)).expect("an offset");
        let group = consumer.group_metadata().expect("it has a group");
        let sent = self.producer.send_offsets_to_transaction(&offsets, &group, TIMEOUT);
        sent.expect("the offset is part of the transaction");
    }

    fn end(&mut self, end: End) -> Result<(), String> {
        let ended = match end {
            End::Commit => self.producer.commit_transaction(TIMEOUT),
            End::Abort => self.producer.abort_transaction(TIMEOUT),
        };
        ended.map_err(|error| error.to_string())
    }

    fn commit_and_leave(&mut self) {
        let _ = self.producer.commit_transaction(Duration::from_millis(5));
    }
}
