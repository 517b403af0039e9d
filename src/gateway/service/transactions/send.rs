//! Adds records to a transaction: all of them, or the transaction is rolled back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_broker::Acks;
use highwater_broker::session::{Session, TopicRef};
use highwater_security::acl::Operation;
use highwater_types::PartitionIndex;

use super::{Integrity, Locked, State, Status, Transactions};
use crate::error::ApiError;
use crate::produce::{NewRecord, TransactionalProducer, Written, produce};

/// Bounds the stored state of a transaction.
const TOPICS_MAX: usize = 100;

/// The limit on the records of one send, which are sorted on the async thread.
const RECORDS_MAX: usize = 100_000;

#[derive(Clone, Debug)]
pub struct TopicRecord {
    pub topic: Arc<str>,
    pub record: NewRecord,
}

#[derive(Debug)]
pub struct Sent {
    pub status: Status,
    /// One for each record, in order.
    pub written: Vec<Written>,
}

impl Transactions {
    /// Adds `records` durably, and postpones the check-backs. The caller has charged twice their
    /// size to the memory budget. If it is cancelled, the transaction may be rolled back.
    pub async fn send(
        self: &Arc<Self>,
        session: &Session,
        id: &str,
        records: Vec<TopicRecord>,
    ) -> Result<Sent, ApiError> {
        let Some(mut locked) = self.lock_own(session, id).await? else {
            let status = self.ended_status(id).await?.require(State::Open)?;
            return Ok(Sent { status, written: Vec::new() });
        };
        self.settle(&mut locked).await?.require(State::Open)?;
        check_records(session, &records, locked.open().stored.sequences.keys())?;
        self.write(session, &mut locked, records).await
    }

    pub(super) async fn write(
        &self,
        session: &Session,
        locked: &mut Locked,
        records: Vec<TopicRecord>,
    ) -> Result<Sent, ApiError> {
        locked.open().integrity = Integrity::Broken;
        // The entry's task queues for the lock, in case this future is dropped.
        locked.entry.changed.notify_one();
        match self.write_and_store(session, locked, records).await {
            Ok(written) => {
                locked.open().integrity = Integrity::Intact;
                Ok(Sent { status: locked.open_status(), written })
            }
            Err(error) => {
                // The entry's task tries again if this fails.
                let _ = self.settle(locked).await;
                let message =
                    format!("the send failed, so the transaction is rolled back: {error}");
                Err(ApiError::new(error.error_code, message))
            }
        }
    }

    async fn write_and_store(
        &self,
        session: &Session,
        locked: &mut Locked,
        records: Vec<TopicRecord>,
    ) -> Result<Vec<Written>, ApiError> {
        let id = locked.entry.id.as_str().into();
        let stored = &mut locked.open().stored;
        let mut producer = TransactionalProducer {
            id,
            producer: stored.producer(),
            sequences: stored.next_sequences(),
        };
        let mut written = vec![None; records.len()];
        for (topic, (indexes, records)) in by_topic(records) {
            let results = produce(session, &topic, records, Acks::All, Some(&mut producer)).await?;
            for (index, result) in indexes.into_iter().zip(results) {
                written[index] = Some(result.map_err(Arc::unwrap_or_clone)?);
            }
        }
        stored.record_send(written.len(), producer.sequences, self.now());
        self.store(locked).await?;
        Ok(written.into_iter().flatten().collect())
    }
}

/// Refuses what is sure to fail, while that does not cost the transaction.
pub(super) fn check_records<'a>(
    session: &Session,
    records: &'a [TopicRecord],
    earlier_topics: impl Iterator<Item = &'a String>,
) -> Result<(), ApiError> {
    if records.len() > RECORDS_MAX {
        return Err(ApiError::new(413, format!("send at most {RECORDS_MAX} records at a time")));
    }
    let mut partitions = BTreeMap::<_, BTreeSet<_>>::new();
    for TopicRecord { topic, record } in records {
        partitions.entry(&**topic).or_default().extend(record.partition);
    }
    let topics: BTreeSet<_> =
        partitions.keys().copied().chain(earlier_topics.map(String::as_str)).collect();
    if topics.len() > TOPICS_MAX {
        return Err(ApiError::new(422, format!("a transaction has at most {TOPICS_MAX} topics")));
    }
    partitions.iter().try_for_each(|(topic, partitions)| check_topic(session, topic, partitions))
}

fn check_topic(
    session: &Session,
    topic: &str,
    partitions: &BTreeSet<PartitionIndex>,
) -> Result<(), ApiError> {
    let metadata = session.metadata();
    let Some(found) = metadata.topic_for(Operation::Write, TopicRef::Name(topic))? else {
        let is_created = session.would_auto_create(&metadata, [topic].into_iter());
        return if is_created { Ok(()) } else { Err(ApiError::unknown_topic(topic)) };
    };
    match partitions.iter().find(|partition| found.partition(**partition).is_none()) {
        Some(missing) => Err(ApiError::unknown_partition(topic, *missing)),
        None => Ok(()),
    }
}

/// The records of each topic, and their indexes in `records`.
fn by_topic(records: Vec<TopicRecord>) -> BTreeMap<Arc<str>, (Vec<usize>, Vec<NewRecord>)> {
    let mut topics = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
    for (index, TopicRecord { topic, record }) in records.into_iter().enumerate() {
        let (indexes, records) = topics.entry(topic).or_default();
        indexes.push(index);
        records.push(record);
    }
    topics
}
