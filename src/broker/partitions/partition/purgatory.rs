//! The delayed fetches and fetch sessions that wait on one partition (Kafka's
//! `DelayedOperationPurgatory`, kept per partition).
//!
//! The partition reports how many bytes have become visible, and the purgatory credits them to each
//! delayed fetch. An entry is removed when its fetch is satisfied or dropped.
//!
//! The members of a share group compete for the same records, so they wait in a queue, and an
//! append wakes only the first. That one wakes the next if it leaves records behind.
//!
//! A delayed fetch is registered in the purgatory of every partition that it reads. It counts down
//! the missing bytes as they become visible, and wakes its task once. The fetch registers, checks
//! its partitions again and only then waits, so it cannot miss an append. The wait itself is in
//! `data::fetch`.
//!
//! A fetch session need not poll its idle partitions, because each holds a [`Watch`]. The partition
//! reports its first change to the session's [`SessionChanges`], and the size of every append to
//! the session's delayed fetch.
//!
//! Lock order: a partition's purgatory, its watchers, a session's changes.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use highwater_log::Isolation;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub struct FetchPurgatory(Mutex<Waiters>);

#[derive(Debug, Default)]
struct Waiters {
    /// In the order of their arrival.
    fetches: VecDeque<Registration>,
    /// None of them is empty.
    queues: BTreeMap<Competitors, VecDeque<Arc<DelayedFetch>>>,
    /// The sessions in which the partition is idle; allocated on first use.
    watchers: Option<Arc<Watchers>>,
}

/// Identifies the fetches of which only one can get a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Competitors {
    /// The address of their share-partition.
    pub owner: usize,
    pub reads_committed: bool,
}

#[derive(Debug)]
struct Registration {
    fetch: Arc<DelayedFetch>,
    isolation: Isolation,
    /// How many more bytes the fetch may return from this partition. Further bytes are not
    /// credited.
    bytes_left: usize,
}

/// Which consumers can see more after the partition's offsets have advanced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VisibilityChange {
    /// Only the high watermark advanced: an open transaction blocks read_committed consumers.
    Uncommitted,
    /// The last stable offset advanced together with the high watermark.
    All,
    /// The last stable offset advanced over records that read_uncommitted consumers could already
    /// see. Their size is unknown.
    Released,
}

impl FetchPurgatory {
    /// Registers a delayed fetch that may return up to `bytes_left` bytes from this partition.
    pub fn register(&self, fetch: &Arc<DelayedFetch>, isolation: Isolation, bytes_left: usize) {
        self.0.lock().fetches.push_back(Registration {
            fetch: Arc::clone(fetch),
            isolation,
            bytes_left,
        });
    }

    /// Registers a fetch that any record satisfies, behind its competitors. Once it has left the
    /// queue, it must call [`Self::wake_next`] if records remain.
    pub fn join_queue(&self, competitors: Competitors, fetch: &Arc<DelayedFetch>) {
        self.0.lock().queues.entry(competitors).or_default().push_back(Arc::clone(fetch));
    }

    pub fn leave_queue(&self, competitors: Competitors, fetch: &Arc<DelayedFetch>) {
        self.change_queue(competitors, |queue| queue.retain(|other| !Arc::ptr_eq(other, fetch)));
    }

    pub fn wake_next(&self, competitors: Competitors) {
        self.change_queue(competitors, wake_first);
    }

    fn change_queue(
        &self,
        competitors: Competitors,
        change: impl FnOnce(&mut VecDeque<Arc<DelayedFetch>>),
    ) {
        let queues = &mut self.0.lock().queues;
        let Some(queue) = queues.get_mut(&competitors) else { return };
        change(queue);
        if queue.is_empty() {
            queues.remove(&competitors);
        }
    }

    /// Reports the partition's changes to a session until the returned watch is dropped.
    pub fn watch(&self, watcher: Watcher) -> Watch {
        self.0.lock().watchers.get_or_insert_default().add(watcher)
    }

    /// Removes one registration of a delayed fetch. Most fetches end in the order of their arrival,
    /// so this seldom looks at the others.
    pub fn deregister(&self, fetch: &Arc<DelayedFetch>) {
        let fetches = &mut self.0.lock().fetches;
        if let Some(at) = fetches.iter().position(|other| Arc::ptr_eq(&other.fetch, fetch)) {
            fetches.remove(at);
        }
    }

