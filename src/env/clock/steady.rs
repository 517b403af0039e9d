//! The wall clock without its steps.
//!
//! | step | effect |
//! |---|---|
//! | backward | The time runs on, ahead of the wall clock. |
//! | forward | The time runs on for ten seconds, then catches up at a minute per second. |

use std::time::Duration;

use highwater_types::Timestamp;
use parking_lot::Mutex;

use super::Clock;

/// A larger change of the wall clock against the monotonic clock is a step.
pub const STEP_MS_MIN: i64 = 1_000;
/// How long a forward step has no effect, so that a wrong one can be undone.
const CONFIRMATION: Duration = Duration::from_secs(10);
/// How much faster than real time the time runs while it catches up.
const CATCH_UP_RATE: i64 = 60;
/// A [`StepFilter`] accepts a step that has lasted this long. Otherwise, nothing would expire for a
/// year on a machine whose clock has started in 1970.
const STEP_ACCEPTED_AFTER: Duration = Duration::from_hours(24);

/// The time at one reading of the clocks, and how it follows a step.
#[derive(Clone, Copy, Debug)]
pub struct SteadyTime {
    clocks: ClockReading,
    lead_ms: i64,
    /// What catching up has added. A backward step takes this back first.
    gained_ms: i64,
    stepped: ClockReading,
}

impl SteadyTime {
    /// Starts `lead_ms` ahead of the wall clock, as just after a step.
    pub fn new(clocks: ClockReading, lead_ms: i64) -> Self {
        Self { clocks, lead_ms, gained_ms: 0, stepped: clocks }
    }

    pub fn tick(&mut self, clocks: ClockReading) {
        let before = std::mem::replace(&mut self.clocks, clocks);
        let step_ms = clocks.step_ms_since(before);
        if step_ms.abs() > STEP_MS_MIN {
            self.lead_ms = self.lead_ms.saturating_sub(step_ms);
            let undone_ms = self.lead_ms.clamp(0, self.gained_ms);
            self.lead_ms -= undone_ms;
            self.gained_ms -= undone_ms;
            self.stepped = clocks;
        }
        let since = before.monotonic.max(self.stepped.monotonic + CONFIRMATION);
        let elapsed = clocks.monotonic.saturating_sub(since);
        let elapsed_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        self.catch_up(elapsed_ms.saturating_mul(CATCH_UP_RATE - 1));
        if self.lead_ms.abs() <= STEP_MS_MIN {
            self.lead_ms = 0;
        }
    }

    /// Catches up with a forward step at once, if it has lasted long enough.
    pub fn finish_catching_up(&mut self) {
        if self.clocks.monotonic > self.stepped.monotonic + CONFIRMATION {
            self.catch_up(i64::MAX);
        }
    }

    /// Accepts all steps so far.
    pub fn follow_wall_clock(&mut self) {
        self.lead_ms = 0;
        self.gained_ms = 0;
    }

    /// The time, as if no step had happened that it has not caught up with.
    pub fn now(self) -> Timestamp {
        Timestamp::new(self.clocks.wall.get().saturating_add(self.lead_ms))
    }

    /// The time by which things expire, which both this time and the wall clock have reached.
    pub fn expiry_time(self) -> Timestamp {
        self.now().min(self.clocks.wall)
    }

    /// The later of this time and the wall clock.
    pub fn latest_time(self) -> Timestamp {
        self.now().max(self.clocks.wall)
    }

    /// How far this time is ahead of the wall clock; negative after a forward step.
    pub fn lead_ms(self) -> i64 {
        self.lead_ms
    }

    pub fn clocks(self) -> ClockReading {
        self.clocks
    }

    /// The reading just after the last step.
    pub fn last_step(self) -> ClockReading {
        self.stepped
    }

    fn catch_up(&mut self, gain_ms_max: i64) {
        let gain_ms = self.lead_ms.saturating_neg().clamp(0, gain_ms_max);
        self.lead_ms += gain_ms;
        self.gained_ms += gain_ms;
    }
}

/// The [`SteadyTime`] of one [`Clock`], from its first reading on.
#[derive(Debug, Default)]
pub struct StepFilter(Mutex<Option<SteadyTime>>);

