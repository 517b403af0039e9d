//! Moves partitions between log directories (KIP-113; Kafka's `ReplicaAlterLogDirsManager`). Each
//! move runs on a mover thread.
//!
//! A move has four states. Each is recognizable on disk, so that startup knows what to do:
//!
//! | state | current log | future log | metadata assigns | action at startup |
//! |---|---|---|---|---|
//! | copying | in the source | in the target | source | resume the move |
//! | committed | in the source | complete and synced | target | promote the future log |
//! | source gone | none | in the target | target | promote the future log |
//! | done | in the target | none | target | none |
//!
//! Updating the metadata is the commit point, as in Kafka
//! (`LogManager.recoverAbandonedFutureLogs`). The partition is locked from the last copied byte
//! until the final state, so no record that exists only in the source is acknowledged. The source
//! is renamed before the target, because Kafka refuses to start if it finds two directories for one
//! partition.
//!
//! A move ends without effect if it is cancelled by another move of the partition, if its topic is
//! deleted, if the target is full or fails, or if the source cannot be read. On shutdown it is left
//! as it is.

mod mover;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use highwater_env::{Env, Shutdown, spawn_thread};
use highwater_metadata::{DirectoryAssignment, MetadataStore};
use highwater_observe::Metrics;
use highwater_types::{Offset, TopicId, TopicPartition};
use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::context::Context;
use crate::log_dir::LogDir;
use crate::registry::PartitionRegistry;
use crate::scheduler::Scheduler;

#[derive(Debug)]
pub struct Move {
    name: TopicPartition,
    topic: TopicId,
    to: Arc<LogDir>,
    future: PathBuf,
    stopped: AtomicBool,
    /// The move was stopped by a cancellation rather than by shutdown.
    cancelled: AtomicBool,
    /// Held while the partition switches to the target directory.
    switching: Mutex<()>,
    copied_to: AtomicI64,
    copied_bytes: AtomicU64,
}

impl Move {
    /// Creates a move to the log directory `to`, where `future` is the path of the future log.
    pub fn new(
        name: TopicPartition,
        topic: TopicId,
        to: Arc<LogDir>,
        future: PathBuf,
    ) -> Arc<Self> {
        Arc::new(Self {
            name,
            topic,
            to,
            future,
            stopped: AtomicBool::new(false),
            cancelled: AtomicBool::new(false),
            switching: Mutex::new(()),
            copied_to: AtomicI64::new(0),
            copied_bytes: AtomicU64::new(0),
        })
    }

    pub fn name(&self) -> &TopicPartition {
        &self.name
    }

    pub fn to(&self) -> &Arc<LogDir> {
        &self.to
    }

    /// Returns the log end offset of the future log.
    pub fn copied_to(&self) -> Offset {
        Offset::new(self.copied_to.load(Ordering::Acquire))
    }

    /// Returns the size of the records in the future log.
    pub fn copied_bytes(&self) -> u64 {
        self.copied_bytes.load(Ordering::Acquire)
    }

    fn assignment_to(&self, directory: &LogDir) -> Vec<DirectoryAssignment> {
        let partition = self.name.partition;
        vec![DirectoryAssignment { topic: self.topic, partition, directory: directory.id() }]
    }

    fn record_progress(&self, copied_to: Offset, bytes: u64) {
        self.copied_to.store(copied_to.get(), Ordering::Release);
        self.copied_bytes.store(bytes, Ordering::Release);
    }

    fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
    }

    fn is_cancelled(&self) -> bool {
        self.cancelled.load(Ordering::Acquire)
    }

    fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }
}

#[derive(Debug)]
pub struct Moves {
    env: Env,
    registry: Arc<PartitionRegistry>,
    metadata: Arc<MetadataStore>,
    scheduler: Arc<Scheduler>,
    metrics: Arc<Metrics>,
    shutdown: Shutdown,
    /// One per log directory, the default of Kafka's `num.replica.alter.log.dirs.threads`.
    threads_max: usize,
    requests: Mutex<()>,
    state: Mutex<State>,
    thread_ended: Condvar,
    move_ended: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The running and queued moves, at most one per partition.
    moves: BTreeMap<TopicPartition, Arc<Move>>,
    queue: VecDeque<Arc<Move>>,
    threads: usize,
    closing: bool,
}

