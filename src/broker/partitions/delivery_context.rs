//! What all delay and schedule topics of a broker share: the clocks with their step detection, the
//! metrics and the memory pool.

use std::any::Any;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use highwater_config::Delivery;
use highwater_env::{ByteBudget, Clock, ClockReading, Pool, STEP_MS_MIN};
use highwater_metadata::Image;
use highwater_observe::{DeliveryMetrics, warn};
use parking_lot::Mutex;
use tokio::sync::watch;

#[derive(Debug)]
pub struct DeliveryContext {
    pub clock: Arc<dyn Clock>,
    pub metrics: DeliveryMetrics,
    pub memory: Arc<ByteBudget>,
    /// The clocks at startup. Times in the logs of earlier runs are interpreted by this reading.
    pub started: ClockReading,
    latest: Mutex<ClockReading>,
    token_serial: AtomicI64,
    recovering: watch::Sender<()>,
    /// The last result of [`Self::has_schedule_topics`], and the configs for which it holds.
    has_schedule_topics: Mutex<(Weak<dyn Any + Send + Sync>, bool)>,
}

/// Held for each schedule partition that may have a firing in doubt that it has not looked at,
/// and until the unwritten dead letters of the previous run have their holds.
pub type Recovering = watch::Receiver<()>;

impl DeliveryContext {
    pub fn new(clock: Arc<dyn Clock>, budget: &ByteBudget) -> Arc<Self> {
        let started = ClockReading::of(clock.as_ref());
        let latest = Mutex::new(started);
        Arc::new(Self {
            clock,
            metrics: DeliveryMetrics::default(),
            memory: budget.pool(Pool::Schedules),
            started,
            latest,
            token_serial: AtomicI64::new(0),
            recovering: watch::Sender::new(()),
            has_schedule_topics: Mutex::new((Weak::<()>::new(), false)),
        })
    }

    pub fn begin_recovery(&self) -> Recovering {
        self.recovering.subscribe()
    }

    /// True until the firings that the previous run left in doubt have been looked up in their
    /// targets, and the dead letters of that run or of a previous leader hold their records.
    /// Whatever deletes records must wait.
    pub(crate) fn is_recovering(&self) -> bool {
        !self.recovering.is_closed()
    }

    /// Waits until no recovery is in progress. Cancel safe.
    pub async fn recovered(&self) {
        self.recovering.closed().await;
    }

    /// Returns a number that is unique within this run of the broker.
    pub(crate) fn next_token_serial(&self) -> i64 {
        self.token_serial.fetch_add(1, Ordering::Relaxed)
    }

    /// Reads the configs only once for all the logs of an adoption.
    pub(crate) fn has_schedule_topics(&self, image: &Image) -> bool {
        let mut known = self.has_schedule_topics.lock();
        if !std::ptr::addr_eq(known.0.as_ptr(), Arc::as_ptr(&image.configs)) {
            let exist = image
                .configs
                .values()
                .any(|overrides| Delivery::of(overrides).schedule().is_some());
            let configs = Arc::downgrade(&image.configs);
            *known = (configs, exist);
        }
        known.1
    }

    /// Reads the clocks, and counts and logs a step since the previous reading.
    pub fn read_clocks(&self) -> ClockReading {
        let mut latest = self.latest.lock();
        let now = ClockReading::of(self.clock.as_ref());
        let step_ms = now.step_ms_since(std::mem::replace(&mut latest, now));
        drop(latest);
        if step_ms > STEP_MS_MIN {
            self.metrics.steps_forward.increment();
            warn!(
                step_ms,
                "the system clock stepped forward; delay topics are not affected, and schedule topics, retention and expiry catch up gradually"
            );
        } else if step_ms < -STEP_MS_MIN {
            self.metrics.steps_backward.increment();
            warn!(
                step_ms,
                "the system clock stepped backward; delayed and scheduled records stay due after the same waiting time"
            );
        }
        now
    }
}
