//! Group commit: the sync threads of the log directories. Each directory has one thread for
//! ordinary topics and one for internal topics; `pool` lets a thread fsync several files in
//! parallel.
//!
//! A sync is what Kafka calls a flush (`UnifiedLog.flush`). Partitions with unsynced appends are
//! queued, each at most once. The thread takes the whole queue as a group, syncs it (`group`), and
//! releases the responses and fetches that waited. Partitions that arrive in the meantime form the
//! next group. The sync in flight is thus the batching window: small appends to a thousand
//! partitions cost the same one `fdatasync`, of the write-ahead journal, as a single record. Their
//! segments are synced later (`checkpoint`).
//!
//! When file descriptors are scarce, thousands of logs may need a sync only to be closed. Each
//! group takes a few of them, so that producers do not wait for all.
//!
//! A failed fsync is final, because the kernel may have dropped the dirty pages and a retry could
//! succeed without the data. The log directory goes offline, and all waiters are released to
//! observe that. The exception is a directory fsync that fails for lack of file descriptors or disk
//! space: it drops no pages, so it is retried.

mod checkpoint;
mod group;
mod pool;

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use highwater_env::{Env, spawn_thread};
use highwater_observe::{Metrics, error};
use highwater_types::DirectoryId;
use parking_lot::{Condvar, Mutex, MutexGuard};

pub(crate) use self::checkpoint::{checkpoint_journal, sync_now};
pub(crate) use self::group::complete_new_logs;
pub use self::group::list_new_logs;
use self::group::sync_group;
use self::pool::{SyncPool, WriteBack};
use super::partition::{Partition, SyncLane};

/// Concurrent fsyncs on one file system share journal commits, so ordinary topics get many at a
/// time.
const CLIENTS_PARALLEL_MAX: usize = 16;
/// Internal topics get few, so that the journal commits that producers wait for can interleave.
const COORDINATORS_PARALLEL_MAX: usize = 4;

/// The logs that a group syncs only so that they can be closed.
const CLOSING_PER_GROUP_MAX: usize = 16;

/// The backoff between retries of a deferred sync. The first retry is immediate.
const RETRY_BACKOFF: Duration = Duration::from_millis(10);

/// The sync queues of all log directories that were usable at startup.
#[derive(Debug, Default)]
pub struct SyncThreads {
    /// A broker has few log directories, so a linear search is the fastest lookup.
    directories: Vec<Arc<SyncQueues>>,
}

impl SyncThreads {
    pub fn add(&mut self, queues: Arc<SyncQueues>) {
        self.directories.push(queues);
    }

    pub fn of(&self, directory: DirectoryId) -> &SyncQueues {
        let found = self.directories.iter().find(|queues| queues.clients.directory_id == directory);
        found.expect("every log directory in use has sync threads")
    }

    /// Blocks until the partitions of ordinary topics that are queued now have been synced. Waits
    /// at most `timeout` for each group.
    pub fn wait_for_queued(&self, timeout: Duration) {
        self.directories.iter().for_each(|queues| queues.clients.wait_for_queued(timeout));
    }

    /// Syncs the queued partitions, then joins all threads. Blocks.
    pub fn close(&self) {
        self.directories.iter().for_each(|queues| queues.close());
    }
}

#[derive(Debug)]
pub struct SyncQueues {
    clients: Arc<SyncQueue>,
    coordinators: Arc<SyncQueue>,
}

impl SyncQueues {
    pub fn start(env: &Env, directory_id: DirectoryId, metrics: &Arc<Metrics>) -> io::Result<Self> {
        let start =
            |parallel_max| SyncQueue::start(env, directory_id, Arc::clone(metrics), parallel_max);
        Ok(Self {
            clients: start(CLIENTS_PARALLEL_MAX)?,
            coordinators: start(COORDINATORS_PARALLEL_MAX)?,
        })
    }

    /// Queues a partition. The caller ensures that it is queued only once
    /// ([`Partition::queue_sync`]), and always in the same lane.
    pub fn push(&self, lane: SyncLane, partition: Arc<Partition>) {
        self.queue(lane).push(partition);
    }

