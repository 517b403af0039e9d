//! Appending record batches, and the rules about who may write where.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_log::{BatchRejection, begins_transactional};
use highwater_security::acl::{Operation, Resource};
use highwater_types::{Offset, PartitionIndex};

use crate::session::{Denied, Session, TopicRef};
use crate::topics::is_internal;
use crate::{Acks, Lookup, Produce, ProduceBatch, ProduceTransaction, Produced, Step, Unchecked};

/// The client id that may write to internal topics (Kafka's `AdminUtils.ADMIN_CLIENT_ID`).
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// The parts of a produce request that apply to all of its partitions.
#[derive(Debug)]
pub struct ProduceOptions<'a> {
    /// Empty if the front end has no client ids.
    pub client_id: &'a str,
    pub acks: Acks,
    /// The longest wait for durability. An append that times out is not undone.
    pub timeout: Duration,
    pub zstd_allowed: bool,
    /// Set if the producer has a transactional id.
    pub transaction: Option<ProduceTransaction>,
    /// The number of partitions in the request; only used to size an allocation.
    pub partition_count: usize,
}

/// Why a produce request fails as a whole. Nothing has been appended.
#[derive(Debug)]
pub enum ProduceRequestError {
    /// The framing of a partition's first batch is invalid.
    Corrupt(BatchRejection),
    /// A batch is transactional, but the request has no transactional id.
    MissingTransactionalId,
    /// The caller may not write with the transactional id.
    Denied(Denied),
}

impl Session {
    /// Appends the records of each partition. The results are in the order of `topics`. The
    /// partitions of a topic that the caller may not write to are reported as unknown.
    pub fn produce<'t, P>(
        &self,
        options: ProduceOptions<'_>,
        topics: impl Iterator<Item = (TopicRef<'t>, P)>,
    ) -> Result<Step<Produced>, ProduceRequestError>
    where
        P: Iterator<Item = (PartitionIndex, Bytes)>,
    {
        let ProduceOptions { client_id, acks, timeout, zstd_allowed, transaction, .. } = options;
        self.charge_produce();
        let mut batches = Vec::with_capacity(options.partition_count);
        let mut is_routed = self.routes_to_leaders();
        for (topic, partitions) in topics {
            let is_writable = self.is_writable(topic, client_id);
            // Any broker can refuse a write to an internal topic.
            is_routed &= is_writable;
            let is_allowed = self.authorize_topic(Operation::Write, topic).is_ok();
            for (partition, records) in partitions {
                let found = if is_allowed { self.find(topic, partition) } else { Lookup::Unknown };
                let mut batch = ProduceBatch::new(found, records);
                batch.rights = self.write_rights();
                batch.refusals = Some(Arc::clone(&self.inner.refusals));
                batches.push(if is_writable { batch } else { batch.to_internal_topic() });
            }
        }
        if let Some(transaction) = used_transaction(&batches, transaction.as_ref())? {
            let id = Resource::transactional_id(transaction.id.as_str());
            self.authorize(Operation::Write, id).map_err(ProduceRequestError::Denied)?;
        }
        let request = Produce { acks, timeout, zstd_allowed, transaction, batches };
        Ok(if is_routed {
            self.produce_on_leaders(request)
        } else {
            self.broker().data_plane.produce(request)
        })
    }

    /// Tells of a batch that a test broker has refused in place of this one, so that the batches
    /// behind it do not overtake it.
    pub fn record_refusal(&self, topic: &str, partition: PartitionIndex, records: Bytes) {
        let batch =
            ProduceBatch::new(self.find_for_write(TopicRef::Name(topic), partition), records);
        self.inner.refusals.record(&batch, Some(&Unchecked::Predecessor.into()));
    }

    /// The log start offset to report with a rejected batch, or `None` if the log is not open. A
    /// log that has rejected a batch is open.
    pub fn log_start_offset_for_write(
        &self,
        topic: TopicRef<'_>,
        partition: PartitionIndex,
    ) -> Option<Offset> {
        Some(self.find_for_write(topic, partition).as_open()?.offsets().view.log_start)
    }

    /// The size of the largest batch that a topic accepts, or `None` if the caller cannot write to
    /// the topic.
    pub fn batch_bytes_max(&self, topic: TopicRef<'_>) -> Option<usize> {
        let policy = self.find_for_write(topic, PartitionIndex::new(0)).topic()?.policy();
        usize::try_from(policy.rules.max_message_bytes.min(policy.rules.segment_bytes)).ok()
    }

    /// False also if the caller cannot write to the topic.
    pub fn is_compacted(&self, topic: &str) -> bool {
        let lookup = self.find_for_write(TopicRef::Name(topic), PartitionIndex::new(0));
        lookup.topic().is_some_and(|topic| topic.policy().settings.cleanup_policy.compact)
    }

    fn find_for_write(&self, topic: TopicRef<'_>, partition: PartitionIndex) -> Lookup {
        if self.allows_topic(Operation::Write, topic) {
            self.find(topic, partition)
        } else {
            Lookup::Unknown
        }
    }

    /// Only the broker writes to internal topics. Like Kafka, this exempts the admin tools,
    /// which are recognized by their client id.
    fn is_writable(&self, topic: TopicRef<'_>, client_id: &str) -> bool {
        let internal = match topic {
            TopicRef::Name(name) => is_internal(name),
            TopicRef::Id(id) => {
                let image = self.broker().metadata.image();
                image.topic_by_id(id).is_some_and(|topic| is_internal(topic.name.as_str()))
            }
        };
        !internal || client_id == ADMIN_CLIENT_ID || self.is_internal()
    }
}

/// Returns the transaction if the request has transactional records, which then must have one. As
/// in Kafka, the first batch of each partition is inspected until a transactional one is found, and
/// invalid framing up to that point fails the whole request. A second batch is never appended.
fn used_transaction<'a>(
    batches: &[ProduceBatch],
    transaction: Option<&'a ProduceTransaction>,
) -> Result<Option<&'a ProduceTransaction>, ProduceRequestError> {
    for batch in batches {
        if begins_transactional(&batch.records).map_err(ProduceRequestError::Corrupt)? {
            return transaction.map(Some).ok_or(ProduceRequestError::MissingTransactionalId);
        }
    }
    Ok(None)
}
