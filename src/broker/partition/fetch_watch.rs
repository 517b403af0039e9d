//! How a fetch session learns which of its idle partitions have changed, without looking at them.
//!
//! An idle partition of a session holds a [`Watch`]. The partition reports its first change to the
//! session's [`Changes`], and the bytes of every append to the fetch that waits in the session.
//!
//! Lock order: a partition's interests, its watchers, a session's changes.

use std::sync::Arc;

use parking_lot::Mutex;

use super::delayed_fetch::FetchWait;

/// The changes that one session has not yet taken note of.
#[derive(Debug, Default)]
pub(in crate::broker) struct Changes(Mutex<Pending>);

#[derive(Debug, Default)]
struct Pending {
    /// Where the changed partitions are in the session.
    places: Vec<u32>,
    wait: Option<Arc<FetchWait>>,
}

impl Changes {
    /// The places reported since the last call.
    pub(in crate::broker) fn take(&self) -> Vec<u32> {
        std::mem::take(&mut self.0.lock().places)
    }

    /// Counts further bytes towards `wait`, which is woken at once if there are changes already.
    pub(in crate::broker) fn wake_on_change(&self, wait: &Arc<FetchWait>) {
        let mut pending = self.0.lock();
        if !pending.places.is_empty() {
            wait.add(usize::MAX);
        }
        pending.wait = Some(Arc::clone(wait));
    }

    /// Wakes the fetch that waits in the session, if there is one.
    pub(in crate::broker) fn wake(&self) {
        if let Some(wait) = self.0.lock().wait.take() {
            wait.add(usize::MAX);
        }
    }
}

/// One partition of one session.
#[derive(Clone, Debug)]
pub(in crate::broker) struct Watcher {
    pub(in crate::broker) changes: Arc<Changes>,
    pub(in crate::broker) place: u32,
}

/// The sessions that watch one partition, each with whether it has been told of a change.
#[derive(Debug, Default)]
pub(in crate::broker) struct Watchers(Mutex<Vec<(Watcher, bool)>>);

impl Watchers {
    pub(in crate::broker) fn add(self: &Arc<Self>, watcher: Watcher) -> Watch {
        self.0.lock().push((watcher.clone(), false));
        Watch { watchers: Arc::clone(self), watcher }
    }

    /// The partition has changed, and `bytes` more can be read.
    pub(in crate::broker) fn report(&self, bytes: usize) {
        for (watcher, is_reported) in self.0.lock().iter_mut() {
            let mut pending = watcher.changes.0.lock();
            if !std::mem::replace(is_reported, true) {
                pending.places.push(watcher.place);
            }
            if let Some(wait) = &pending.wait {
                wait.add(bytes);
            }
        }
    }
}

/// Keeps a watcher listed until it is dropped. It does not keep the partition or its files alive.
#[derive(Debug)]
pub(in crate::broker) struct Watch {
    watchers: Arc<Watchers>,
    watcher: Watcher,
}

impl Drop for Watch {
    fn drop(&mut self) {
        let Watcher { changes, place } = &self.watcher;
        let mut listed = self.watchers.0.lock();
        let is_own = |(other, _): &(Watcher, bool)| {
            Arc::ptr_eq(&other.changes, changes) && other.place == *place
        };
        if let Some(index) = listed.iter().position(is_own) {
            listed.swap_remove(index);
        }
    }
}
