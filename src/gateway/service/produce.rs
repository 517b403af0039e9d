//! Produces a list of records to a topic, doing the work of a Kafka producer.
//!
//! Records are appended in rounds of one batch per partition, so those of a partition keep their
//! order. As with any producer, the broker accepts or rejects a batch as a whole.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::iter::once;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::error::ApiError;
use super::{CLIENT_ID, compute, quotas};
use crate::broker::session::{Denied, ProduceOptions, Session, TopicRef};
use crate::broker::{Acks, ProduceTransaction, off_thread};
use crate::coordinator::TransactionalId;
use crate::env::{Random, SystemRandom};
use crate::log::{Appended, BatchBuilder, BatchTemplate, OwnedHeader, partition_of};
use crate::security::acl::{Operation, ResourceType};
use crate::types::{Offset, PartitionIndex, ProducerIdAndEpoch, Timestamp, TransactionVersion};

/// Just below the default of `max.message.bytes`. Batches that a topic rejects as too large are
/// split.
const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// The most bytes that a record or a header has in a batch, apart from its content.
const OVERHEAD_BYTES_MAX: usize = 32;

/// The longest wait for one round to be durable.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A record to produce.
#[derive(Clone, Debug, Default)]
pub(crate) struct NewRecord {
    /// By default the key decides, as in the Java client. The records of one call that have no key
    /// go to one random partition.
    pub(crate) partition: Option<PartitionIndex>,
    /// By default the current time.
    pub(crate) timestamp: Option<Timestamp>,
    pub(crate) key: Option<Vec<u8>>,
    /// `None` is a tombstone.
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: Vec<OwnedHeader>,
}

/// Where a record was written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written {
    pub(crate) partition: PartitionIndex,
    pub(crate) offset: Offset,
    pub(crate) timestamp: Timestamp,
}

/// The records of a batch share its error. After a retriable one, they may have been written.
pub(crate) type RecordResult = Result<Written, Arc<ApiError>>;

/// A producer in a transaction of version 2 (KIP-890), to which writing adds the partitions. The
/// transaction must be aborted if a record fails or [`produce`] is cancelled.
#[derive(Debug)]
pub(crate) struct TransactionalProducer {
    pub(crate) id: TransactionalId,
    pub(crate) producer: ProducerIdAndEpoch,
    /// The next sequence number by topic and partition. Empty at the start of an epoch.
    pub(crate) sequences: HashMap<(String, PartitionIndex), i32>,
}

/// Returns one result for each record, in order. After an `Err`, nothing was written. The caller
/// has charged twice the size of `records` to the memory budget. A stream must await
/// [`quotas::pause`] afterwards.
pub(crate) async fn produce(
    session: &Session,
    topic: &str,
    records: Vec<NewRecord>,
    acks: Acks,
    mut transaction: Option<&mut TransactionalProducer>,
) -> Result<Vec<RecordResult>, ApiError> {
    let partitions = partition_count(session, topic).await?;
    let bytes = records.iter().map(NewRecord::bytes_max).sum();
    let (name, now) = (topic.to_owned(), session.clock().wall());
    let mut work = compute(bytes, move || Work::plan(&name, records, partitions, now)).await?;
    while !work.queues.is_empty() {
        let template = |partition| template(topic, partition, transaction.as_deref());
        let templates: Vec<_> = work.queues.keys().copied().map(template).collect();
        let batches;
        (batches, work) = compute(bytes, move || (work.next_batches(templates), work)).await;
        let results = append(session, topic, &batches, acks, transaction.as_deref()).await;
        for (batch, result) in batches.iter().zip(results) {
            if let (Ok(_), Some(transaction)) = (&result, &mut transaction) {
                let key = (topic.to_owned(), batch.partition);
                let sequence = transaction.sequences.entry(key).or_default();
                *sequence = sequence.wrapping_add(batch.count as i32) & i32::MAX;
            }
            work.complete(batch, result);
        }
    }
    Ok(work.results.into_iter().map(|it| it.expect("every queue was drained")).collect())
}

/// Checks the right to write, and creates the topic if `auto.create.topics.enable` says so.
async fn partition_count(session: &Session, topic: &str) -> Result<usize, ApiError> {
    let count = || -> Result<Option<usize>, Denied> {
        let metadata = session.metadata();
        let found = metadata.topic_for(Operation::Write, TopicRef::Name(topic))?;
        Ok(found.map(|topic| topic.partitions.len()))
    };
    if let Some(count) = count()? {
        return Ok(count);
    }
    if session.would_auto_create(&session.metadata(), once(topic)) {
        let (permit, session, topic) =
            (session.admin_permit().await, session.clone(), topic.to_owned());
        let failed = off_thread(move || {
            let _permit = permit;
            session.auto_create_topics(once(topic.as_str()))
        })
        .await;
        if !failed.denied.is_empty() {
            return Err(Denied(ResourceType::Topic).into());
        }
        if let (Some(failed), None) = (failed.outcomes.first(), count()?) {
            let message = format!("Topic not found, and it cannot be created: {}", failed.error);
            return Err(ApiError::new(40401, message));
        }
    }
    count()?.ok_or_else(|| ApiError::unknown_topic(topic))
}

fn template(
    topic: &str,
    partition: PartitionIndex,
    transaction: Option<&TransactionalProducer>,
) -> BatchTemplate {
    let Some(TransactionalProducer { producer, sequences, .. }) = transaction else {
        return BatchTemplate::default();
    };
    BatchTemplate {
        transactional: true,
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        base_sequence: sequences.get(&(topic.to_owned(), partition)).copied().unwrap_or(0),
        ..BatchTemplate::default()
    }
}

