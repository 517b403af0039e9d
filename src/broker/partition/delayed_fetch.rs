//! Long poll without polling: one wait for each parked fetch, listed with every partition that it reads.
//!
//! A partition tells each interested wait how many bytes have become visible; the wait counts them against what the fetch
//! lacks and wakes it once. The fetch registers first, looks again, then waits, so nothing is missed in between. Interests
//! leave the lists when they have fired or when the fetch is dropped.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

/// A parked fetch.
#[derive(Debug)]
pub struct FetchWait {
    /// Bytes that the fetch still lacks; 0 once it has been woken.
    missing: AtomicUsize,
    waker: Mutex<Option<Waker>>,
}

impl FetchWait {
    /// A fetch that lacks `bytes` (at least one: a fetch that lacks nothing does not wait).
    pub fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self { missing: AtomicUsize::new(bytes.max(1)), waker: Mutex::new(None) })
    }

    /// `bytes` more can be read.
    pub fn add(&self, bytes: usize) {
        let subtract = |missing: usize| (missing > 0).then(|| missing.saturating_sub(bytes));
        let before = self.missing.fetch_update(Ordering::AcqRel, Ordering::Acquire, subtract);
        if before.is_ok_and(|missing| missing <= bytes)
            && let Some(waker) = self.waker.lock().take()
        {
            waker.wake();
        }
    }

    /// True once enough bytes are there.
    pub fn is_satisfied(&self) -> bool {
        self.missing.load(Ordering::Acquire) == 0
    }

    /// Completes once enough bytes are there. Cancel safe; one waiting task at a time.
    pub async fn satisfied(&self) {
        poll_fn(|context| {
            if self.is_satisfied() {
                return Poll::Ready(());
            }
            *self.waker.lock() = Some(context.waker().clone());
            if self.is_satisfied() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_parked_fetch_is_woken_by_the_byte_it_lacks() {
        let wait = FetchWait::new(2);
        let parked = crate::env::spawn({
            let wait = Arc::clone(&wait);
            async move { wait.satisfied().await }
        });
        wait.add(1);
        wait.add(1);
        parked.await.unwrap();
    }
}
