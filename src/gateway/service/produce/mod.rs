//! Produces a list of records to a topic, doing the work of a Kafka producer.
//!
//! Records are appended in rounds of one batch per partition, so those of a partition keep their
//! order. As with any producer, the broker accepts or rejects a batch as a whole.

mod work;

use std::collections::HashMap;
use std::iter::once;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::key_placement::{KeyPlacement, KeySample};
use highwater_broker::session::{Denied, ProduceOptions, Session, TopicRef};
use highwater_broker::{Acks, OffsetQuery, ProduceTransaction, Produced, Step, off_thread};
use highwater_coordinator::TransactionalId;
use highwater_env::Shutdown;
use highwater_log::{Appended, BatchTemplate, HeaderField, Isolation, OwnedHeader};
use highwater_security::acl::{Operation, Resource, ResourceType};
use highwater_types::{Offset, PartitionIndex, ProducerIdAndEpoch, Timestamp, TransactionVersion};

use self::work::{Batch, Work};
use super::error::ApiError;
use super::{CLIENT_ID, compute, partition_indexes, quotas};
use crate::read::{self, Position, ReadOptions, find_offsets};

/// The most bytes that a record or a header has in a batch, apart from its content.
pub const OVERHEAD_BYTES_MAX: usize = 32;

/// Choosing partitions is at least this many times faster than building batches.
const PLANNING_SPEEDUP: usize = 8;

/// The longest wait for one round to be durable.
const TIMEOUT: Duration = Duration::from_secs(30);

const READ_RECORDS_MAX: usize = 100;
const READ_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Debug, Default)]
pub struct NewRecord {
    /// By default the key decides, as in the Java client. The records of one call that have no key
    /// go to one random partition.
    pub partition: Option<PartitionIndex>,
    /// By default the current time.
    pub timestamp: Option<Timestamp>,
    pub key: Option<Vec<u8>>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
    pub headers: Vec<OwnedHeader>,
}

/// A list of records that a front end can provide without copying them out of its request.
pub trait Records: Send + 'static {
    fn count(&self) -> usize;
    fn record(&self, index: usize) -> RecordRef<'_>;
    fn headers(&self, index: usize) -> impl Iterator<Item = HeaderField<'_>> + Clone;
    /// An upper bound on the size of a record in a batch.
    fn bytes_max(&self, index: usize) -> usize;
}

/// A borrowed [`NewRecord`], without its headers.
#[derive(Clone, Copy, Debug)]
pub struct RecordRef<'a> {
    pub partition: Option<PartitionIndex>,
    pub timestamp: Option<Timestamp>,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
}

/// Where a record was written.
#[derive(Clone, Copy, Debug)]
pub struct Written {
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub timestamp: Timestamp,
}

/// The records of a batch share its error. After a retriable one, they may have been written.
pub type RecordResult = Result<Written, Arc<ApiError>>;

/// A producer in a transaction of version 2 (KIP-890), to which writing adds the partitions. The
/// transaction must be aborted if a record fails or [`produce`] is cancelled.
#[derive(Debug)]
pub struct TransactionalProducer {
    pub(crate) id: TransactionalId,
    pub(crate) producer: ProducerIdAndEpoch,
    /// The next sequence number by topic and partition. Empty at the start of an epoch.
    pub(crate) sequences: HashMap<(String, PartitionIndex), i32>,
}

/// Returns one result for each record, in order. After an `Err`, nothing was written. The caller
/// has charged twice the size of `records` to the memory budget. A stream must await
/// [`quotas::pause`] afterwards.
pub async fn produce(
    session: &Session,
    topic: &str,
    records: Vec<NewRecord>,
    acks: Acks,
    mut transaction: Option<&mut TransactionalProducer>,
) -> Result<Vec<RecordResult>, ApiError> {
    let mut work = plan(session, topic, records).await?;
    while !work.is_done() {
        let (batches, results);
        (work, Round { batches, results }) =
            append_round(session, topic, work, acks, transaction.as_deref()).await;
        let results = durable(results, batches.len()).await;
        if let Some(transaction) = &mut transaction {
            for (batch, _) in batches.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
                let key = (topic.to_owned(), batch.partition);
                let sequence = transaction.sequences.entry(key).or_default();
                *sequence = sequence.wrapping_add(batch.count as i32) & i32::MAX;
            }
        }
        work.complete(&batches, results);
    }
    Ok(work.into_results())
}

/// Like [`produce`], but returns once the records are appended, so that a later call is ordered
/// after this one. The returned future waits for durability.
pub async fn append<R: Records>(
    session: &Session,
    topic: &str,
    records: R,
    acks: Acks,
) -> Result<impl Future<Output = Vec<RecordResult>> + Send + use<R>, ApiError> {
    let mut work = plan(session, topic, records).await?;
    loop {
        let (mut rest, Round { batches, results }) =
            append_round(session, topic, work, acks, None).await;
        let is_last = rest.ends_with(&batches);
        let completed = async move {
            rest.complete(&batches, durable(results, batches.len()).await);
            rest
        };
        if is_last {
            return Ok(async { completed.await.into_results() });
        }
        work = completed.await;
    }
}

