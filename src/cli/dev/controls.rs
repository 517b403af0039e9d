//! Executes the HTTP control requests of `highwater dev`, and defines their JSON.

use std::time::Duration;

use highwater_env::{Clock, SystemClock};
use highwater_monitoring::{BrokerControl, ControlClient, ControlError, ControlRequest};
use highwater_testing::ControlError::TimedOut;
use highwater_testing::{
    self as testing, Action, BrokerState, ClusterBroker, ErrorCode, Fault, FaultId, FaultStatus,
    TestCluster, Timing,
};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::fields::{Fields, invalid, required};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// Each wait takes a thread of the blocking pool, which the other controls need too.
const WAITS_MAX: usize = 128;
/// How long a wait can outlast the connection of its client.
const CLIENT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn execute(
    cluster: &TestCluster,
    request: ControlRequest,
) -> Result<Value, ControlError> {
    let one = |id, found: Option<FaultStatus>| {
        found
            .as_ref()
            .map(describe)
            .ok_or_else(|| ControlError::NotFound(format!("there is no fault with id {id}")))
    };
    let all = |faults: Vec<FaultStatus>| Ok(faults.iter().map(describe).collect());
    match request {
        ControlRequest::Status => {}
        ControlRequest::Broker(id, control) => apply(cluster, id, control)?,
        ControlRequest::AllBrokers(control) => {
            cluster.brokers().iter().try_for_each(|broker| apply(cluster, broker.id(), control))?
        }
        ControlRequest::MoveLeader(body) => return move_leader(cluster, &body),
        ControlRequest::GetLeader(topic, partition) => return leader(cluster, &topic, partition),
        ControlRequest::Compact(body) => {
            let topic = required("topic", Fields::parse(&body, &["topic"])?.text("topic"))?;
            cluster.compact(&topic).map_err(refusal)?;
        }
        ControlRequest::WaitUntilStable(body, client) => until_stable(cluster, &body, &client)?,
        ControlRequest::WaitUntilConsumed(body, client) => until_consumed(cluster, &body, &client)?,
        ControlRequest::AdvanceClock(body) => advance_clock(cluster, &body)?,
        ControlRequest::ListFaults => return all(cluster.faults()),
        ControlRequest::ClearFaults => return all(cluster.clear_faults()),
        ControlRequest::GetFault(id) => return one(id, cluster.fault(FaultId(id))),
        ControlRequest::RemoveFault(id) => return one(id, cluster.remove_fault(FaultId(id))),
        ControlRequest::AddFault(body) => {
            let id = cluster.inject(parse_fault(&body)?).map_err(invalid)?;
            return one(id.0, cluster.fault(id));
        }
    }
    Ok(status(cluster))
}

fn apply(cluster: &TestCluster, id: i32, control: BrokerControl) -> Result<(), ControlError> {
    let result = match control {
        BrokerControl::Stop => cluster.stop(id),
        BrokerControl::Crash => cluster.crash(id),
        BrokerControl::Restart => cluster.restart(id),
        BrokerControl::Isolate => cluster.isolate(id),
        BrokerControl::Heal => cluster.heal(id),
    };
    result.map_err(refusal)
}

fn status(cluster: &TestCluster) -> Value {
    let controller = cluster.controller();
    let offset_ms = millis(cluster.clock_offset());
    let mut status = json!({ "running": controller.is_some(), "clock_offset_ms": offset_ms });
    if !cluster.is_single_node() {
        status["brokers"] = Value::Object(cluster.brokers().iter().map(broker_state).collect());
        status["controller"] = controller.into();
    }
    status
}

fn broker_state(broker: &ClusterBroker) -> (String, Value) {
    let name = match broker.state() {
        BrokerState::Running => "running",
        BrokerState::Isolated => "isolated",
        _ => "stopped",
    };
    (broker.id().to_string(), json!(name))
}

fn move_leader(cluster: &TestCluster, body: &[u8]) -> Result<Value, ControlError> {
    let fields = Fields::parse(body, &["topic", "partition", "broker"])?;
    let topic = required("topic", fields.text("topic"))?;
    let partition = required("partition", fields.number("partition"))?;
    let broker = required("broker", fields.number("broker"))?;
    cluster.move_leader(&topic, partition, broker).map_err(refusal)?;
    leader(cluster, &topic, partition)
}

