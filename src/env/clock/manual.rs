//! A clock for tests that moves only when it is advanced.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use highwater_types::Timestamp;

use super::timeline::{ManualTimer, Timeline};
use super::{Clock, Sleep, StepFilter};

/// Nothing wakes a blocked thread when the clock is advanced, so it reads the clock this often.
const BLOCKING_STEP: Duration = Duration::from_millis(4);

/// A clock that moves only when it is advanced.
#[derive(Debug)]
pub struct ManualClock {
    wall_ms: AtomicI64,
    timeline: Arc<Timeline>,
    drives_timers: bool,
    step_filter: StepFilter,
}

impl ManualClock {
    /// Creates a clock at `wall`, with the monotonic clock at zero. Its timers run on real time.
    pub fn new(wall: Timestamp) -> Self {
        Self {
            wall_ms: AtomicI64::new(wall.get()),
            timeline: Arc::default(),
            drives_timers: false,
            step_filter: StepFilter::default(),
        }
    }

    /// Like [`new`](Self::new), but timers fire only when [`advance_ms`](Self::advance_ms) reaches
    /// their deadline.
    pub fn with_timers(wall: Timestamp) -> Self {
        Self { drives_timers: true, ..Self::new(wall) }
    }

    /// Steps the wall clock forward or backward. The monotonic clock and timers are not affected.
    pub fn step_wall_ms(&self, step_ms: i64) {
        self.wall_ms.fetch_add(step_ms, Ordering::SeqCst);
    }

    /// Moves both clocks forward by `step_ms` milliseconds and fires the timers that are due.
    pub fn advance_ms(&self, step_ms: i64) {
        self.wall_ms.fetch_add(step_ms, Ordering::SeqCst);
        self.timeline.advance_ms(step_ms);
    }

    /// Returns the time remaining on each pending timer, shortest first.
    ///
    /// Always empty unless the clock was created by [`with_timers`](Self::with_timers).
    pub fn pending_timers(&self) -> Vec<Duration> {
        self.timeline.pending_timers()
    }

    /// Waits until a timer with exactly `remaining` time left is pending.
    ///
    /// A test calls this before advancing the clock, so that the code under test cannot start its
    /// timer after the advance.
    ///
    /// # Panics
    ///
    /// Panics unless the clock was created by [`with_timers`](Self::with_timers).
    pub async fn wait_for_timer(&self, remaining: Duration) {
        assert!(self.drives_timers, "wait_for_timer requires ManualClock::with_timers");
        self.timeline.wait_for_timer(remaining).await;
    }
}

impl Clock for ManualClock {
    fn wall(&self) -> Timestamp {
        Timestamp::new(self.wall_ms.load(Ordering::SeqCst))
    }

    fn monotonic(&self) -> Duration {
        self.timeline.now()
    }

    fn step_filter(&self) -> &StepFilter {
        &self.step_filter
    }

    fn sleep(&self, duration: Duration) -> Sleep {
        if !self.drives_timers {
            return Sleep::system(duration);
        }
        Sleep::manual(ManualTimer::start(Arc::clone(&self.timeline), duration))
    }

    fn blocking_step(&self, remaining: Duration) -> Duration {
        remaining.min(BLOCKING_STEP)
    }
}