/// Returns one result for each batch.
async fn append(
    session: &Session,
    topic: &str,
    batches: &[Batch],
    acks: Acks,
    transaction: Option<&TransactionalProducer>,
) -> Vec<Result<Appended, ApiError>> {
    let options = ProduceOptions {
        client_id: CLIENT_ID,
        acks,
        timeout: TIMEOUT,
        zstd_allowed: true,
        transaction: transaction
            .map(|it| ProduceTransaction { id: it.id.clone(), version: TransactionVersion::V2 }),
        partition_count: batches.len(),
    };
    let partitions = batches.iter().map(|batch| (batch.partition, batch.bytes.clone()));
    let session = quotas::metered(session, batches.iter().map(|batch| batch.bytes.len()).sum());
    let step = session.produce(options, once((TopicRef::Name(topic), partitions)));
    match step.map_err(ApiError::from) {
        Ok(step) => step.finish().await.into_iter().map(|result| Ok(result?)).collect(),
        Err(error) => batches.iter().map(|_| Err(error.clone())).collect(),
    }
}

impl NewRecord {
    /// An upper bound on its size in a batch.
    fn bytes_max(&self) -> usize {
        let len = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers = self.headers.iter().map(|it| OVERHEAD_BYTES_MAX + it.0.len() + len(&it.1));
        OVERHEAD_BYTES_MAX + len(&self.key) + len(&self.value) + headers.sum::<usize>()
    }
}

/// The state of one call.
struct Work {
    records: Vec<NewRecord>,
    results: Vec<Option<RecordResult>>,
    /// No queue is empty.
    queues: BTreeMap<PartitionIndex, Queue>,
    now: Timestamp,
}

/// The records of one partition that have no result yet.
struct Queue {
    indexes: VecDeque<usize>,
    batch_bytes_max: usize,
}

/// The first `count` records of a queue.
struct Batch {
    partition: PartitionIndex,
    count: usize,
    bytes: Bytes,
}

impl Work {
    fn plan(
        topic: &str,
        records: Vec<NewRecord>,
        partitions: usize,
        now: Timestamp,
    ) -> Result<Self, ApiError> {
        let numbered = |index: usize| PartitionIndex::new(index as i32);
        let (mut queues, mut sticky) = (BTreeMap::new(), None);
        for (index, record) in records.iter().enumerate() {
            let partition = match (record.partition, &record.key) {
                (Some(given), _) if (numbered(0)..numbered(partitions)).contains(&given) => given,
                (Some(given), _) => return Err(ApiError::unknown_partition(topic, given)),
                (None, Some(key)) => numbered(partition_of(key, partitions)),
                (None, None) => *sticky.get_or_insert_with(|| {
                    numbered(SystemRandom.next_u64() as usize % partitions.max(1))
                }),
            };
            if record.timestamp.is_some_and(|timestamp| timestamp.get() < 0) {
                return Err(ApiError::new(422, format!("record {index} has a negative timestamp")));
            }
            let empty = || Queue { indexes: VecDeque::new(), batch_bytes_max: BATCH_BYTES_MAX };
            queues.entry(partition).or_insert_with(empty).indexes.push_back(index);
        }
        Ok(Self { results: vec![None; records.len()], records, queues, now })
    }

    /// `templates` are in the order of the queues.
    fn next_batches(&self, templates: Vec<BatchTemplate>) -> Vec<Batch> {
        let queues = self.queues.iter().zip(templates);
        queues
            .map(|((partition, queue), template)| self.batch(*partition, queue, template))
            .collect()
    }

    fn batch(&self, partition: PartitionIndex, queue: &Queue, template: BatchTemplate) -> Batch {
        let mut builder = BatchBuilder::new(template);
        for record in queue.indexes.iter().map(|index| &self.records[*index]) {
            if !builder.is_empty() && builder.len() + record.bytes_max() > queue.batch_bytes_max {
                break;
            }
            let NewRecord { timestamp, key, value, headers, .. } = record;
            let headers = headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
            let timestamp = timestamp.unwrap_or(self.now);
            builder.append_with_headers(timestamp, key.as_deref(), value.as_deref(), headers);
        }
        let count = builder.count().unsigned_abs() as usize;
        Batch { partition, count, bytes: builder.build().expect("it is not compressed").into() }
    }

    fn complete(&mut self, batch: &Batch, result: Result<Appended, ApiError>) {
        let Batch { partition, count, .. } = *batch;
        let queue = self.queues.get_mut(&partition).expect("the batch came from this queue");
        let done = match &result {
            Err(error) if error.error_code == 413 && count > 1 => {
                queue.batch_bytes_max = batch.bytes.len() / 2;
                0
            }
            // Later records must not overtake those that the caller will send again.
            Err(error) if error.is_retriable() => queue.indexes.len(),
            Ok(_) | Err(_) => count,
        };
        let result = result.map_err(Arc::new);
        for (index, delta) in queue.indexes.drain(..done).zip(0..) {
            let created = self.records[index].timestamp.unwrap_or(self.now);
            self.results[index] = Some(result.as_ref().map_err(Arc::clone).map(|appended| {
                let appended_at =
                    Some(appended.log_append_time).filter(|it| *it != Timestamp::NONE);
                let offset = appended.base_offset.plus(delta);
                Written { partition, offset, timestamp: appended_at.unwrap_or(created) }
            }));
        }
        if queue.indexes.is_empty() {
            self.queues.remove(&partition);
        }
    }
}
