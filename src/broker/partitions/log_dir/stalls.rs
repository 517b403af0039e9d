//! Distinguishes a disk that blocks writers from a machine that is short of CPU.
//!
//! Both make appends slow, but only the first is a reason to move appends off the async threads:
//! that costs two thread switches per request, which would hurt a busy machine most. The first slow
//! append therefore only starts a period of suspicion. During that period, each produce request
//! counts its thread's voluntary context switches. A preempted thread has none, while a thread that
//! blocked on the disk has some. There is one detector per broker, shared by all threads.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::millis;

/// Appends of one request that take longer than this count as slow.
const SLOW_APPEND: Duration = Duration::from_millis(5);

/// How long a suspicion lasts. It exceeds the time for which a directory counts as stalled, so that
/// the first request back on an async thread is measured.
const SUSPICION_PERIOD: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub struct StallDetector {
    suspected_until_ms: AtomicU64,
}

/// Measures a stretch of work on one thread, to detect whether it blocked on I/O.
#[derive(Debug)]
pub struct BlockingProbe {
    started_at: Duration,
    /// The thread's voluntary context switches at the start, if they were sampled.
    switches: Option<u64>,
}

impl BlockingProbe {
    /// Starts measuring at the monotonic time `now`.
    pub fn start(now: Duration, switches: Option<u64>) -> Self {
        Self { started_at: now, switches }
    }

    pub fn elapsed(&self, now: Duration) -> Duration {
        now.saturating_sub(self.started_at)
    }

    /// Returns true if the thread has blocked since the start. If the context switches were not
    /// sampled then, this returns false without calling `switches`.
    pub fn has_blocked(&self, switches: impl FnOnce() -> u64) -> bool {
        self.switches.is_some_and(|before| switches() > before)
    }
}

impl StallDetector {
    /// Starts measuring the appends of a request at the monotonic time `now`. `switches` is a
    /// system call, so it is called only while a stall is suspected.
    pub fn begin(&self, now: Duration, switches: impl FnOnce() -> u64) -> BlockingProbe {
        let suspected = millis(now) < self.suspected_until_ms.load(Ordering::Relaxed);
        BlockingProbe::start(now, suspected.then(switches))
    }

    /// Ends the measurement, on the same thread. Returns true if the appends blocked on the disk.
    pub fn end(
        &self,
        probe: &BlockingProbe,
        now: Duration,
        switches: impl FnOnce() -> u64,
    ) -> bool {
        if probe.elapsed(now) <= SLOW_APPEND {
            return false;
        }
        self.suspected_until_ms.fetch_max(millis(now + SUSPICION_PERIOD), Ordering::Relaxed);
        probe.has_blocked(switches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Simulates appends with the given start, duration, and context switch counts before and
    /// after.
    fn appends(
        stalls: &StallDetector,
        started_at: Duration,
        duration: Duration,
        switches: (u64, u64),
    ) -> bool {
        let probe = stalls.begin(started_at, || switches.0);
        stalls.end(&probe, started_at + duration, || switches.1)
    }

    #[test]
    fn a_slow_append_starts_sampling_and_the_next_one_confirms_the_stall() {
        let stalls = StallDetector::default();
        assert!(!appends(&stalls, MS, 6 * MS, (1, 2)), "context switches are not sampled yet");
        assert!(appends(&stalls, 100 * MS, 6 * MS, (2, 3)));
        assert!(
            appends(&stalls, 550 * MS, 6 * MS, (3, 4)),
            "the second append extended the suspicion"
        );
    }

    #[test]
    fn a_preempted_thread_is_not_a_stall() {
        let stalls = StallDetector::default();
        for round in 1..5 {
            assert!(!appends(&stalls, 50 * round * MS, 20 * MS, (7, 7)));
        }
    }

    #[test]
    fn context_switches_are_sampled_only_while_a_stall_is_suspected() {
        let never = || unreachable!("nothing is suspected");
        let stalls = StallDetector::default();
        let probe = stalls.begin(MS, never);
        assert!(!stalls.end(&probe, 2 * MS, never));
        appends(&stalls, 2 * MS, 6 * MS, (0, 0));
        let probe = stalls.begin(600 * MS, never);
        assert!(!stalls.end(&probe, 601 * MS, never));
    }
}
