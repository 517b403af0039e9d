//! How fast a round goes (`log.cleaner.io.max.bytes.per.second`), whether it goes on, and how far it is.
//!
//! A sync is three or four requests to the disk, one after the other, and each may stand behind one of the cleaner's. So a step that
//! has waited for the disk lets the sync in flight end before the next one begins.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::CleaningQueue;
use crate::broker::log_dir::stalls::BlockingProbe;
use crate::broker::partition::Partition;
use crate::broker::sync::SyncThreads;
use crate::env::{Clock, give_way, voluntary_switches};
use crate::log::compaction::{Pace, Stop};
use crate::observe::Gauge;

/// Bytes between two looks at clock and state: some tens of microseconds of work.
const STEP_BYTES: u64 = 64 << 10;

/// Time that has passed counts up to this much: the work itself, and waits that took longer than asked. Without it the cleaner stays
/// a third below its rate.
const CREDIT: Duration = Duration::from_millis(5);

/// A step waits for a sync at most so many times as long as it took: beside endless syncs the cleaner keeps a quarter of the time.
const PATIENCE: u32 = 3;

/// A rate that all threads share.
#[derive(Debug)]
pub(super) struct Throttle {
    clock: Arc<dyn Clock>,
    /// When the bytes so far may have been moved.
    paid_to: Mutex<Duration>,
}

impl Throttle {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, paid_to: Mutex::default() }
    }

    /// How long to wait after `bytes` at this rate.
    fn charge(&self, bytes: u64, bytes_per_second: f64) -> Duration {
        let cost = bytes as f64 / bytes_per_second;
        // Not a number or below zero for a rate that makes no sense: then there is none.
        let cost = Duration::try_from_secs_f64(cost).unwrap_or(Duration::ZERO);
        let now = self.clock.monotonic();
        let mut paid_to = self.paid_to.lock();
        *paid_to = paid_to.max(now.saturating_sub(CREDIT)).saturating_add(cost);
        paid_to.saturating_sub(now)
    }
}

/// The pace of one round.
#[derive(Debug)]
pub(super) struct RoundPace<'p> {
    pub(super) queue: &'p CleaningQueue,
    pub(super) partition: &'p Partition,
    pub(super) sync_threads: &'p SyncThreads,
    pub(super) throttle: &'p Throttle,
    pub(super) bytes_per_second: f64,
    /// Nobody else takes this lock; it is here because a pace is shared.
    pub(super) slice: Mutex<WorkSlice>,
    pub(super) left: BytesLeft<'p>,
}

/// The work of this thread since the last look.
#[derive(Debug)]
pub(super) struct WorkSlice {
    moved_bytes: u64,
    probe: BlockingProbe,
}

impl WorkSlice {
    pub(super) fn begin(clock: &dyn Clock) -> Self {
        let probe = BlockingProbe::start(clock.monotonic(), Some(voluntary_switches()));
        Self { moved_bytes: 0, probe }
    }

    /// How long it may wait for a sync; `None` if the page cache has served it, and it was in nobody's way.
    fn patience(&self, now: Duration, switches: u64) -> Option<Duration> {
        self.probe.has_blocked(|| switches).then(|| self.probe.elapsed(now) * PATIENCE)
    }
}

/// What a round still has to read, as part of a gauge; nothing once it is over.
#[derive(Debug)]
pub(super) struct BytesLeft<'m> {
    gauge: &'m Gauge,
    bytes: AtomicU64,
}

impl<'m> BytesLeft<'m> {
    pub(super) fn new(gauge: &'m Gauge, bytes: u64) -> Self {
        gauge.add(signed(bytes));
        Self { gauge, bytes: AtomicU64::new(bytes) }
    }

    fn read(&self, bytes: u64) {
        // One thread works on a round, so nothing changes in between.
        let left = self.bytes.load(Ordering::Relaxed);
        let bytes = bytes.min(left);
        self.bytes.store(left - bytes, Ordering::Relaxed);
        self.gauge.add(-signed(bytes));
    }
}

