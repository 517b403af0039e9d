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

use tokio::task::unconstrained;

use crate::env::{Clock, Sleep};

/// The idle time after which a connection releases its buffers.
const BUFFERS_KEPT: Duration = Duration::from_secs(5);

/// What a connection is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The next request.
    AtRest,
    /// The rest of a frame, or the client's read of a response that holds memory.
    InFrame,
    /// Pending responses, so it is not idle.
    Owed,
}

/// What the connection must do when the timer fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// Check that enough bytes were transferred since the last check.
    Look,
    /// Release the buffers.
    Release,
    /// Close the connection.
    Close,
}

/// The idle timer of one connection.
#[derive(Debug)]
pub struct Idle {
    timer: Pin<Box<Sleep>>,
    /// There was a read or write since the timer was set.
    active: bool,
    /// The buffers have been released.
    cold: bool,
    buffers_kept: Duration,
    /// The additional idle time after which the connection is closed; `None` for never.
    then_closed: Option<Duration>,
    /// The time without activity in the middle of a frame.
    silent: Duration,
    /// The timer has fired and must not be polled again.
    off: bool,
    /// The timer has been polled since it was set, so it will wake the task.
    armed: bool,
}

impl Idle {
    /// Starts the timer. If `max_idle` is `None`, idle connections are never closed.
    pub fn new(clock: &dyn Clock, max_idle: Option<Duration>) -> Self {
        let buffers_kept = max_idle.map_or(BUFFERS_KEPT, |max| BUFFERS_KEPT.min(max / 2));
        Self {
            timer: Box::pin(clock.sleep(buffers_kept)),
            active: false,
            cold: false,
            buffers_kept,
            then_closed: max_idle.map(|max| max - buffers_kept),
            silent: Duration::ZERO,
            off: false,
            armed: false,
        }
    }

    /// Records activity.
    pub fn touch(&mut self) {
        self.active = true;
        if self.cold {
            self.cold = false;
            self.set(Some(self.buffers_kept));
        }
    }

    /// Returns the due action once the timer fires. Poll again after handling it, to arm the next
    /// timer.
    pub fn poll(&mut self, standing: Standing, cx: &mut Context<'_>) -> Poll<Due> {
        // Poll the timer only once after it is set, because `is_elapsed` is cheaper.
        if self.off || (self.armed && !self.timer.is_elapsed()) {
            return Poll::Pending;
        }
        self.armed = true;
        // Bypass the cooperative budget, because a skipped poll would not register the waker.
        if pin!(unconstrained(self.timer.as_mut())).poll(cx).is_pending() {
            return Poll::Pending;
        }
        if std::mem::take(&mut self.active) || standing == Standing::Owed {
            self.silent = Duration::ZERO;
            self.set(Some(if self.cold {
                self.then_closed.unwrap_or(self.buffers_kept)
            } else {
                self.buffers_kept
            }));
            return Poll::Ready(Due::Look);
        }
        if self.cold {
            return Poll::Ready(Due::Close);
        }
        if standing == Standing::InFrame {
            self.silent += self.buffers_kept;
            if self.then_closed.is_some_and(|then| self.silent > then) {
                return Poll::Ready(Due::Close);
            }
            self.set(Some(self.buffers_kept));
            return Poll::Ready(Due::Look);
        }
        self.cold = true;
        self.set(self.then_closed);
        Poll::Ready(Due::Release)
    }

    fn set(&mut self, after: Option<Duration>) {
        self.off = after.is_none();
        self.armed = false;
        if let Some(after) = after {
            self.timer.as_mut().reset(after);
        }
    }
}
