//! Writes the dead letters of share groups (KIP-1191).
//!
//! A share-partition stores a range as archiving, has its dead letters written here, and then
//! stores the records of each batch as archived. After a crash in between, or an append with an
//! unknown outcome, the target is searched first, so that no dead letter is written twice.
//!
//! Unlike in Kafka, a failed write is retried for as long as the group has a
//! dead-letter topic; the range stays in the window of its share-partition meanwhile, which bounds
//! the number of waiting writes. A hold on the source log keeps its records.
//!
//! In every durability mode, a record is synced before its dead letter is written, and that before
//! the range is archived. A power failure could otherwise lose the dead letter, or leave it
//! pointing to another record.
//!
//! `target` finds and checks the topic, `batch` copies the records, and `stats` counts. `leader`
//! finds what an earlier attempt has written, and appends for another broker.

mod batch;
mod leader;
mod stats;
mod target;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_broker_operations::admin::Admin;
use highwater_broker_operations::coordinators::Coordinators;
use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::partition::{Hold, HoldReason, Partition, PartitionAppendError};
use highwater_broker_partitions::persistence::Persistence;
use highwater_broker_partitions::record_spans::RecordSpans;
use highwater_broker_partitions::registry::{Lookup, OpenPartitionError, PartitionRegistry};
use highwater_broker_peers::router::{PartitionRef, Router};
use highwater_broker_peers::{PeerError, Routes};
use highwater_config::BrokerSettings;
use highwater_config::share::DeadLetterSettings;
use highwater_coordinator::share_state::SharePartitionKey;
use highwater_env::{Backoff, BoxFuture, ByteBudget, BytePermit, Env, Pool, Shutdown, off_thread};
use highwater_log::{BatchRejection, BatchRules, Origin, validate_batch};
use highwater_metadata::MetadataStore;
use highwater_observe::warn;
use highwater_types::{BrokerId, Offset, Timestamp};
use tokio::sync::{Notify, OwnedRwLockReadGuard, RwLock, Semaphore};

use self::leader::{AppendDeadLetters, AppendedDeadLetters};
pub use self::stats::DeadLetterCounts;
use self::stats::Stats;
pub use self::target::check_dead_letter_topic;
use self::target::{Target, TargetError};

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

/// A write that has failed for this long no longer holds its source log, so that it cannot fill the
/// disk. Its dead letters become pointers once retention has deleted their records.
pub(crate) const HOLD_TIME_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// The most batches that are on their way to other brokers.
const SENDING_MAX: usize = 64;

/// Ranges further apart than this are read separately.
const GAP_OFFSETS_MAX: i64 = 1_000;

/// Consecutive records that a share group has given up on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undeliverable {
    pub offsets: Range<Offset>,
    pub(crate) delivery_count: i16,
    pub cause: DeadLetterCause,
    /// In the words of the worker.
    pub reason: Option<Arc<str>>,
    /// No dead letter of these records has an earlier timestamp. Kafka does not store it.
    pub(crate) given_up_at: Option<Timestamp>,
    /// An earlier run or leader may have written its dead letters.
    pub(crate) is_restored: bool,
}

impl Undeliverable {
    pub(crate) fn reason_bytes(&self) -> usize {
        self.reason.as_deref().map_or(0, str::len)
    }
}

/// Nearby ranges of one share-partition, which are copied in one pass over the log.
#[derive(Clone, Debug)]
pub struct DeadLetter {
    key: SharePartitionKey,
    /// Sorted, disjoint and not empty.
    ranges: Arc<[Undeliverable]>,
    /// The offsets from the first unwritten record to the end of the last range.
    remaining: Range<Offset>,
    reason_bytes_max: usize,
    /// The target may have dead letters of remaining records that are not in `found`.
    is_in_doubt: bool,
    /// The records whose dead letters a search has found.
    found: Arc<BTreeSet<Offset>>,
}

