//! A transaction coordinator shard for tests, with sequential producer ids.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use highwater_metadata::Image;
use highwater_types::{
    PartitionIndex, ProducerEpoch, ProducerIdAndEpoch, TopicName, TopicPartition, TransactionResult,
};

use super::TwoPhase;
use super::*;
use crate::machine::{LogProducer, Write};
use crate::test_shard::{Log, TestShard};

/// Allocates producer ids from 1000 upwards, until an optional limit is reached.
#[derive(Debug)]
pub(super) struct SequentialIds {
    next: AtomicI64,
    left: AtomicI64,
}

impl SequentialIds {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { next: AtomicI64::new(1000), left: AtomicI64::new(i64::MAX) })
    }

    pub(super) fn limit_to(&self, count: i64) {
        self.left.store(count, Ordering::Relaxed);
    }
}

impl ProducerIdSource for SequentialIds {
    fn try_next(&self) -> Option<ProducerId> {
        if self.left.fetch_sub(1, Ordering::Relaxed) <= 0 {
            self.left.store(0, Ordering::Relaxed);
            return None;
        }
        Some(ProducerId::new(self.next.fetch_add(1, Ordering::Relaxed)))
    }
}

type Shard = TestShard<TransactionShard, Vec<KeyValue>, WriteMarkers>;

pub(super) struct TestCoordinator {
    shard: Shard,
    pub(super) ids: Arc<SequentialIds>,
    pub(super) metrics: Arc<Metrics>,
}

/// Kafka's default settings.
pub(super) fn settings() -> TransactionSettings {
    TransactionSettings {
        transaction_max_timeout_ms: 900_000,
        transactional_id_expiration_ms: 604_800_000,
        remove_expired_transaction_cleanup_interval_ms: 3_600_000,
    }
}

impl TestCoordinator {
    /// A cluster whose `transaction.version` is `level`.
    pub(super) fn new(level: i16) -> Self {
        let ids = SequentialIds::new();
        let metrics = Arc::<Metrics>::default();
        let source = Arc::clone(&ids) as Arc<dyn ProducerIdSource>;
        let mut image = Image::default();
        Arc::make_mut(&mut image.features).insert(TRANSACTION_VERSION.to_owned(), level);
        let transactions =
            TransactionShard::new(Arc::new(settings()), source, Arc::clone(&metrics));
        Self { shard: Shard::with_machine(transactions, image), ids, metrics }
    }

    /// Reports all requested markers as written.
    pub(super) fn write_markers(&mut self) {
        for effect in std::mem::take(&mut self.effects_emitted) {
            self.report(&effect, effect.partitions.clone());
        }
    }

    /// Reports the markers of some partitions as written.
    pub(super) fn report(&mut self, effect: &WriteMarkers, partitions: Vec<TopicPartition>) {
        let WriteMarkers { id, effect_id, .. } = effect.clone();
        self.call(TransactionCommand::MarkersWritten { id, effect_id, partitions });
    }

    /// Simulates a crash and reload. Pending responses and effects are lost.
    pub(super) fn restart(&mut self) {
        let source = Arc::clone(&self.ids) as Arc<dyn ProducerIdSource>;
        let settings = Arc::clone(&self.machine.settings);
        let metrics = Arc::clone(&self.metrics);
        self.replay_log(TransactionShard::new(settings, source, metrics));
        self.loaded();
    }

    /// Sets the state of a transactional id by appending a record and reloading.
    pub(super) fn put(&mut self, id: &str, transaction: Transaction) {
        let record =
            TransactionRecord { id: id.into(), value: Some((transaction, ValueFormat::V1)) };
        self.log.push(encode(&record));
        self.restart();
    }

    pub(super) fn get(&self, id: &str) -> Transaction {
        self.hard.lookup(id).expect("a known transactional id")
    }
}

impl Deref for TestCoordinator {
    type Target = Shard;

    fn deref(&self) -> &Shard {
        &self.shard
    }
}

impl DerefMut for TestCoordinator {
    fn deref_mut(&mut self) -> &mut Shard {
        &mut self.shard
    }
}

/// The transaction coordinator writes only non-transactional records.
impl Log<TransactionShard> for Vec<KeyValue> {
    fn append(&mut self, write: &Write<TransactionRecord>) {
        let Write::Record(record) = write else { panic!("only plain records are written") };
        self.push(encode(record));
    }

    fn read(&self, mut each: impl FnMut(&Entry<TransactionRecord>)) {
        for entry in self {
            let record = decode(&entry.key, entry.value.as_deref()).expect("our own bytes");
            each(&Entry::Record(record.expect("a known type")));
        }
    }

    fn producers(&self) -> Vec<LogProducer> {
        Vec::new()
    }
}

impl From<TransactionEffect> for WriteMarkers {
    fn from(TransactionEffect::WriteMarkers(markers): TransactionEffect) -> Self {
        markers
    }
}

/// Shorthands for producer requests.
impl TestCoordinator {
    pub(super) fn init(
        &mut self,
        id: &str,
        current: Option<ProducerIdAndEpoch>,
    ) -> Result<ProducerIdAndEpoch, TransactionError> {
        match self.call(init(id, current)) {
            TransactionReply::InitProducer(result) => result,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn add(
        &mut self,
        id: &str,
        producer: ProducerIdAndEpoch,
        partitions: &[TopicPartition],
        version: TransactionVersion,
    ) -> Result<(), TransactionError> {
        match self.call(add(id, producer, partitions, version)) {
            TransactionReply::AddPartitions(result) => result,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn end(
        &mut self,
        id: &str,
        producer: ProducerIdAndEpoch,
        outcome: TransactionResult,
        version: TransactionVersion,
    ) -> Result<ProducerIdAndEpoch, TransactionError> {
        match self.call(end(id, producer, outcome, version)) {
            TransactionReply::End(result) => result,
            other => panic!("{other:?}"),
        }
    }
}

pub(super) fn init(id: &str, current: Option<ProducerIdAndEpoch>) -> TransactionCommand {
    TransactionCommand::InitProducer(InitProducer {
        id: id.into(),
        timeout_ms: 60_000,
        current,
        version: 4,
        two_phase: TwoPhase::default(),
    })
}

pub(super) fn add(
    id: &str,
    producer: ProducerIdAndEpoch,
    partitions: &[TopicPartition],
    version: TransactionVersion,
) -> TransactionCommand {
    let partitions = partitions.to_vec();
    TransactionCommand::AddPartitions(Partitions { id: id.into(), producer, partitions, version })
}

pub(super) fn end(
    id: &str,
    producer: ProducerIdAndEpoch,
    outcome: TransactionResult,
    version: TransactionVersion,
) -> TransactionCommand {
    TransactionCommand::End(End { id: id.into(), producer, outcome, version })
}

pub(super) fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id: ProducerId::new(id), epoch: ProducerEpoch::new(epoch) }
}

pub(super) fn at(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition {
        topic: TopicName::new(topic).expect("a legal name"),
        partition: PartitionIndex::new(partition),
    }
}
