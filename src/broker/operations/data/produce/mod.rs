//! Produce: validates batches, appends them, and waits for the sync that `acks` requires.
//!
//! The appends happen before `produce` returns, unless a log must be opened or a large compressed
//! batch validated first. Only the response may then wait for the sync thread, so the requests of a
//! connection take effect in order while their responses are pending. Transactional batches pass
//! through `verification` before the append.
//!
//! Checks run in Kafka's order (`KafkaApis.handleProduceRequest`,
//! `ReplicaManager.handleProduceAppend`): partition, batch framing, transaction, acks, internal
//! topic, batch contents, producer state.

mod error;
mod lookups;
mod moving;
mod refusals;
pub mod removals;
mod schedule;
mod schema_cache;
mod schemas;
mod verification;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker_partitions::partition::{
    Partition, PartitionAppendError, SyncNeed, SyncWaiter, TopicPolicy,
};
use highwater_broker_partitions::registry::{Lookup, OpenPartitionError};
use highwater_coordinator::TransactionalId;
use highwater_coordinator::transactions::TransactionError;
use highwater_env::{self as env, BoxFuture, Step, off_thread};
use highwater_log::{
    Admission, AppendError, Appended, BatchRejection, BatchRules, Origin, ValidatedBatch,
    validate_batch, validate_batch_inline, validate_framing,
};
use highwater_metadata::ReadOnlyTopic;
use highwater_metadata::etcd::Deposed;
use highwater_records::batch::BatchHeader;
use highwater_types::{Timestamp, TransactionVersion};

pub use self::error::{ProduceError, Unchecked, UnknownOutcome};
use self::lookups::Lookups;
pub use self::moving::WhileMoving;
pub(crate) use self::refusals::RefusalMemory;
pub use self::refusals::Refusals;
use self::refusals::may_have_overtaken;
use self::schedule::ScheduleCheck;
pub use self::schedule::WriteRights;
pub use self::schema_cache::CallRegistry;
pub(crate) use self::schema_cache::SchemaCache;
pub use self::schemas::SchemaIds;
use super::DataPlane;
use super::metrics::{self, GaugeGuard};

/// The acknowledgement that a producer requests (`acks`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// 0: no response.
    None,
    /// 1: respond after the append.
    Leader,
    /// -1: respond once the data is durable, as defined by the topic's durability mode.
    All,
    /// Any other value: nothing is written.
    Undefined,
}

/// A Produce request whose partitions have been looked up.
#[derive(Debug)]
pub struct Produce {
    /// The acknowledgement that the producer requests.
    pub acks: Acks,
    /// The longest wait for the sync. A timeout does not undo the append.
    pub timeout: Duration,
    /// False before Produce v7, which introduced zstd.
    pub zstd_allowed: bool,
    /// Set if the producer has a transactional id.
    pub transaction: Option<ProduceTransaction>,
    /// One entry per partition, in request order.
    pub batches: Vec<ProduceBatch>,
}

#[derive(Clone, Debug)]
pub struct ProduceTransaction {
    pub id: TransactionalId,
    /// The transaction protocol version, determined by the request version.
    pub version: TransactionVersion,
}

#[derive(Debug)]
pub struct ProduceBatch {
    pub partition: Lookup,
    /// The `records` field; empty if null.
    pub records: Bytes,
    admission: Result<Admission, TransactionError>,
    /// The batch header, if the batch belongs to the request's transaction.
    transactional: Option<BatchHeader>,
    is_of_internal_topic: bool,
    /// For the targets of scheduled records; `None` if ACLs are not enforced.
    pub rights: Option<Arc<dyn WriteRights>>,
    /// Those of the producer's connection.
    pub refusals: Option<Arc<Refusals>>,
    /// Set when the batch is checked again.
    lookups: Option<Arc<Lookups>>,
    /// The rights on the records that it replaces or cancels have been checked.
    may_remove_schedules: bool,
}

impl ProduceBatch {
    pub fn new(partition: Lookup, records: Bytes) -> Self {
        Self {
            partition,
            records,
            admission: Ok(Admission::Open),
            transactional: None,
            is_of_internal_topic: false,
            rights: None,
            refusals: None,
            lookups: None,
            may_remove_schedules: false,
        }
    }

    /// Marks the batch as addressed to an internal topic, to which the producer may not write.
    pub fn to_internal_topic(self) -> Self {
        Self { is_of_internal_topic: true, ..self }
    }

