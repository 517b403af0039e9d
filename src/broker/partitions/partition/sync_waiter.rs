//! A response that waits until appends to one or more partitions are durable (the counterpart of
//! Kafka's `DelayedProduce`).
//!
//! The response future owns the waiter. Each partition holds a reference until the appended offset
//! is synced or the partition fails, and the last release wakes the future. The waiter carries no
//! results: the future reads the outcome from each partition afterwards.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

/// Counts the partitions that are not yet synced.
#[derive(Debug, Default)]
pub struct SyncWaiter {
    pending: AtomicUsize,
    waker: Mutex<Option<Waker>>,
}

impl SyncWaiter {
    /// Creates a waiter with no pending partitions.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Adds a pending partition. Must be called before the partition stores the waiter.
    pub fn add(&self) {
        self.pending.fetch_add(1, Ordering::AcqRel);
    }

    /// Releases one pending partition, and wakes the task if it was the last.
    pub fn release(&self) {
        if self.pending.fetch_sub(1, Ordering::AcqRel) == 1
            && let Some(waker) = self.waker.lock().take()
        {
            waker.wake();
        }
    }

    /// Returns true if no partition is pending.
    pub fn is_complete(&self) -> bool {
        self.pending.load(Ordering::Acquire) == 0
    }

    /// Completes once no partition is pending. Cancel safe; only one task may wait at a time.
    pub async fn completed(&self) {
        poll_fn(|context| {
            if self.is_complete() {
                return Poll::Ready(());
            }
            *self.waker.lock() = Some(context.waker().clone());
            // Check again: a release between the first check and the registration woke no task.
            if self.is_complete() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_waiter_completes_when_the_last_partition_is_synced() {
        let waiter = SyncWaiter::new();
        waiter.add();
        waiter.add();
        let response = highwater_env::spawn({
            let waiter = Arc::clone(&waiter);
            async move { waiter.completed().await }
        });
        waiter.release();
        assert!(!waiter.is_complete());
        waiter.release();
        response.await.unwrap();
    }

    #[tokio::test]
    async fn a_waiter_without_partitions_completes_immediately() {
        SyncWaiter::new().completed().await;
    }
}
