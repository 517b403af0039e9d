//! What the clients of the primary do.

use highwater_env::SeededRandom;
use highwater_records::builder::BatchTemplate;
use highwater_types::{ProducerEpoch, ProducerId};

use super::side::poll;
use super::{COMPACTED, FIRED, GROUP, PLAIN, Pair, SECOND, TIMERS};
use crate::client::coordinators::{self, Session};
use crate::client::data::{self, Acks, Isolation, LATEST};
use crate::client::{Producer, Reply, TopicPartition, TransactionalId, admin};
use crate::ledger::Outcome;
use crate::node::Node;
use crate::support::scheduling::{Message, encode};
use crate::support::simulated_disk::below;
use crate::trace;

const TRANSACTIONAL_ID: TransactionalId = TransactionalId { name: "id", uses_version_2: false };
const TRANSACTIONAL: [TopicPartition; 2] = [SECOND, COMPACTED];
pub(super) const DELAY_MS_MAX: i64 = 50_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Write {
    /// By an idempotent producer that has just started.
    Produce(TopicPartition),
    /// With this delay in milliseconds.
    Schedule(i64),
    ProduceInTransaction,
    EndTransaction(Outcome),
    DeleteRecords,
    CommitOffset,
}

/// An acknowledged record.
#[derive(Clone, Debug)]
pub(super) struct Written {
    pub(super) key: Vec<u8>,
    pub(super) value: String,
}

#[derive(Default)]
pub(super) struct Writer {
    last_value: usize,
    /// The open transaction, and its next sequence numbers in [`TRANSACTIONAL`].
    transaction: Option<(Session, [i32; 2])>,
}

impl Writer {
    /// The clients of the other node.
    pub(super) fn successor(&self) -> Self {
        Self { last_value: self.last_value, transaction: None }
    }
}

impl Write {
    pub(super) fn draw(random: &SeededRandom) -> Self {
        match below(random, 20) {
            0..4 => Self::Produce(PLAIN),
            4 => Self::Produce(SECOND),
            5..10 => Self::Produce(COMPACTED),
            10..13 => Self::Schedule([0, 4_000, DELAY_MS_MAX][below(random, 3)]),
            13..16 => Self::ProduceInTransaction,
            16 => Self::EndTransaction([Outcome::Commit, Outcome::Abort][below(random, 2)]),
            17 => Self::DeleteRecords,
            _ => Self::CommitOffset,
        }
    }
}

pub(super) fn create_topics(node: &mut Node) {
    let compacted = [("cleanup.policy", "compact"), ("delete.retention.ms", "1000000000")];
    let timers =
        [("highwater.delivery.mode", "schedule"), ("highwater.delivery.target.topic", FIRED.topic)];
    let topics =
        [(PLAIN, 2, &[][..]), (COMPACTED, 1, &compacted), (FIRED, 1, &[]), (TIMERS, 1, &timers)];
    for (name, partitions, own) in topics {
        let configs = [own, &[("internal.segment.bytes", "400"), ("retention.ms", "-1")]].concat();
        admin::create_topic(node, name.topic, partitions, &admin::configs(&configs)).unwrap();
    }
}

impl Pair {
    pub(super) fn write(&mut self, write: Write) {
        let outcome = match write {
            Write::Produce(to) => self.produce_as_new_producer(to, None),
            Write::Schedule(delay_ms) => self.produce_as_new_producer(TIMERS, Some(delay_ms)),
            Write::ProduceInTransaction => self.produce_in_transaction(),
            Write::EndTransaction(outcome) => self.end_transaction(outcome),
            Write::DeleteRecords => self.delete_records(),
            Write::CommitOffset => self.commit_offset(),
        };
        if let Err(failure) = outcome {
            assert!(
                self.primary.node.has_crashed(),
                "{write:?} failed without a fault: {failure:?}"
            );
        }
    }

    /// A new instance of the producer aborts what is open.
    pub(super) fn end_transaction_for_cutover(&mut self) {
        self.writer.transaction = None;
        self.retry(|node| coordinators::init_producer(node, Some(TRANSACTIONAL_ID))).unwrap();
    }