    /// Rejects a batch with invalid acks, or for an internal or read-only topic. Errors that Kafka
    /// checks earlier take precedence: partition, framing, transaction. Of the other batches, this
    /// rejects only one that follows a refused batch, and the append path reports those errors.
    fn rejection(&self, request: &Produce) -> Option<ProduceError> {
        let fallback = match request.acks {
            Acks::Undefined => ProduceError::UndefinedAcks,
            _ if self.is_of_internal_topic => ProduceError::InternalTopic,
            _ if self.partition.topic().is_some_and(|topic| topic.policy().is_read_only) => {
                return Some(PartitionAppendError::ReadOnly(ReadOnlyTopic).into());
            }
            Acks::None | Acks::Leader | Acks::All => return self.refusals.as_ref()?.check(self),
        };
        if matches!(self.partition, Lookup::Unknown) {
            return Some(ProduceError::UnknownPartition);
        }
        let framing_error =
            validate_framing(&self.records, request.zstd_allowed).err().map(Into::into);
        let rejection = framing_error.or_else(|| self.admission.err().map(Into::into));
        Some(rejection.unwrap_or(fallback))
    }
}

/// The result for each batch, in request order.
pub type Produced = Vec<Result<Appended, ProduceError>>;

impl DataPlane {
    pub fn produce(self: &Arc<Self>, request: Produce) -> Step<Produced> {
        self.produce_with(request, WhileMoving::Wait)
    }

    pub fn produce_with(
        self: &Arc<Self>,
        request: Produce,
        while_moving: WhileMoving,
    ) -> Step<Produced> {
        if let Some(backpressure) = self.persistence.backpressure() {
            let this = Arc::clone(self);
            return Step::serial(async move {
                backpressure.await;
                this.produce_with(request, while_moving)
            });
        }
        if self.partitions.deployment.leaders_can_move()
            && while_moving == WhileMoving::Wait
            && request.batches.iter().any(ProduceBatch::is_moving)
        {
            return self.produce_after_move(request);
        }
        self.produce_now(request)
    }

    fn produce_now(self: &Arc<Self>, mut request: Produce) -> Step<Produced> {
        match request.transaction.take() {
            None => self.produce_admitted(request),
            Some(transaction) => self.produce_in_transaction(request, transaction),
        }
    }

    /// Appends batches whose transaction verification, if any, is complete.
    fn produce_admitted(self: &Arc<Self>, request: Produce) -> Step<Produced> {
        let now = Now { wall: self.env.clock.wall(), monotonic: self.env.clock.monotonic() };
        let probe = self.stalls.begin(now.monotonic, env::voluntary_switches);
        let mut appends = Vec::with_capacity(request.batches.len());
        let mut listed = ListedRecordErrors::default();
        for (index, batch) in request.batches.iter().enumerate() {
            let is_over_time = index % BATCHES_PER_CLOCK_READ == BATCHES_PER_CLOCK_READ - 1
                && self.env.clock.monotonic().saturating_sub(now.monotonic) > INLINE_TIME_MAX;
            match if is_over_time { None } else { append_inline(self, batch, &request, now) } {
                Some(append) => appends.push(listed.limit(append)),
                None => return Arc::clone(self).produce_blocking(request, appends),
            }
        }
        let ended = self.env.clock.monotonic();
        if self.stalls.end(&probe, ended, env::voluntary_switches) {
            for append in appends.iter().flatten() {
                append.partition.directory().record_stall(ended);
            }
        }
        self.respond_after_lookups(request, appends)
    }

    /// Appends the batches after those already in `appends` on the blocking pool, because they may
    /// be slow or wait for the disk.
    fn produce_blocking(
        self: Arc<Self>,
        request: Produce,
        mut appends: Vec<AppendResult>,
    ) -> Step<Produced> {
        let remaining = request.batches[appends.len()..].iter().map(|batch| &batch.partition);
        let unprepared: Vec<_> =
            remaining.filter(|lookup| is_unprepared(lookup)).cloned().collect();
        let partitions = Arc::clone(&self.partitions);
        let append_remaining = move || {
            let now = self.env.clock.wall();
            let mut listed = ListedRecordErrors::default();
            for batch in &request.batches[appends.len()..] {
                appends.push(listed.limit(append_blocking(&self, batch, &request, now)));
            }
            self.respond_after_lookups(request, appends)
        };
        Step::serial(async move {
            partitions.prepare_parallel(unprepared).await;
            off_thread(append_remaining).await
        })
    }

