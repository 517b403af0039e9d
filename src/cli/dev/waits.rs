//! Executes the HTTP control requests that wait for a group.

use std::time::Duration;

use highwater_env::{Clock, SystemClock};
use highwater_monitoring::{ControlClient, ControlError};
use highwater_testing::ControlError::TimedOut;
use highwater_testing::{self as testing, TestCluster};
use tokio::sync::Semaphore;

use super::controls::refusal;
use super::fields::{Fields, required};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// Each wait takes a thread of the blocking pool, which the other controls need too.
const WAITS_MAX: usize = 128;

/// How long a wait can outlast the connection of its client.
const CLIENT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn until_stable(
    cluster: &TestCluster,
    body: &[u8],
    client: &ControlClient,
) -> Result<(), ControlError> {
    let fields = Fields::parse(body, &["group", "members", "timeout_ms"])?;
    let group = required("group", fields.text("group"))?;
    let members = required("members", fields.number("members"))?;
    wait(&fields, client, |timeout| cluster.wait_until_stable(&group, members, timeout))
}

pub(super) fn until_consumed(
    cluster: &TestCluster,
    body: &[u8],
    client: &ControlClient,
) -> Result<(), ControlError> {
    let fields = Fields::parse(body, &["group", "topic", "timeout_ms"])?;
    let group = required("group", fields.text("group"))?;
    let topic = required("topic", fields.text("topic"))?;
    wait(&fields, client, |timeout| cluster.wait_until_consumed(&group, &topic, timeout))
}

fn wait(
    fields: &Fields,
    client: &ControlClient,
    wait_at_most: impl Fn(Duration) -> Result<(), testing::ControlError>,
) -> Result<(), ControlError> {
    static WAITS: Semaphore = Semaphore::const_new(WAITS_MAX);
    let timeout = fields.duration("timeout_ms")?.unwrap_or(DEFAULT_TIMEOUT);
    let _permit = WAITS.try_acquire().map_err(|_| {
        ControlError::Conflict(format!("{WAITS_MAX} waits are in progress already"))
    })?;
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
