//! Rate-limits the log messages about a full disk: one when appends start failing, one periodically
//! while they fail, and one when they succeed again. Each log directory has one instance, shared by
//! all threads.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The minimum interval between messages, however many appends are rejected.
const TOLD_EVERY: Duration = Duration::from_secs(10);

/// Tracks whether appends are failing for lack of disk space or file descriptors.
#[derive(Debug, Default)]
pub struct Room {
    /// A failure has been logged, and no append has succeeded since.
    lacking: AtomicBool,
    /// The monotonic time before which no further failure is logged.
    told_until_ms: AtomicU64,
    /// Appends rejected since the last message.
    refused: AtomicU64,
}

impl Room {
    /// Records an append that was rejected at the monotonic time `now`. If a message is due,
    /// returns the number of appends rejected since the last one.
    pub fn refused(&self, now: Duration) -> Option<u64> {
        self.refused.fetch_add(1, Ordering::Relaxed);
        let until_ms = self.told_until_ms.load(Ordering::Relaxed);
        let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let next_ms = now_ms.saturating_add(TOLD_EVERY.as_millis() as u64);
        let relaxed = Ordering::Relaxed;
        let tell = now_ms >= until_ms
            && self.told_until_ms.compare_exchange(until_ms, next_ms, relaxed, relaxed).is_ok();
        tell.then(|| {
            self.lacking.store(true, Ordering::Relaxed);
            self.refused.swap(0, Ordering::Relaxed)
        })
    }

    /// Records a successful append, and returns true if it ends a logged shortage. Usually costs
    /// one load of a rarely written cache line.
    pub fn appended(&self) -> bool {
        self.lacking.load(Ordering::Relaxed) && self.lacking.swap(false, Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn it_is_told_at_once_then_every_ten_seconds_and_when_it_is_over() {
        let room = Room::default();
        assert!(!room.appended(), "no append had failed");
        assert_eq!(room.refused(SECOND), Some(1));
        assert_eq!(room.refused(2 * SECOND), None);
        assert_eq!(room.refused(10 * SECOND), None);
        assert_eq!(room.refused(11 * SECOND), Some(3));
        assert!(room.appended());
        assert!(!room.appended(), "the recovery is logged once");
    }

    #[test]
    fn small_appends_between_large_ones_that_do_not_fit_do_not_flood_the_log() {
        let room = Room::default();
        let told = (0..50).filter(|n| room.refused(*n * SECOND / 10).is_some() | room.appended());
        assert_eq!(told.count(), 1);
    }
}
