//! Runs tiered storage (Kafka's `RemoteLogManager`) on dedicated threads, which exist only if the
//! broker has an object store.
//!
//! A partition is queued when it is opened, when a sealed segment is synced, when its config
//! changes and by each retention pass. One thread at a time makes a `pass` over it. A failed task
//! is repeated without end; meanwhile the local segments are served, and the disk fills.
//!
//! A cluster uploads small segments, and has further threads that merge them, so that no upload
//! waits for that.

mod pass;
mod queue;

use std::cell::LazyCell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use highwater_config::Tiering;
use highwater_env::{Env, Mistake, spawn_thread};
use highwater_log::tiering::{TierError, delete_unknown_topics};
use highwater_metadata::MetadataStore;
use highwater_observe::{Health, LogInterval, error, warn};
use highwater_storage::remote::RemoteStorage;
use highwater_types::PartitionIndex;
use parking_lot::Mutex;

use self::pass::{Next, Pass};
pub use self::queue::{Task, TaskQueue};
use crate::context::Context;
use crate::partition::Partition;
use crate::registry::{Lookup, PartitionRegistry};
use crate::scheduler::{Job, Scheduler};

/// The delay before a failed task is repeated.
const RETRY_MS: i64 = 2_000;
/// A damaged segment, a full disk or a lost claim is not repaired that quickly.
const SLOW_RETRY_MS: i64 = 60_000;
const SWEEP_INTERVAL_MS: i64 = 24 * 60 * 60 * 1_000;
/// In a cluster, one of this many concurrent uploads is a merge.
const UPLOADS_PER_MERGE: usize = 8;

#[derive(Debug)]
pub struct TieringThreads {
    worker: Arc<Worker>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Debug)]
struct Worker {
    env: Env,
    storage: Arc<RemoteStorage>,
    registry: Arc<PartitionRegistry>,
    metadata: Arc<MetadataStore>,
    scheduler: Arc<Scheduler>,
    health: Arc<Health>,
    queue: Arc<TaskQueue>,
    merges: TaskQueue,
    is_sweep_deferred: AtomicBool,
    failure_log: LogInterval<10>,
}

impl TieringThreads {
    /// Returns `None` without an object store. Tasks wait for [`Self::start`].
    pub(super) fn new(context: &Context) -> Option<Self> {
        let worker = Arc::new(Worker {
            storage: Arc::clone(context.partitions.remote_storage()?),
            env: context.env.clone(),
            registry: Arc::clone(&context.partitions),
            metadata: Arc::clone(&context.metadata),
            scheduler: Arc::clone(&context.scheduler),
            health: Arc::clone(&context.health),
            queue: Arc::default(),
            merges: TaskQueue::default(),
            is_sweep_deferred: AtomicBool::new(false),
            failure_log: LogInterval::new(),
        });
        Some(Self { worker, threads: Mutex::default() })
    }

    pub(super) fn start(&self) -> io::Result<()> {
        self.worker.storage.store.report_outages_early();
        self.add(Task::OpenLogs);
        self.sweep_daily();
        let storage = &self.worker.storage;
        let merges = match self.worker.registry.deployment.disk_is_cache() {
            true => storage.uploads_max().div_ceil(UPLOADS_PER_MERGE),
            false => 0,
        };
        for _ in 0..(storage.uploads_max() - merges).max(1) {
            let worker = Arc::clone(&self.worker);
            self.threads.lock().push(spawn_thread("tiering", move || worker.run())?);
        }
        for _ in 0..merges {
            let worker = Arc::clone(&self.worker);
            self.threads.lock().push(spawn_thread("merging", move || worker.run_merges())?);
        }
        Ok(())
    }

    pub fn queue(&self) -> &Arc<TaskQueue> {
        &self.worker.queue
    }

    pub(super) fn add(&self, task: Task) {
        self.worker.queue.add(task);
    }

    pub(super) fn sweep(&self) {
        self.worker.is_sweep_deferred.store(false, Ordering::Release);
        self.add(Task::Sweep);
    }

    pub(super) fn sweep_daily(&self) {
        self.add(Task::Sweep);
        self.worker.scheduler.schedule(SWEEP_INTERVAL_MS, Job::SweepStoreDaily);
    }

    /// Uploads all sealed segments of a partition on the calling thread. The threads must not have
    /// been started. Blocks.
    pub fn upload_sealed(&self, partition: &Arc<Partition>) -> Result<(), TierError> {
        while matches!(Pass { worker: &self.worker, partition }.run()?, Next::Now) {}
        Ok(())
    }

    /// Waits until no task is queued or running. Blocks.
    pub(super) fn wait_until_idle(&self) {
        // A pass may queue a merge, and a merge queues a pass.
        self.worker.queue.wait_until_idle();
        self.worker.merges.wait_until_idle();
        self.worker.queue.wait_until_idle();
    }

    /// Cancels all requests to the store, and tells the threads to exit.
    pub(super) fn stop(&self) {
        self.worker.queue.close();
        self.worker.merges.close();
        self.worker.storage.store.close();
    }

