//! Throttles a cleaning round (`log.cleaner.io.max.bytes.per.second`), stops it when necessary, and
//! reports its progress.
//!
//! An fsync issues three or four sequential disk requests, each of which may queue after one of the
//! cleaner's. So after a slice of work that blocked on the disk, the cleaner lets the sync in
//! flight finish before it continues.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::CleaningQueue;
use crate::broker::log_dir::stalls::BlockingProbe;
use crate::broker::partition::Partition;
use crate::broker::sync::SyncThreads;
use crate::env::{Clock, voluntary_switches, yield_now};
use crate::log::compaction::{Cancelled, Throttler};
use crate::observe::Gauge;

/// The size of a work slice: the bytes between checks of the clock and the stop conditions. A slice
/// takes some tens of microseconds.
const STEP_BYTES: u64 = 64 << 10;

/// Elapsed time up to this limit counts towards the next delay, which covers the work itself and
/// sleeps that overshoot. Without it the cleaner runs a third below its configured rate.
const CREDIT: Duration = Duration::from_millis(5);

/// A slice waits for a sync for at most this multiple of its own duration, so that the cleaner
/// keeps a quarter of the time under continuous syncs.
const PATIENCE: u32 = 3;

/// A rate limiter shared by all cleaner threads.
#[derive(Debug)]
pub(super) struct Throttle {
    clock: Arc<dyn Clock>,
    /// The time at which the bytes charged so far are within the rate.
    paid_to: Mutex<Duration>,
}

impl Throttle {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, paid_to: Mutex::default() }
    }

    /// Charges `bytes`, and returns how long to wait to stay within the rate.
    fn charge(&self, bytes: u64, bytes_per_second: f64) -> Duration {
        let cost = bytes as f64 / bytes_per_second;
        // An invalid rate gives NaN or a negative cost, and disables throttling.
        let cost = Duration::try_from_secs_f64(cost).unwrap_or(Duration::ZERO);
        let now = self.clock.monotonic();
        let mut paid_to = self.paid_to.lock();
        *paid_to = paid_to.max(now.saturating_sub(CREDIT)).saturating_add(cost);
        paid_to.saturating_sub(now)
    }
}

/// Throttles one cleaning round.
#[derive(Debug)]
pub(super) struct RoundPace<'p> {
    pub(super) queue: &'p CleaningQueue,
    pub(super) partition: &'p Partition,
    pub(super) sync_threads: &'p SyncThreads,
    pub(super) throttle: &'p Throttle,
    pub(super) bytes_per_second: f64,
    /// Never contended. The lock exists only because the trait takes `&self`.
    pub(super) slice: Mutex<WorkSlice>,
    pub(super) left: BytesLeft<'p>,
}

/// The work that this thread has done since the last check.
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

    /// Returns how long to wait for a sync in flight, or `None` if the slice was served from the
    /// page cache and so delayed no sync.
    fn patience(&self, now: Duration, switches: u64) -> Option<Duration> {
        self.probe.has_blocked(|| switches).then(|| self.probe.elapsed(now) * PATIENCE)
    }
}

/// A round's contribution to the gauge of bytes left to read, withdrawn on drop.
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
        // Only one thread works on a round, so the value cannot change between the load and the
        // store.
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
    fn look(&self, moved: u64) -> Result<(), Cancelled> {
        let gone = self.partition.is_retired() || self.partition.directory().is_offline();
        let wait = self.throttle.charge(moved, self.bytes_per_second);
        let closing =
            if wait.is_zero() { self.queue.is_closing() } else { self.queue.wait_closing(wait) };
        if gone || closing { Err(Cancelled) } else { Ok(()) }
    }
}

impl Throttler for RoundPace<'_> {
    fn go_on(&self, bytes: u64) -> Result<(), Cancelled> {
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
        yield_now();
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
        assert_eq!(
            throttle.charge(500, 1000.0),
            Duration::from_secs(1),
            "charges of two threads add up"
        );
        clock.advance_ms(400);
        assert_eq!(throttle.charge(0, 1000.0), Duration::from_millis(600));
        clock.advance_ms(5000);
        assert_eq!(
            throttle.charge(100, 1000.0),
            Duration::from_millis(100) - CREDIT,
            "idle time earns only limited credit"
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
        assert_eq!(gauge.get(), 30, "a round's share never becomes negative");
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
