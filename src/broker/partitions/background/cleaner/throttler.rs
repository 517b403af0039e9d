//! Throttles a cleaning round (`log.cleaner.io.max.bytes.per.second`), stops it when necessary, and
//! reports its progress.
//!
//! An fsync issues three or four sequential disk requests, each of which may queue after one of the
//! cleaner's. So after a slice of work that blocked on the disk, the cleaner lets the sync in
//! flight finish before it continues.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use highwater_env::{Clock, voluntary_switches, yield_now};
use highwater_log::compaction::{Cancelled, CleanError, Throttler};
use highwater_observe::Gauge;
use parking_lot::Mutex;

use super::CleaningQueue;
use crate::log_dir::LogDir;
use crate::log_dir::stalls::BlockingProbe;
use crate::partition::Partition;
use crate::registry::PartitionRegistry;
use crate::sync::SyncThreads;

/// The size of a work slice: the bytes between checks of the clock and the stop conditions. A slice
/// takes some tens of microseconds.
const SLICE_BYTES: u64 = 64 << 10;

/// Elapsed time up to this limit counts towards the next delay, which covers the work itself and
/// sleeps that overshoot. Without it the cleaner runs a third below its configured rate.
const CREDIT_MAX: Duration = Duration::from_millis(5);

/// A slice waits for a sync for at most this multiple of its own duration, so that the cleaner
/// keeps a quarter of the time under continuous syncs.
const SYNC_WAIT_FACTOR: u32 = 3;

/// A longer delay is divided, because it holds the cleaning lock: a deletion or a config change
/// takes effect after at most this long.
const PAUSE_MAX: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct RateLimiter {
    clock: Arc<dyn Clock>,
    debt: Mutex<Debt>,
}

#[derive(Debug, Default)]
struct Debt {
    bytes_per_second: f64,
    /// The time at which the bytes charged so far are within that rate.
    next_free_at: Duration,
}

impl RateLimiter {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, debt: Mutex::default() }
    }

    /// Charges `bytes`, and returns how long to wait to stay within the rate. A new rate cancels
    /// the earlier charges.
    fn charge(&self, bytes: u64, bytes_per_second: f64) -> Duration {
        let cost = bytes as f64 / bytes_per_second;
        // An invalid rate gives NaN or a negative cost, and disables throttling.
        let cost = Duration::try_from_secs_f64(cost).unwrap_or(Duration::ZERO);
        let now = self.clock.monotonic();
        let mut debt = self.debt.lock();
        if debt.bytes_per_second.total_cmp(&bytes_per_second).is_ne() {
            *debt = Debt { bytes_per_second, next_free_at: Duration::ZERO };
        }
        let start = debt.next_free_at.max(now.saturating_sub(CREDIT_MAX));
        debt.next_free_at = start.saturating_add(cost);
        debt.next_free_at.saturating_sub(now)
    }
}

#[derive(Debug)]
pub(super) struct RoundThrottler<'p> {
    pub(super) queue: &'p CleaningQueue,
    pub(super) partition: &'p Partition,
    pub(super) sync_threads: &'p SyncThreads,
    pub(super) rate_limiter: &'p RateLimiter,
    /// Has the current rate.
    pub(super) registry: &'p PartitionRegistry,
    /// Never contended. The lock exists only because the trait takes `&self`.
    pub(super) slice: Mutex<WorkSlice>,
    pub(super) left: BytesLeft<'p>,
    pub(super) space: SpaceLimit,
}

/// Stops a round before its output takes the space that commits need.
#[derive(Debug)]
pub(super) struct SpaceLimit {
    usable_bytes_min: u64,
    is_reached: AtomicBool,
}

impl SpaceLimit {
    /// Compaction frees space, so it may use most of the floor, and half of whatever is left.
    pub(super) fn of(directory: &Arc<LogDir>) -> Self {
        let report = directory.check_space();
        let usable_bytes_min =
            report.map_or(0, |report| (report.floor_bytes / 4).min(report.space.usable_bytes / 2));
        Self { usable_bytes_min, is_reached: AtomicBool::new(false) }
    }

    fn check(&self, directory: &Arc<LogDir>) -> Result<(), Cancelled> {
        let report = directory.check_space();
        if report.is_some_and(|report| report.space.usable_bytes < self.usable_bytes_min) {
            self.is_reached.store(true, Ordering::Relaxed);
            return Err(Cancelled);
        }
        Ok(())
    }
}

/// The work that this thread has done since the last check.
#[derive(Debug)]
pub(super) struct WorkSlice {
    io_bytes: u64,
    probe: BlockingProbe,
}

impl WorkSlice {
    pub(super) fn begin(clock: &dyn Clock) -> Self {
        let probe = BlockingProbe::start(clock.monotonic(), Some(voluntary_switches()));
        Self { io_bytes: 0, probe }
    }

