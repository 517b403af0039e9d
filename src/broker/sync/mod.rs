//! The sync threads of one log directory: one for the partitions of clients, one for those of coordinators.
//!
//! Partitions with unsynced appends stand in a queue, each at most once. The thread takes all of them, syncs their files and
//! lets go of the replies and fetches that waited; what arrives meanwhile forms the next group. So the sync in flight is the
//! batching window: one record in flight costs one `fdatasync` and two wake-ups, a thousand cost the same.
//!
//! A failed sync is final: the kernel may have dropped the pages, so a second try could succeed without the data. The
//! directory goes offline and every waiter is let go to find that out. The exception is a directory that
//! cannot be synced for lack of a descriptor or disk space: that drops no pages, so it is retried.

mod pool;

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

use self::pool::{SyncFailed, SyncPool};
use super::log_dir::DataDirectory;
use super::partition::{Partition, SyncLane, TakenSync};
use crate::env::{Env, is_of_a_name, spawn_thread};
use crate::observe::Metrics;
use crate::types::DirectoryId;

/// Syncs of one file system share journal commits when they run together, so clients get many at a time.
const CLIENTS_PARALLEL_MAX: usize = 16;
/// Coordinators get few, so that the commits that clients wait for come in between.
const COORDINATORS_PARALLEL_MAX: usize = 4;

/// Pause between retries of a deferred sync; the first retry follows at once.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// The sync queues of all log directories that were usable at startup.
#[derive(Debug, Default)]
pub(super) struct SyncThreads {
    /// A broker has few log directories, so a linear search is the fastest lookup.
    directories: Vec<SyncQueues>,
}

impl SyncThreads {
    pub(super) fn add(&mut self, queues: SyncQueues) {
        self.directories.push(queues);
    }

    /// Returns the queues of a log directory.
    pub(super) fn of(&self, directory: DirectoryId) -> &SyncQueues {
        let found = self.directories.iter().find(|queues| queues.clients.of == directory);
        found.expect("every log directory in use has sync threads")
    }

    /// Syncs the queued partitions, then joins all threads. Blocks.
    pub(super) fn close(&self) {
        self.directories.iter().for_each(SyncQueues::close);
    }
}

/// The queues of a log directory.
#[derive(Debug)]
pub struct SyncQueues {
    clients: Arc<SyncQueue>,
    coordinators: Arc<SyncQueue>,
}

impl SyncQueues {
    /// Empty queues and their threads.
    pub fn start(env: &Env, of: DirectoryId, metrics: &Arc<Metrics>) -> io::Result<Self> {
        let start = |parallel_max| SyncQueue::start(env, of, Arc::clone(metrics), parallel_max);
        Ok(Self {
            clients: start(CLIENTS_PARALLEL_MAX)?,
            coordinators: start(COORDINATORS_PARALLEL_MAX)?,
        })
    }

    /// Lists a partition. The caller sees to it that it is listed once ([`Partition::queue_sync`]), always in one lane.
    pub fn push(&self, lane: SyncLane, partition: Arc<Partition>) {
        match lane {
            SyncLane::Clients => self.clients.push(partition),
            SyncLane::Coordinators => self.coordinators.push(partition),
        }
    }

    /// Blocks while the sync for clients lasts that is in flight now, if one is, and for `at_most`.
    pub fn wait_for_sync_in_flight(&self, timeout: Duration) -> bool {
        self.clients.wait_for_group(self.clients.state.lock(), timeout)
    }

    /// Lets the threads end once they have synced what is listed.
    fn end(&self) {
        self.clients.end();
        self.coordinators.end();
    }

    /// Syncs what is listed, then ends the threads. Blocks.
    fn close(&self) {
        self.end();
        self.clients.close();
        self.coordinators.close();
    }
}

impl Drop for SyncQueues {
    /// Stops the threads without joining them, because this may run on one of them.
    fn drop(&mut self) {
        self.end();
    }
}

/// Partitions to be synced next.
#[derive(Debug)]
struct SyncQueue {
    /// The directory.
    of: DirectoryId,
    state: Mutex<QueueState>,
    pushed: Condvar,
    group_ended: Condvar,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Debug, Default)]
struct QueueState {
    dirty: Vec<Arc<Partition>>,
    in_flight: bool,
    closing: bool,
}

impl SyncQueue {
    fn new(of: DirectoryId) -> Self {
        Self {
            of,
            state: Mutex::default(),
            pushed: Condvar::new(),
            group_ended: Condvar::new(),
            thread: Mutex::new(None),
        }
    }