    /// Requests the syncs that the appends need, and responds either immediately or once the
    /// required data is durable.
    fn respond(self: &Arc<Self>, request: &Produce, appends: Vec<AppendResult>) -> Step<Produced> {
        let mut totals = metrics::AppendTotals::default();
        for (batch, append) in request.batches.iter().zip(&appends) {
            totals.add(batch.records.len(), append.as_ref().ok().map(|append| &append.appended));
            if let Some(refusals) = &batch.refusals {
                refusals.record(batch, append.as_ref().err());
            }
        }
        totals.record(&self.metrics);
        let acks = request.acks;
        // Request the syncs only after all appends, so that they form one group.
        for append in appends.iter().flatten() {
            if append.need > SyncNeed::None {
                append.partition.queue_sync();
            }
        }
        let must_wait = appends.iter().flatten().any(|append| awaits_sync(append, acks));
        let confirmed = self.confirm_if_stale(&appends);
        if !must_wait && confirmed.is_none() {
            return Step::Now(appends.into_iter().map(|append| Ok(append?.appended)).collect());
        }
        let waiter = SyncWaiter::new();
        for append in appends.iter().flatten().filter(|append| awaits_sync(append, acks)) {
            append.partition.add_sync_waiter(append.appended.end_offset, &waiter);
        }
        let this = Arc::clone(self);
        let timeout = request.timeout;
        Step::later(async move {
            let _waiting = GaugeGuard::begin(&this.metrics.acks_waiting);
            // After a timeout, each partition's synced offset shows what is still unsynced.
            let _ = this.env.clock.timeout(timeout, waiter.completed()).await;
            let is_deposed = match confirmed {
                Some(confirmed) => confirmed.await.is_err(),
                None => false,
            };
            let results = appends.into_iter().map(|append| match append {
                Err(error) if is_deposed && may_be_stale(&error) => Err(ProduceError::NoLeader),
                append => result_after_wait(append?, acks),
            });
            results.collect()
        })
    }

    /// A deposed leader lacks the batches that a producer has sent to its successor. It would
    /// report a gap in the sequence numbers, which is fatal to the producer.
    fn confirm_if_stale(&self, appends: &[AppendResult]) -> Option<BoxFuture<Result<(), Deposed>>> {
        let mut errors = appends.iter().filter_map(|append| append.as_ref().err());
        errors.any(may_be_stale).then(|| self.persistence.confirm_leadership()).flatten()
    }
}

/// A request that has run on an async thread for this long continues on the blocking pool.
const INLINE_TIME_MAX: Duration = Duration::from_millis(10);

const BATCHES_PER_CLOCK_READ: usize = 16;

/// Counts the invalid records that a response lists. A compressed batch of a few hundred bytes can
/// contain a thousand, so beyond [`Self::MAX`] each batch lists only its first.
#[derive(Default)]
struct ListedRecordErrors(usize);

impl ListedRecordErrors {
    const MAX: usize = 1_000;

    fn limit(&mut self, mut result: AppendResult) -> AppendResult {
        if let Err(ProduceError::Rejected(
            BatchRejection::InvalidRecord { records, .. }
            | BatchRejection::InvalidTimestamp { records, .. }
            | BatchRejection::TargetDenied { records, .. },
        )) = &mut result
        {
            records.truncate(Self::MAX.saturating_sub(self.0).max(1));
            records.shrink_to_fit();
            self.0 += records.len();
        }
        result
    }
}

/// At the start of a request.
#[derive(Clone, Copy, Debug)]
struct Now {
    wall: Timestamp,
    monotonic: Duration,
}

/// A completed append whose response may be pending.
#[derive(Debug)]
struct Append {
    partition: Arc<Partition>,
    appended: Appended,
    need: SyncNeed,
}

type AppendResult = Result<Append, ProduceError>;

/// Appends on an async thread. Returns `None` if the append may be slow: the log must be opened or
/// prepared, the batch is large, or the disk has stalled recently.
fn append_inline(
    data_plane: &DataPlane,
    batch: &ProduceBatch,
    request: &Produce,
    now: Now,
) -> Option<AppendResult> {
    if let Some(rejection) = batch.rejection(request) {
        return Some(Err(rejection));
    }
    let partition = match &batch.partition {
        Lookup::Open(partition) => partition,
        Lookup::Closed(closed) if closed.lacks_leader() => {
            return Some(Err(OpenPartitionError::NotLeader(closed.name()).into()));
        }
        Lookup::Closed(_) => return None,
        Lookup::Unknown => return Some(Err(ProduceError::UnknownPartition)),
    };
    if !partition.can_append_inline(batch.records.len(), now.monotonic) {
        return None;
    }
    let policy = partition.topic().policy();
    let rules = rules(&policy.rules, request);
    let checked = validate_batch_inline(&batch.records, &rules, now.wall)?;
    Some(append(data_plane, partition, &policy, batch, checked, now.wall))
}

