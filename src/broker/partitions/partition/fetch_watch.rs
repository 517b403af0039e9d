//! Notifies a fetch session when one of its idle partitions changes, so that it need not poll them.
//!
//! Each idle partition of a session holds a [`Watch`]. The partition reports its first change to
//! the session's [`SessionChanges`], and the size of every append to the session's delayed fetch.
//!
//! Lock order: a partition's purgatory, its watchers, a session's changes.

use std::sync::Arc;

use parking_lot::Mutex;

use super::purgatory::DelayedFetch;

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

/// Identifies one partition of one session.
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