fn leader(cluster: &TestCluster, topic: &str, partition: i32) -> Result<Value, ControlError> {
    let broker = cluster.leader(topic, partition).map_err(refusal)?;
    Ok(json!({ "topic": topic, "partition": partition, "broker": broker }))
}

pub(super) fn refusal(error: testing::ControlError) -> ControlError {
    use testing::ControlError::*;
    let message = error.to_string();
    match error {
        UnknownBroker(_) | UnknownTopic(_) | UnknownPartition(..) => {
            ControlError::NotFound(message)
        }
        NotRunning(_) | Stopped(_) | NoneRunning | SingleNode | LedByController(_)
        | NotCompacted(_) => ControlError::Conflict(message),
        TimedOut { .. } => ControlError::TimedOut(message),
        _ => ControlError::Failed(message),
    }
}

fn advance_clock(cluster: &TestCluster, body: &[u8]) -> Result<(), ControlError> {
    let step = Fields::parse(body, &["ms"])?.duration("ms")?;
    let step = step.ok_or_else(|| invalid("expected a duration, such as {\"ms\": 60000}"))?;
    if cluster.clock_offset().saturating_add(step) > TestCluster::CLOCK_OFFSET_MAX {
        return Err(invalid("ms: the clock can be at most 1,000 years ahead"));
    }
    cluster.advance_clock(step);
    Ok(())
}

fn parse_fault(body: &[u8]) -> Result<Fault, ControlError> {
    let actions = ["error", "delay_ms", "disconnect", "count"];
    let filters = ["api", "topic", "client_id", "broker", "times", "after_effect"];
    let fields = Fields::parse(body, &[&actions[..], &filters].concat())?;
    let error = fields.get("error", "the name or number of a Kafka error code", error_code)?;
    let given = [
        error.map(Fault::error),
        fields.duration("delay_ms")?.map(Fault::delay),
        fields.flag("disconnect")?.then(Fault::disconnect),
        fields.flag("count")?.then(Fault::count),
    ];
    let Ok([mut fault]) = <[Fault; 1]>::try_from(Vec::from_iter(given.into_iter().flatten()))
    else {
        return Err(invalid("expected exactly one of error, delay_ms, disconnect and count"));
    };
    fault.broker = fields.number("broker")?;
    fault.api = fields.text("api")?;
    fault.topic = fields.text("topic")?;
    fault.client_id = fields.text("client_id")?;
    let count =
        |value: &Value| if value == "always" { Some(None) } else { value.as_u64().map(Some) };
    fault.times = fields.get("times", "a count or \"always\"", count)?.unwrap_or(fault.times);
    Ok(if fields.flag("after_effect")? { fault.after_effect() } else { fault })
}

fn error_code(value: &Value) -> Option<ErrorCode> {
    ErrorCode::ALL.iter().copied().find(|code| value == code.name() || value == code.number())
}

/// The fields that [`parse_fault`] reads, with the id and the count of uses.
fn describe(status: &FaultStatus) -> Value {
    let FaultStatus { id, fault, fired, .. } = status;
    let (action, value) = match fault.action {
        Action::Error(code) => ("error", json!(code.name())),
        Action::Delay(duration) => ("delay_ms", json!(millis(duration))),
        Action::Disconnect => ("disconnect", json!(true)),
        Action::Count => ("count", json!(true)),
        other => ("action", json!(format!("{other:?}"))),
    };
    json!({
        "id": id.0,
        "fired": fired,
        action: value,
        "api": fault.api,
        "topic": fault.topic,
        "client_id": fault.client_id,
        "broker": fault.broker,
        "times": fault.times.map_or(json!("always"), Value::from),
        "after_effect": fault.timing == Timing::AfterEffect,
    })
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn until_stable(
    cluster: &TestCluster,
    body: &[u8],
    client: &ControlClient,
) -> Result<(), ControlError> {
    let fields = Fields::parse(body, &["group", "members", "timeout_ms"])?;
    let group = required("group", fields.text("group"))?;
    let members = required("members", fields.number("members"))?;
    wait(&fields, client, |timeout| cluster.wait_until_stable(&group, members, timeout))
}

fn until_consumed(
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
