//! The standard process metrics that Prometheus client libraries export, and the steps of the wall
//! clock, which move retention, producer expiry and `LogAppendTime`.

use std::time::Duration;

use highwater_env::{self as env, Clock, ClockReading};
use highwater_observe::{MetricKind, MetricSink};
use highwater_types::Timestamp;
use parking_lot::Mutex;

pub(crate) fn expose(out: &mut dyn MetricSink, started_at: Timestamp) {
    out.gauge(
        "process_start_time_seconds",
        "Time at which the broker started, in seconds since the Unix epoch.",
        started_at.get() as f64 / 1000.0,
    );
    let usage = env::process_usage();
    out.counter("process_cpu_seconds_total", "CPU time used.", usage.cpu.as_secs_f64());
    if let Some(bytes) = usage.resident_bytes {
        out.gauge("process_resident_memory_bytes", "Resident memory.", bytes);
    }
    if let Some(count) = usage.open_descriptors {
        out.gauge("process_open_fds", "Open file descriptors.", count);
    }
    if let Some(count) = usage.descriptors_max {
        out.gauge("process_max_fds", "Limit on open file descriptors.", count);
    }
}

/// Smaller changes are not counted as steps.
const STEP_MS_MIN: u64 = 500;

/// A reading of both clocks that took longer was preempted, and could look like a step.
const READING_TIME_MAX: Duration = Duration::from_millis(100);

/// The steps of one clock since startup. Shared by all scrapes.
///
/// Each scrape compares its reading of the clocks with the previous one, so nothing runs in
/// between. Two steps that cancel each other between two scrapes are not seen.
#[derive(Debug)]
pub(crate) struct ClockSteps(Mutex<ObservedSteps>);

#[derive(Clone, Copy, Debug, Default)]
struct ObservedSteps {
    /// The last reading that was accurate.
    latest: Option<ClockReading>,
    forward: u64,
    backward: u64,
    last_step_ms: i64,
}

impl ClockSteps {
    pub(crate) fn new(clock: &dyn Clock) -> Self {
        let latest = ClockReading::within(clock, READING_TIME_MAX);
        Self(Mutex::new(ObservedSteps { latest, ..ObservedSteps::default() }))
    }

    /// Checks for a step since the previous call, and writes the metrics.
    pub(crate) fn expose(&self, out: &mut dyn MetricSink, clock: &dyn Clock) {
        let ObservedSteps { forward, backward, last_step_ms, .. } = self.update(clock);
        let name = "highwater_clock_steps_total";
        let help = "Steps of the wall clock by half a second or more between two scrapes.";
        out.family(name, MetricKind::Counter, help);
        for (direction, steps) in [("forward", forward), ("backward", backward)] {
            out.sample(&[("direction", &direction)], steps);
        }
        out.gauge(
            "highwater_clock_last_step_seconds",
            "Size of the last step of the wall clock: negative if backward, 0 if there was none.",
            last_step_ms as f64 / 1000.0,
        );
    }

    fn update(&self, clock: &dyn Clock) -> ObservedSteps {
        // Read under the lock, so that concurrent scrapes cannot apply their readings out of order.
        let mut state = self.0.lock();
        if let Some(current) = ClockReading::within(clock, READING_TIME_MAX)
            && let Some(previous) = state.latest.replace(current)
            && let step_ms = current.step_ms_since(previous)
            && step_ms.unsigned_abs() >= STEP_MS_MIN
        {
            state.last_step_ms = step_ms;
            state.forward += u64::from(step_ms > 0);
            state.backward += u64::from(step_ms < 0);
        }
        *state
    }
}