impl DeadLetter {
    pub fn group(key: &SharePartitionKey, mut ranges: Vec<Undeliverable>) -> Vec<Self> {
        ranges.sort_unstable_by_key(|range| range.offsets.start);
        let runs = ranges.chunk_by(|a, b| b.offsets.start <= a.offsets.end.plus(GAP_OFFSETS_MAX));
        runs.map(|run| Self::new(key, run)).collect()
    }

    fn new(key: &SharePartitionKey, ranges: &[Undeliverable]) -> Self {
        Self {
            key: key.clone(),
            ranges: ranges.into(),
            remaining: ranges[0].offsets.start..ranges[ranges.len() - 1].offsets.end,
            reason_bytes_max: ranges.iter().map(Undeliverable::reason_bytes).fold(0, usize::max),
            is_in_doubt: ranges.iter().any(|range| range.is_restored),
            found: Arc::default(),
        }
    }

    /// The records from `offset` on that still need a dead letter, each with its range.
    fn records_from(&self, offset: Offset) -> impl Iterator<Item = (Offset, &Undeliverable)> {
        let from = offset.max(self.remaining.start);
        let first = self.ranges.partition_point(|range| range.offsets.end <= from);
        let records = self.ranges[first..].iter().flat_map(move |range| {
            let offsets = range.offsets.start.max(from).get()..range.offsets.end.get();
            offsets.map(move |offset| (Offset::new(offset), range))
        });
        records.filter(|(offset, _)| !self.found.contains(offset))
    }

    fn remaining_records(&self) -> u64 {
        let from = self.remaining.start;
        let offsets = self.ranges.iter().map(|range| &range.offsets);
        let lengths = offsets.map(|offsets| offsets.end.get() - offsets.start.max(from).get());
        lengths.map(|length| length.max(0).unsigned_abs()).sum()
    }

