//! Ends the transactions that a log has open when it is opened, but for which the coordinator will
//! send no marker, because a crash or damage has taken the marker or the coordinator's records.
//!
//! One task does this for all logs. A transaction gets the outcome that `__transaction_state` has
//! for it, and is aborted if that log shows that it never had one; its producer is fenced first. In
//! any other case it stays open and is listed in `/readyz`
//! (`docs/internals/decisions/10-transactions.md`).

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::dynamic_config::DynamicConfig;
use highwater_broker_partitions::internal_topics::CONSUMER_OFFSETS;
use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::RecoveredTransaction;
use highwater_broker_partitions::registry::transactions::{marker_for, query_for};
use highwater_coordinator::TransactionalId;
use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::transactions::{
    InitProducer, OutcomeQuery, RecordedOutcome, Transaction, TransactionCommand, TransactionError,
    TransactionReply, TransactionShard,
};
use highwater_env::{self as env, off_thread};
use highwater_log::ActiveProducer;
use highwater_observe::{Health, error, warn};
use highwater_types::{ProducerId, ProducerIdAndEpoch, TransactionResult};

use super::Gate;
use super::outcomes::CoordinatorView;
use crate::coordinators::Coordinators;

/// As often as a shard that cannot be loaded is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The first version of InitProducerId that knows PRODUCER_FENCED.
const INIT_PRODUCER_VERSION: i16 = 4;

struct Reconciler {
    coordinators: Arc<Coordinators>,
    dynamic_config: Arc<DynamicConfig>,
    health: Arc<Health>,
}

/// A transaction that has not been reconciled yet.
#[derive(Clone)]
struct Unresolved {
    recovered: RecoveredTransaction,
    /// The subject of its note in `/readyz`.
    subject: String,
    was_deferred: bool,
    /// Another attempt would find the same, so it only waits for its end.
    is_in_doubt: bool,
    /// The coordinator may have forgotten it, and its producer is not fenced yet.
    holds_producer: bool,
}

/// An unresolved transaction, with its producer's state from before the coordinator was asked.
#[derive(Clone)]
struct StillOpen {
    partition: Arc<Partition>,
    producer: ActiveProducer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    LeaveToCoordinator,
    End(TransactionResult),
    Retry,
    ReportDoubt,
}

/// The transactional id of each producer, with its current state.
type Holders = HashMap<ProducerId, (TransactionalId, Transaction)>;

impl Coordinators {
    /// Starts the task, which ends when shutdown is requested.
    pub fn start_reconciliation(self: &Arc<Self>, context: &Context) {
        let reconciler = Reconciler {
            coordinators: Arc::clone(self),
            dynamic_config: Arc::clone(&context.dynamic_config),
            health: Arc::clone(&context.health),
        };
        // No crash makes the coordinator of a cluster forget a transaction.
        let can_forget = !self.partitions.deployment.disk_is_cache();
        if can_forget && !self.partitions.recovered_transactions.is_idle() {
            self.transaction_gate.send_replace(Gate::Closed);
        }
        drop(env::spawn(async move {
            tokio::select! {
                biased;
                () = reconciler.coordinators.shutdown.requested() => {}
                () = reconciler.run() => {}
            }
        }));
    }

    /// Bumps the epoch of each producer that still has it, which aborts its ongoing transaction.
    /// Returns the producers that can write no more. One whose transaction the coordinator has
    /// forgotten could otherwise continue it in other partitions, and commit only that part.
    async fn fence_producers(
        self: &Arc<Self>,
        producers: Vec<ProducerIdAndEpoch>,
    ) -> HashSet<ProducerId> {
        let mut fenced = HashSet::new();
        if producers.is_empty() {
            return fenced;
        }
        let wanted: HashSet<_> = producers.iter().map(|producer| producer.id).collect();
        let visit = move |holders: &mut Holders, shard: &ShardView<'_, TransactionShard>| {
            let active = shard.hard.active().map(|(id, state)| (id.as_str(), state.clone()));
            for (id, state) in active.chain(shard.hard.idle()) {
                if wanted.contains(&state.producer.id) {
                    holders.insert(state.producer.id, (TransactionalId::new(id), state));
                }
            }
        };
        let (holders, visited) = self.fold_shards(Holders::new(), visit).await;
        for producer in producers {
            let is_fenced = match holders.get(&producer.id) {
                Some((id, state)) if state.producer == producer => self.bump_epoch(id, state).await,
                Some(_) => true,
                None => visited.iter().all(Result::is_ok),
            };
            fenced.extend(is_fenced.then_some(producer.id));
        }
        fenced
    }

    async fn bump_epoch(self: &Arc<Self>, id: &TransactionalId, state: &Transaction) -> bool {
        let timeout_max_ms = self.transaction_settings.transaction_max_timeout_ms;
        let request = TransactionCommand::InitProducer(InitProducer {
            id: id.clone(),
            timeout_ms: state.timeout_ms.min(timeout_max_ms),
            current: Some(state.producer),
            version: INIT_PRODUCER_VERSION,
            two_phase: Default::default(),
        });
        matches!(
            self.transaction_call(id.as_str(), request).await,
            Ok(TransactionReply::InitProducer(Ok(_) | Err(TransactionError::ProducerFenced)))
        )
    }
}

