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

use highwater_broker_partitions::registry::Lookup;
use highwater_coordinator::transactions::{Partitions, TransactionError};
use highwater_env::{Step, off_thread};
use highwater_log::{Admission, StaleEpoch, VerificationGuard, validate_framing};
use highwater_records::batch::BatchHeader;
use highwater_types::{ProducerIdAndEpoch, Timestamp, TopicPartition, TransactionVersion};

use super::{Produce, ProduceBatch, ProduceError, ProduceTransaction, Produced};
use crate::data::DataPlane;

/// How often verification is repeated because a marker arrived before the coordinator's response.
/// Once is normal when a producer starts its next transaction immediately.
const INVALIDATIONS_MAX: usize = 3;

#[derive(Clone, Debug)]
struct TransactionalProducer {
    producer: ProducerIdAndEpoch,
    transaction: ProduceTransaction,
}

/// A partition in which the transaction is not open yet.
#[derive(Debug, PartialEq, Eq)]
struct PendingVerification {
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
        let headers = request.batches.iter().filter_map(|batch| batch.transactional);
        let mut producers = headers.map(|header| ProducerIdAndEpoch {
            id: header.producer_id,
            epoch: header.producer_epoch,
        });
        let Some(producer) = producers.next() else { return self.produce_admitted(request) };
        if producers.any(|other| other != producer) {
            let rejected = request.batches.iter().map(|_| Err(ProduceError::SeveralProducers));
            return Step::Now(rejected.collect());
        }
        let written = request.batches.iter().filter_map(|batch| match &batch.partition {
            Lookup::Open(partition) => Some(partition.name()),
            Lookup::Closed(closed) => Some(closed.name()),
            Lookup::Unknown => None,
        });
        self.partitions.orphaned_transactions.record_write(producer.id, written);
        let verifies = self.dynamic_config.get().transaction_partition_verification_enable;
        if transaction.version == TransactionVersion::V1 && !verifies {
            for batch in &mut request.batches {
                batch.admission = Ok(Admission::Unverified);
            }
            return self.produce_admitted(request);
        }
        let txn_producer = TransactionalProducer { producer, transaction };
        let must_open = request.batches.iter().any(|batch| {
            matches!(batch.partition, Lookup::Closed(_)) && batch.transactional.is_some()
        });
        if !must_open {
            return self.verify_and_append(request, txn_producer);
        }
        let this = Arc::clone(self);
        Step::serial(async move {
            let request = off_thread(move || with_open_partitions(request)).await;
            this.verify_and_append(request, txn_producer)
        })
    }

    fn verify_and_append(
        self: &Arc<Self>,
        mut request: Produce,
        txn_producer: TransactionalProducer,
    ) -> Step<Produced> {
        let pending =
            start_verifications(&mut request.batches, &txn_producer, self.env.clock.wall());
        if pending.is_empty() {
            return self.produce_admitted(request);
        }
        let this = Arc::clone(self);
        Step::serial(async move {
            this.verify_with_retry(&mut request.batches, &txn_producer, pending).await;
            this.produce_admitted(request)
        })
    }

    /// Verifies the partitions with the coordinator. In version 2, retries while the coordinator
    /// cannot queue another request to wait for the previous transaction.
    async fn verify_with_retry(
        self: &Arc<Self>,
        batches: &mut [ProduceBatch],
        txn_producer: &TransactionalProducer,
        mut pending: Vec<PendingVerification>,
    ) {
        let clock = Arc::clone(&self.env.clock);
        let started_at = clock.monotonic();
        let mut invalidations = 0;
        while !pending.is_empty() {
            let request = Partitions {
                id: txn_producer.transaction.id.clone(),
                producer: txn_producer.producer,
                partitions: pending.iter().map(|pending| pending.partition.clone()).collect(),
                version: txn_producer.transaction.version,
            };
            let results = self.coordinators.verify_partitions(request).await;
            if txn_producer.transaction.version == TransactionVersion::V1 {
                return apply_results(batches, &pending, results);
            }
            let waited = clock.monotonic().saturating_sub(started_at);
            let is_busy = results.contains(&Err(TransactionError::ConcurrentTransactions))
                && waited < self.settings.add_partitions_to_txn_retry_backoff_max;
            if is_busy {
                self.env.clock.sleep(self.settings.add_partitions_to_txn_retry_backoff).await;
            }
            let restarted = start_verifications(batches, txn_producer, clock.wall());
            // If the previous transaction ended while the coordinator held this request, its marker
            // has invalidated the guards.
            let is_invalidated = results.iter().all(Result::is_ok) && restarted != pending;
            invalidations += usize::from(is_invalidated);
            if !(is_busy || is_invalidated && invalidations <= INVALIDATIONS_MAX) {
                return apply_results(batches, &pending, results);
            }
            pending = restarted;
        }
    }
}

/// Stores the coordinator's result for each partition in its batch.
fn apply_results(
    batches: &mut [ProduceBatch],
    pending: &[PendingVerification],
    results: Vec<Result<(), TransactionError>>,
) {
    for (verification, result) in pending.iter().zip(results) {
        let batch = &mut batches[verification.batch];
        batch.admission = result.map(|()| Admission::Joined(verification.guard));
        if let (Err(error), Lookup::Open(partition)) = (result, &batch.partition)
            && let Some(header) = batch.transactional
            && !is_retriable(error)
        {
            partition.cancel_verification(header.producer_id, verification.guard);
        }
    }
}

/// Returns true for transient errors. The producer resends the batch, so the verification state
/// must be kept to preserve the order of the batches that wait with it.
fn is_retriable(error: TransactionError) -> bool {
    matches!(error, TransactionError::ConcurrentTransactions | TransactionError::NotAvailable)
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
            batch.partition = closed.open_once();
        }
    }
    request
}

/// Starts verification in each partition where the transaction is not open yet. If a partition has
/// seen a newer epoch of the producer, the batch is fenced without calling the coordinator, and
/// that error takes precedence.
fn start_verifications(
    batches: &mut [ProduceBatch],
    txn_producer: &TransactionalProducer,
    now: Timestamp,
) -> Vec<PendingVerification> {
    let mut pending = Vec::new();
    for (index, batch) in batches.iter_mut().enumerate() {
        let Lookup::Open(partition) = &batch.partition else { continue };
        let Some(header) = batch.transactional else { continue };
        let sequence = header.base_sequence;
        let version = txn_producer.transaction.version;
        match partition.start_verification(txn_producer.producer, sequence, version, now) {
            Ok(Some(guard)) => pending.push(PendingVerification {
                batch: index,
                partition: partition.name(),
                guard,
            }),
            Ok(None) => {}
            Err(StaleEpoch) => batch.admission = Err(TransactionError::ProducerFenced),
        }
    }
    pending
}
