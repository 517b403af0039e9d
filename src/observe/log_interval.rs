//! Rate-limits log lines that clients can trigger at will.

use std::sync::atomic::{AtomicU64, Ordering};

/// Allows one line in each interval of `SECONDS`.
#[derive(Debug, Default)]
pub struct LogInterval<const SECONDS: u64> {
    /// When the last line was allowed, plus one; 0 before the first.
    last: AtomicU64,
}

impl<const SECONDS: u64> LogInterval<SECONDS> {
    pub const fn new() -> Self {
        Self { last: AtomicU64::new(0) }
    }

    /// True if a line may be written now. The time may come from any clock, even one that steps
    /// backward.
    pub fn is_due(&self, now_seconds: u64) -> bool {
        let now = now_seconds.saturating_add(1);
        let due = |last: u64| (last == 0 || last.abs_diff(now) >= SECONDS).then_some(now);
        self.last.try_update(Ordering::Relaxed, Ordering::Relaxed, due).is_ok()
    }
}

#[test]
fn one_line_is_allowed_per_interval_even_if_the_clock_steps_back() {
    let interval = LogInterval::<10>::new();
    let due = [0, 0, 9, 10, 19, 500, 491, 490].map(|now| interval.is_due(now));
    assert_eq!(due, [true, false, false, true, false, true, false, true]);
}