/// Like [`append_inline`], on a thread that may block.
fn append_blocking(
    data_plane: &DataPlane,
    batch: &ProduceBatch,
    request: &Produce,
    now: Timestamp,
) -> AppendResult {
    if let Some(rejection) = batch.rejection(request) {
        return Err(rejection);
    }
    let partition = batch.partition.ensure_open().map_err(|error| match error {
        OpenPartitionError::Removed => ProduceError::UnknownPartition,
        error => ProduceError::Open(error),
    })?;
    partition.wait_for_descriptors();
    let policy = partition.topic().policy();
    let rules = rules(&policy.rules, request);
    append(data_plane, &partition, &policy, batch, validate_batch(&batch.records, &rules, now), now)
}

/// Returns true if the next append may block, because it is the first of the leader epoch or the
/// log's files are closed.
fn is_unprepared(lookup: &Lookup) -> bool {
    match lookup {
        Lookup::Open(partition) => !partition.is_prepared(),
        Lookup::Closed(_) => true,
        Lookup::Unknown => false,
    }
}

fn rules<'a>(rules: &'a BatchRules, request: &Produce) -> Cow<'a, BatchRules> {
    if request.zstd_allowed {
        return Cow::Borrowed(rules);
    }
    Cow::Owned(BatchRules { zstd_allowed: false, ..rules.clone() })
}

fn append(
    data_plane: &DataPlane,
    partition: &Arc<Partition>,
    policy: &TopicPolicy,
    batch: &ProduceBatch,
    checked: Result<ValidatedBatch<'_>, BatchRejection>,
    now: Timestamp,
) -> AppendResult {
    let checked = ValidatedBatch { origin: Origin::Client(batch.admission?), ..checked? };
    if partition.adopted_at().is_some_and(|at| may_have_overtaken(batch, partition, at, now)) {
        return Err(ProduceError::NoLeader);
    }
    if policy.delivery.schedule().is_some() || policy.schemas.is_some() {
        let first_lookups = Lookups::default();
        let lookups = batch.lookups.as_deref().unwrap_or(&first_lookups);
        let topic = &partition.topic().name;
        let rights = batch.rights.as_deref();
        let mut may_remove = false;
        let schedule = policy.delivery.schedule().map_or(Ok(()), |settings| {
            let check = ScheduleCheck { data_plane, lookups, topic, settings, rights, now };
            check.run(&checked).map(|removes| may_remove = removes)
        });
        let check =
            |rules| schemas::check_batch(data_plane, lookups, topic.as_str(), rules, &checked);
        lookups.settle(schedule.and_then(|()| policy.schemas.map_or(Ok(()), check)))?;
        if may_remove && rights.is_some() && !batch.may_remove_schedules {
            return Err(Unchecked::Removals.into());
        }
    }
    let (appended, need) = partition.append_batch(&checked, now)?;
    Ok(Append { partition: Arc::clone(partition), appended, need })
}

/// True if the error follows from the producer's state in the log.
fn may_be_stale(error: &ProduceError) -> bool {
    matches!(
        error,
        ProduceError::Append(PartitionAppendError::Log(
            AppendError::OutOfOrderSequence(_) | AppendError::InvalidTransactionState(_)
        ))
    )
}

fn awaits_sync(append: &Append, acks: Acks) -> bool {
    let needs_sync = match acks {
        Acks::None | Acks::Undefined => false,
        Acks::Leader => append.need == SyncNeed::EveryReply,
        Acks::All => append.need >= SyncNeed::AcksAll,
    };
    needs_sync && append.partition.synced_offset() < append.appended.end_offset
}

fn result_after_wait(append: Append, acks: Acks) -> Result<Appended, ProduceError> {
    if !awaits_sync(&append, acks) {
        return Ok(append.appended);
    }
    let partition = &append.partition;
    Err(if partition.is_released() {
        ProduceError::LeadershipLost(partition.name())
    } else if partition.is_offline() {
        ProduceError::SyncFailed
    } else if partition.is_retired() {
        ProduceError::UnknownPartition
    } else {
        ProduceError::TimedOut
    })
}