    fn skip_to(&mut self, offset: Offset) {
        let next = self.records_from(offset).next().map(|(offset, _)| offset);
        self.remaining.start = next.unwrap_or(self.remaining.end);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterCause {
    Rejected,
    DeliveryLimit,
}

/// A batch of durable dead letters.
pub struct Archivable {
    pub(crate) ranges: Arc<[Undeliverable]>,
    /// The batch has the records of `ranges` within these offsets.
    pub written: Range<Offset>,
    /// To be kept until those records are stored as archived.
    pub(crate) in_progress: InProgress,
    /// Writes the next batch, if records remain.
    pub(crate) rest: Option<BoxFuture<Self>>,
}

/// Delays a shutdown.
pub(crate) type InProgress = OwnedRwLockReadGuard<()>;

#[derive(Debug)]
pub struct DeadLetters {
    env: Env,
    settings: Arc<BrokerSettings>,
    metadata: Arc<MetadataStore>,
    partitions: Arc<PartitionRegistry>,
    budget: Arc<ByteBudget>,
    shutdown: Shutdown,
    persistence: Arc<dyn Persistence>,
    router: Arc<Router>,
    /// Gone once the broker has been dropped.
    admin: Weak<Admin>,
    coordinators: Arc<Coordinators>,
    /// One batch is copied at a time, which bounds memory and keeps the order of the requests.
    copying: Arc<Semaphore>,
    sending: Semaphore,
    /// Shared by the writes that are in progress and not failing. A shutdown takes it for good.
    running: Arc<RwLock<()>>,
    /// Ends the retry delays, because a new topic, config or policy may have removed their cause.
    changed: Arc<Notify>,
    stats: Arc<Stats>,
}

#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error("a log cannot be opened: {0}")]
    Open(#[from] OpenPartitionError),
    #[error("the records cannot be copied: {0}")]
    Copy(#[from] std::io::Error),
    #[error("the dead-letter topic cannot be written: {0}")]
    Append(#[from] PartitionAppendError),
    #[error("the dead-letter topic rejects them: {}", rejection_cause(.0))]
    Rejected(#[from] BatchRejection),
    #[error("broker {0}, which leads the dead-letter partition, did not write them: {1}")]
    Remote(BrokerId, String),
    #[error("the dead-letter topic cannot be searched for an earlier attempt: {0}")]
    Search(String),
    #[error("the batch is malformed")]
    Malformed,
    #[error("the source partition cannot be synced")]
    SourceNotSynced,
    #[error("the source partition is moving to another broker")]
    SourceMoved,
    #[error("the broker is shutting down")]
    Closed,
}

/// Where a batch of dead letters has gone.
enum Written {
    Nothing,
    Local(Appended),
    /// With the memory of the batch.
    Remote(BrokerId, BoxFuture<Result<AppendedDeadLetters, PeerError>>, BytePermit),
}

/// A batch of dead letters that may not be durable yet.
struct Appended {
    partition: Arc<Partition>,
    end_offset: Offset,
    letters: u64,
}

impl DeadLetters {
    pub fn new(
        context: &Context,
        admin: &Arc<Admin>,
        coordinators: &Arc<Coordinators>,
    ) -> Arc<Self> {
        let changed = Arc::clone(&context.partitions.topics_changed);
        let notify = Arc::clone(&changed);
        context.metadata.subscribe(Box::new(move |before, after| {
            if !Arc::ptr_eq(&before.topics, &after.topics)
                || !Arc::ptr_eq(&before.configs, &after.configs)
            {
                notify.notify_waiters();
            }
        }));
        Arc::new(Self {
            env: context.env.clone(),
            settings: Arc::clone(&context.settings),
            metadata: Arc::clone(&context.metadata),
            partitions: Arc::clone(&context.partitions),
            budget: Arc::clone(&context.budget),
            shutdown: context.shutdown.clone(),
            persistence: Arc::clone(&context.persistence),
            router: Arc::clone(&context.router),
            admin: Arc::downgrade(admin),
            coordinators: Arc::clone(coordinators),
            copying: Arc::new(Semaphore::new(1)),
            sending: Semaphore::new(SENDING_MAX),
            running: Arc::default(),
            changed,
            stats: Stats::new(Arc::clone(&context.health)),
        })
    }

    pub fn add_routes(self: &Arc<Self>, routes: &mut Routes) {
        routes.add(self, leader::append_dead_letters);
        routes.add(self, leader::find_written_dead_letters);
    }

    /// Completes when the first batch of dead letters is durable, or none is wanted any longer
    /// because the group has no dead-letter topic or the source topic is gone. Dropping the future
    /// ends the retries.
    pub fn write(self: &Arc<Self>, mut letter: DeadLetter) -> BoxFuture<Archivable> {
        let this = Arc::clone(self);
        let mut waiting = self.stats.begin(&letter);
        let mut hold = self.hold_source(&letter);
        Box::pin(async move {
            let mut backoff = RETRY_BACKOFF;
            let hold_until = this.env.clock.monotonic() + HOLD_TIME_MAX;
            loop {
                let in_progress = Arc::clone(&this.running).read_owned().await;
                let changed = this.changed.notified();
                let written = this.attempt(&mut letter).await;
                // The attempt has opened the log if it was closed.
                hold = hold.or_else(|| this.hold_source(&letter));
                hold.take_if(|_| this.env.clock.monotonic() >= hold_until);
                let error = match written {
                    Ok((next, letters)) => {
                        let from = letter.remaining.start;
                        letter.skip_to(next);
                        let written = from..letter.remaining.start;
                        let ranges = Arc::clone(&letter.ranges);
                        // This takes its hold and its count before those of this write end.
                        let rest = (!letter.remaining.is_empty()).then(|| this.write(letter));
                        waiting.finish(letters);
                        return Archivable { ranges, written, in_progress, rest };
                    }
                    Err(error) => error,
                };
                drop(in_progress);
                match error {
                    // The range must stay archiving, so that the next start writes it.
                    WriteError::Closed => std::future::pending().await,
                    // The next leader writes it. This ends when the share-partition is closed.
                    WriteError::SourceMoved => {
                        let _ = this.env.clock.timeout(backoff.delay(), changed).await;
                    }
                    error => {
                        let from = letter.remaining.start;
                        hold = hold.map(|hold| hold.replace(HoldReason::FailingDeadLetter, from));
                        waiting.fail(&error);
                        let _ = this.env.clock.timeout(backoff.delay(), changed).await;
                        backoff.double();
                    }
                }
            }
        })
    }

    /// Starts no more writes, and waits for at most `timeout` until those in progress have failed
    /// or are stored as archived.
    pub async fn stop(&self, timeout: Duration) {
        match self.env.clock.timeout(timeout, self.running.write()).await {
            Ok(stopped) => std::mem::forget(stopped),
            Err(_) => warn!("dead letters are unfinished at shutdown, and may be written again"),
        }
    }

    /// The counts of each group that has had dead letters since the start.
    pub fn counts(&self) -> Vec<(Arc<str>, DeadLetterCounts)> {
        self.stats.counts()
    }

    fn hold_source(&self, letter: &DeadLetter) -> Option<Hold> {
        Some(self.open_source(letter)?.hold(HoldReason::DeadLetter, letter.remaining.start))
    }

    fn open_source(&self, letter: &DeadLetter) -> Option<Arc<Partition>> {
        let SharePartitionKey { topic_id, partition, .. } = letter.key;
        self.partitions.find_by_id(topic_id, partition).as_open().cloned()
    }

    /// Like [`Self::write_batch`], without the dead letters that an earlier attempt has written.
    async fn attempt(
        self: &Arc<Self>,
        letter: &mut DeadLetter,
    ) -> Result<(Offset, u64), WriteError> {
        if letter.is_in_doubt {
            letter.found = Arc::new(leader::find_written(self, letter).await?);
        }
        let written = self.write_batch(letter.clone()).await;
        letter.is_in_doubt = written.is_err();
        written
    }

    /// Makes the dead letters for a prefix of the range durable. Returns the first offset after the
    /// prefix, and the number of dead letters.
    async fn write_batch(
        self: &Arc<Self>,
        letter: DeadLetter,
    ) -> Result<(Offset, u64), WriteError> {
        if let Some(source) = self.open_source(&letter) {
            let end = letter.remaining.end.min(source.offsets().view.log_end);
            if !source.sync_to(end).await {
                return Err(WriteError::SourceNotSynced);
            }
        }
        let sending = self.sending.acquire().await;
        let permit = Arc::clone(&self.copying).acquire_owned().await;
        let writer = Arc::clone(self);
        let (next, written) = off_thread(move || {
            let _permit = permit;
            let written = append_batch(&writer, &letter);
            if writer.shutdown.is_requested() { Err(WriteError::Closed) } else { written }
        })
        .await?;
        let letters = match written {
            Written::Nothing => 0,
            Written::Local(appended) => {
                drop(sending);
                appended.until_durable().await?
            }
            Written::Remote(leader, call, _memory) => {
                let failed = |reason| WriteError::Remote(leader, reason);
                let response = call.await.map_err(|error| failed(error.to_string()))?;
                response.error.map(failed).map_or(Ok(response.letters.unsigned_abs()), Err)?
            }
        };
        Ok((next, letters))
    }
}

impl Appended {
    /// Returns the number of dead letters.
    async fn until_durable(self) -> Result<u64, WriteError> {
        if !self.partition.sync_to(self.end_offset).await {
            return Err(PartitionAppendError::Offline.into());
        }
        Ok(self.letters)
    }
}

/// Where the dead letters of a share-partition come from and go to.
struct Route {
    settings: DeadLetterSettings,
    source: Arc<Partition>,
    target: Target,
}

/// Returns `None` if no dead letters are wanted any longer. Blocks.
fn find_route(writer: &DeadLetters, key: &SharePartitionKey) -> Result<Option<Route>, WriteError> {
    let admin = writer.admin.upgrade().ok_or(WriteError::Closed)?;
    let Some(settings) = writer.coordinators.share_settings(&key.group).dead_letters else {
        return Ok(None);
    };
    let source = writer.partitions.find_by_id(key.topic_id, key.partition);
    if source.lacks_leader() && writer.partitions.deployment.leaders_can_move() {
        return Err(WriteError::SourceMoved);
    }
    let Some(source) = open(source)? else { return Ok(None) };
    let target = target::find(writer, &admin, &key.group, &settings, &source)?;
    Ok(Some(Route { settings, source, target }))
}

/// Appends or sends the dead letters for a prefix of the range, and returns the offset after it.
/// Blocks.
fn append_batch(
    writer: &DeadLetters,
    letter: &DeadLetter,
) -> Result<(Offset, Written), WriteError> {
    let Some(Route { settings, source, target }) = find_route(writer, &letter.key)? else {
        return Ok((letter.remaining.end, Written::Nothing));
    };
    let now = writer.env.clock.wall();
    let copy = batch::Copy { letter, source: &source, target: &target, now, settings: &settings };
    let pool = writer.budget.pool(Pool::Decompression);
    let mut memory = pool.empty_permit();
    let built = copy.build(&pool, &mut memory);
    // Its files may have been removed, which must not pass for missing records.
    if source.is_released() {
        return Err(WriteError::SourceMoved);
    }
    let (next, batch) = built?;
    let Some(bytes) = batch else { return Ok((next, Written::Nothing)) };
    if let Some(leader) = target.remote_leader {
        memory.resize(bytes.capacity());
        let request = AppendDeadLetters { target: target.partition, batch: bytes.into() };
        return Ok((next, Written::Remote(leader, writer.router.call(leader, request), memory)));
    }
    let partition = open_target(writer, target.partition)?;
    Ok((next, Written::Local(append(partition, bytes, now)?)))
}

/// Blocks.
fn open_target(writer: &DeadLetters, target: PartitionRef) -> Result<Arc<Partition>, WriteError> {
    let partition = open(writer.partitions.find_by_id(target.topic_id, target.index))?;
    Ok(partition.ok_or(PartitionAppendError::Retired)?)
}

/// Blocks.
fn append(
    partition: Arc<Partition>,
    batch: Vec<u8>,
    now: Timestamp,
) -> Result<Appended, WriteError> {
    // The added headers may take a record beyond the limit; `batch` checks the rest of it.
    let rules =
        BatchRules { max_message_bytes: i32::MAX, ..partition.topic().policy().rules.clone() };
    validate_batch(&batch, &rules, now)?;
    let spans = RecordSpans::start(&batch);
    let (appended, _) = partition.append_built(batch, Origin::Coordinator, now)?;
    spans.finish("dead-letter", &partition.name(), appended.base_offset);
    let letters = (appended.end_offset.get() - appended.base_offset.get()).unsigned_abs();
    Ok(Appended { partition, end_offset: appended.end_offset, letters })
}

/// The cause of a rejected record is more specific than that of its batch.
fn rejection_cause(rejection: &BatchRejection) -> String {
    match rejection {
        BatchRejection::InvalidRecord { records, .. } if !records.is_empty() => {
            records[0].1.clone()
        }
        other => other.to_string(),
    }
}

/// Returns `None` for a partition that does not exist. Blocks.
fn open(partition: Lookup) -> Result<Option<Arc<Partition>>, OpenPartitionError> {
    match partition {
        Lookup::Open(partition) => Ok(Some(partition)),
        Lookup::Closed(closed) => closed.ensure_open().map(Some),
        Lookup::Unknown => Ok(None),
    }
}
