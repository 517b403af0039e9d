//! Rate-limits the log messages about a full disk: one when appends start failing, one periodically
//! while they fail, and one when they succeed again. Each log directory has one instance, shared by
//! all threads.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The minimum interval between messages, however many appends are rejected.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Tracks whether appends are failing for lack of disk space or file descriptors.
#[derive(Debug, Default)]
pub struct DiskFullState {
    /// A failure has been logged, and no append has succeeded since.
    is_reported: AtomicBool,
    /// The monotonic time before which no further failure is logged.
    next_log_at_ms: AtomicU64,
    /// Appends rejected since the last message.
    rejected: AtomicU64,
}

impl DiskFullState {
    /// Records an append that was rejected at the monotonic time `now`. If a message is due,
    /// returns the number of appends rejected since the last one.
    pub fn rejected(&self, now: Duration) -> Option<u64> {
        self.rejected.fetch_add(1, Ordering::Relaxed);
        let until_ms = self.next_log_at_ms.load(Ordering::Relaxed);
        let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let next_ms = now_ms.saturating_add(LOG_INTERVAL.as_millis() as u64);
        let relaxed = Ordering::Relaxed;
        let should_log = now_ms >= until_ms
            && self.next_log_at_ms.compare_exchange(until_ms, next_ms, relaxed, relaxed).is_ok();
        should_log.then(|| {
            self.is_reported.store(true, Ordering::Relaxed);
            self.rejected.swap(0, Ordering::Relaxed)
        })
    }

    /// Records a successful append, and returns true if it ends a logged shortage. Usually costs
    /// one load of a rarely written cache line.
    pub fn appended(&self) -> bool {
        self.is_reported.load(Ordering::Relaxed) && self.is_reported.swap(false, Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_full_disk_is_logged_at_once_then_every_ten_seconds_and_on_recovery() {
        let state = DiskFullState::default();
        assert!(!state.appended(), "no append had failed");
        assert_eq!(state.rejected(SECOND), Some(1));
        assert_eq!(state.rejected(2 * SECOND), None);
        assert_eq!(state.rejected(10 * SECOND), None);
        assert_eq!(state.rejected(11 * SECOND), Some(3));
        assert!(state.appended());
        assert!(!state.appended(), "the recovery is logged once");
    }

    #[test]
    fn small_appends_between_large_ones_that_do_not_fit_do_not_flood_the_log() {
        let state = DiskFullState::default();
        let logged =
            (0..50).filter(|n| state.rejected(*n * SECOND / 10).is_some() | state.appended());
        assert_eq!(logged.count(), 1);
    }
}
