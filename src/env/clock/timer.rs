//! The futures returned by a [`Clock`](super::Clock): [`Sleep`] and [`Timeout`].
//!
//! Both store Tokio's timer inline, so neither allocates on the system clock.

#![allow(unsafe_code, reason = "pin projections")]

use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::task::coop;

use super::manual::ManualTimer;

/// A future that completes at a deadline. Dropping it cancels the timer.
#[derive(Debug)]
#[must_use = "futures do nothing unless polled"]
pub struct Sleep(Timer<tokio::time::Sleep, ManualTimer>);

/// Generic so that it also serves as its own pin projection.
#[derive(Debug)]
enum Timer<S, M> {
    System(S),
    Manual(M),
}

impl Sleep {
    pub(super) fn system(duration: Duration) -> Self {
        Self(Timer::System(tokio::time::sleep(duration)))
    }

    pub(super) fn manual(timer: ManualTimer) -> Self {
        Self(Timer::Manual(timer))
    }

    /// Moves the deadline to `duration` from now, whether or not the timer has already fired.
    ///
    /// This is cheaper than creating a new timer, which matters for idle timeouts.
    #[expect(clippy::disallowed_methods, reason = "the only reader of Tokio's clock")]
    pub fn reset(self: Pin<&mut Self>, duration: Duration) {
        match self.project() {
            Timer::System(mut timer) => match tokio::time::Instant::now().checked_add(duration) {
                Some(deadline) => timer.reset(deadline),
                // `sleep` clamps a deadline that overflows.
                None => timer.set(tokio::time::sleep(duration)),
            },
            Timer::Manual(timer) => timer.reset(duration),
        }
    }

    /// Returns true if the timer has fired. Unlike polling, this does not register a waker.
    pub fn is_elapsed(&self) -> bool {
        match &self.0 {
            Timer::System(timer) => timer.is_elapsed(),
            Timer::Manual(timer) => timer.is_elapsed(),
        }
    }

    fn project(self: Pin<&mut Self>) -> Timer<Pin<&mut tokio::time::Sleep>, &mut ManualTimer> {
        // SAFETY: Tokio's timer is structurally pinned. It is only reachable through this
        // projection, and `Sleep` implements neither `Drop` nor `Unpin`.
        unsafe {
            match &mut self.get_unchecked_mut().0 {
                Timer::System(timer) => Timer::System(Pin::new_unchecked(timer)),
                Timer::Manual(timer) => Timer::Manual(timer),
            }
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match self.project() {
            Timer::System(timer) => timer.poll(context),
            Timer::Manual(timer) => timer.poll(context),
        }
    }
}

/// The error of a [`Timeout`] whose deadline passed before its future completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("deadline has elapsed")]
pub struct Elapsed;

/// A future with a deadline, returned by `timeout` on a [`Clock`](super::Clock).
#[derive(Debug)]
#[must_use = "futures do nothing unless polled"]
pub struct Timeout<F> {
    future: F,
    deadline: Sleep,
}

impl<F> Timeout<F> {
    pub(super) fn new(deadline: Sleep, future: F) -> Self {
        Self { future, deadline }
    }

    fn project(self: Pin<&mut Self>) -> (Pin<&mut F>, Pin<&mut Sleep>) {
        // SAFETY: Both fields are structurally pinned. They are only reachable through this
        // projection, and `Timeout` implements neither `Drop` nor `Unpin`.
        unsafe {
            let Self { future, deadline } = self.get_unchecked_mut();
            (Pin::new_unchecked(future), Pin::new_unchecked(deadline))
        }
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let (future, deadline) = self.project();
        let had_budget = coop::has_budget_remaining();
        if let Poll::Ready(output) = future.poll(context) {
            return Poll::Ready(Ok(output));
        }
        // A future that exhausts the task's cooperative budget on every poll must still time out.
        let expired = if had_budget && !coop::has_budget_remaining() {
            pin!(coop::unconstrained(deadline)).poll(context)
        } else {
            deadline.poll(context)
        };
        expired.map(|()| Err(Elapsed))
    }
}
