//! Stores a coordinator shard in one partition of an internal topic.

use std::io;
use std::sync::Arc;

use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::internal_topics::{SHARE_GROUP_STATE, TRANSACTION_STATE};
use highwater_broker_partitions::partition::{DAMAGE_REMEDY, Partition, SyncNeed, SyncWaiter};
use highwater_broker_partitions::registry::{Lookup, PartitionRegistry};
use highwater_config::{BrokerSettings, TargetCodec, TopicSettings};
use highwater_coordinator::machine::{KeyValue, LogProducer, TransactionResult};
use highwater_coordinator::runtime::{
    Append, LogBatch, LogFuture, Logged, LoggedEntry, Replayed, ShardLog, ShardLogError, Written,
};
use highwater_coordinator::share_state;
use highwater_coordinator::transactions::{self, TransactionRecord};
use highwater_env::{Env, off_thread};
use highwater_log::{Appended, LogEntry, LogEntryKind, Origin, Scanned, build_marker};
use highwater_metadata::{ConfigResource, MetadataStore};
use highwater_observe::Health;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::compress::Compression;
use highwater_storage::remote::is_store_error;
use highwater_types::{LeaderEpoch, PartitionIndex, ProducerIdAndEpoch, Timestamp, TopicPartition};

use super::placement::Tenure;
use crate::admin::configs::BrokerConfigs;

/// A partition of an internal topic. It is looked up for each use, because the topic may be deleted
/// and recreated.
#[derive(Clone, Debug)]
pub(super) struct CoordinatorLog {
    env: Env,
    metadata: Arc<MetadataStore>,
    partitions: Arc<PartitionRegistry>,
    settings: Arc<BrokerSettings>,
    health: Arc<Health>,
    topic: &'static str,
    index: PartitionIndex,
    /// `None` if leaders cannot move.
    tenure: Option<Arc<Tenure>>,
}

impl ShardLog for CoordinatorLog {
    fn is_local(&self) -> bool {
        self.tenure.as_ref().is_none_or(|tenure| tenure.is_current())
    }

    fn leader_epoch(&self) -> LeaderEpoch {
        self.tenure.as_ref().map_or(LeaderEpoch::NONE, |tenure| tenure.epoch)
    }

    fn is_served(&self) -> bool {
        self.tenure.as_ref().is_none_or(|tenure| tenure.is_served())
    }

    fn until_settled(&self) -> LogFuture<()> {
        let tenure = self.tenure.clone();
        Box::pin(async move {
            if let Some(tenure) = tenure {
                tenure.until_settled().await;
            }
        })
    }

    fn forget_reports(&self) {
        self.report_health(None);
        self.health.forget(format_args!("{}-{}", self.topic, self.index));
    }

    fn exists(&self) -> bool {
        let image = self.metadata.image();
        let topic = image.topic(self.topic);
        let exists = topic.is_some_and(|topic| self.partitions.holds(topic, self.index));
        if !exists {
            // A log that could not be loaded may have been deleted since.
            self.report_health(None);
        }
        exists
    }

