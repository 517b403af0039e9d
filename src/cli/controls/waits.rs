//! The routes that wait for a condition, for as long as their client does.

use std::time::Duration;

use highwater_env::{Clock, SystemClock};
use highwater_monitoring::ControlError;
use highwater_testing::ControlError::TimedOut;
use highwater_testing::{self as testing, FaultId};
use tokio::sync::Semaphore;

use super::fields::{Fields, required};
use super::records::Encoding;
use super::{Control, Response, faults, refusal, status};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// Each wait takes a thread of the blocking pool, which the other controls need too.
const WAITS_MAX: usize = 128;
/// How long a wait can outlast the connection of its client.
const CLIENT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn stable(control: &Control) -> Response {
    let fields = control.fields(&["group", "members", "timeout_ms"])?;
    let group = required("group", fields.text("group"))?;
    let members = required("members", fields.number("members"))?;
    wait(control, &fields, |timeout| control.cluster.wait_until_stable(&group, members, timeout))?;
    status(control)
}

pub(super) fn consumed(control: &Control) -> Response {
    let fields = control.fields(&["group", "topic", "records", "timeout_ms"])?;
    let group = required("group", fields.text("group"))?;
    let topic = required("topic", fields.text("topic"))?;
    let records = fields.number("records")?.unwrap_or(1);
    wait(control, &fields, |timeout| {
        control.cluster.wait_until_consumed_at_least(&group, &topic, records, timeout)
    })?;
    status(control)
}

pub(super) fn records(control: &Control) -> Response {
    let fields = control.fields(&["topic", "count", "encoding", "timeout_ms"])?;
    let topic = required("topic", fields.text("topic"))?;
    let count = fields.number("count")?.unwrap_or(1);
    let encoding = Encoding::of(&fields)?;
    let records =
        wait(control, &fields, |timeout| control.cluster.records(&topic, count, timeout))?;
    records.iter().map(|record| encoding.describe(record)).collect()
}

pub(super) fn fired(control: &Control) -> Response {
    let fields = control.fields(&["fault", "times", "timeout_ms"])?;
    let id = FaultId(required("fault", fields.number("fault"))?);
    let times = fields.number("times")?.unwrap_or(1);
    wait(control, &fields, |timeout| control.cluster.wait_until_fired(id, times, timeout))?;
    faults::found(id, control.cluster.fault(id))
}

fn wait<T>(
    control: &Control,
    fields: &Fields,
    wait_at_most: impl Fn(Duration) -> Result<T, testing::ControlError>,
) -> Result<T, ControlError> {
    static WAITS: Semaphore = Semaphore::const_new(WAITS_MAX);
    let timeout = fields.duration("timeout_ms")?.unwrap_or(DEFAULT_TIMEOUT);
    let _permit = WAITS.try_acquire().map_err(|_| {
        ControlError::Conflict(format!("{WAITS_MAX} waits are in progress already"))
    })?;
    let client = &control.request.client;
    let clock = SystemClock::default();
    loop {
        let remaining = timeout.saturating_sub(clock.monotonic());
        match wait_at_most(remaining.min(CLIENT_CHECK_INTERVAL)) {
            Err(TimedOut { .. }) if clock.monotonic() < timeout && client.is_waiting() => {}
            Err(TimedOut { state, .. }) => return Err(refusal(TimedOut { timeout, state })),
            result => return result.map_err(refusal),
        }
    }
}
