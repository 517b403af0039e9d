//! Transaction verification before an append (KIP-890; the first part of Kafka's
//! `ReplicaManager.handleProduceAppend`, and its `AddPartitionsToTxnManager`).
//!
//! A batch is admitted if its producer's transaction is already open in the partition, which takes
//! one check under the partition's lock. That check also rejects a stale producer epoch. All other
//! partitions of the request go to the coordinator in one call, while the connection's next request
//! waits: transaction version 1 verifies that they were added, and version 2 adds them. The batch
//! carries the verification guard taken before the call, so a response that a transaction marker
//! has overtaken cannot open a transaction.

use std::sync::Arc;

use super::{Produce, ProduceBatch, ProduceError, ProduceTransaction, Produced};
use crate::broker::data::DataPlane;
use crate::broker::registry::Lookup;
use crate::broker::step::{BoxFuture, Step, off_thread};
use crate::coordinator::transactions::{Partitions, TransactionError};
use crate::log::batch::BatchHeader;
use crate::log::{Admission, StaleEpoch, VerificationGuard, validate_framing};
use crate::types::{ProducerIdAndEpoch, Timestamp, TopicPartition, TransactionVersion};

/// How often verification is repeated because a marker arrived before the coordinator's response.
/// Once is normal when a producer starts its next transaction immediately.
const VOIDED_MAX: usize = 3;

/// A producer and the transaction in which it writes.
#[derive(Clone, Debug)]
struct Writer {
    producer: ProducerIdAndEpoch,
    transaction: ProduceTransaction,
}

/// A partition in which the transaction is not open yet.
#[derive(Debug, PartialEq, Eq)]
struct Join {
    /// The index of the batch in the request.
    batch: usize,
    partition: TopicPartition,
    guard: VerificationGuard,
}

impl DataPlane {
    /// Verifies the transaction where necessary, then appends.
    pub(super) fn produce_in_transaction(
        self: &Arc<Self>,
        mut request: Produce,
        transaction: ProduceTransaction,
    ) -> Step<Produced> {
        for batch in &mut request.batches {
            batch.transactional = transactional_header(batch, request.zstd_allowed);
        }
        let Ok(producer) = producer_of(&request.batches) else {
            let refused = |_: &ProduceBatch| Err(ProduceError::SeveralProducers);
            return Step::Now(request.batches.iter().map(refused).collect());
        };
        let Some(producer) = producer else { return self.produce_admitted(request) };
        let written = request.batches.iter().filter_map(|batch| match &batch.partition {
            Lookup::Open(partition) => Some(partition.name()),
            Lookup::Closed(closed) => Some(closed.name()),
            Lookup::Unknown => None,
        });
        self.partitions.orphaned_transactions.revive(producer.id, written);
        let verifies = self.dynamic_config.get().transaction_partition_verification_enable;
        if transaction.version == TransactionVersion::V1 && !verifies {
            let admit = |batch: &mut ProduceBatch| batch.admission = Ok(Admission::Unverified);
            request.batches.iter_mut().for_each(admit);
            return self.produce_admitted(request);
        }
        let writer = Writer { producer, transaction };
        let is_closed = |batch: &ProduceBatch| matches!(batch.partition, Lookup::Closed(_));
        if !request.batches.iter().any(|batch| is_closed(batch) && batch.transactional.is_some()) {
            return self.join_and_append(request, writer);
        }
        let this = Arc::clone(self);
        Step::serial(async move {
            let request = off_thread(move || with_open_partitions(request)).await;
            this.join_and_append(request, writer)
        })
    }

    fn join_and_append(self: &Arc<Self>, mut request: Produce, writer: Writer) -> Step<Produced> {
        let joins = begin_joins(&mut request.batches, &writer, self.env.clock.wall());
        if joins.is_empty() {
            return self.produce_admitted(request);
        }
        let this = Arc::clone(self);
        Step::serial(async move {
            this.join(&mut request.batches, &writer, joins).await;
            this.produce_admitted(request)
        })
    }