impl Reconciler {
    async fn run(&self) {
        let clock = &self.coordinators.env.clock;
        let recovered = &self.coordinators.partitions.recovered_transactions;
        let found = recovered.take_after_recovery().await;
        let mut retry_at = clock.monotonic() + RETRY_INTERVAL;
        let mut waiting =
            self.reconcile(found.into_iter().filter_map(Unresolved::new).collect()).await;
        loop {
            let held = waiting.iter().filter(|unresolved| unresolved.holds_producer);
            let held = held.map(|unresolved| unresolved.recovered.producer).collect();
            self.coordinators.transaction_gate.send_replace(Gate::OpenExceptFor(held));
            let due = tokio::select! {
                added = recovered.take() => added.into_iter().filter_map(Unresolved::new).collect(),
                () = async { clock.sleep_until(retry_at).await }, if !waiting.is_empty() => {
                    std::mem::take(&mut waiting)
                }
            };
            if waiting.is_empty() {
                retry_at = clock.monotonic() + RETRY_INTERVAL;
            }
            waiting.extend(self.reconcile(due).await);
        }
    }

    async fn reconcile(&self, due: Vec<Unresolved>) -> Vec<Unresolved> {
        let with_state = |unresolved: Unresolved| (unresolved.still_open(), unresolved);
        let due: Vec<_> = off_thread(move || due.into_iter().map(with_state).collect()).await;
        let mut remaining = Vec::new();
        let mut asked = Vec::new();
        for (open, unresolved) in due {
            match open {
                None => self.health.forget(&unresolved.subject),
                Some(_) if unresolved.is_in_doubt => remaining.push(unresolved),
                Some(open) => asked.push((open, unresolved)),
            }
        }
        if asked.is_empty() {
            return remaining;
        }
        let views = self.ask(asked.iter().map(|(open, _)| open.clone()).collect()).await;
        let is_forgotten = |view: &CoordinatorView| {
            *view == CoordinatorView::Recorded(RecordedOutcome::NeverEnded)
                && self.absence_is_evidence()
        };
        let forgotten = asked.iter().zip(&views).filter(|(_, view)| is_forgotten(view));
        let forgotten = forgotten.map(|((open, _), _)| open.query().producer).collect();
        let fenced = self.coordinators.fence_producers(forgotten).await;
        for ((open, unresolved), mut view) in asked.into_iter().zip(views) {
            if is_forgotten(&view) && !fenced.contains(&open.producer.id) {
                view = CoordinatorView::Unavailable;
            }
            remaining.extend(self.act(open, unresolved, view).await);
        }
        remaining
    }

    async fn ask(&self, open: Vec<StillOpen>) -> Vec<CoordinatorView> {
        let queries = open.iter().map(StillOpen::query).collect();
        let previous_marker = move |index: usize| {
            let StillOpen { partition, producer } = &open[index];
            let view = partition.offsets().view;
            let time = view.previous_marker_time(producer.id, producer.transaction_start?);
            partition.count_read_descriptors();
            // Without it, the outcome is in doubt.
            time.ok().flatten()
        };
        self.coordinators.find_outcomes(queries, previous_marker).await
    }

