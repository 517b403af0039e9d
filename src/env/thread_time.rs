//! Attributes the time that threads spend on a request, for `request_percentage` quotas.
//!
//! While a thread runs [`ThreadTime::measure`], jobs that it passes to the blocking pool are
//! measured too. As in Kafka this is elapsed time, so it includes waiting for a disk.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::Clock;

thread_local! {
    static CURRENT: RefCell<Option<Arc<ThreadTime>>> = const { RefCell::new(None) };
}

#[derive(Debug)]
pub struct ThreadTime {
    clock: Arc<dyn Clock>,
    nanos: AtomicU64,
}

impl ThreadTime {
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { clock, nanos: AtomicU64::new(0) })
    }

    /// The request that this thread is working on, if it is measured.
    pub(super) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
    }

    pub fn measure<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        let _restore = Restore(CURRENT.replace(Some(Arc::clone(self))));
        let start = self.clock.monotonic();
        let result = work();
        let elapsed = self.clock.monotonic().saturating_sub(start);
        self.nanos.fetch_add(u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX), Relaxed);
        result
    }

    /// Returns the time measured since the last call.
    pub fn take(&self) -> Duration {
        Duration::from_nanos(self.nanos.swap(0, Relaxed))
    }
}

/// Ends the attribution, also after a panic.
struct Restore(Option<Arc<ThreadTime>>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::Timestamp;

    use super::*;
    use crate::{ManualClock, spawn_blocking};

    #[tokio::test]
    async fn only_jobs_spawned_while_measuring_are_included() {
        let clock = Arc::new(ManualClock::new(Timestamp::new(0)));
        let time = ThreadTime::new(clock.clone());
        let (start, started) = std::sync::mpsc::channel();
        let of_job = Arc::clone(&clock);
        let mut job = None;
        time.measure(|| {
            clock.advance_ms(3);
            job = Some(spawn_blocking(move || started.recv().map(|()| of_job.advance_ms(40))));
        });
        start.send(()).unwrap();
        job.unwrap().await.unwrap().unwrap();
        spawn_blocking(move || clock.advance_ms(500)).await.unwrap();
        assert_eq!(time.take(), Duration::from_millis(43));
        assert_eq!(time.take(), Duration::ZERO);
    }
}