    pub(crate) fn push_closing(&self, lane: SyncLane, partition: Arc<Partition>) {
        let queue = self.queue(lane);
        queue.state.lock().to_be_closed.push_back(partition);
        queue.pushed.notify_one();
    }

    fn queue(&self, lane: SyncLane) -> &SyncQueue {
        match lane {
            SyncLane::Clients => &self.clients,
            SyncLane::Coordinators => &self.coordinators,
        }
    }

    /// Blocks until the sync in flight for ordinary topics, if any, has ended. Returns false if
    /// `timeout` expired first.
    pub(crate) fn wait_for_group_in_flight(&self, timeout: Duration) -> bool {
        self.clients.wait_for_group(self.clients.state.lock(), timeout)
    }

    /// Tells the threads to exit once they have synced the queued partitions.
    pub fn stop(&self) {
        self.clients.stop();
        self.coordinators.stop();
    }

    /// Syncs the queued partitions, then joins the threads. Blocks.
    pub fn close(&self) {
        self.stop();
        self.clients.close();
        self.coordinators.close();
    }
}

impl Drop for SyncQueues {
    /// Stops the threads without joining them, because this may run on one of them.
    fn drop(&mut self) {
        self.stop();
    }
}

#[derive(Debug)]
struct SyncQueue {
    directory_id: DirectoryId,
    state: Mutex<QueueState>,
    pushed: Condvar,
    group_ended: Condvar,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Debug, Default)]
struct QueueState {
    dirty: Vec<Arc<Partition>>,
    /// Oldest first.
    to_be_closed: VecDeque<Arc<Partition>>,
    in_flight: bool,
    closing: bool,
}

impl SyncQueue {
    fn new(directory_id: DirectoryId) -> Self {
        Self {
            directory_id,
            state: Mutex::default(),
            pushed: Condvar::new(),
            group_ended: Condvar::new(),
            thread: Mutex::new(None),
        }
    }

    /// Creates a queue and starts its thread, which fsyncs up to `parallel_max` files at a time.
    fn start(
        env: &Env,
        directory_id: DirectoryId,
        metrics: Arc<Metrics>,
        parallel_max: usize,
    ) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::new(directory_id));
        let thread = spawn_thread("sync", {
            let queue = Arc::clone(&queue);
            let env = env.clone();
            move || queue.run(&env, &metrics, parallel_max)
        })?;
        *queue.thread.lock() = Some(thread);
        Ok(queue)
    }

    fn push(&self, partition: Arc<Partition>) {
        let mut state = self.state.lock();
        state.dirty.push(partition);
        let first = state.dirty.len() == 1;
        drop(state);
        // The thread sleeps only while the queue is empty, so only the first entry has to wake it.
        if first {
            self.pushed.notify_one();
        }
    }

    fn stop(&self) {
        self.state.lock().closing = true;
        self.pushed.notify_one();
    }

    /// Waits until the group in flight, if any, is synced. Returns false if `timeout` expired
    /// first.
    fn wait_for_group(&self, mut state: MutexGuard<'_, QueueState>, timeout: Duration) -> bool {
        !state.in_flight || !self.group_ended.wait_for(&mut state, timeout).timed_out()
    }

    /// A queued partition is synced by the group in flight or by the next one.
    fn wait_for_queued(&self, timeout: Duration) {
        let mut state = self.state.lock();
        for _ in 0..2 {
            if state.in_flight || !state.dirty.is_empty() {
                self.group_ended.wait_for(&mut state, timeout);
            }
        }
    }

    /// Joins the thread. Blocks.
    fn close(&self) {
        if let Some(thread) = self.thread.lock().take()
            && thread.join().is_err()
        {
            error!("a sync thread panicked before shutdown");
        }
    }

    fn run(&self, env: &Env, metrics: &Metrics, parallel_max: usize) {
        let mut pool = SyncPool::new(Arc::clone(&env.files), parallel_max);
        let mut write_back = WriteBack::default();
        let mut group = Vec::new();
        while self.next_group(&mut group) {
            let started_at = env.clock.monotonic();
            sync_group(&mut pool, &mut write_back, self.directory_id, &group);
            metrics.sync_seconds.observe(env.clock.monotonic().saturating_sub(started_at));
            let (deferred, is_first_retry) = free_descriptors(&group);
            group.clear();
            if !deferred.is_empty() && self.back_off(is_first_retry) {
                deferred
                    .iter()
                    .filter_map(Weak::upgrade)
                    .for_each(|partition| partition.queue_sync());
            }
        }
    }

    /// Returns false if the queue is closing; closing a log then syncs whatever is left.
    fn back_off(&self, is_first_retry: bool) -> bool {
        let mut state = self.state.lock();
        if !is_first_retry {
            self.pushed.wait_while_for(&mut state, |state| !state.closing, RETRY_BACKOFF);
        }
        !state.closing
    }

    /// Swaps the queued partitions into the empty `group`. Returns false once the queue is closed
    /// and empty.
    fn next_group(&self, group: &mut Vec<Arc<Partition>>) -> bool {
        let mut state = self.state.lock();
        state.in_flight = false;
        // This costs a single load if no thread is waiting.
        self.group_ended.notify_all();
        while state.dirty.is_empty() && state.to_be_closed.is_empty() {
            if state.closing {
                return false;
            }
            self.pushed.wait(&mut state);
        }
        std::mem::swap(&mut state.dirty, group);
        state.in_flight = true;
        let count = state.to_be_closed.len().min(CLOSING_PER_GROUP_MAX);
        group.extend(state.to_be_closed.drain(..count));
        drop(state);
        group[group.len() - count..].iter().for_each(|partition| partition.begin_closing_sync());
        true
    }
}