impl Drop for BytesLeft<'_> {
    fn drop(&mut self) {
        self.gauge.add(-signed(*self.bytes.get_mut()));
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

impl RoundPace<'_> {
    fn look(&self, moved: u64) -> Result<(), Stop> {
        let gone = self.partition.is_retired() || self.partition.directory().is_offline();
        let wait = self.throttle.charge(moved, self.bytes_per_second);
        let closing =
            if wait.is_zero() { self.queue.is_closing() } else { self.queue.wait_closing(wait) };
        if gone || closing { Err(Stop) } else { Ok(()) }
    }
}

impl Pace for RoundPace<'_> {
    fn go_on(&self, bytes: u64) -> Result<(), Stop> {
        let mut slice = self.slice.lock();
        slice.moved_bytes += bytes;
        if slice.moved_bytes < STEP_BYTES {
            return Ok(());
        }
        let clock = self.throttle.clock.as_ref();
        if let Some(patience) = slice.patience(clock.monotonic(), voluntary_switches()) {
            let directory = self.partition.directory().id();
            self.sync_threads.of(directory).wait_for_sync_in_flight(patience);
        }
        give_way();
        let goes_on = self.look(slice.moved_bytes);
        *slice = WorkSlice::begin(clock);
        goes_on
    }

    fn has_read(&self, bytes: u64) {
        self.left.read(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::ManualClock;
    use crate::types::Timestamp;

    #[test]
    fn bytes_take_the_time_that_the_rate_gives_them() {
        let clock = Arc::new(ManualClock::new(Timestamp::new(0)));
        let throttle = Throttle::new(clock.clone());
        assert_eq!(throttle.charge(500, 1000.0), Duration::from_millis(500));
        assert_eq!(throttle.charge(500, 1000.0), Duration::from_secs(1), "by two threads");
        clock.advance_ms(400);
        assert_eq!(throttle.charge(0, 1000.0), Duration::from_millis(600));
        clock.advance_ms(5000);
        assert_eq!(
            throttle.charge(100, 1000.0),
            Duration::from_millis(100) - CREDIT,
            "idle time is hardly any credit"
        );
    }

    #[test]
    fn the_time_of_the_work_itself_does_not_lower_the_rate() {
        let clock = Arc::new(ManualClock::new(Timestamp::new(0)));
        let throttle = Throttle::new(clock.clone());
        for _ in 0..250 {
            clock.advance_ms(2);
            clock.advance_ms(throttle.charge(4, 1000.0).as_millis().try_into().expect("short"));
        }
        assert_eq!(clock.monotonic(), Duration::from_secs(1));
    }

    #[test]
    fn what_is_left_of_a_round_falls_and_goes_with_it() {
        let gauge = Gauge::default();
        let (first, second) = (BytesLeft::new(&gauge, 100), BytesLeft::new(&gauge, 50));
        first.read(70);
        assert_eq!(gauge.get(), 80);
        second.read(60);
        assert_eq!(gauge.get(), 30, "never less than nothing");
        drop((first, second));
        assert_eq!(gauge.get(), 0);
    }

    #[test]
    fn only_a_step_that_needed_the_disk_waits_for_syncs_and_keeps_a_quarter_of_the_time() {
        let ms = Duration::from_millis;
        let slice =
            WorkSlice { moved_bytes: STEP_BYTES, probe: BlockingProbe::start(ms(10), Some(7)) };
        assert_eq!(slice.patience(ms(12), 7), None);
        assert_eq!(slice.patience(ms(12), 8), Some(ms(6)));
    }

    #[test]
    fn without_a_rate_there_is_no_wait() {
        let throttle = Throttle::new(Arc::new(ManualClock::new(Timestamp::new(0))));
        for rate in [f64::MAX, f64::INFINITY, f64::NAN, -1.0] {
            assert_eq!(throttle.charge(1 << 20, rate), Duration::ZERO, "{rate}");
        }
    }
}
