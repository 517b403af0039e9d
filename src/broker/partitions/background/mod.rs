//! The background component: work that no request waits for.
//!
//! - `housekeeping` runs the scheduler's jobs: checkpoints, retention, file removal, producer
//!   expiry.
//! - `retention` is the job that deletes old segments.
//! - `space` is the job that watches a log directory which is short of space.
//! - `memory` reports the pools of the memory budget that stop work, and evicts idle producers.
//! - `journal_checkpoints` frees the space of the write-ahead journals.
//! - `cleaner` compacts logs on its own threads.
//! - `moves` moves partitions between log directories.
//! - `tiering` moves segments to the object store.

mod cleaner;
mod housekeeping;
mod journal_checkpoints;
mod memory;
pub mod moves;
mod retention;
mod space;
pub mod tiering;

use std::fmt::Debug;
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use highwater_config::BrokerSettings;
use highwater_env::{Env, Shutdown};
use highwater_metadata::{ConfigResource, Image, MetadataStore, Topic};
use highwater_observe::{Metrics, error};
use parking_lot::{Mutex, RwLock};

use self::cleaner::Cleaner;
use self::memory::MemoryWatch;
use self::moves::Moves;
use self::tiering::{Task, TieringThreads};
use super::context::Context;
use super::dynamic_config::DynamicConfig;
use super::partition::Partition;
use super::registry::PartitionRegistry;
use super::scheduler::{Job, Scheduler};
use super::sync::SyncThreads;

/// The schedulers of the schedule topics, which follow the metadata and the events of partitions.
pub trait Schedulers: Debug + Send + Sync {
    /// Starts those of all schedule topics.
    fn start_all(self: Arc<Self>);

    /// Starts those of the schedule topics among `topics`.
    fn start_topics(self: Arc<Self>, topics: &[Arc<Topic>]);

    /// Starts the scheduler of an open partition, or wakes it.
    fn start_partition(self: Arc<Self>, partition: &Weak<Partition>);

    /// Ends the unclaimed hold of `partition` as soon as that is safe.
    fn review_hold(self: Arc<Self>, partition: Weak<Partition>);

    /// Waits until everything that is due has been fired, for at most `timeout`. Blocks.
    fn catch_up(self: Arc<Self>, timeout: Duration);

    /// Waits for the work in progress. Shutdown must have been requested. Blocks.
    fn close(&self);
}

/// Owns the housekeeping task, the cleaner and the moves between log directories.
#[derive(Debug)]
pub struct Background {
    env: Env,
    settings: Arc<BrokerSettings>,
    dynamic_config: Arc<DynamicConfig>,
    metadata: Arc<MetadataStore>,
    partitions: Arc<PartitionRegistry>,
    scheduler: Arc<Scheduler>,
    metrics: Arc<Metrics>,
    shutdown: Shutdown,
    pub cleaner: Cleaner,
    memory_watch: MemoryWatch,
    moves: Arc<Moves>,
    schedules: Arc<dyn Schedulers>,
    /// `None` without an object store.
    tiering: Option<TieringThreads>,
    /// See [`Self::join_at_close`].
    store_threads: Mutex<Vec<JoinHandle<()>>>,
    /// Identifies the producer expiry job that was scheduled last; earlier ones do nothing.
    expiry_generation: AtomicU64,
    /// The logs whose retention has recently had to wait for a sync.
    rolled_logs: Mutex<Vec<Weak<Partition>>>,
    /// Held while scheduled jobs run.
    running_jobs: Mutex<()>,
    /// Shared by the checkpoints of full journals.
    running_journal_checkpoints: RwLock<()>,
}