    /// An empty queue and its thread, which syncs up to `parallel_max` files at the same time.
    fn start(
        env: &Env,
        of: DirectoryId,
        metrics: Arc<Metrics>,
        parallel_max: usize,
    ) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::new(of));
        let thread = spawn_thread("sync", {
            let (queue, env) = (Arc::clone(&queue), env.clone());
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
        // The thread sleeps only when the queue is empty, so only the first entry has to wake it.
        if first {
            self.pushed.notify_one();
        }
    }

    fn end(&self) {
        self.state.lock().closing = true;
        self.pushed.notify_one();
    }

    /// Waits until the group in flight, if any, is synced. Returns false if `timeout` expired first.
    fn wait_for_group(&self, mut state: MutexGuard<'_, QueueState>, timeout: Duration) -> bool {
        !state.in_flight || !self.group_ended.wait_for(&mut state, timeout).timed_out()
    }

    /// Waits for the end of the thread. Blocks.
    fn close(&self) {
        if let Some(thread) = self.thread.lock().take()
            && thread.join().is_err()
        {
            tracing::error!("the sync thread had panicked");
        }
    }

    fn run(&self, env: &Env, metrics: &Metrics, parallel_max: usize) {
        let mut pool = SyncPool::new(Arc::clone(&env.files), parallel_max);
        let mut group = Vec::new();
        while self.next_group(&mut group) {
            let began = env.clock.monotonic();
            sync_group(&mut pool, self.of, &group, metrics);
            metrics.sync_seconds.observe(env.clock.monotonic().saturating_sub(began));
            let (deferred, is_first_retry) = free_descriptors(&group);
            group.clear();
            if !deferred.is_empty() && self.pause_before_retry(is_first_retry) {
                deferred.iter().filter_map(Weak::upgrade).for_each(|it| it.queue_sync());
            }
        }
    }

    /// False if the queue is closing: closing a log syncs what is left.
    fn pause_before_retry(&self, is_first_retry: bool) -> bool {
        let mut state = self.state.lock();
        if !is_first_retry {
            self.pushed.wait_while_for(&mut state, |state| !state.closing, RETRY_PAUSE);
        }
        !state.closing
    }

    /// Swaps the queue for the empty `group`; false once the queue is closed and empty.
    fn next_group(&self, group: &mut Vec<Arc<Partition>>) -> bool {
        let mut state = self.state.lock();
        state.in_flight = false;
        // One load where nobody waits.
        self.group_ended.notify_all();
        while state.dirty.is_empty() {
            if state.closing {
                return false;
            }
            self.pushed.wait(&mut state);
        }
        std::mem::swap(&mut state.dirty, group);
        state.in_flight = true;
        true
    }
}

/// Closes logs that were waiting for this sync, and all idle ones if a sync was deferred. Returns
/// the partitions to retry, and whether this is the first retry of each.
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

fn sync_group(pool: &mut SyncPool, of: DirectoryId, group: &[Arc<Partition>], metrics: &Metrics) {
    let is_offline = |directory: &DataDirectory| directory.id() == of && directory.is_offline();
    if group.iter().any(|partition| is_offline(&partition.directory())) {
        group.iter().for_each(|partition| partition.abandon());
        return;
    }
    let mut taken: Vec<(&Arc<Partition>, TakenSync)> =
        group.iter().filter_map(|partition| Some((partition, partition.take_sync(of)?))).collect();
    let Some((_, first)) = taken.first_mut() else { return };
    // No record of a new log is acknowledged before the manifest lists that log.
    let directory = Arc::clone(&first.directory);
    let manifest = directory.manifest().unsynced();
    first.work.files.extend(manifest.iter().map(|appends| Arc::clone(&appends.file)));
    let mut failed = pool.sync_all(taken.iter().map(|(_, taken)| &taken.work));
    failed.retain(|failed| !is_gone(&taken[failed.work], &failed.error));
    let deferred: BTreeSet<usize> =
        failed.extract_if(.., |failed| failed.is_retriable).map(|failed| failed.work).collect();
    if let Some(appends) = manifest.filter(|_| failed.is_empty()) {
        directory.manifest().mark_synced(&appends);
    }
    // Those whose names are to blame have failed alone.
    let alone = failed.extract_if(.., |failed| is_of_a_name(&failed.error));
    alone.for_each(|SyncFailed { work, error, .. }| taken[work].0.fail("syncing", &error));
    if let Some(SyncFailed { work, error, .. }) = failed.first() {
        metrics.sync_failures.increment();
        let (partition, taken) = &taken[*work];
        taken.directory.fail(&format!("syncing {} failed: {error}", partition.name()));
        group.iter().for_each(|partition| partition.abandon());
        return;
    }
    for (work, (partition, taken)) in taken.iter().enumerate() {
        if partition.is_offline() {
            // It failed alone, or its directory went offline meanwhile: nobody else lets go who waits for this sync.
            partition.abandon();
        } else if deferred.contains(&work) {
            partition.defer_sync(taken);
        } else {
            partition.synced(taken);
        }
    }
}

/// The directory has another name since the topic was deleted, which ended every wait for the sync; or since the partition
/// was moved, and with it everything that was to be synced.
fn is_gone((partition, taken): &(&Arc<Partition>, TakenSync), error: &io::Error) -> bool {
    if error.kind() != io::ErrorKind::NotFound {
        return false;
    }
    // A move gives the old directory another name before it says where the log is, both with the log locked.
    let _no_move = partition.lock();
    partition.is_retired() || !Arc::ptr_eq(&partition.directory(), &taken.directory)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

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
        assert!(queues.wait_for_sync_in_flight(Duration::ZERO));
    }

    #[test]
    fn waiting_for_the_sync_in_flight_times_out() {
        let queues = queues();
        queues.clients.state.lock().in_flight = true;
        assert!(!queues.wait_for_sync_in_flight(Duration::from_millis(1)));
    }

    #[test]
    fn the_end_of_the_sync_in_flight_wakes_the_waiter() {
        let queue = Arc::new(SyncQueue::new(Uuid::ZERO));
        let mut state = queue.state.lock();
        (state.in_flight, state.closing) = (true, true);
        let sync_thread = spawn_thread("sync", {
            let queue = Arc::clone(&queue);
            move || queue.next_group(&mut Vec::new())
        });
        // The lock is held until the wait starts, so the group cannot end earlier.
        assert!(queue.wait_for_group(state, LONG_TIMEOUT));
        assert!(!sync_thread.unwrap().join().unwrap(), "the queue is closed and empty");
    }
}
