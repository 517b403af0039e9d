//! Reports the recovery progress of one log: two gauges, and periodic log messages for large scans.

use std::path::Path;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use highwater_env::Clock;
use highwater_log::RecoveryProgress;
use highwater_observe::{Metrics, info};

/// Smaller scans finish quickly and log no progress.
const LOGGED_SCAN_BYTES_MIN: u64 = 1 << 30;
/// The number of progress messages per log.
const REPORTS: u64 = 10;

/// The progress of one log's recovery. On drop, any unscanned remainder is subtracted from the
/// gauges.
#[derive(Debug)]
pub(crate) struct LogRecovery<'r> {
    metrics: &'r Metrics,
    clock: &'r dyn Clock,
    directory: &'r Path,
    started_at: Duration,
    segments_left: AtomicI64,
    bytes: AtomicU64,
    scanned: AtomicU64,
}

impl<'r> LogRecovery<'r> {
    /// Creates a reporter for the log in `directory`, with no work announced yet.
    pub fn new(metrics: &'r Metrics, clock: &'r dyn Clock, directory: &'r Path) -> Self {
        Self {
            metrics,
            clock,
            directory,
            started_at: clock.monotonic(),
            segments_left: AtomicI64::new(0),
            bytes: AtomicU64::new(0),
            scanned: AtomicU64::new(0),
        }
    }

    fn log_progress(&self, scanned: u64, total: u64) {
        let seconds = self.clock.monotonic().saturating_sub(self.started_at).as_secs_f64();
        let percent = scanned * 100 / total;
        let segments_left = self.segments_left.load(Ordering::Relaxed);
        info!(
            directory = %self.directory.display(), percent, scanned_bytes = scanned, total_bytes = total, segments_left, seconds,
            "log recovery in progress"
        );
    }
}

impl RecoveryProgress for LogRecovery<'_> {
    fn begins(&self, segments: usize, bytes: u64) {
        let segments = i64::try_from(segments).unwrap_or(i64::MAX);
        self.segments_left.store(segments, Ordering::Relaxed);
        self.bytes.store(bytes, Ordering::Relaxed);
        self.metrics.recovery_segments_left.add(segments);
        self.metrics.recovery_bytes_left.add(signed(bytes));
    }

    fn scanned(&self, bytes: u64) {
        let total = self.bytes.load(Ordering::Relaxed);
        let before = self.scanned.load(Ordering::Relaxed);
        // Corruption found during the scan can make it exceed the announced size.
        let scanned = (before + bytes).min(total);
        self.scanned.store(scanned, Ordering::Relaxed);
        self.metrics.recovery_bytes_left.add(-signed(scanned - before));
        let reports = |scanned: u64| scanned / (total / REPORTS).max(1);
        if total >= LOGGED_SCAN_BYTES_MIN && reports(scanned) > reports(before) {
            self.log_progress(scanned, total);
        }
    }

    fn segment_done(&self) {
        if self.segments_left.load(Ordering::Relaxed) > 0 {
            self.segments_left.fetch_sub(1, Ordering::Relaxed);
            self.metrics.recovery_segments_left.decrement();
        }
    }
}

impl Drop for LogRecovery<'_> {
    fn drop(&mut self) {
        let bytes = self.bytes.get_mut();
        let scanned = self.scanned.get_mut();
        self.metrics.recovery_bytes_left.add(signed(*scanned) - signed(*bytes));
        self.metrics.recovery_segments_left.add(-*self.segments_left.get_mut());
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use highwater_env::ManualClock;
    use highwater_types::Timestamp;

    use super::*;

    #[test]
    fn the_gauges_decrease_during_the_scan_and_are_cleared_on_drop() {
        let metrics = Metrics::default();
        let clock = ManualClock::new(Timestamp::new(0));
        let left = || (metrics.recovery_segments_left.get(), metrics.recovery_bytes_left.get());
        let first = LogRecovery::new(&metrics, &clock, Path::new("t-0"));
        let second = LogRecovery::new(&metrics, &clock, Path::new("t-1"));
        first.begins(2, 300);
        second.begins(1, 50);
        assert_eq!(left(), (3, 350));
        first.scanned(200);
        first.segment_done();
        assert_eq!(left(), (2, 150));
        drop(first);
        assert_eq!(left(), (1, 50), "the first log was truncated in its second segment");
        second.scanned(80);
        second.segment_done();
        assert_eq!(left(), (0, 0));
        drop(second);
        assert_eq!(left(), (0, 0));
        let unannounced = LogRecovery::new(&metrics, &clock, Path::new("t-2"));
        unannounced.scanned(70);
        unannounced.segment_done();
        assert_eq!(left(), (0, 0));
    }
}