    fn read(&self, visit: &mut dyn FnMut(LoggedEntry<'_>)) -> Result<(), ShardLogError> {
        self.replay(&mut |replayed| match replayed {
            Replayed::Entry(entry) => visit(entry),
            Replayed::Loss => {}
        })
    }

    fn replay(&self, visit: &mut dyn FnMut(Replayed<'_>)) -> Result<(), ShardLogError> {
        let read = self.read_entries(visit);
        match &read {
            Err(error) if self.is_served() => self.report_health(Some(error)),
            _ => self.report_health(None),
        }
        read
    }

    fn report_invalid(&self, count: u64) {
        let text = format!(
            "its coordinator skipped {count} invalid records, so their groups or transactions have an earlier state"
        );
        self.health.note(format_args!("{}-{}", self.topic, self.index), text);
    }

    fn producers(&self) -> Result<Vec<LogProducer>, ShardLogError> {
        let producers = self.open()?.lock().log.active_producers();
        let producers = producers.into_iter().map(|producers| LogProducer {
            producer: ProducerIdAndEpoch { id: producers.id, epoch: producers.epoch },
            coordinator_epoch: producers.coordinator_epoch,
            in_transaction: producers.transaction_start.is_some(),
        });
        Ok(producers.collect())
    }

    fn sync_replayed(&self) -> Option<Written> {
        let Lookup::Open(partition) = self.find() else { return None };
        let end = partition.offsets().view.log_end;
        (partition.synced_offset() < end).then(|| {
            partition.queue_sync();
            Written { end, must_sync: true }
        })
    }

    fn append(&self, batches: Vec<LogBatch>, now: Timestamp) -> Append {
        match self.find() {
            Lookup::Open(partition) if can_append_inline(&partition, &batches, &self.env) => {
                Append::Done(self.append_all(&partition, &batches, now))
            }
            _ => {
                let log = self.clone();
                Append::Blocking(Box::pin(off_thread(move || {
                    log.append_all(&log.open()?, &batches, now)
                })))
            }
        }
    }

    fn durable(&self, written: Written) -> Option<LogFuture<Result<(), ShardLogError>>> {
        if !written.must_sync {
            return None;
        }
        let Lookup::Open(partition) = self.find() else {
            return Some(Box::pin(async { Err(ShardLogError("the log was closed".to_owned())) }));
        };
        if partition.synced_offset() >= written.end {
            return None;
        }
        let wait = SyncWaiter::new();
        partition.add_sync_waiter(written.end, &wait);
        Some(Box::pin(async move {
            wait.completed().await;
            if partition.synced_offset() >= written.end {
                Ok(())
            } else {
                let cause = "the log directory went offline, or a cluster has fenced this broker";
                Err(ShardLogError(cause.to_owned()))
            }
        }))
    }

    fn message_bytes_max(&self) -> usize {
        let image = self.metadata.image();
        let topic = image.topic(self.topic);
        let overrides =
            topic.map(|topic| image.overrides(&ConfigResource::Topic(topic.name.clone())));
        let configs = BrokerConfigs::at(&self.settings, &image);
        let settings = TopicSettings::resolve(configs.layers(), &overrides.unwrap_or_default());
        usize::try_from(settings.max_message_bytes).unwrap_or(0)
    }
}

impl CoordinatorLog {
    pub(super) fn new(context: &Context, topic: &'static str, index: PartitionIndex) -> Self {
        let can_move = context.partitions.deployment.leaders_can_move();
        Self {
            env: context.env.clone(),
            metadata: Arc::clone(&context.metadata),
            partitions: Arc::clone(&context.partitions),
            settings: Arc::clone(&context.settings),
            health: Arc::clone(&context.health),
            topic,
            index,
            tenure: can_move.then(|| Arc::new(Tenure::of(context, topic, index))),
        }
    }

    fn append_all(
        &self,
        partition: &Arc<Partition>,
        batches: &[LogBatch],
        now: Timestamp,
    ) -> Result<Written, ShardLogError> {
        let mut need = SyncNeed::None;
        let mut end_offset = partition.offsets().view.log_end;
        for batch in batches {
            let (appended, needed) = append(partition, batch, now)?;
            need = need.max(needed);
            if need < SyncNeed::AcksAll {
                need = need.max(self.need_of_other_logs(batch));
            }
            end_offset = appended.end_offset;
        }
        if need > SyncNeed::None {
            partition.queue_sync();
        }
        Ok(Written { end: end_offset, must_sync: need >= SyncNeed::AcksAll })
    }

    /// The sync that a batch needs because a log with `fsync` durability depends on it.
    fn need_of_other_logs(&self, batch: &LogBatch) -> SyncNeed {
        match batch {
            LogBatch::Marker(_) => marker_sync_need(&self.partitions),
            LogBatch::Records(_, records)
                if records.iter().any(|record| self.names_fsync_partition(record)) =>
            {
                SyncNeed::AcksAll
            }
            LogBatch::Records(..) => SyncNeed::None,
        }
    }

    fn names_fsync_partition(&self, record: &KeyValue) -> bool {
        match self.topic {
            TRANSACTION_STATE => self.transaction_has_fsync_partition(record),
            SHARE_GROUP_STATE => self.share_partition_has_fsync(record),
            _ => false,
        }
    }

    /// A share group that forgot its start offset would skip records under `latest`.
    fn share_partition_has_fsync(&self, record: &KeyValue) -> bool {
        let Ok(Some(record)) = share_state::records::decode(&record.key, record.value.as_deref())
        else {
            return false;
        };
        let image = self.metadata.image();
        image.topic_by_id(record.key().topic_id).is_some_and(|topic| {
            self.partitions.has_fsync_durability(topic.name.as_str(), record.key().partition)
        })
    }

    /// A transaction that such a partition remembers and its coordinator forgets would never end.
    fn transaction_has_fsync_partition(&self, record: &KeyValue) -> bool {
        let decoded = transactions::decode(&record.key, record.value.as_deref());
        let Ok(Some(TransactionRecord { value: Some((transaction, _)), .. })) = decoded else {
            return false;
        };
        transaction.partitions.iter().any(|TopicPartition { topic, partition }| {
            self.partitions.has_fsync_durability(topic.as_str(), *partition)
        })
    }

    /// Reports in `/readyz` whether the shard could be loaded.
    fn report_health(&self, error: Option<&ShardLogError>) {
        let subject = format!("the coordinator of {}-{}", self.topic, self.index);
        match error {
            None => self.health.clear_offline(subject),
            Some(error) => self.health.set_offline(subject, format!("{error}; {DAMAGE_REMEDY}")),
        }
    }

    fn read_entries(&self, visit: &mut dyn FnMut(Replayed<'_>)) -> Result<(), ShardLogError> {
        let partition = self.open()?;
        let read = partition.offsets().view.scan_entries(&mut |scanned| match scanned {
            Scanned::Entry(entry) => {
                to_logged_entry(&entry).into_iter().for_each(|entry| visit(Replayed::Entry(entry)));
            }
            Scanned::Loss => visit(Replayed::Loss),
        });
        partition.count_read_descriptors();
        read.map_err(|error| {
            if error.kind() != io::ErrorKind::InvalidData && !is_store_error(&error) {
                partition.fail("reading", &error);
            }
            ShardLogError(format!("{}: {error}", partition.name()))
        })
    }

    /// The partition may have left and come back, with records that the shard has not seen.
    fn find(&self) -> Lookup {
        let found = self.partitions.find_by_name(self.topic, self.index);
        if self.is_local() { found } else { Lookup::Unknown }
    }

    /// Returns the partition, opening its log if necessary. Blocks.
    fn open(&self) -> Result<Arc<Partition>, ShardLogError> {
        match self.find() {
            Lookup::Open(partition) => Ok(partition),
            Lookup::Closed(closed) => match closed.ensure_open() {
                Ok(partition) if self.is_local() => Ok(partition),
                Ok(_) => Err(ShardLogError(format!("{} has moved", closed.name()))),
                Err(error) => Err(ShardLogError(format!("{}: {error}", closed.name()))),
            },
            Lookup::Unknown => {
                Err(ShardLogError(format!("{} has no partition {}", self.topic, self.index)))
            }
        }
    }
}

/// The least sync that a marker needs, whatever the durability of its topic.
pub(super) fn marker_sync_need(partitions: &Arc<PartitionRegistry>) -> SyncNeed {
    match partitions.has_fsync_durability(TRANSACTION_STATE, PartitionIndex::new(0)) {
        true => SyncNeed::AcksAll,
        false => SyncNeed::None,
    }
}

fn can_append_inline(partition: &Partition, batches: &[LogBatch], env: &Env) -> bool {
    let records = batches.iter().flat_map(|batch| match batch {
        LogBatch::Records(_, records) => &records[..],
        LogBatch::Marker(_) => &[],
    });
    let bytes: usize =
        records.map(|record| record.key.len() + record.value.as_ref().map_or(0, Vec::len)).sum();
    partition.can_append_inline(bytes, env.clock.monotonic())
}

fn append(
    partition: &Arc<Partition>,
    batch: &LogBatch,
    now: Timestamp,
) -> Result<(Appended, SyncNeed), ShardLogError> {
    let failed =
        |error: &dyn std::fmt::Display| ShardLogError(format!("{}: {error}", partition.name()));
    let bytes = match batch {
        LogBatch::Records(producer, records) => {
            build(compression(partition), *producer, records, now)
        }
        LogBatch::Marker(marker) => build_marker(marker, now),
    };
    let bytes = bytes.map_err(|error| failed(&error))?;
    partition.append_built(bytes, Origin::Coordinator, now).map_err(|error| failed(&error))
}

fn compression(partition: &Partition) -> Compression {
    match partition.topic().policy().settings.compression_type {
        TargetCodec::Fixed(codec) => Compression::default_of(codec),
        TargetCodec::Producer => BatchTemplate::default().compression,
    }
}

/// Builds a batch as Kafka's coordinators do: with base sequence 0, whether or not it has a
/// producer.
fn build(
    compression: Compression,
    producer: Option<ProducerIdAndEpoch>,
    records: &[KeyValue],
    now: Timestamp,
) -> io::Result<Vec<u8>> {
    let of = producer.unwrap_or(ProducerIdAndEpoch::NONE);
    let mut builder = BatchBuilder::new(BatchTemplate {
        compression,
        transactional: producer.is_some(),
        producer_id: of.id,
        producer_epoch: of.epoch,
        base_sequence: 0,
        ..BatchTemplate::default()
    });
    for record in records {
        builder.append(now, Some(&record.key), record.value.as_deref());
    }
    builder.build()
}

/// Returns `None` for a record without a key, which carries no state.
fn to_logged_entry<'a>(entry: &LogEntry<'a>) -> Option<LoggedEntry<'a>> {
    let logged = match entry.kind {
        LogEntryKind::Record { key, value, transaction } => {
            Logged::Record { key: key?, value, transaction }
        }
        LogEntryKind::Commit(producer) => {
            Logged::Marker { producer, outcome: TransactionResult::Commit }
        }
        LogEntryKind::Abort(producer) => {
            Logged::Marker { producer, outcome: TransactionResult::Abort }
        }
    };
    Some(LoggedEntry { offset: entry.offset, entry: logged })
}

#[cfg(test)]
mod tests {
    use highwater_coordinator::records::{GroupRecord, OffsetCommitValue, encode};
    use highwater_records::batch::set_offset_and_epoch;
    use highwater_records::test_bytes::from_hex;
    use highwater_types::{
        LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicName, TransactionMarker,
        TransactionVersion, Uuid,
    };