    /// Stops and joins the threads, and frees the disk space of the cache. Blocks.
    pub(super) fn close(&self) {
        self.stop();
        for thread in std::mem::take(&mut *self.threads.lock()) {
            if thread.join().is_err() {
                error!("a tiering thread panicked before shutdown");
            }
        }
        // The next startup deletes what is left.
        let _ = self.worker.storage.cache.remove_files();
    }
}

impl Drop for TieringThreads {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Worker {
    fn run(&self) {
        while let Some(running) = self.queue.take() {
            match &running.task {
                Task::Partition(partition) => self.tier(partition),
                Task::OpenLogs => self.open_logs(),
                Task::Sweep => self.sweep(),
            }
        }
    }

    fn tier(&self, partition: &Arc<Partition>) {
        let result = Pass { worker: self, partition }.run();
        if partition.is_released() {
            return;
        }
        if partition.is_retired() {
            // An upload may have ended after the objects of the topic were deleted.
            return self.defer_sweep(RETRY_MS);
        }
        if result.is_ok() && self.registry.deployment.disk_is_cache() {
            self.merges.add(Task::Partition(Arc::clone(partition)));
        }
        let delay_ms = match result {
            Ok(Next::WhenRequested) => return,
            Ok(Next::Now) => return self.queue.add(Task::Partition(Arc::clone(partition))),
            Ok(Next::At(time)) => time.get().saturating_sub(self.env.clock.wall().get()),
            Err(_) if partition.is_offline() => return,
            Err(TierError::Stopped) => RETRY_MS,
            Err(error) => self.handle_failure(partition, &error),
        };
        let now_ms = i64::try_from(self.env.clock.monotonic().as_millis()).unwrap_or(i64::MAX);
        if partition.mark_tiering_scheduled(now_ms.saturating_add(delay_ms), now_ms) {
            self.scheduler.schedule(delay_ms, Job::Tier(partition.downgrade()));
        }
    }

    /// Returns the delay before the next attempt.
    fn handle_failure(&self, partition: &Partition, error: &TierError) -> i64 {
        partition.check_tier_error(error);
        let delay_ms = self.report(&partition.name(), error);
        if matches!(error, TierError::Damaged { .. }) {
            self.health.note(partition.name(), error);
        }
        // Each attempt would upload the same bytes again.
        if matches!(error, TierError::Damaged { .. } | TierError::Disk(_)) {
            SLOW_RETRY_MS
        } else {
            delay_ms
        }
    }

    /// Returns the delay before the next attempt.
    fn report(&self, subject: &dyn std::fmt::Display, error: &dyn std::fmt::Display) -> i64 {
        self.storage.store.metrics.tiering_failures.increment();
        if !self.queue.is_closed() && self.failure_log.is_due(self.env.clock.monotonic().as_secs())
        {
            warn!(%subject, %error, "tiering failed and will be retried; local segments are kept until they are uploaded");
        }
        if self.storage.is_superseded() {
            self.health.note("object store", error);
            return SLOW_RETRY_MS;
        }
        RETRY_MS
    }

    /// Opens the logs of tiered topics, which queues them.
    fn open_logs(&self) {
        let image = self.metadata.image();
        for topic in image.topics.values() {
            if self.registry.tiering_of(&image, topic) == Tiering::Off {
                continue;
            }
            let indexes = (0..).map(PartitionIndex::new).take(topic.partitions.len());
            for index in indexes {
                if !self.queue.is_closed()
                    && self.registry.holds(topic, index)
                    && let Lookup::Closed(closed) = self.registry.find_replica(topic, index)
                {
                    // `ensure_open` reports its own failures.
                    let _ = closed.ensure_open();
                }
            }
        }
    }

    fn sweep(&self) {
        // Another broker of a cluster may have created a topic that the image still lacks.
        let is_current = LazyCell::new(|| {
            Mistake::SweepTopicsWithOldImage.is_planted() || self.metadata.refresh().is_ok()
        });
        let swept = self.registry.stray_topics().and_then(|strays| {
            delete_unknown_topics(&self.storage, |topic| {
                if !*is_current {
                    return true;
                }
                // The metadata may only have lost a topic whose logs are strays, or cannot be seen.
                let image = self.metadata.image();
                let may_be_lost = strays.as_ref().is_none_or(|strays| strays.contains(&topic));
                image.topic_by_id(topic).is_some()
                    || (may_be_lost && !image.removed_topics.contains(&topic))
            })
        });
        match swept {
            Ok(true) => {}
            Ok(false) => self.defer_sweep(SLOW_RETRY_MS),
            Err(error) => self.defer_sweep(self.report(&"deleted topics", &error)),
        }
    }

    fn defer_sweep(&self, delay_ms: i64) {
        if !self.is_sweep_deferred.swap(true, Ordering::AcqRel) {
            self.scheduler.schedule(delay_ms, Job::SweepStore);
        }
    }
}
