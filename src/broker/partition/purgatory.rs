//! The delayed fetches and fetch sessions that wait on one partition (Kafka's
//! `DelayedOperationPurgatory`, kept per partition).
//!
//! The partition reports how many bytes have become visible, and the purgatory credits them to each
//! delayed fetch. An entry is removed when its fetch is satisfied or dropped.

use std::sync::Arc;

use parking_lot::Mutex;

use super::delayed_fetch::FetchWait;
use super::fetch_watch::{Watch, Watcher, Watchers};
use crate::log::Isolation;

/// The delayed fetches and session watchers of one partition.
#[derive(Debug, Default)]
pub struct FetchInterests(Mutex<Interests>);

#[derive(Debug, Default)]
struct Interests {
    waits: Vec<Interest>,
    /// The sessions in which the partition is idle; allocated on first use.
    watchers: Option<Arc<Watchers>>,
}

#[derive(Debug)]
struct Interest {
    wait: Arc<FetchWait>,
    isolation: Isolation,
    /// How many more bytes the fetch may return from this partition. Further bytes are not
    /// credited.
    room: usize,
}

/// Which consumers can see more after the partition's offsets have advanced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gain {
    /// Only the high watermark advanced: an open transaction blocks read_committed consumers.
    Uncommitted,
    /// The last stable offset advanced together with the high watermark.
    All,
    /// The last stable offset advanced over records that read_uncommitted consumers could already
    /// see. Their size is unknown.
    Released,
}

impl FetchInterests {
    /// Registers a delayed fetch that may return up to `bytes_left` bytes from this partition.
    pub fn register(&self, wait: &Arc<FetchWait>, isolation: Isolation, room: usize) {
        self.0.lock().waits.push(Interest { wait: Arc::clone(wait), isolation, room });
    }

    /// Reports the partition's changes to a session until the returned watch is dropped.
    pub(in crate::broker) fn watch(&self, watcher: Watcher) -> Watch {
        self.0.lock().watchers.get_or_insert_default().add(watcher)
    }

    /// Removes a delayed fetch.
    pub fn deregister(&self, wait: &Arc<FetchWait>) {
        self.0.lock().waits.retain(|interest| !Arc::ptr_eq(&interest.wait, wait));
    }

    /// Credits newly visible bytes to the delayed fetches, and completes those that are satisfied.
    pub fn gained(&self, bytes: usize, gain: Gain) {
        let mut interests = self.0.lock();
        if let Some(watchers) = &interests.watchers {
            watchers.report(if gain == Gain::Released { usize::MAX } else { bytes });
        }
        interests.waits.retain_mut(|interest| {
            let gained = match (gain, interest.isolation) {
                (Gain::Uncommitted, Isolation::ReadCommitted) => return true,
                // The fetch reads again, and is delayed again if it finds too little.
                (Gain::Released, Isolation::ReadCommitted) => {
                    interest.wait.add(usize::MAX);
                    return false;
                }
                _ => bytes,
            };
            let counted = gained.min(interest.room);
            interest.room -= counted;
            interest.wait.add(counted);
            !interest.wait.is_satisfied()
        });
    }

    /// Wakes all fetches, because the partition failed, was deleted or has a new leader epoch.
    pub fn wake_all(&self) {
        let mut interests = self.0.lock();
        if let Some(watchers) = &interests.watchers {
            watchers.report(usize::MAX);
        }
        for interest in interests.waits.drain(..) {
            interest.wait.add(usize::MAX);
        }
    }

    /// Returns the number of delayed fetches.
    pub fn len(&self) -> usize {
        self.0.lock().waits.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNCOMMITTED: Isolation = Isolation::ReadUncommitted;

    #[test]
    fn bytes_of_several_partitions_add_up() {
        let wait = FetchWait::new(100);
        let (a, b) = (FetchInterests::default(), FetchInterests::default());
        a.register(&wait, UNCOMMITTED, 1000);
        b.register(&wait, UNCOMMITTED, 1000);
        a.gained(60, Gain::All);
        assert!(!wait.is_satisfied());
        b.gained(60, Gain::All);
        assert!(wait.is_satisfied());
        assert!(b.is_empty(), "a completed fetch is removed");
    }

    #[test]
    fn a_partition_counts_no_further_than_its_own_limit() {
        let wait = FetchWait::new(100);
        let interests = FetchInterests::default();
        interests.register(&wait, UNCOMMITTED, 30);
        interests.gained(80, Gain::All);
        interests.gained(80, Gain::All);
        assert!(!wait.is_satisfied());
    }

    #[test]
    fn read_committed_sleeps_while_a_transaction_is_open() {
        let wait = FetchWait::new(1);
        let interests = FetchInterests::default();
        interests.register(&wait, Isolation::ReadCommitted, 100);
        interests.gained(50, Gain::Uncommitted);
        assert!(!wait.is_satisfied());
        interests.gained(50, Gain::All);
        assert!(wait.is_satisfied());
    }

    #[test]
    fn read_committed_looks_again_when_a_transaction_ends() {
        let (committed, uncommitted) = (FetchWait::new(1000), FetchWait::new(1000));
        let interests = FetchInterests::default();
        interests.register(&committed, Isolation::ReadCommitted, 2000);
        interests.register(&uncommitted, UNCOMMITTED, 2000);
        interests.gained(70, Gain::Released);
        assert!(committed.is_satisfied(), "the size of the released records is unknown");
        assert!(!uncommitted.is_satisfied());
    }

    #[test]
    fn a_failure_wakes_everyone() {
        let wait = FetchWait::new(usize::MAX);
        let interests = FetchInterests::default();
        interests.register(&wait, UNCOMMITTED, 0);
        interests.wake_all();
        assert!(wait.is_satisfied());
    }

    #[test]
    fn a_fetch_that_gives_up_leaves_nothing_behind() {
        let (gone, stays) = (FetchWait::new(1), FetchWait::new(1));
        let interests = FetchInterests::default();
        interests.register(&gone, UNCOMMITTED, 1);
        interests.register(&stays, UNCOMMITTED, 1);
        interests.deregister(&gone);
        assert_eq!(interests.len(), 1);
    }
}
