//! The time by which scheduled records come due: a [`SteadyTime`] that outlasts a restart. After a
//! backward step, new records get its lead.
//!
//! No firing depends on this time for happening only once.

use std::time::Duration;

use highwater_broker_partitions::delivery_context::DeliveryContext;
use highwater_env::{ClockReading, STEP_MS_MIN, SteadyTime};
use highwater_log::schedule::SavedClock;
use highwater_observe::warn;
use highwater_types::Timestamp;

/// The longest sleep while records are pending, so that a step is noticed.
const SLEEP_MS_MAX: i64 = 1_000;
/// The longest sleep while the clock is behind, which spreads the backlog evenly.
const CATCH_UP_SLEEP_MS_MAX: i64 = 50;

#[derive(Clone, Copy, Debug)]
pub(super) struct ScheduleClock {
    time: SteadyTime,
}

impl ScheduleClock {
    /// Starts at the wall clock, or where the previous run has stopped if that is later.
    pub(super) fn resume(
        context: &DeliveryContext,
        clocks: ClockReading,
        saved: SavedClock,
        last_append: Option<Timestamp>,
    ) -> Self {
        let appended_ms = last_append.map(|time| time.get().saturating_add(saved.lead_ms));
        let reached_ms =
            appended_ms.map_or(saved.now_ms, |appended_ms| appended_ms.max(saved.now_ms));
        // Appends since `clocks` was read are not replayed yet, so they cannot look like a step.
        let lead_ms = Some(reached_ms.saturating_sub(clocks.wall.get()))
            .filter(|lead_ms| *lead_ms > STEP_MS_MIN);
        if lead_ms.is_some_and(|lead_ms| lead_ms > saved.lead_ms.saturating_add(STEP_MS_MIN)) {
            context.metrics.steps_backward.increment();
            warn!(
                lead_ms,
                "the system clock is behind the log of a schedule topic; its pending records stay due after the same waiting time"
            );
        }
        Self { time: SteadyTime::new(clocks, lead_ms.unwrap_or(0)) }
    }

    /// Advances to `clocks`. No pending record is due before `next_due_ms`; `None` if there is
    /// none.
    pub(super) fn tick(&mut self, clocks: ClockReading, next_due_ms: Option<i64>) {
        self.time.tick(clocks);
        match next_due_ms {
            None => self.time.follow_wall_clock(),
            // Once nothing is left in the time that was skipped, there is nothing to spread.
            Some(due_ms) if due_ms >= self.time.last_step().wall.get() => {
                self.time.finish_catching_up();
            }
            Some(_) => {}
        }
    }

    pub(super) fn now_ms(self) -> i64 {
        self.time.now().get()
    }

    pub(super) fn lead_ms(self) -> i64 {
        self.time.lead_ms()
    }

    /// The time for `x-expires-at`, which both this clock and the wall clock have reached.
    pub(super) fn expiry_time(self) -> Timestamp {
        self.time.expiry_time()
    }

    /// The monotonic time at which to look again if the next record is due at `due_ms`.
    pub(super) fn wake_time(self, due_ms: i64) -> Duration {
        let sleep_ms_max = if self.lead_ms() < 0 { CATCH_UP_SLEEP_MS_MAX } else { SLEEP_MS_MAX };
        let sleep_ms = due_ms.saturating_sub(self.now_ms()).clamp(0, sleep_ms_max);
        self.time.clocks().monotonic + Duration::from_millis(sleep_ms.unsigned_abs())
    }

    pub(super) fn saved(self) -> SavedClock {
        SavedClock { now_ms: self.now_ms(), lead_ms: self.lead_ms() }
    }

    /// True if a restart would misread the timestamps of new records by the lead in `saved`.
    pub(super) fn has_stepped_since(self, saved: SavedClock) -> bool {
        self.lead_ms().max(0) != saved.lead_ms.max(0) || (self.lead_ms() < 0) != (saved.lead_ms < 0)
    }
}
