//! The idle timer, which first releases a connection's buffers and later closes it
//! (`connections.max.idle.ms`).
//!
//! Activity only sets a flag. The timer is reset when it fires and when a connection with released
//! buffers becomes active, never per request. A connection is therefore closed after 1 to 1.5 times
//! the configured idle time. The buffer cannot be released in the middle of a frame, so such a
//! connection is checked each time the timer fires.

use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use highwater_env::{Clock, Sleep};
use tokio::task::unconstrained;

/// The idle time after which a connection releases its buffers.
const BUFFER_RELEASE_DELAY: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitingFor {
    NextRequest,
    /// The rest of a frame, or the client's read of a response that holds memory.
    Transfer,
    /// Pending responses, so it is not idle.
    Responses,
}

/// What the connection must do when the timer fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdleAction {
    /// Check that enough bytes were transferred since the last check.
    CheckProgress,
    Release,
    Close,
}

#[derive(Debug)]
pub struct IdleTimer {
    timer: Pin<Box<Sleep>>,
    /// There was a read or write since the timer was set.
    active: bool,
    is_released: bool,
    release_delay: Duration,
    /// The additional idle time after which the connection is closed; `None` for never.
    close_delay: Option<Duration>,
    /// The time without activity in the middle of a frame.
    stalled_for: Duration,
    /// The timer has fired and must not be polled again.
    is_disabled: bool,
    /// The timer has been polled since it was set, so it will wake the task.
    armed: bool,
}

impl IdleTimer {
    /// Starts the timer. If `max_idle` is `None`, idle connections are never closed.
    pub fn new(clock: &dyn Clock, max_idle: Option<Duration>) -> Self {
        let release_delay =
            max_idle.map_or(BUFFER_RELEASE_DELAY, |max| BUFFER_RELEASE_DELAY.min(max / 2));
        Self {
            timer: Box::pin(clock.sleep(release_delay)),
            active: false,
            is_released: false,
            release_delay,
            close_delay: max_idle.map(|max| max - release_delay),
            stalled_for: Duration::ZERO,
            is_disabled: false,
            armed: false,
        }
    }

    pub fn touch(&mut self) {
        self.active = true;
        if self.is_released {
            self.is_released = false;
            self.set(Some(self.release_delay));
        }
    }

    /// Returns the due action once the timer fires. Poll again after handling it, to arm the next
    /// timer.
    pub fn poll(&mut self, waiting_for: WaitingFor, cx: &mut Context<'_>) -> Poll<IdleAction> {
        // Poll the timer only once after it is set, because `is_elapsed` is cheaper.
        if self.is_disabled || (self.armed && !self.timer.is_elapsed()) {
            return Poll::Pending;
        }
        self.armed = true;
        // Bypass the cooperative budget, because a skipped poll would not register the waker.
        if pin!(unconstrained(self.timer.as_mut())).poll(cx).is_pending() {
            return Poll::Pending;
        }
        if std::mem::take(&mut self.active) || waiting_for == WaitingFor::Responses {
            self.stalled_for = Duration::ZERO;
            self.set(Some(if self.is_released {
                self.close_delay.unwrap_or(self.release_delay)
            } else {
                self.release_delay
            }));
            return Poll::Ready(IdleAction::CheckProgress);
        }
        if self.is_released {
            return Poll::Ready(IdleAction::Close);
        }
        if waiting_for == WaitingFor::Transfer {
            self.stalled_for += self.release_delay;
            if self.close_delay.is_some_and(|then| self.stalled_for > then) {
                return Poll::Ready(IdleAction::Close);
            }
            self.set(Some(self.release_delay));
            return Poll::Ready(IdleAction::CheckProgress);
        }
        self.is_released = true;
        self.set(self.close_delay);
        Poll::Ready(IdleAction::Release)
    }

    /// After [`IdleAction::Release`], shortens the rest of the idle time to `delay`. A connection
    /// without an idle limit stays open.
    pub fn close_within(&mut self, delay: Duration) {
        self.set(self.close_delay.map(|rest| rest.min(delay)));
    }

    fn set(&mut self, after: Option<Duration>) {
        self.is_disabled = after.is_none();
        self.armed = false;
        if let Some(after) = after {
            self.timer.as_mut().reset(after);
        }
    }
}
