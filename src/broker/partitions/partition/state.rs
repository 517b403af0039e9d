//! Whether a partition accepts appends, and why not.
//!
//! | from | event | to |
//! |---|---|---|
//! | `Serving` | a release begins | `Releasing` |
//! | `Serving`, `Releasing` | its files fail | `Broken` |
//! | `Serving` | it is retired | `Retired` |
//! | `Releasing` | it is retired | `Released` |
//! | `Broken` | it is retired | `RetiredBroken` |
//!
//! Any other event changes nothing, so no partition serves again.

use std::sync::atomic::{AtomicU8, Ordering};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Serving,
    /// Another broker of the cluster is to lead it, once the appends so far are durable.
    Releasing,
    Released,
    /// Its files are unwritable, although its log directory is still online.
    Broken,
    /// Its topic was deleted, or the broker has closed it.
    Retired,
    RetiredBroken,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Release,
    Fail,
    Retire,
}

#[derive(Debug, Default)]
pub(super) struct AtomicState(AtomicU8);

impl State {
    fn after(self, event: Event) -> Option<Self> {
        match (self, event) {
            (Self::Serving, Event::Release) => Some(Self::Releasing),
            (Self::Serving | Self::Releasing, Event::Fail) => Some(Self::Broken),
            (Self::Serving, Event::Retire) => Some(Self::Retired),
            (Self::Releasing, Event::Retire) => Some(Self::Released),
            (Self::Broken, Event::Retire) => Some(Self::RetiredBroken),
            _ => None,
        }
    }

    fn of(number: u8) -> Self {
        match number {
            0 => Self::Serving,
            1 => Self::Releasing,
            2 => Self::Released,
            3 => Self::Broken,
            4 => Self::Retired,
            _ => Self::RetiredBroken,
        }
    }
}

impl AtomicState {
    pub(super) fn get(&self) -> State {
        State::of(self.0.load(Ordering::Acquire))
    }

    /// Returns false if the event changes nothing.
    pub(super) fn apply(&self, event: Event) -> bool {
        let next = |number| State::of(number).after(event).map(|state| state as u8);
        self.0.try_update(Ordering::AcqRel, Ordering::Acquire, next).is_ok()
    }
}