    /// Verifies the partitions with the coordinator. In version 2, retries while the coordinator
    /// cannot queue another request to wait for the previous transaction.
    async fn join(
        self: &Arc<Self>,
        batches: &mut [ProduceBatch],
        writer: &Writer,
        mut joins: Vec<Join>,
    ) {
        let clock = Arc::clone(&self.env.clock);
        let begun = clock.monotonic();
        let mut voided = 0;
        while !joins.is_empty() {
            let verdicts = self.ask_to_join(writer, &joins).await;
            if writer.transaction.version == TransactionVersion::V1 {
                return settle(batches, &joins, verdicts);
            }
            let waited = clock.monotonic().saturating_sub(begun);
            let is_busy = verdicts.contains(&Err(TransactionError::ConcurrentTransactions))
                && waited < self.settings.add_partitions_to_txn_retry_backoff_max;
            if is_busy {
                self.env.clock.sleep(self.settings.add_partitions_to_txn_retry_backoff).await;
            }
            let again = begin_joins(batches, writer, clock.wall());
            // If the previous transaction ended while the coordinator held this request, its marker
            // has invalidated the guards.
            let is_void = verdicts.iter().all(Result::is_ok) && again != joins;
            voided += usize::from(is_void);
            if !(is_busy || is_void && voided <= VOIDED_MAX) {
                return settle(batches, &joins, verdicts);
            }
            joins = again;
        }
    }

    fn ask_to_join(
        self: &Arc<Self>,
        writer: &Writer,
        joins: &[Join],
    ) -> BoxFuture<Vec<Result<(), TransactionError>>> {
        self.coordinators.join_partitions(Partitions {
            id: writer.transaction.id.clone(),
            producer: writer.producer,
            partitions: joins.iter().map(|join| join.partition.clone()).collect(),
            version: writer.transaction.version,
        })
    }
}

/// Stores the coordinator's result for each partition in its batch.
fn settle(
    batches: &mut [ProduceBatch],
    joins: &[Join],
    verdicts: Vec<Result<(), TransactionError>>,
) {
    for (join, verdict) in joins.iter().zip(verdicts) {
        let batch = &mut batches[join.batch];
        batch.admission = verdict.map(|()| Admission::Joined(join.guard));
        if let (Err(error), Lookup::Open(partition)) = (verdict, &batch.partition)
            && let Some(header) = batch.transactional.filter(|_| !may_come_again(error))
        {
            partition.give_up_join(header.producer_id, join.guard);
        }
    }
}

/// Returns true for transient errors. The producer resends the batch, so the verification state
/// must be kept to preserve the order of the batches that wait with it.
fn may_come_again(error: TransactionError) -> bool {
    matches!(error, TransactionError::ConcurrentTransactions | TransactionError::NotAvailable)
}

/// The request has transactional batches of several producers or epochs.
struct SeveralProducers;

/// Returns the producer of the transactional batches, if there are any.
fn producer_of(batches: &[ProduceBatch]) -> Result<Option<ProducerIdAndEpoch>, SeveralProducers> {
    let mut producers = batches
        .iter()
        .filter_map(|batch| batch.transactional)
        .map(|header| ProducerIdAndEpoch { id: header.producer_id, epoch: header.producer_epoch });
    let first = producers.next();
    if producers.all(|producer| Some(producer) == first) {
        Ok(first)
    } else {
        Err(SeveralProducers)
    }
}

/// Returns the header of a transactional batch for a known partition. Its records are validated
/// later.
fn transactional_header(batch: &ProduceBatch, zstd_allowed: bool) -> Option<BatchHeader> {
    if matches!(batch.partition, Lookup::Unknown) {
        return None;
    }
    let header = validate_framing(&batch.records, zstd_allowed).ok()?;
    (header.is_transactional() && header.has_producer_id()).then_some(header)
}

/// Opens the logs of transactional batches. After a failure the append must not open the log
/// either, because its batch is unverified and would be rejected with INVALID_TXN_STATE. Blocks.
fn with_open_partitions(mut request: Produce) -> Produce {
    for batch in &mut request.batches {
        if let Lookup::Closed(closed) = &batch.partition
            && batch.transactional.is_some()
        {
            let refused = |_| Lookup::Closed(closed.after_failed_open());
            batch.partition = closed.open().map_or_else(refused, Lookup::Open);
        }
    }
    request
}

/// Starts verification in each partition where the transaction is not open yet. If a partition has
/// seen a newer epoch of the producer, the batch is fenced without calling the coordinator, and
/// that error takes precedence.
fn begin_joins(batches: &mut [ProduceBatch], writer: &Writer, now: Timestamp) -> Vec<Join> {
    let begin = |(at, batch): (usize, &mut ProduceBatch)| {
        let Lookup::Open(partition) = &batch.partition else { return None };
        let sequence = batch.transactional?.base_sequence;
        let version = writer.transaction.version;
        match partition.begin_join(writer.producer, sequence, version, now) {
            Ok(guard) => Some(Join { batch: at, partition: partition.name(), guard: guard? }),
            Err(StaleEpoch) => {
                batch.admission = Err(TransactionError::ProducerFenced);
                None
            }
        }
    };
    batches.iter_mut().enumerate().filter_map(begin).collect()
}