/// Closes the logs that were waiting for this sync, or all idle logs if a sync was deferred.
/// Returns the partitions to retry, and whether this is the first retry for all of them.
fn free_descriptors(group: &[Arc<Partition>]) -> (Vec<Weak<Partition>>, bool) {
    let deferred = || group.iter().filter(|partition| partition.sync_retries() > 0);
    match (deferred().next(), group.first()) {
        (Some(partition), _) => partition.directory().open_logs().close_idle(),
        (None, Some(partition)) => partition.directory().open_logs().trim(),
        (None, None) => {}
    }
    let is_first_retry = deferred().all(|partition| partition.sync_retries() == 1);
    (deferred().map(Arc::downgrade).collect(), is_first_retry)
}

#[cfg(test)]
mod tests {
    use highwater_types::Uuid;

    use super::*;

    /// Reached only if the test fails.
    const LONG_TIMEOUT: Duration = Duration::from_secs(60);

    /// Queues without threads, so that the test controls when a sync ends.
    fn queues() -> SyncQueues {
        let queue = || Arc::new(SyncQueue::new(Uuid::ZERO));
        SyncQueues { clients: queue(), coordinators: queue() }
    }

    #[test]
    fn waiting_for_the_sync_in_flight_ignores_the_coordinator_lane() {
        let queues = queues();
        queues.coordinators.state.lock().in_flight = true;
        assert!(queues.wait_for_group_in_flight(Duration::ZERO));
    }

    #[test]
    fn waiting_for_the_sync_in_flight_times_out() {
        let queues = queues();
        queues.clients.state.lock().in_flight = true;
        assert!(!queues.wait_for_group_in_flight(Duration::from_millis(1)));
    }

    #[test]
    fn the_end_of_the_sync_in_flight_wakes_the_waiter() {
        let queue = Arc::new(SyncQueue::new(Uuid::ZERO));
        let mut state = queue.state.lock();
        state.in_flight = true;
        state.closing = true;
        let sync_thread = spawn_thread("sync", {
            let queue = Arc::clone(&queue);
            move || queue.next_group(&mut Vec::new())
        });
        // The lock is held until the wait starts, so the group cannot end earlier.
        assert!(queue.wait_for_group(state, LONG_TIMEOUT));
        assert!(!sync_thread.unwrap().join().unwrap(), "the queue is closed and empty");
    }
}
