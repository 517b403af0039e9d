//! Fires the records of schedule topics into their targets, exactly once
//! (`docs/internals/decisions/21-scheduled-delivery.md`).
//!
//! Each open schedule partition that this node leads has one task. Other partitions have nothing.
//!
//! Only a schedule partition knows which copies it has in doubt, and a copy that is deleted before
//! its search fires again. So deletions wait for it, also while it cannot be opened.
//!
//! - `task`: the loop that waits for time, appends and syncs.
//! - `scheduler`: what the task does in between, on the blocking pool. `term` is its index.
//! - `round`: the records that are fired together, in one firing for each target.
//! - `leaders` sends `messages` to the leaders of the targets, which run `handlers`.
//! - `unclaimed_holds` asks the schedulers whether they still need a log that none has a lease on.
//! - `progress`: what is pending, for the gateway.
//! - `blocked`: the targets that cannot be written.
//! - `clock`: the time by which records come due.

#![deny(unsafe_code)]

mod blocked;
mod clock;
mod handlers;
mod leaders;
pub mod messages;
pub mod pending_ids;
pub mod progress;
mod round;
mod scheduler;
mod task;
mod term;
mod unclaimed_holds;

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::fmt::Display;
use std::io;
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

use highwater_broker_partitions::background::Schedulers;
use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::delivery_context::{DeliveryContext, Recovering};
use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::persistence::Persistence;
use highwater_broker_partitions::registry::{
    Lookup, OpenPartitionError, PartitionRegistry, Readable,
};
use highwater_broker_peers::router::{PartitionRef, Router};
use highwater_config::{Delivery, mirror};
use highwater_env::{
    self as env, ByteBudget, Clock, Env, Shutdown, descriptor_limit, is_disk_full, off_thread,
};
use highwater_metadata::{ConfigResource, Image, MetadataStore, Topic};
use highwater_observe::{Health, LogInterval, warn};
use highwater_types::{BrokerId, Offset, PartitionIndex, TopicPartition};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, Semaphore};

/// The most threads of the blocking pool that fire records, and that write checkpoints. The others
/// stay free for producers.
pub const FIRING_THREADS_MAX: usize = 4;
const CHECKPOINT_THREADS_MAX: usize = 2;

/// The pause after an error.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The indexes keep at most this fraction of the process's descriptors.
const DESCRIPTOR_FRACTION: usize = 16;

#[derive(Debug)]
pub struct Schedules {
    env: Env,
    node_id: BrokerId,
    metadata: Arc<MetadataStore>,
    partitions: Arc<PartitionRegistry>,
    context: Arc<DeliveryContext>,
    health: Arc<Health>,
    shutdown: Shutdown,
    router: Arc<Router>,
    persistence: Arc<dyn Persistence>,
    /// By [`task_key`].
    tasks: Mutex<HashMap<usize, Arc<Mailbox>>>,
    /// The schedule partitions whose logs have failed to open, and are being retried.
    unopened: Mutex<HashSet<PartitionRef>>,
    /// The logs with an unclaimed hold that its task has not taken yet; `None` without that task.
    unclaimed: Mutex<Option<Vec<Weak<Partition>>>>,
    /// Counts the files that the indexes keep open between two steps.
    descriptors: Arc<ByteBudget>,
    pub firing_threads: Semaphore,
    checkpoint_threads: Semaphore,
    /// Read-locked by all work that changes files, and write-locked by shutdown.
    working: RwLock<()>,
}

/// The requests to one task. It answers by dropping them.
#[derive(Debug, Default)]
struct Mailbox {
    /// Dropped once the firings in doubt have been looked at.
    recovering: Mutex<Option<Recovering>>,
    /// Dropped once nothing is left to do.
    idle: Mutex<Vec<mpsc::Sender<Infallible>>>,
    changed: Notify,
}

enum SourceLog {
    Open(Arc<Partition>),
    /// Nothing has been written to the partition.
    Absent,
}

#[derive(Debug, thiserror::Error)]
enum UnusableLog {
    #[error("the partition does not exist")]
    Unknown,
    #[error("{0}: {1}")]
    NotOpened(TopicPartition, OpenPartitionError),
    #[error("{0} is offline")]
    Offline(TopicPartition),
}

/// Repeats every five minutes that deletions wait for one schedule partition.
#[derive(Default)]
struct SuspensionWarning(LogInterval<300>);