    /// Returns how long to wait for a sync in flight, or `None` if the slice was served from the
    /// page cache and so delayed no sync.
    fn sync_wait_max(&self, now: Duration, switches: u64) -> Option<Duration> {
        self.probe.has_blocked(|| switches).then(|| self.probe.elapsed(now) * SYNC_WAIT_FACTOR)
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

/// True if a round must remove no more records. As in Kafka, switching compaction off aborts it.
pub(super) fn is_round_cancelled(partition: &Partition) -> bool {
    partition.is_retired() || !partition.topic().policy().settings.cleanup_policy.compact
}

impl RoundThrottler<'_> {
    /// A round that has been stopped for lack of space is retried.
    pub(super) fn cause_of(&self, error: CleanError) -> CleanError {
        if self.space.is_reached.load(Ordering::Relaxed) { CleanError::NoRoom } else { error }
    }

    fn wait_for_rate(&self, io_bytes: u64) -> Result<(), Cancelled> {
        let rate = self.bytes_per_second();
        let mut delay = self.rate_limiter.charge(io_bytes, rate);
        while !self.must_stop() {
            if delay.is_zero() || self.bytes_per_second().total_cmp(&rate).is_ne() {
                return Ok(());
            }
            let pause = delay.min(PAUSE_MAX);
            self.queue.wait_unless_closing(pause);
            delay -= pause;
        }
        Err(Cancelled)
    }

    fn bytes_per_second(&self) -> f64 {
        self.registry.cleaner_settings().io_max_bytes_per_second
    }

    fn must_stop(&self) -> bool {
        is_round_cancelled(self.partition)
            || self.partition.directory().is_offline()
            || self.queue.is_closing()
    }
}

impl Throttler for RoundThrottler<'_> {
    fn go_on(&self, bytes: u64) -> Result<(), Cancelled> {
        let mut slice = self.slice.lock();
        slice.io_bytes += bytes;
        if slice.io_bytes < SLICE_BYTES {
            return Ok(());
        }
        self.space.check(&self.partition.directory())?;
        let clock = self.rate_limiter.clock.as_ref();
        if let Some(timeout) = slice.sync_wait_max(clock.monotonic(), voluntary_switches()) {
            let directory = self.partition.directory().id();
            self.sync_threads.of(directory).wait_for_group_in_flight(timeout);
        }
        yield_now();
        let result = self.wait_for_rate(slice.io_bytes);
        *slice = WorkSlice::begin(clock);
        result
    }

    fn has_read(&self, bytes: u64) {
        self.left.read(bytes);
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::ManualClock;
    use highwater_types::Timestamp;

    use super::*;

    #[test]
    fn the_delay_is_proportional_to_the_bytes_charged() {
        let clock = Arc::new(ManualClock::new(Timestamp::new(0)));
        let rate_limiter = RateLimiter::new(clock.clone());
        assert_eq!(rate_limiter.charge(500, 1000.0), Duration::from_millis(500));
        assert_eq!(
            rate_limiter.charge(500, 1000.0),
            Duration::from_secs(1),
            "charges of two threads add up"
        );
        clock.advance_ms(400);
        assert_eq!(rate_limiter.charge(0, 1000.0), Duration::from_millis(600));
        clock.advance_ms(5000);
        assert_eq!(
            rate_limiter.charge(100, 1000.0),
            Duration::from_millis(100) - CREDIT_MAX,
            "idle time earns only limited credit"
        );
    }

    #[test]
    fn a_new_rate_cancels_the_debt_of_the_old_one() {
        let rate_limiter = RateLimiter::new(Arc::new(ManualClock::new(Timestamp::new(0))));
        assert_eq!(rate_limiter.charge(500, 1.0), Duration::from_secs(500));
        assert_eq!(rate_limiter.charge(500, 1000.0), Duration::from_millis(500));
        assert_eq!(rate_limiter.charge(500, 10.0), Duration::from_secs(50));
    }

    #[test]
    fn time_spent_working_does_not_lower_the_rate() {
        let clock = Arc::new(ManualClock::new(Timestamp::new(0)));
        let rate_limiter = RateLimiter::new(clock.clone());
        for _ in 0..250 {
            clock.advance_ms(2);
            clock.advance_ms(rate_limiter.charge(4, 1000.0).as_millis().try_into().expect("short"));
        }
        assert_eq!(clock.monotonic(), Duration::from_secs(1));
    }

    #[test]
    fn the_bytes_left_gauge_decreases_and_is_cleared_on_drop() {
        let gauge = Gauge::default();
        let first = BytesLeft::new(&gauge, 100);
        let second = BytesLeft::new(&gauge, 50);
        first.read(70);
        assert_eq!(gauge.get(), 80);
        second.read(60);
        assert_eq!(gauge.get(), 30, "a round's share never becomes negative");
        drop((first, second));
        assert_eq!(gauge.get(), 0);
    }

    #[test]
    fn only_a_slice_that_blocked_waits_for_syncs_and_keeps_a_quarter_of_the_time() {
        let ms = Duration::from_millis;
        let slice =
            WorkSlice { io_bytes: SLICE_BYTES, probe: BlockingProbe::start(ms(10), Some(7)) };
        assert_eq!(slice.sync_wait_max(ms(12), 7), None);
        assert_eq!(slice.sync_wait_max(ms(12), 8), Some(ms(6)));
    }

    #[test]
    fn an_unlimited_or_invalid_rate_causes_no_delay() {
        let rate_limiter = RateLimiter::new(Arc::new(ManualClock::new(Timestamp::new(0))));
        for rate in [f64::MAX, f64::INFINITY, f64::NAN, -1.0] {
            assert_eq!(rate_limiter.charge(1 << 20, rate), Duration::ZERO, "{rate}");
        }
    }
}