    /// Repeats a request while a coordinator loads or completes a transaction.
    fn retry<T>(&mut self, mut request: impl FnMut(&mut Node) -> Reply<T>) -> Reply<T> {
        poll(|| match request(&mut self.primary.node) {
            Err(failure) if failure.is_retriable() => Err(failure),
            reply => Ok(reply),
        })
    }

    fn produce_as_new_producer(&mut self, to: TopicPartition, delay_ms: Option<i64>) -> Reply<()> {
        let producer = self.retry(|node| coordinators::init_producer(node, None))?;
        self.produce(to, template(producer), delay_ms).map(drop)
    }

    fn produce_in_transaction(&mut self) -> Reply<()> {
        let id = TRANSACTIONAL_ID;
        let (session, mut sequences) = match self.writer.transaction.take() {
            Some(open) => open,
            None => {
                let producer = self.retry(|node| coordinators::init_producer(node, Some(id)))?;
                (Session { id, producer }, [0; 2])
            }
        };
        for (to, sequence) in TRANSACTIONAL.into_iter().zip(&mut sequences) {
            self.retry(|node| coordinators::add_partition(node, session, to))?;
            let plain = template(session.producer);
            let template = BatchTemplate { transactional: true, base_sequence: *sequence, ..plain };
            *sequence += self.produce(to, template, None)?;
        }
        self.writer.transaction = Some((session, sequences));
        Ok(())
    }

    fn end_transaction(&mut self, outcome: Outcome) -> Reply<()> {
        let Some((session, _)) = self.writer.transaction.take() else { return Ok(()) };
        self.retry(|node| coordinators::end_transaction(node, session, outcome)).map(drop)
    }

    /// Returns the number of records.
    fn produce(
        &mut self,
        to: TopicPartition,
        template: BatchTemplate,
        delay_ms: Option<i64>,
    ) -> Reply<i32> {
        let count = 1 + self.below(3);
        let values = self.writer.last_value + 1..self.writer.last_value + 1 + count;
        self.writer.last_value += count;
        let message = |value| Message {
            key: Some(vec![self.below(4) as u8]),
            timestamp: self.primary.node.now_ms(),
            ..delay_ms.map_or(Message::new(value), |delay_ms| Message::after(delay_ms, value))
        };
        let messages = Vec::from_iter(values.map(message));
        let batch = bytes::Bytes::from(encode(&messages, template));
        let id = template.transactional.then_some(TRANSACTIONAL_ID);
        let base = self.retry(|node| data::produce(node, to, batch.clone(), Acks::All, id))?;
        trace::detail(format_args!("{to:?}: {count} records at offset {base}"));
        // The cleaner removes these if they are aborted, so only the two nodes are compared.
        if template.transactional && to == COMPACTED {
            return Ok(count as i32);
        }
        for (offset, Message { key, value, .. }) in (base..).zip(messages) {
            let written = Written { key: key.unwrap(), value: value.unwrap() };
            let earlier = self.acknowledged.get_mut(&to).unwrap().insert(offset, written);
            assert!(earlier.is_none(), "offset {offset} of {to:?} was acknowledged twice");
        }
        Ok(count as i32)
    }

    fn some_offset(&mut self) -> Reply<i64> {
        let end =
            self.retry(|node| data::list_offset(node, PLAIN, LATEST, Isolation::ReadUncommitted))?;
        Ok((end - self.below(5) as i64).max(0))
    }

    fn delete_records(&mut self) -> Reply<()> {
        let before = self.some_offset()?;
        self.acknowledged.get_mut(&PLAIN).unwrap().retain(|offset, _| *offset >= before);
        self.retry(|node| data::delete_records(node, PLAIN, before)).map(drop)
    }

    fn commit_offset(&mut self) -> Reply<()> {
        let offset = self.some_offset()?;
        self.committed = None;
        self.retry(|node| coordinators::commit_offset(node, GROUP, PLAIN, offset))?;
        self.committed = Some(offset);
        Ok(())
    }
}

fn template(producer: Producer) -> BatchTemplate {
    BatchTemplate {
        producer_id: ProducerId::new(producer.id),
        producer_epoch: ProducerEpoch::new(producer.epoch),
        base_sequence: 0,
        ..BatchTemplate::default()
    }
}