impl Schedules {
    pub fn new(context: &Context) -> Arc<Self> {
        Arc::new(Self {
            env: context.env.clone(),
            node_id: context.settings.node_id,
            metadata: Arc::clone(&context.metadata),
            partitions: Arc::clone(&context.partitions),
            context: Arc::clone(&context.partitions.delivery_context),
            health: Arc::clone(&context.health),
            shutdown: context.shutdown.clone(),
            router: Arc::clone(&context.router),
            persistence: Arc::clone(&context.persistence),
            tasks: Mutex::default(),
            unopened: Mutex::default(),
            unclaimed: Mutex::default(),
            descriptors: ByteBudget::new(
                descriptor_limit().unwrap_or(usize::MAX) / DESCRIPTOR_FRACTION,
            ),
            firing_threads: Semaphore::new(FIRING_THREADS_MAX),
            checkpoint_threads: Semaphore::new(CHECKPOINT_THREADS_MAX),
            working: RwLock::default(),
        })
    }

    fn configured_topics(&self) -> Vec<Arc<Topic>> {
        let image = self.metadata.image();
        let topics = image.configs.iter().filter_map(|(resource, overrides)| match resource {
            ConfigResource::Topic(name) if Delivery::of(overrides).schedule().is_some() => {
                image.topic(name.as_str()).cloned()
            }
            _ => None,
        });
        topics.collect()
    }

    /// Opens nothing. Returns `None` for a log that is not open on this broker.
    fn find_source(&self, source: PartitionRef) -> Option<SourceLog> {
        match self.partitions.find_by_id(source.topic_id, source.index) {
            Lookup::Open(partition) => Some(SourceLog::Open(partition)),
            Lookup::Closed(closed) => match closed.readable() {
                Readable::Open(partition) => Some(SourceLog::Open(partition)),
                Readable::NoLog(_) => Some(SourceLog::Absent),
                Readable::OnDisk | Readable::Removed => None,
            },
            Lookup::Unknown => None,
        }
    }

    fn start(self: &Arc<Self>, partition: &Arc<Partition>, post: impl FnOnce(&Mailbox)) {
        let mut tasks = self.tasks.lock();
        let mailbox = match tasks.entry(task_key(partition)) {
            Entry::Occupied(running) => running.into_mut(),
            Entry::Vacant(vacant) => {
                let mailbox = vacant.insert(Arc::default());
                let task = task::run(Arc::clone(self), Arc::clone(partition), Arc::clone(mailbox));
                drop(env::spawn(task));
                mailbox
            }
        };
        post(mailbox);
        mailbox.changed.notify_one();
    }

    /// True while this node must fire the partition's records.
    fn is_responsible_for(&self, partition: &Partition) -> bool {
        if !partition.is_scheduling() || self.shutdown.is_requested() {
            return false;
        }
        let led = self.partitions.find_by_id(partition.topic().id, partition.index());
        matches!(led, Lookup::Open(open) if task_key(&open) == task_key(partition))
    }

    /// Removes the task of a partition, unless it has become necessary again. Deciding under the
    /// lock ensures that there are never two, and that no start is lost.
    fn try_remove(&self, partition: &Partition) -> bool {
        let mut tasks = self.tasks.lock();
        !self.is_responsible_for(partition) && tasks.remove(&task_key(partition)).is_some()
    }

    /// Runs `work` on the blocking pool, unless shutdown has been requested.
    async fn run_blocking<T: Send + 'static>(
        self: &Arc<Self>,
        threads: &Semaphore,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let _permit = threads.acquire().await;
        let this = Arc::clone(self);
        off_thread(move || {
            let _working = this.working.read();
            if this.shutdown.is_requested() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            work()
        })
        .await
    }
}

impl Schedulers for Schedules {
    fn start_all(self: Arc<Self>) {
        self.open_topics(&self.configured_topics());
    }

    fn start_topics(self: Arc<Self>, topics: &[Arc<Topic>]) {
        self.open_topics(topics);
    }

    fn start_partition(self: Arc<Self>, partition: &Weak<Partition>) {
        if let Some(partition) = partition.upgrade() {
            self.start(&partition, |_| {});
        }
    }

    fn review_hold(self: Arc<Self>, partition: Weak<Partition>) {
        self.add_unclaimed(partition);
    }

    fn catch_up(self: Arc<Self>, timeout: Duration) {
        let (sender, all_idle) = mpsc::channel();
        let stored = self.stored_partitions(&self.configured_topics());
        let lookups = stored.into_iter().filter_map(|source| self.find_stored(source));
        for partition in lookups.filter_map(|lookup| open(lookup).ok()) {
            self.start(&partition, |mailbox| mailbox.idle.lock().push(sender.clone()));
        }
        drop(sender);
        let _ = all_idle.recv_timeout(timeout);
    }

    fn close(&self) {
        drop(self.working.write());
    }
}

/// The address of a partition, which its task keeps alive. A partition that returns to this broker
/// is a new one, and may need its task before the previous one has ended.
fn task_key(partition: &Partition) -> usize {
    std::ptr::from_ref(partition).addr()
}