impl dyn Clock + '_ {
    /// Reads the clocks, and returns the time without the steps of the wall clock.
    pub fn steady(&self) -> SteadyTime {
        // The clocks are read under the lock, so that no reading follows a later one.
        let mut latest = self.step_filter().0.lock();
        let clocks = ClockReading::of(self);
        let time = latest.get_or_insert_with(|| SteadyTime::new(clocks, 0));
        time.tick(clocks);
        if clocks.monotonic >= time.stepped.monotonic + STEP_ACCEPTED_AFTER {
            time.follow_wall_clock();
        }
        *time
    }

    /// The time against which everything that is deleted by age is compared.
    pub fn expiry_time(&self) -> Timestamp {
        self.steady().expiry_time()
    }

    /// Treats the time since `last_seen` as a forward step.
    pub fn resume_from(&self, last_seen: Timestamp) {
        let mut latest = self.step_filter().0.lock();
        let clocks = ClockReading::of(self);
        let lead_ms = last_seen.get().saturating_sub(clocks.wall.get());
        *latest = Some(SteadyTime::new(clocks, lead_ms.min(0)));
    }
}

/// Both clocks at one moment.
///
/// Their difference stays constant until the wall clock is set or the machine resumes from suspend.
/// A thread that is preempted between reading the two clocks would see a step that did not happen,
/// so each reading is timed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    pub wall: Timestamp,
    pub monotonic: Duration,
}

impl ClockReading {
    /// Reads the clocks. A reading that was preempted is repeated a few times.
    pub fn of(clock: &dyn Clock) -> Self {
        const RETRIES_MAX: usize = 3;
        const READING_TIME_MAX: Duration = Duration::from_millis(1);
        let accurate = (0..RETRIES_MAX).find_map(|_| Self::within(clock, READING_TIME_MAX));
        accurate.unwrap_or_else(|| Self { wall: clock.wall(), monotonic: clock.monotonic() })
    }

    /// Reads the clocks once. Returns `None` if that takes longer than `time_max`.
    pub fn within(clock: &dyn Clock, time_max: Duration) -> Option<Self> {
        let before = clock.monotonic();
        let reading = Self { wall: clock.wall(), monotonic: clock.monotonic() };
        (reading.monotonic.saturating_sub(before) <= time_max).then_some(reading)
    }

    /// How much further the wall clock has moved than the monotonic clock.
    pub fn step_ms_since(self, earlier: Self) -> i64 {
        let millis = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        let monotonic_ms = millis(self.monotonic) - millis(earlier.monotonic);
        let wall_ms = self.wall.get().saturating_sub(earlier.wall.get());
        wall_ms.saturating_sub(monotonic_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ManualClock;

    const START_MS: i64 = 1_700_000_000_000;
    const DAY_MS: i64 = 86_400_000;
    const YEAR_MS: i64 = 365 * DAY_MS;

    fn elapsed_ms(clock: &dyn Clock) -> i64 {
        clock.expiry_time().get() - START_MS
    }

    fn stepped_by(step_ms: i64) -> ManualClock {
        let clock = ManualClock::new(Timestamp::new(START_MS));
        assert_eq!(elapsed_ms(&clock), 0);
        clock.step_wall_ms(step_ms);
        assert_eq!(elapsed_ms(&clock), step_ms.min(0));
        clock
    }

    #[test]
    fn a_step_that_is_undone_leaves_no_trace() {
        for step_ms in [YEAR_MS, -YEAR_MS] {
            let clock = stepped_by(step_ms);
            clock.advance_ms(60_000);
            assert!(elapsed_ms(&clock) <= 3_600_000);
            clock.step_wall_ms(-step_ms);
            assert_eq!(elapsed_ms(&clock), 60_000);
        }
    }

    #[test]
    fn a_lasting_step_is_followed_at_a_minute_per_second_and_accepted_after_a_day() {
        let clock = stepped_by(YEAR_MS);
        clock.advance_ms(10_000);
        assert_eq!(elapsed_ms(&clock), 10_000);
        clock.advance_ms(1_000);
        assert_eq!(elapsed_ms(&clock), 70_000);
        clock.advance_ms(DAY_MS - 11_000);
        assert_eq!(elapsed_ms(&clock), YEAR_MS + DAY_MS);
    }
}