impl Moves {
    pub(super) fn new(context: &Context) -> Arc<Self> {
        Arc::new(Self {
            env: context.env.clone(),
            registry: Arc::clone(&context.partitions),
            metadata: Arc::clone(&context.metadata),
            scheduler: Arc::clone(&context.scheduler),
            metrics: Arc::clone(&context.metrics),
            shutdown: context.shutdown.clone(),
            threads_max: context.partitions.directories().len().max(1),
            requests: Mutex::new(()),
            state: Mutex::default(),
            thread_ended: Condvar::new(),
            move_ended: Condvar::new(),
        })
    }

    /// Returns the lock that a request holds while it cancels and starts moves. Blocks.
    pub fn lock_requests(&self) -> MutexGuard<'_, ()> {
        self.requests.lock()
    }

    /// Starts or queues a move. Any other move of the partition must have been cancelled.
    pub fn begin(self: &Arc<Self>, job: Arc<Move>) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.closing {
            return Ok(());
        }
        if state.threads < self.threads_max {
            let moves = Arc::clone(self);
            spawn_thread("mover", move || moves.run())?;
            state.threads += 1;
        }
        state.moves.insert(job.name.clone(), Arc::clone(&job));
        state.queue.push_back(job);
        Ok(())
    }

    pub fn of(&self, name: &TopicPartition) -> Option<Arc<Move>> {
        self.state.lock().moves.get(name).cloned()
    }

    /// Waits until the move of a partition, if any, has ended. Blocks.
    pub fn wait_for(&self, name: &TopicPartition) {
        let mut state = self.state.lock();
        self.move_ended.wait_while(&mut state, |state| state.moves.contains_key(name));
    }

    pub fn all(&self) -> Vec<Arc<Move>> {
        self.state.lock().moves.values().cloned().collect()
    }

    /// Cancels the move of a partition. On return, the switch has either happened or never will.
    /// Blocks.
    pub fn cancel(&self, name: &TopicPartition) {
        let mut state = self.state.lock();
        let Some(job) = state.moves.remove(name) else { return };
        let queue_position = state.queue.iter().position(|waiting| Arc::ptr_eq(waiting, &job));
        if let Some(index) = queue_position {
            state.queue.remove(index);
        }
        drop(state);
        job.cancelled.store(true, Ordering::Release);
        job.stop();
        drop(job.switching.lock());
        if queue_position.is_some() {
            self.delete_future_log(&job);
        }
        self.move_ended.notify_all();
        self.metrics.moves_running.set(self.count());
    }

    /// Cancels the moves of deleted topics. Blocks.
    pub(crate) fn cancel_deleted(&self) {
        let image = self.metadata.image();
        for job in self.all().iter().filter(|job| image.topic_by_id(job.topic).is_none()) {
            self.cancel(&job.name);
        }
    }

    /// Stops the threads, leaving unfinished moves on disk. Blocks.
    pub fn close(&self) {
        let mut state = self.state.lock();
        state.closing = true;
        state.queue.clear();
        state.moves.values().for_each(|job| job.stop());
        self.thread_ended.wait_while(&mut state, |state| state.threads > 0);
    }

    fn is_closing(&self) -> bool {
        self.state.lock().closing || self.shutdown.is_requested()
    }

    fn count(&self) -> i64 {
        i64::try_from(self.state.lock().moves.len()).unwrap_or(i64::MAX)
    }

    fn run(&self) {
        while let Some(job) = self.next() {
            self.metrics.moves_running.set(self.count());
            self.run_move(&job);
            let mut state = self.state.lock();
            if state.moves.get(&job.name).is_some_and(|other| Arc::ptr_eq(other, &job)) {
                state.moves.remove(&job.name);
                self.move_ended.notify_all();
            }
            drop(state);
            self.metrics.moves_running.set(self.count());
        }
    }

    fn next(&self) -> Option<Arc<Move>> {
        let mut state = self.state.lock();
        let next = state.queue.pop_front();
        if next.is_none() {
            state.threads -= 1;
            self.thread_ended.notify_all();
        }
        next
    }
}