impl Background {
    /// Creates the component and starts the cleaner threads.
    pub fn new(
        context: &Context,
        sync_threads: &Arc<SyncThreads>,
        schedules: Arc<dyn Schedulers>,
    ) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            env: context.env.clone(),
            settings: Arc::clone(&context.settings),
            dynamic_config: Arc::clone(&context.dynamic_config),
            metadata: Arc::clone(&context.metadata),
            partitions: Arc::clone(&context.partitions),
            scheduler: Arc::clone(&context.scheduler),
            metrics: Arc::clone(&context.metrics),
            shutdown: context.shutdown.clone(),
            cleaner: Cleaner::start(context, sync_threads)?,
            memory_watch: MemoryWatch::new(context),
            moves: Moves::new(context),
            schedules,
            tiering: TieringThreads::new(context),
            store_threads: Mutex::default(),
            expiry_generation: AtomicU64::new(0),
            rolled_logs: Mutex::default(),
            running_jobs: Mutex::new(()),
            running_journal_checkpoints: RwLock::new(()),
        }))
    }

    /// Starts running scheduled jobs. Blocks.
    pub fn start(self: &Arc<Self>) {
        // Purge first: housekeeping removes the `-delete` directories that identify stale entries.
        for directory in self.partitions.directories() {
            self.purge_checkpoints(directory);
        }
        self.watch_producer_memory();
        self.memory_watch.start();
        Arc::clone(&self.schedules).start_all();
        self.start_housekeeping();
        self.start_journal_checkpoints();
    }

    pub fn start_tiering(&self) -> io::Result<()> {
        self.tiering.as_ref().map_or(Ok(()), TieringThreads::start)
    }

    pub fn tiering(&self) -> Option<&TieringThreads> {
        self.tiering.as_ref()
    }

    /// Takes threads that may be waiting for the object store, so they end only once it is closed.
    pub fn join_at_close(&self, threads: Vec<JoinHandle<()>>) {
        self.store_threads.lock().extend(threads);
    }

    /// Applies a change of the metadata that another broker has made. Blocks.
    pub fn apply_change(&self, old: &Image, new: &Image) {
        let resources =
            [ConfigResource::Broker(self.settings.node_id), ConfigResource::ClusterDefault];
        if resources.iter().any(|resource| old.configs.get(resource) != new.configs.get(resource)) {
            self.apply_image();
        }
        if !Arc::ptr_eq(&old.topics, &new.topics) || !Arc::ptr_eq(&old.configs, &new.configs) {
            let topics = self.partitions.changed_topics(old, new);
            if !topics.is_empty() {
                self.apply_topics(&topics);
            }
        }
        // The leaders of a deleted topic may stop before they have swept its segments.
        if !Arc::ptr_eq(&old.topics, &new.topics)
            && old.topics_by_id.keys().any(|id| new.topic_by_id(*id).is_none())
        {
            self.schedule_sweep();
        }
    }

    /// Waits until the tiering threads have nothing queued. Blocks.
    pub fn wait_for_tiering(&self) {
        self.tiering.iter().for_each(TieringThreads::wait_until_idle);
    }

    /// Stops the cleaner and the moves, and waits for the running job. Shutdown must have been
    /// requested. Blocks.
    pub fn close(&self) {
        // Closing the object store releases a cleaner thread that waits for it.
        self.cleaner.stop();
        self.tiering.iter().for_each(TieringThreads::close);
        if std::mem::take(&mut *self.store_threads.lock())
            .into_iter()
            .any(|thread| thread.join().is_err())
        {
            error!("a thread of the cluster panicked before shutdown");
        }
        self.cleaner.close();
        self.schedules.close();
        self.moves.close();
        // Wait for the job and the checkpoints that were running when shutdown was requested.
        drop(self.running_jobs.lock());
        drop(self.running_journal_checkpoints.write());
    }

    pub fn moves(&self) -> &Arc<Moves> {
        &self.moves
    }

    /// Applies the current metadata image to the dynamic config, the partitions and the background
    /// work. Blocks.
    pub fn apply_image(&self) {
        let expiry_interval_ms = self.expiry_interval_ms();
        self.dynamic_config.apply(&self.metadata.image());
        if self.expiry_interval_ms() < expiry_interval_ms {
            self.schedule_expiry();
        }
        self.partitions.apply_image();
        Arc::clone(&self.schedules).start_all();
        self.moves.cancel_deleted();
        self.tiering.iter().for_each(|tiering| tiering.add(Task::OpenLogs));
        let threads = self.partitions.cleaner_settings().threads;
        if let Err(error) = self.cleaner.set_threads(threads) {
            error!(threads, %error, "failed to start a log cleaner thread; continuing with fewer threads");
        }
    }

    /// Like [`Self::apply_image`] when only `topics` were deleted or reconfigured. The cost does
    /// not depend on the number of other topics. Blocks.
    pub fn apply_topics(&self, topics: &[Arc<Topic>]) {
        self.partitions.apply_topics(topics);
        Arc::clone(&self.schedules).start_topics(topics);
        self.moves.cancel_deleted();
        let (Some(tiering), image) = (&self.tiering, self.metadata.image()) else { return };
        tiering.add(Task::OpenLogs);
        if topics.iter().any(|topic| image.topic_by_id(topic.id).is_none()) {
            self.schedule_sweep();
        }
    }

    fn schedule_sweep(&self) {
        let delay_ms = self.dynamic_config.get().topic_defaults.file_delete_delay_ms;
        self.scheduler.schedule(delay_ms, Job::SweepStore);
    }
}

fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}