    /// Credits newly visible bytes to the delayed fetches, and completes those that are satisfied.
    pub fn on_visible(&self, bytes: usize, change: VisibilityChange) {
        let mut purgatory = self.0.lock();
        if let Some(watchers) = &purgatory.watchers {
            watchers.report(if change == VisibilityChange::Released { usize::MAX } else { bytes });
        }
        purgatory.fetches.retain_mut(|registration| {
            let new_bytes = match (change, registration.isolation) {
                (VisibilityChange::Uncommitted, Isolation::ReadCommitted) => return true,
                // The fetch reads again, and is delayed again if it finds too little.
                (VisibilityChange::Released, Isolation::ReadCommitted) => {
                    registration.fetch.add(usize::MAX);
                    return false;
                }
                _ => bytes,
            };
            let credited = new_bytes.min(registration.bytes_left);
            registration.bytes_left -= credited;
            registration.fetch.add(credited);
            !registration.fetch.is_satisfied()
        });
        if !purgatory.queues.is_empty() {
            purgatory.queues.retain(|competitors, queue| {
                if !competitors.reads_committed || change != VisibilityChange::Uncommitted {
                    wake_first(queue);
                }
                !queue.is_empty()
            });
        }
    }

    /// Wakes all fetches, because the partition failed, was deleted or has a new leader epoch.
    pub fn wake_all(&self) {
        let mut purgatory = self.0.lock();
        if let Some(watchers) = &purgatory.watchers {
            watchers.report(usize::MAX);
        }
        for registration in purgatory.fetches.drain(..) {
            registration.fetch.add(usize::MAX);
        }
        for fetch in std::mem::take(&mut purgatory.queues).into_values().flatten() {
            fetch.add(usize::MAX);
        }
    }

    pub fn len(&self) -> usize {
        let purgatory = self.0.lock();
        purgatory.fetches.len() + purgatory.queues.values().map(VecDeque::len).sum::<usize>()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

fn wake_first(queue: &mut VecDeque<Arc<DelayedFetch>>) {
    if let Some(fetch) = queue.pop_front() {
        fetch.add(usize::MAX);
    }
}

/// A long poll that waits for `fetch.min.bytes` (Kafka's `DelayedFetch`).
#[derive(Debug)]
pub struct DelayedFetch {
    /// The bytes that the fetch still needs; 0 once it has been woken.
    missing: AtomicUsize,
    waker: Mutex<Option<Waker>>,
}

impl DelayedFetch {
    /// Creates a fetch that waits for `bytes`, and for at least one byte.
    pub fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self { missing: AtomicUsize::new(bytes.max(1)), waker: Mutex::new(None) })
    }

    pub fn add(&self, bytes: usize) {
        let subtract = |missing: usize| (missing > 0).then(|| missing.saturating_sub(bytes));
        let before = self.missing.try_update(Ordering::AcqRel, Ordering::Acquire, subtract);
        if before.is_ok_and(|missing| missing <= bytes)
            && let Some(waker) = self.waker.lock().take()
        {
            waker.wake();
        }
    }

    pub fn is_satisfied(&self) -> bool {
        self.missing.load(Ordering::Acquire) == 0
    }

