//! A clock for tests that moves only when it is advanced.
//!
//! A timer is registered when it is created, and deregistered when it fires or is dropped. Its
//! deadline is compared with the clock under the lock of the timer table, and `advance_ms` takes
//! that lock after moving the clock, so no wake-up is lost.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use highwater_types::Timestamp;
use tokio::sync::Notify;

use super::{Clock, Sleep, StepFilter};

/// Nothing wakes a blocked thread when the clock is advanced, so it reads the clock this often.
const BLOCKING_STEP: Duration = Duration::from_millis(4);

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

/// The monotonic time and the timers that wait for it.
#[derive(Debug, Default)]
struct Timeline {
    now_ms: AtomicI64,
    /// The standard library's mutex keeps `ManualClock` unwind safe.
    timers: Mutex<Timers>,
    /// Notified when a timer is registered or the clock advances.
    changed: Notify,
}

#[derive(Debug, Default)]
struct Timers {
    /// The waker is `None` until the timer is first polled.
    pending: BTreeMap<TimerKey, Option<Waker>>,
    next_id: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TimerKey {
    deadline: Duration,
    id: u64,
}

impl Timeline {
    fn now(&self) -> Duration {
        Duration::from_millis(self.now_ms.load(Ordering::SeqCst).unsigned_abs())
    }

    fn advance_ms(&self, step_ms: i64) {
        self.now_ms.fetch_add(step_ms, Ordering::SeqCst);
        self.fire_due_timers();
    }

    fn pending_timers(&self) -> Vec<Duration> {
        let timers = self.timers();
        let now = self.now();
        timers.pending.keys().map(|key| key.deadline.saturating_sub(now)).collect()
    }

    async fn wait_for_timer(&self, remaining: Duration) {
        loop {
            let changed = self.changed.notified();
            if self.pending_timers().contains(&remaining) {
                return;
            }
            changed.await;
        }
    }

    fn timers(&self) -> MutexGuard<'_, Timers> {
        self.timers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn register(&self, duration: Duration, waker: Option<Waker>) -> TimerKey {
        let mut timers = self.timers();
        let key = TimerKey { deadline: self.now().saturating_add(duration), id: timers.next_id };
        timers.next_id += 1;
        timers.pending.insert(key, waker);
        drop(timers);
        // A zero duration is due at once.
        self.fire_due_timers();
        key
    }

    fn fire_due_timers(&self) {
        let mut timers = self.timers();
        let now = self.now();
        let due: Vec<_> = timers.pending.extract_if(.., |key, _| key.deadline <= now).collect();
        drop(timers);
        due.into_iter().filter_map(|(_, waker)| waker).for_each(Waker::wake);
        self.changed.notify_waiters();
    }
}

/// A timer of a manual clock. It has fired once its key is no longer in the timer table.
#[derive(Debug)]
pub(super) struct ManualTimer {
    timeline: Arc<Timeline>,
    key: TimerKey,
}

impl ManualTimer {
    fn start(timeline: Arc<Timeline>, duration: Duration) -> Self {
        let key = timeline.register(duration, None);
        Self { timeline, key }
    }

    pub(super) fn poll(&self, context: &Context<'_>) -> Poll<()> {
        match self.timeline.timers().pending.get_mut(&self.key) {
            Some(waker) => {
                *waker = Some(context.waker().clone());
                Poll::Pending
            }
            None => Poll::Ready(()),
        }
    }

    pub(super) fn is_elapsed(&self) -> bool {
        !self.timeline.timers().pending.contains_key(&self.key)
    }

    pub(super) fn reset(&mut self, duration: Duration) {
        let waker = self.deregister();
        self.key = self.timeline.register(duration, waker);
    }

    fn deregister(&self) -> Option<Waker> {
        self.timeline.timers().pending.remove(&self.key).flatten()
    }
}

impl Drop for ManualTimer {
    fn drop(&mut self) {
        self.deregister();
    }
}
