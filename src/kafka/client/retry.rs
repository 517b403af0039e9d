//! Retries with exponential backoff. Apache Kafka applies metadata asynchronously, so a new topic
//! briefly has no leader, and a coordinator must load its state before it responds.

use std::time::Duration;

use highwater_env::{self as env, Clock, SystemClock};

/// The first backoff; each later one is twice as long.
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);

/// Exponential backoff, capped at one second, for an unlimited number of attempts.
#[derive(Debug)]
pub struct Backoff(env::Backoff);

impl Default for Backoff {
    fn default() -> Self {
        Self(env::Backoff::new(INITIAL_BACKOFF, Duration::from_secs(1)))
    }
}

impl Backoff {
    pub async fn wait(&mut self) {
        self.0.wait(&SystemClock::default()).await;
    }
}

#[derive(Debug)]
pub struct Deadline {
    /// Started when the deadline was set.
    clock: SystemClock,
    timeout: Duration,
    backoff: Backoff,
}

impl Deadline {
    pub fn after(timeout: Duration) -> Self {
        Self { clock: SystemClock::default(), timeout, backoff: Backoff::default() }
    }

    pub(super) fn at_most(self, timeout: Duration) -> Self {
        Self { timeout: self.timeout.min(timeout), ..self }
    }

    pub fn has_passed(&self) -> bool {
        self.clock.monotonic() >= self.timeout
    }

    /// If time remains, waits for the backoff and returns true.
    pub async fn wait_for_retry(&mut self) -> bool {
        if self.has_passed() {
            return false;
        }
        self.backoff.wait().await;
        true
    }
}
