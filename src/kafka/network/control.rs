//! Signals shutdown from the server to a connection.

use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Waker};

use parking_lot::Mutex;

/// Ordered by increasing urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShutdownMode {
    Running,
    /// Complete the in-flight requests, then close.
    Drain,
    Abort,
}

/// Shared by the server and one connection.
#[derive(Debug, Default)]
pub struct ShutdownSignal {
    mode: AtomicU8,
    /// The connection task's waker. It is registered once, because a task's waker never changes.
    task: Mutex<Option<Waker>>,
    registered: std::sync::atomic::AtomicBool,
}

impl ShutdownSignal {
    /// Returns the current mode. After the first call, a change wakes the task of `cx`.
    pub fn mode(&self, cx: &Context<'_>) -> ShutdownMode {
        if !self.registered.load(Ordering::Relaxed) {
            *self.task.lock() = Some(cx.waker().clone());
            self.registered.store(true, Ordering::Relaxed);
        }
        match self.mode.load(Ordering::Acquire) {
            0 => ShutdownMode::Running,
            1 => ShutdownMode::Drain,
            _ => ShutdownMode::Abort,
        }
    }

    /// Raises the mode and wakes the task.
    pub fn request_shutdown(&self, mode: ShutdownMode) {
        self.mode.fetch_max(mode as u8, Ordering::Release);
        if let Some(task) = &*self.task.lock() {
            task.wake_by_ref();
        }
    }
}