async fn plan<R: Records>(session: &Session, topic: &str, records: R) -> Result<Work<R>, ApiError> {
    let partitions = partition_count(session, topic).await?;
    let limit = session.batch_bytes_max(TopicRef::Name(topic));
    let bytes = (0..records.count()).map(|index| records.bytes_max(index)).sum();
    let name = topic.to_owned();
    let now = session.clock().wall();
    let mut work = Work::new(records, bytes, limit, now);
    compute(bytes / PLANNING_SPEEDUP, move || work.assign(&name, partitions).map(|()| work)).await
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
        let permit = session.admin_permit().await;
        let session = session.clone();
        let topic = topic.to_owned();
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

/// Batches that have been appended or refused.
struct Round {
    batches: Vec<Batch>,
    /// Never [`Step::Serial`].
    results: Result<Step<Produced>, ApiError>,
}

/// Appends the next batch of each partition, without waiting for durability.
async fn append_round<R: Records>(
    session: &Session,
    topic: &str,
    work: Work<R>,
    acks: Acks,
    transaction: Option<&TransactionalProducer>,
) -> (Work<R>, Round) {
    let templates =
        work.partitions().map(|partition| template(topic, partition, transaction)).collect();
    let (mut batches, work) =
        compute(work.bytes(), move || (work.next_batches(templates), work)).await;
    let options = ProduceOptions {
        client_id: CLIENT_ID,
        acks,
        timeout: TIMEOUT,
        zstd_allowed: true,
        transaction: transaction.map(|transaction| ProduceTransaction {
            id: transaction.id.clone(),
            version: TransactionVersion::V2,
        }),
        partition_count: batches.len(),
    };
    let session = quotas::metered(session, batches.iter().map(|batch| batch.bytes.len()).sum());
    let partitions =
        batches.iter_mut().map(|batch| (batch.partition, std::mem::take(&mut batch.bytes)));
    let mut results = session.produce(options, once((TopicRef::Name(topic), partitions)));
    while let Ok(Step::Serial(effect)) = results {
        results = Ok(effect.await);
    }
    (work, Round { batches, results: results.map_err(ApiError::from) })
}

/// Returns one result for each of the `count` batches of a round.
async fn durable(
    results: Result<Step<Produced>, ApiError>,
    count: usize,
) -> Vec<Result<Appended, ApiError>> {
    match results {
        Ok(step) => step.finish().await.into_iter().map(|result| Ok(result?)).collect(),
        Err(error) => (0..count).map(|_| Err(error.clone())).collect(),
    }
}

impl Records for Vec<NewRecord> {
    fn count(&self) -> usize {
        self.len()
    }

    fn record(&self, index: usize) -> RecordRef<'_> {
        let NewRecord { partition, timestamp, ref key, ref value, .. } = self[index];
        RecordRef { partition, timestamp, key: key.as_deref(), value: value.as_deref() }
    }

    fn headers(&self, index: usize) -> impl Iterator<Item = HeaderField<'_>> + Clone {
        self[index].headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()))
    }

    fn bytes_max(&self, index: usize) -> usize {
        let NewRecord { key, value, headers, .. } = &self[index];
        let len = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers =
            headers.iter().map(|header| OVERHEAD_BYTES_MAX + header.0.len() + len(&header.1));
        OVERHEAD_BYTES_MAX + len(key) + len(value) + headers.sum::<usize>()
    }
}

/// Finds the partition of a key, by the rules of [`highwater_broker::key_placement`].
///
/// The partition in which a record with this key and value joins the earlier ones of its key.
pub async fn partition_of_key(
    session: &Session,
    topic: &str,
    key: &[u8],
    value: Option<&[u8]>,
    stopping: &Shutdown,
) -> Result<PartitionIndex, ApiError> {
    let count = partition_count(session, topic).await?;
    let placement = if count == 1 || !session.is_compacted(topic) {
        KeyPlacement::Java
    } else if session.allows(Operation::Read, Resource::topic(topic)) {
        sample(session, topic, count, stopping).await?
    } else {
        KeyPlacement::Unknown
    };
    match placement.partition_of(key, value, count) {
        Ok(index) => Ok(PartitionIndex::new(index as i32)),
        Err(cause) => Err(ApiError::new(409, format_args!("choose a partition: {cause}"))),
    }
}

async fn sample(
    session: &Session,
    topic: &str,
    count: usize,
    stopping: &Shutdown,
) -> Result<KeyPlacement, ApiError> {
    let all = Vec::from_iter(partition_indexes(count));
    let isolation = Isolation::ReadUncommitted;
    let starts = find_offsets(session, topic, &all, OffsetQuery::Earliest, isolation).await?;
    let mut sample = KeySample::new(count);
    for (partition, mut offset) in all.into_iter().zip(starts) {
        while sample.wants(partition) {
            let position = Position::new(topic.into(), partition, offset);
            let options = ReadOptions::immediate(READ_RECORDS_MAX, READ_BYTES_MAX, isolation);
            let mut read = read::read(session, &[position], options, stopping).await?;
            let found = read.partitions.remove(0)?;
            if found.next_offset == offset {
                break;
            }
            sample.add(partition, &found.records);
            offset = found.next_offset;
        }
    }
    Ok(sample.placement())
}
