//! A delayed fetch: a long poll that waits for `fetch.min.bytes` (Kafka's `DelayedFetch`).
//!
//! It is registered in the purgatory of every partition that it reads. It counts down the missing
//! bytes as they become visible, and wakes its task once. The fetch registers, checks its
//! partitions again and only then waits, so it cannot miss an append. The wait itself is in
//! `data::fetch`.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

/// A fetch that waits for more data.
#[derive(Debug)]
pub struct DelayedFetch {
    /// The bytes that the fetch still needs; 0 once it has been woken.
    missing: AtomicUsize,
    waker: Mutex<Option<Waker>>,
}

impl DelayedFetch {
    /// Creates a fetch that waits for `bytes`, and for at least one byte.
    pub fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self { missing: AtomicUsize::new(bytes.max(1)), waker: Mutex::new(None) })
    }

    /// Records that `bytes` more are readable.
    pub fn add(&self, bytes: usize) {
        let subtract = |missing: usize| (missing > 0).then(|| missing.saturating_sub(bytes));
        let before = self.missing.try_update(Ordering::AcqRel, Ordering::Acquire, subtract);
        if before.is_ok_and(|missing| missing <= bytes)
            && let Some(waker) = self.waker.lock().take()
        {
            waker.wake();
        }
    }

    pub fn is_satisfied(&self) -> bool {
        self.missing.load(Ordering::Acquire) == 0
    }

    /// Completes once enough bytes are readable. Cancel safe; only one task may wait at a time.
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
    async fn a_delayed_fetch_is_woken_by_its_last_missing_byte() {
        let fetch = DelayedFetch::new(2);
        let task = highwater_env::spawn({
            let fetch = Arc::clone(&fetch);
            async move { fetch.satisfied().await }
        });
        fetch.add(1);
        fetch.add(1);
        task.await.unwrap();
    }
}
