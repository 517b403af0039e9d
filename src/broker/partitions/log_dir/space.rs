//! Keeps a floor of free space on the volume of a log directory.
//!
//! Below the floor, producers and the mirror are refused. The coordinators, the metadata and the
//! checkpoints go on writing, so that consumers commit and an operator can delete records.
//!
//! Appends draw on an allowance, and the volume is measured again when that is used up. While space
//! is short, the job in `background::space` reports it, and only that job ends the shortage.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use highwater_env::DiskSpace;
use highwater_types::TopicName;
use parking_lot::Mutex;

use super::{DirectoryEvent, LogDir, millis};

/// The block size of most file systems.
const BLOCK_BYTES: u64 = 4 << 10;
/// The most that is appended between two measurements.
const ALLOWANCE_BYTES_MAX: u64 = 16 << 20;

/// How much free space a volume has, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpaceLevel {
    #[default]
    Ample,
    /// Near the floor. Operators are warned, and deleted files are removed without a delay.
    Low,
    /// Producers are refused.
    BelowFloor,
}

/// The last measurement of a volume.
#[derive(Clone, Debug)]
pub struct SpaceReport {
    pub space: DiskSpace,
    pub floor_bytes: u64,
    pub level: SpaceLevel,
    /// With their sizes in this directory, the largest first. Empty while space is ample.
    pub largest_topics: Vec<(TopicName, u64)>,
}

impl SpaceReport {
    /// The free space at which refused producers are admitted again.
    pub fn resume_bytes(&self) -> u64 {
        self.floor_bytes + margin_bytes(self.floor_bytes)
    }
}

/// Each level is left only this far above its threshold, so that it does not flap.
fn margin_bytes(floor_bytes: u64) -> u64 {
    floor_bytes / 4
}

/// The free space of one log directory, shared by all threads.
#[derive(Debug)]
pub(super) struct SpaceState {
    /// `highwater.disk.floor.bytes`.
    configured_floor_bytes: u64,
    allowance_bytes: AtomicI64,
    /// A copy of the level, for appends.
    is_below_floor: AtomicBool,
    shortage: Mutex<Shortage>,
}

#[derive(Debug, Default)]
struct Shortage {
    level: SpaceLevel,
    largest_topics: Vec<(TopicName, u64)>,
}

impl SpaceState {
    pub(super) fn new(configured_floor_bytes: u64) -> Self {
        Self {
            configured_floor_bytes,
            allowance_bytes: AtomicI64::new(0),
            is_below_floor: AtomicBool::new(false),
            shortage: Mutex::default(),
        }
    }

    fn level_of(&self, space: DiskSpace, previous: SpaceLevel) -> SpaceLevel {
        let floor = space.floor_bytes(self.configured_floor_bytes);
        let low = space.low_bytes(self.configured_floor_bytes);
        for (level, threshold) in [(SpaceLevel::BelowFloor, floor), (SpaceLevel::Low, low)] {
            let margin = if previous >= level { margin_bytes(floor) } else { 0 };
            if space.usable_bytes < threshold + margin {
                return level;
            }
        }
        SpaceLevel::Ample
    }
}

impl LogDir {
    /// Admits `bytes` of users' records to a log that has had `appended_bytes`. Most small batches
    /// start no new block, and so write to no shared cache line.
    #[inline]
    pub fn admit(self: &Arc<Self>, appended_bytes: u64, bytes: usize) -> io::Result<()> {
        let end = (appended_bytes + bytes as u64).next_multiple_of(BLOCK_BYTES);
        let charge = (end - appended_bytes.next_multiple_of(BLOCK_BYTES)).cast_signed();
        let is_covered = charge == 0
            || self.space.allowance_bytes.fetch_sub(charge, Ordering::Relaxed) >= charge;
        if is_covered && !self.is_below_floor() {
            return Ok(());
        }
        self.check_space();
        if self.is_below_floor() {
            let cause = "the free space is below highwater.disk.floor.bytes; see /readyz";
            return Err(io::Error::new(io::ErrorKind::StorageFull, cause));
        }
        Ok(())
    }

    pub(crate) fn is_below_floor(&self) -> bool {
        self.space.is_below_floor.load(Ordering::Relaxed)
    }

    pub fn is_short_of_space(&self) -> bool {
        self.space.shortage.lock().level > SpaceLevel::Ample
    }

    /// Measures the volume, and reports a shortage that begins. Returns `None` if that fails, which
    /// the next write then reports.
    #[cold]
    pub fn check_space(self: &Arc<Self>) -> Option<SpaceReport> {
        let mut shortage = self.space.shortage.lock();
        let was_short = shortage.level > SpaceLevel::Ample;
        let best = if was_short { SpaceLevel::Low } else { SpaceLevel::Ample };
        let report = self.measure(&mut shortage, best)?;
        drop(shortage);
        if !was_short && report.level > SpaceLevel::Ample {
            self.listener.on_event(self, DirectoryEvent::SpaceIsShort);
        }
        Some(report)
    }

    /// Measures the volume during a shortage, and may end it.
    pub(crate) fn review_shortage(&self) -> Option<SpaceReport> {
        self.measure(&mut self.space.shortage.lock(), SpaceLevel::Ample)
    }

    pub(crate) fn set_largest_topics(&self, topics: Vec<(TopicName, u64)>) {
        self.space.shortage.lock().largest_topics = topics;
    }

    /// Returns how much can be written without reaching the floor.
    pub fn room_bytes(self: &Arc<Self>) -> Option<u64> {
        let report = self.check_space()?;
        Some(report.space.usable_bytes.saturating_sub(report.floor_bytes))
    }

    /// The level becomes no better than `best`.
    fn measure(&self, shortage: &mut Shortage, best: SpaceLevel) -> Option<SpaceReport> {
        let state = &self.space;
        let space = self.env.files.space(&self.path).ok();
        let floor_bytes = space.map_or(0, |space| space.floor_bytes(state.configured_floor_bytes));
        let allowance = match floor_bytes {
            0 => ALLOWANCE_BYTES_MAX,
            _ => ALLOWANCE_BYTES_MAX.min(floor_bytes / 4),
        };
        state.allowance_bytes.store(allowance.cast_signed(), Ordering::Relaxed);
        let space = space?;
        let level = state.level_of(space, shortage.level).max(best);
        shortage.level = level;
        state.is_below_floor.store(level == SpaceLevel::BelowFloor, Ordering::Relaxed);
        if level == SpaceLevel::Ample {
            shortage.largest_topics.clear();
        }
        let largest_topics = shortage.largest_topics.clone();
        Some(SpaceReport { space, floor_bytes, level, largest_topics })
    }
}

/// The minimum interval between messages, however many appends are rejected.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Rate-limits the messages about appends that fail for lack of disk space or file descriptors: one
/// when they start failing, one periodically while they fail, and one when they succeed again.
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
        let now_ms = millis(now);
        let next_ms = now_ms.saturating_add(millis(LOG_INTERVAL));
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
