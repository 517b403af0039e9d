//! Signals shutdown from the server to a connection.

use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Waker};

use parking_lot::Mutex;

/// Ordered by increasing urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wish {
    /// Keep running.
    Serve,
    /// Complete the in-flight requests, then close.
    Finish,
    /// Close immediately.
    Abort,
}

/// Shared by the server and one connection.
#[derive(Debug, Default)]
pub struct Control {
    wish: AtomicU8,
    /// The connection task's waker. It is registered once, because a task's waker never changes.
    task: Mutex<Option<Waker>>,
    registered: std::sync::atomic::AtomicBool,
}

impl Control {
    /// Returns the current mode. After the first call, a change wakes the task of `cx`.
    pub fn wish(&self, cx: &Context<'_>) -> Wish {
        if !self.registered.load(Ordering::Relaxed) {
            *self.task.lock() = Some(cx.waker().clone());
            self.registered.store(true, Ordering::Relaxed);
        }
        match self.wish.load(Ordering::Acquire) {
            0 => Wish::Serve,
            1 => Wish::Finish,
            _ => Wish::Abort,
        }
    }

    /// Raises the mode and wakes the task.
    pub fn ask(&self, wish: Wish) {
        self.wish.fetch_max(wish as u8, Ordering::Release);
        if let Some(task) = &*self.task.lock() {
            task.wake_by_ref();
        }
    }
}
