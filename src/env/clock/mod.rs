//! The wall clock for timestamps, the monotonic clock for durations, and timers.

mod backoff;
mod manual;
mod steady;
#[cfg(test)]
mod tests;
mod timer;

use std::fmt::Debug;
use std::pin::Pin;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use highwater_types::Timestamp;

pub use backoff::Backoff;
pub use manual::ManualClock;
pub use steady::{ClockReading, STEP_MS_MIN, SteadyTime, StepFilter};
pub use timer::{Elapsed, Sleep, Timeout};

pub trait Clock: Send + Sync + Debug {
    /// Returns the milliseconds since the Unix epoch. This clock may jump forward or backward.
    fn wall(&self) -> Timestamp;

    /// Returns the time since an arbitrary origin. This clock never goes backward.
    fn monotonic(&self) -> Duration;

    /// Returns the state with which this clock's steps are filtered out.
    fn step_filter(&self) -> &StepFilter;

    /// Returns a future that completes `duration` after this call.
    ///
    /// # Panics
    ///
    /// The default implementation uses Tokio's timer and panics outside a Tokio runtime.
    fn sleep(&self, duration: Duration) -> Sleep {
        Sleep::system(duration)
    }

    /// Returns a future that completes when [`monotonic`](Self::monotonic) reaches `deadline`.
    ///
    /// Schedulers use this, so that they notice when a test makes the clock jump.
    fn sleep_until(&self, deadline: Duration) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(self.sleep(deadline.saturating_sub(self.monotonic())))
    }

    /// For how much real time a thread may block that must wake up when `remaining` has passed.
    fn blocking_step(&self, remaining: Duration) -> Duration {
        remaining
    }

    /// Whether a test has made this clock skip time that has not passed for the clients.
    fn is_ahead_of_clients(&self) -> bool {
        false
    }
}

impl dyn Clock + '_ {
    /// Runs `future` for at most `duration`, measured from this call.
    ///
    /// The future is polled before the deadline is checked, so a future that is ready always
    /// succeeds, even with a zero `duration`.
    pub fn timeout<F: IntoFuture>(&self, duration: Duration, future: F) -> Timeout<F::IntoFuture> {
        Timeout::new(self.sleep(duration), future.into_future())
    }

    /// The same for a thread. Calls `wait`, which blocks for at most the given real time, until it
    /// returns a value or `duration` has passed. It is called at least once.
    pub fn block_for<T>(
        &self,
        duration: Duration,
        mut wait: impl FnMut(Duration) -> Option<T>,
    ) -> Option<T> {
        let deadline = self.monotonic().saturating_add(duration);
        let mut remaining = duration;
        loop {
            let value = wait(self.blocking_step(remaining));
            remaining = deadline.saturating_sub(self.monotonic());
            if value.is_some() || remaining.is_zero() {
                return value;
            }
        }
    }
}

/// The operating system's clocks, with Tokio's timers.
#[derive(Debug)]
pub struct SystemClock {
    origin: Instant,
    step_filter: StepFilter,
}

impl Default for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "the only reader of the system clock")]
    fn default() -> Self {
        Self { origin: Instant::now(), step_filter: StepFilter::default() }
    }
}

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "the only reader of the system clock")]
    fn wall(&self) -> Timestamp {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
        let millis = since_epoch.map_or(0, |d| i64::try_from(d.as_millis()).unwrap_or(i64::MAX));
        Timestamp::new(millis)
    }

    fn step_filter(&self) -> &StepFilter {
        &self.step_filter
    }

    fn monotonic(&self) -> Duration {
        self.origin.elapsed()
    }
}