    /// Completes once enough bytes are readable. Cancel safe; only one task may wait at a time.
    pub async fn satisfied(&self) {
        poll_fn(|context| {
            if self.is_satisfied() {
                return Poll::Ready(());
            }
            *self.waker.lock() = Some(context.waker().clone());
            if self.is_satisfied() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

/// The partition changes that one session has not yet processed.
#[derive(Debug, Default)]
pub struct SessionChanges(Mutex<Pending>);

#[derive(Debug, Default)]
struct Pending {
    positions: Vec<u32>,
    fetch: Option<Arc<DelayedFetch>>,
}

impl SessionChanges {
    /// Takes the positions reported since the last call.
    pub fn take(&self) -> Vec<u32> {
        std::mem::take(&mut self.0.lock().positions)
    }

    /// Credits further bytes to a delayed fetch, and wakes it immediately if changes are already
    /// pending.
    pub fn wake_on_change(&self, fetch: &Arc<DelayedFetch>) {
        let mut pending = self.0.lock();
        if !pending.positions.is_empty() {
            fetch.add(usize::MAX);
        }
        pending.fetch = Some(Arc::clone(fetch));
    }

    /// Wakes the session's delayed fetch, if there is one.
    pub fn wake(&self) {
        if let Some(fetch) = self.0.lock().fetch.take() {
            fetch.add(usize::MAX);
        }
    }
}

#[derive(Clone, Debug)]
pub struct Watcher {
    pub changes: Arc<SessionChanges>,
    pub position: u32,
}

/// The sessions that watch one partition, each with a flag that is set once a change has been
/// reported to it.
#[derive(Debug, Default)]
pub(crate) struct Watchers(Mutex<Vec<(Watcher, bool)>>);

impl Watchers {
    pub fn add(self: &Arc<Self>, watcher: Watcher) -> Watch {
        self.0.lock().push((watcher.clone(), false));
        Watch { watchers: Arc::clone(self), watcher }
    }

    /// Reports that the partition has changed and that `bytes` more are readable.
    pub fn report(&self, bytes: usize) {
        for (watcher, is_reported) in self.0.lock().iter_mut() {
            let mut pending = watcher.changes.0.lock();
            if !std::mem::replace(is_reported, true) {
                pending.positions.push(watcher.position);
            }
            if let Some(fetch) = &pending.fetch {
                fetch.add(bytes);
            }
        }
    }
}

/// Keeps a watcher registered until it is dropped. It does not keep the partition or its files
/// alive.
#[derive(Debug)]
pub struct Watch {
    watchers: Arc<Watchers>,
    watcher: Watcher,
}

impl Drop for Watch {
    fn drop(&mut self) {
        let Watcher { changes, position } = &self.watcher;
        let mut listed = self.watchers.0.lock();
        let own = listed.iter().position(|(other, _)| {
            Arc::ptr_eq(&other.changes, changes) && other.position == *position
        });
        if let Some(index) = own {
            listed.swap_remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNCOMMITTED: Isolation = Isolation::ReadUncommitted;

    #[test]
    fn bytes_of_several_partitions_add_up() {
        let fetch = DelayedFetch::new(100);
        let a = FetchPurgatory::default();
        let b = FetchPurgatory::default();
        a.register(&fetch, UNCOMMITTED, 1000);
        b.register(&fetch, UNCOMMITTED, 1000);
        a.on_visible(60, VisibilityChange::All);
        assert!(!fetch.is_satisfied());
        b.on_visible(60, VisibilityChange::All);
        assert!(fetch.is_satisfied());
        assert!(b.is_empty(), "a completed fetch is removed");
    }

    #[test]
    fn bytes_beyond_the_partition_limit_are_not_credited() {
        let fetch = DelayedFetch::new(100);
        let purgatory = FetchPurgatory::default();
        purgatory.register(&fetch, UNCOMMITTED, 30);
        purgatory.on_visible(80, VisibilityChange::All);
        purgatory.on_visible(80, VisibilityChange::All);
        assert!(!fetch.is_satisfied());
    }

    #[test]
    fn read_committed_is_not_woken_while_a_transaction_is_open() {
        let fetch = DelayedFetch::new(1);
        let purgatory = FetchPurgatory::default();
        purgatory.register(&fetch, Isolation::ReadCommitted, 100);
        purgatory.on_visible(50, VisibilityChange::Uncommitted);
        assert!(!fetch.is_satisfied());
        purgatory.on_visible(50, VisibilityChange::All);
        assert!(fetch.is_satisfied());
    }

    #[test]
    fn read_committed_is_woken_when_a_transaction_ends() {
        let committed = DelayedFetch::new(1000);
        let uncommitted = DelayedFetch::new(1000);
        let purgatory = FetchPurgatory::default();
        purgatory.register(&committed, Isolation::ReadCommitted, 2000);
        purgatory.register(&uncommitted, UNCOMMITTED, 2000);
        purgatory.on_visible(70, VisibilityChange::Released);
        assert!(committed.is_satisfied(), "the size of the released records is unknown");
        assert!(!uncommitted.is_satisfied());
    }

    #[test]
    fn an_append_wakes_one_fetch_of_each_queue() {
        let purgatory = FetchPurgatory::default();
        let queue = |owner, reads_committed| Competitors { owner, reads_committed };
        let fetches = [1, 1, 1, 2, 3].map(|owner| {
            let fetch = DelayedFetch::new(1);
            purgatory.join_queue(queue(owner, owner == 3), &fetch);
            fetch
        });
        let woken = || fetches.each_ref().map(|fetch| fetch.is_satisfied());
        purgatory.on_visible(10, VisibilityChange::Uncommitted);
        assert_eq!(woken(), [true, false, false, true, false]);
        purgatory.leave_queue(queue(1, false), &fetches[1]);
        purgatory.wake_next(queue(1, false));
        assert_eq!(woken(), [true, false, true, true, false]);
        purgatory.wake_all();
        assert_eq!(woken(), [true, false, true, true, true]);
        assert!(purgatory.is_empty());
    }

    #[test]
    fn a_failure_wakes_all_fetches() {
        let fetch = DelayedFetch::new(usize::MAX);
        let purgatory = FetchPurgatory::default();
        purgatory.register(&fetch, UNCOMMITTED, 0);
        purgatory.wake_all();
        assert!(fetch.is_satisfied());
    }

    #[test]
    fn a_cancelled_fetch_is_removed() {
        let cancelled = DelayedFetch::new(1);
        let waiting = DelayedFetch::new(1);
        let purgatory = FetchPurgatory::default();
        purgatory.register(&cancelled, UNCOMMITTED, 1);
        purgatory.register(&waiting, UNCOMMITTED, 1);
        purgatory.deregister(&cancelled);
        assert_eq!(purgatory.len(), 1);
    }

    #[tokio::test]
    async fn a_delayed_fetch_is_woken_by_its_last_missing_byte() {
        let fetch = DelayedFetch::new(2);
        let task = highwater_env::spawn({
            let fetch = Arc::clone(&fetch);
            async move { fetch.satisfied().await }
        });
        fetch.add(1);
        fetch.add(1);
        task.await.unwrap();
    }
}