    /// Returns the transaction if it remains unresolved.
    async fn act(
        &self,
        open: StillOpen,
        unresolved: Unresolved,
        view: CoordinatorView,
    ) -> Option<Unresolved> {
        let partition = open.partition.name();
        let producer_id = open.producer.id;
        let first_offset = unresolved.recovered.first_offset;
        match self.action(view, &open.producer) {
            Action::LeaveToCoordinator => {}
            Action::End(outcome) if self.end(open, outcome).await => {
                warn!(%partition, %producer_id, %first_offset, ?outcome, "ended an open transaction for which the coordinator would have sent no marker");
            }
            Action::End(_) | Action::Retry => {
                // A coordinator that is loading or moving is not worth a note.
                if unresolved.was_deferred {
                    let text =
                        format!("open since offset {first_offset}; waits for its coordinator");
                    self.health.note(&unresolved.subject, text);
                }
                let holds_producer =
                    view == CoordinatorView::Unavailable && self.absence_is_evidence();
                return Some(Unresolved { was_deferred: true, holds_producer, ..unresolved });
            }
            // Its marker has arrived while the coordinator was asked.
            Action::ReportDoubt if unresolved.has_ended().await => {}
            Action::ReportDoubt => {
                error!(%partition, %producer_id, %first_offset, "the outcome of an open transaction is unknown to the coordinator; it blocks read_committed consumers until it is ended, for example with `highwater txn abort`");
                let text = format!(
                    "open since offset {first_offset}, and its outcome is unknown; see `highwater txn find-hanging`"
                );
                self.health.note(&unresolved.subject, text);
                return Some(Unresolved { is_in_doubt: true, holds_producer: false, ..unresolved });
            }
        }
        self.health.forget(&unresolved.subject);
        None
    }

    fn action(&self, view: CoordinatorView, producer: &ActiveProducer) -> Action {
        use CoordinatorView::{Covered, Recorded, Unavailable};
        match view {
            Covered => Action::LeaveToCoordinator,
            Unavailable | Recorded(RecordedOutcome::Pending) => Action::Retry,
            Recorded(RecordedOutcome::Ended(outcome)) => Action::End(outcome),
            Recorded(RecordedOutcome::NeverEnded) if self.absence_is_evidence() => {
                Action::End(TransactionResult::Abort)
            }
            Recorded(RecordedOutcome::UnknownProducer)
                if self.absence_is_evidence() && !self.may_be_decided_elsewhere(producer) =>
            {
                Action::End(TransactionResult::Abort)
            }
            Recorded(
                RecordedOutcome::NeverEnded
                | RecordedOutcome::UnknownProducer
                | RecordedOutcome::InDoubt,
            ) => Action::ReportDoubt,
        }
    }

    /// No crash takes records from the coordinator of a cluster, so their absence is damage. And
    /// without verification, a producer may write before it tells the coordinator.
    fn absence_is_evidence(&self) -> bool {
        !self.coordinators.partitions.deployment.disk_is_cache()
            && self.dynamic_config.get().transaction_partition_verification_enable
    }

    /// True if an unknown producer may take part in a two-phase commit, or may have committed
    /// before its transactional id expired.
    fn may_be_decided_elsewhere(&self, producer: &ActiveProducer) -> bool {
        let Coordinators { env, settings, transaction_settings, .. } = &*self.coordinators;
        let age_ms = env.clock.expiry_time().get().saturating_sub(producer.last_timestamp.get());
        settings.allows_two_phase_commit()
            || age_ms >= transaction_settings.transactional_id_expiration_ms
    }

    /// Returns false if the producer has written since, or the append fails. The partition reports
    /// the cause of a failure.
    async fn end(&self, open: StillOpen, outcome: TransactionResult) -> bool {
        let StillOpen { partition, producer } = open;
        let marker = marker_for(&producer, outcome);
        let name = partition.name();
        if name.topic.as_str() == CONSUMER_OFFSETS {
            // Only the group coordinator appends to its log.
            let current = move || partition.lock().log.producer_in_transaction(producer.id);
            return off_thread(current).await == Some(producer)
                && self.coordinators.write_markers(&marker, &[name]).await[0].is_ok();
        }
        let now = self.coordinators.env.clock.wall();
        let append = move || partition.append_marker_if_unchanged(&marker, &producer, now);
        off_thread(append).await.unwrap_or(false)
    }
}

impl Unresolved {
    fn new(recovered: RecoveredTransaction) -> Option<Self> {
        let partition = recovered.partition.upgrade()?.name();
        let subject = format!("the transaction of producer {} in {partition}", recovered.producer);
        Some(Self {
            recovered,
            subject,
            was_deferred: false,
            is_in_doubt: false,
            holds_producer: false,
        })
    }

    async fn has_ended(&self) -> bool {
        let this = self.clone();
        off_thread(move || this.still_open().is_none()).await
    }

    /// Blocks.
    fn still_open(&self) -> Option<StillOpen> {
        let RecoveredTransaction { partition, producer, first_offset } = &self.recovered;
        let partition = partition.upgrade().filter(|partition| !partition.is_retired())?;
        let producer = partition.lock().log.producer_in_transaction(*producer)?;
        (producer.transaction_start == Some(*first_offset))
            .then_some(StillOpen { partition, producer })
    }
}

impl StillOpen {
    fn query(&self) -> OutcomeQuery {
        query_for(self.partition.name(), &self.producer)
    }
}
