//! Keeps the file descriptors held by logs within the process's limit.
//!
//! Logs with open files are listed in the order in which they opened them. When the budget is
//! exceeded, the oldest are closed immediately rather than after the usual idle time. A log with
//! unsynced appends must be synced through the descriptor that wrote them, so it is queued for a
//! sync and closed afterwards by the sync thread. One list serves all log directories.
//!
//! Lock order: a partition's lock, then the list. No log is closed while the list is locked.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;

use highwater_env::{descriptor_limit, is_out_of_descriptors};
use parking_lot::{Condvar, Mutex};

/// Descriptors of a log that is being written to: its active segment.
pub(crate) const WRITER_DESCRIPTORS: usize = 1;
/// Descriptors of a log that was read from: a segment and its two indexes.
pub(crate) const READER_DESCRIPTORS: usize = 3;

/// Descriptors reserved for listeners, lock files, the metadata log and briefly opened files.
const RESERVED_DESCRIPTORS: usize = 48;
/// The minimum budget, for very low limits.
const BUDGET_MIN: usize = 4;
/// The longest time that an append waits for other logs to be synced and closed before it proceeds
/// anyway.
const WAIT_MAX: Duration = Duration::from_millis(200);
/// Attempts at an operation that fails for lack of descriptors. Idle logs are closed between
/// attempts.
const ATTEMPTS_MAX: usize = 3;

/// The maximum number of partitions that one fetch response may read from files, which it keeps
/// open until it is sent. Further partitions return no records, as if the response were full.
pub static FILES_PER_RESPONSE_MAX: LazyLock<usize> =
    LazyLock::new(|| descriptor_limit().map_or(usize::MAX, |limit| (limit / 4).max(1)));

/// A log that can be told to release its file descriptors.
pub trait DescriptorHolder: Send + Sync {
    /// Closes the files now, or requests the sync that must precede closing. Skips a locked log.
    fn close_files_or_request_sync(self: Arc<Self>);
}

#[derive(Debug)]
pub struct OpenLogs {
    budget: usize,
    /// The total of descriptors in `list`; modified under its lock.
    held: AtomicUsize,
    list: Mutex<List>,
    released: Condvar,
}

#[derive(Debug, Default)]
struct List {
    logs: BTreeMap<u64, (Weak<dyn DescriptorHolder>, usize)>,
    last_key: u64,
}

/// A partition's key in the list, 0 while it is not listed. Accessed under the list's lock.
#[derive(Debug, Default)]
pub struct ListKey(AtomicU64);

impl OpenLogs {
    /// Logs get half of the unreserved descriptors, and connections may use the other half.
    pub fn new(descriptor_limit: Option<usize>) -> Self {
        let available = descriptor_limit.unwrap_or(usize::MAX).saturating_sub(RESERVED_DESCRIPTORS);
        Self {
            budget: (available / 2).max(BUDGET_MIN),
            held: AtomicUsize::new(0),
            list: Mutex::default(),
            released: Condvar::new(),
        }
    }

    /// Records that a log holds at least `descriptors` descriptors.
    pub fn add(&self, key: &ListKey, log: Weak<dyn DescriptorHolder>, descriptors: usize) {
        let mut list = self.list.lock();
        if key.0.load(Ordering::Relaxed) == 0 {
            list.last_key += 1;
            key.0.store(list.last_key, Ordering::Relaxed);
        }
        let entry = list.logs.entry(key.0.load(Ordering::Relaxed));
        let (_, held) = entry.or_insert_with(|| (log, 0));
        self.held.fetch_add(descriptors.saturating_sub(*held), Ordering::Relaxed);
        *held = descriptors.max(*held);
    }

    pub fn remove(&self, key: &ListKey) {
        let mut list = self.list.lock();
        if let Some((_, held)) = list.logs.remove(&key.0.swap(0, Ordering::Relaxed)) {
            self.held.fetch_sub(held, Ordering::Relaxed);
            self.released.notify_all();
        }
    }

    /// Closes the oldest logs if the budget is exhausted. Does not wait for syncs.
    pub fn trim(&self) {
        if self.is_full() {
            self.close_down_to(self.budget / 4 * 3);
        }
    }

    /// Like [`Self::trim`], but then waits briefly for the logs that had to be synced first.
    /// Blocks.
    pub(crate) fn wait_for_budget(&self) {
        self.trim();
        if self.is_full() {
            self.released.wait_while_for(&mut self.list.lock(), |_| self.is_full(), WAIT_MAX);
        }
    }

    /// Closes every log that can be closed now.
    pub(crate) fn close_idle(&self) {
        self.close_down_to(0);
    }

    /// Runs `operation`, closing idle logs and retrying if it runs out of descriptors. Blocks.
    pub fn retry<T>(&self, mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        for _ in 1..ATTEMPTS_MAX {
            match operation() {
                Err(error) if is_out_of_descriptors(&error) => self.close_idle(),
                result => return result,
            }
        }
        operation()
    }

    fn is_full(&self) -> bool {
        self.held.load(Ordering::Relaxed) >= self.budget
    }

    fn close_down_to(&self, target: usize) {
        let mut from = 0;
        let last = self.list.lock().last_key;
        while self.held.load(Ordering::Relaxed) > target
            && let Some((key, partition)) = self.first_from(from).filter(|(key, _)| *key <= last)
        {
            from = key + 1;
            match partition {
                Some(partition) => partition.close_files_or_request_sync(),
                None => self.remove(&ListKey(AtomicU64::new(key))),
            }
        }
    }

    fn first_from(&self, key: u64) -> Option<(u64, Option<Arc<dyn DescriptorHolder>>)> {
        let list = self.list.lock();
        list.logs.range(key..).next().map(|(key, (partition, _))| (*key, partition.upgrade()))
    }
}
