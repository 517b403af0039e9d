//! A clock for test brokers that runs in real time and can also jump ahead.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::{Clock, Sleep, StepFilter};
use highwater_types::Timestamp;
use tokio::sync::watch;

/// Another clock, plus the sum of all jumps.
///
/// A jump brings the deadlines of [`Clock::sleep_until`] closer. It does not shorten
/// [`Clock::sleep`], which times waits for clients and disks: those have not had the time.
#[derive(Debug)]
pub(super) struct AdvancingClock {
    base: Arc<dyn Clock>,
    offset: watch::Sender<Duration>,
    step_filter: StepFilter,
}

impl AdvancingClock {
    /// The limit of the offset, a thousand years, which keeps timestamps far from overflow.
    pub(super) const OFFSET_MAX: Duration = Duration::from_hours(1000 * 365 * 24);

    pub(super) fn new(base: Arc<dyn Clock>) -> Self {
        Self {
            base,
            offset: watch::Sender::new(Duration::ZERO),
            step_filter: StepFilter::default(),
        }
    }

    /// Moves the wall clock and the monotonic clock forward by `step`.
    pub(super) fn advance(&self, step: Duration) {
        self.offset
            .send_modify(|offset| *offset = offset.saturating_add(step).min(Self::OFFSET_MAX));
    }

    /// Returns how far this clock is ahead of its base.
    pub(super) fn offset(&self) -> Duration {
        *self.offset.borrow()
    }
}

impl Clock for AdvancingClock {
    fn wall(&self) -> Timestamp {
        let offset_ms = i64::try_from(self.offset().as_millis()).expect("the offset is limited");
        Timestamp::new(self.base.wall().get().saturating_add(offset_ms))
    }

    fn monotonic(&self) -> Duration {
        self.base.monotonic() + self.offset()
    }

    fn step_filter(&self) -> &StepFilter {
        &self.step_filter
    }

    fn sleep(&self, duration: Duration) -> Sleep {
        self.base.sleep(duration)
    }

    fn is_ahead_of_clients(&self) -> bool {
        !self.offset().is_zero()
    }

    fn sleep_until(&self, deadline: Duration) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        let mut offset = self.offset.subscribe();
        Box::pin(async move {
            loop {
                let on_base = deadline.saturating_sub(*offset.borrow_and_update());
                tokio::select! {
                    () = self.base.sleep_until(on_base) => return,
                    _ = offset.changed() => {}
                }
            }
        })
    }
}