impl SuspensionWarning {
    fn log_if_due(&self, clock: &dyn Clock, cause: &dyn Display) {
        if self.0.is_due(clock.monotonic().as_secs()) {
            warn!(
                cause = cause.to_string(),
                "a schedule partition cannot be read, and may have fired into any topic, so no records are deleted; repair it, or delete its topic"
            );
        }
    }
}

/// Syncs the offsets below `end`, whatever the durability of the topic.
async fn sync_to(partition: &Arc<Partition>, end: Offset) -> io::Result<()> {
    let is_synced = partition.sync_to(end).await;
    is_synced.then_some(()).ok_or_else(|| io::Error::other("the log could not be synced"))
}

/// Blocks.
fn open(lookup: Lookup) -> Result<Arc<Partition>, UnusableLog> {
    let partition = match lookup {
        Lookup::Open(partition) => partition,
        Lookup::Closed(closed) => {
            closed.ensure_open().map_err(|error| UnusableLog::NotOpened(closed.name(), error))?
        }
        Lookup::Unknown => return Err(UnusableLog::Unknown),
    };
    if partition.is_offline() { Err(UnusableLog::Offline(partition.name())) } else { Ok(partition) }
}

impl Schedules {
    /// Starts the schedulers of the schedule topics among `topics`. Their logs are opened in the
    /// background; a partition without a log gets its scheduler when the log is created.
    fn open_topics(self: &Arc<Self>, topics: &[Arc<Topic>]) {
        for source in self.stored_partitions(topics) {
            let recovering = self.context.begin_recovery();
            // Detached: it ends when the log is open or gone, or at shutdown.
            drop(env::spawn(Arc::clone(self).start_once_open(source, recovering)));
        }
    }

    fn stored_partitions(&self, topics: &[Arc<Topic>]) -> Vec<PartitionRef> {
        let image = self.metadata.image();
        let mut sources = Vec::new();
        for topic in topics.iter().filter(|topic| is_schedule_topic(&image, topic)) {
            let indexes = (0..).map(PartitionIndex::new).take(topic.partitions.len());
            let stored = indexes.filter(|index| self.partitions.holds(topic, *index));
            sources.extend(stored.map(|index| PartitionRef { topic_id: topic.id, index }));
        }
        sources
    }

    /// Returns `None` unless `source` is a schedule partition that this broker stores.
    fn find_stored(&self, source: PartitionRef) -> Option<Lookup> {
        let image = self.metadata.image();
        let topic = image.topic_by_id(source.topic_id)?;
        let is_stored =
            is_schedule_topic(&image, topic) && self.partitions.holds(topic, source.index);
        is_stored.then(|| self.partitions.find(topic, source.index))
    }

    async fn start_once_open(self: Arc<Self>, source: PartitionRef, recovering: Recovering) {
        let Err(mut cause) = self.try_start(source, &recovering).await else { return };
        if !self.unopened.lock().insert(source) {
            return;
        }
        let warning = SuspensionWarning::default();
        let retry = async {
            loop {
                warning.log_if_due(self.env.clock.as_ref(), &cause);
                let Err(next_cause) = self.try_start(source, &recovering).await else { return };
                cause = next_cause;
                self.router.clock().sleep(RETRY_INTERVAL).await;
            }
        };
        tokio::select! {
            () = self.shutdown.requested() => {}
            () = retry => {}
        }
        self.unopened.lock().remove(&source);
    }

    /// Fails if deletions must go on waiting for the log.
    async fn try_start(
        self: &Arc<Self>,
        source: PartitionRef,
        recovering: &Recovering,
    ) -> Result<(), UnusableLog> {
        let _permit = self.firing_threads.acquire().await;
        let Some(lookup) = self.find_stored(source) else { return Ok(()) };
        match off_thread(move || open(lookup)).await {
            Ok(partition) => {
                self.start(&partition, |mailbox| {
                    *mailbox.recovering.lock() = Some(recovering.clone());
                });
                Ok(())
            }
            Err(UnusableLog::NotOpened(_, error)) if !suspends_deletions(&error) => Ok(()),
            Err(cause) => Err(cause),
        }
    }
}

fn suspends_deletions(error: &OpenPartitionError) -> bool {
    use OpenPartitionError::{NotLeader, Removed, Stopped};

    match error {
        NotLeader(_) | Removed | Stopped => false,
        // Only deletions make room on a full disk. The registry opens the log again.
        _ => !error.io_source().is_some_and(is_disk_full),
    }
}

fn is_schedule_topic(image: &Image, topic: &Topic) -> bool {
    let overrides = image.overrides(&ConfigResource::Topic(topic.name.clone()));
    Delivery::of(&overrides).schedule().is_some() && !mirror::is_read_only(&overrides)
}