    use super::*;

    /// A transactional offset commit that Kafka 4.4.0 wrote for the group `g-txn`, and the marker
    /// that follows it.
    const KAFKAS_OFFSET: &str = "00000000000000000000007f0000000002b66a7011001000000000000001a229e7d06c000001a229e7d06c00000000000000020003000000000000000198010000002c00010005672d74786e00076f6666736574730000000060000400000000000000020000000007696e2074786e000001a229e7d06701001083caeab00f1243948eef03d352a6777900";
    const KAFKAS_MARKER: &str = "0000000000000001000000420000000002f69f7585003000000000000001a229e7d07d000001a229e7d07d00000000000000020004ffffffff000000012000000008000000010c00000000000000";

    fn producer(epoch: i16) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { id: ProducerId::new(2), epoch: ProducerEpoch::new(epoch) }
    }

    fn at(mut batch: Vec<u8>, offset: i64) -> Vec<u8> {
        set_offset_and_epoch(&mut batch, Offset::new(offset), LeaderEpoch::new(0));
        batch
    }

    #[test]
    fn an_offset_of_a_transaction_and_its_marker_are_written_as_by_kafka() {
        let topic_id: [u8; 16] =
            from_hex("83caeab00f1243948eef03d352a67779").try_into().expect("16 bytes");
        let record = encode(&GroupRecord::OffsetCommit {
            group: "g-txn".into(),
            topic: TopicName::new("offsets").expect("the name is valid"),
            partition: PartitionIndex::new(0),
            value: Some(OffsetCommitValue {
                offset: Offset::new(2),
                leader_epoch: LeaderEpoch::new(0),
                metadata: "in txn".to_owned(),
                commit_timestamp: Timestamp::new(1_795_999_387_751),
                expire_timestamp: None,
                topic_id: Uuid::from_bytes(topic_id),
            }),
        });
        let now = Timestamp::new(1_795_999_387_756);
        let built = build(BatchTemplate::default().compression, Some(producer(3)), &[record], now)
            .expect("building in memory cannot fail");
        assert_eq!(at(built, 0), from_hex(KAFKAS_OFFSET));

        let marker = TransactionMarker {
            producer: producer(4),
            outcome: TransactionResult::Commit,
            coordinator_epoch: 0,
            version: TransactionVersion::V2,
        };
        let now = Timestamp::new(1_795_999_387_773);
        let built = build_marker(&marker, now).expect("building in memory cannot fail");
        assert_eq!(at(built, 1), from_hex(KAFKAS_MARKER));
    }
}
