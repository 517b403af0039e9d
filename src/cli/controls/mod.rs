//! The HTTP controls of a test broker. `docs/reference/controls.yaml` describes them.

mod faults;
mod fields;
mod port;
mod records;
mod waits;

use std::str::FromStr;

use highwater_kafka::api_table::APIS;
use highwater_monitoring::{ControlError, ControlRequest};
use highwater_testing::{
    self as testing, BrokerState, ClusterBroker, InvalidFault, RequestFilter, TestCluster,
};
use serde_json::{Map, Value, json};

use self::fields::{Fields, invalid, required};
pub(crate) use self::port::{ControlPort, url};

const ID_IN_PATH: &str = "the path selects one broker or fault: /brokers/ID/crash, /faults/ID";

type Response = Result<Value, ControlError>;

/// A request, with the brokers that it controls.
struct Control<'a> {
    cluster: &'a TestCluster,
    request: &'a ControlRequest,
    path: Vec<&'a str>,
}

/// Blocks.
fn execute(cluster: &TestCluster, request: &ControlRequest) -> Response {
    let path = Vec::from_iter(request.uri.path().split('/').skip(1));
    let Some(handler) = route(request.method.as_str(), &path) else {
        let mut allowed = vec!["GET", "HEAD", "POST", "DELETE"];
        allowed.retain(|method| route(method, &path).is_some());
        if allowed.is_empty() {
            return Err(ControlError::NotFound("no such route".to_owned()));
        }
        return Err(ControlError::WrongMethod(allowed.join(",")));
    };
    if !request.method.is_safe() && request.uri.query().is_some_and(|query| !query.is_empty()) {
        let remedy = format!("fields go into a JSON body, and {ID_IN_PATH}");
        return Err(invalid(format!("this route takes no query; {remedy}")));
    }
    handler(&Control { cluster, request, path })
}

fn route(method: &str, path: &[&str]) -> Option<fn(&Control) -> Response> {
    let method = if method == "HEAD" { "GET" } else { method };
    Some(match (method, path) {
        ("GET", ["status"]) => status,
        ("POST", ["stop" | "crash" | "restart"]) => change_all_brokers,
        ("POST", ["brokers", _, "stop" | "crash" | "restart" | "isolate" | "heal"]) => {
            change_broker
        }
        ("GET", ["leaders", _, _]) => leader,
        ("POST", ["leaders"]) => move_leader,
        ("POST", ["compact"]) => compact,
        ("POST", ["clock", "advance"]) => advance_clock,
        ("POST", ["members", "expire"]) => expire_member,
        ("POST", ["records"]) => records::produce,
        ("POST", ["wait", "stable"]) => waits::stable,
        ("POST", ["wait", "consumed"]) => waits::consumed,
        ("POST", ["wait", "records"]) => waits::records,
        ("POST", ["wait", "fired"]) => waits::fired,
        ("GET", ["faults"]) => faults::list,
        ("POST", ["faults"]) => faults::add,
        ("DELETE", ["faults"]) => faults::clear,
        ("GET", ["faults", _]) => faults::get,
        ("DELETE", ["faults", _]) => faults::remove,
        ("GET", ["requests"]) => requests,
        ("GET", ["report"]) => report,
        _ => return None,
    })
}

impl Control<'_> {
    fn fields(&self, known: &[&str]) -> Result<Fields, ControlError> {
        Fields::parse(&self.request.body, known)
    }

    /// If fields were ignored, a request that was meant for one broker or fault would affect
    /// another, or all.
    fn refuse_body(&self) -> Result<(), ControlError> {
        let body = self.request.body.trim_ascii();
        let fields = serde_json::from_slice::<Option<Map<_, _>>>(body);
        if body.is_empty() || fields.is_ok_and(|fields| fields.unwrap_or_default().is_empty()) {
            return Ok(());
        }
        Err(invalid(format!("this route takes no body; {ID_IN_PATH}")))
    }

    fn number_in_path<T: FromStr>(&self, position: usize) -> Result<T, ControlError> {
        let text = self.path[position];
        text.parse().map_err(|_| invalid(format!("expected a number in the path, not {text:?}")))
    }
}

fn status(Control { cluster, .. }: &Control) -> Response {
    let controller = cluster.controller();
    let offset_ms = u64::try_from(cluster.clock_offset().as_millis()).unwrap_or(u64::MAX);
    let mut status = json!({ "running": controller.is_some(), "clock_offset_ms": offset_ms });
    if !cluster.is_single_node() {
        status["brokers"] = Value::Object(cluster.brokers().iter().map(broker_state).collect());
        status["controller"] = controller.into();
    }
    Ok(status)
}

fn broker_state(broker: &ClusterBroker) -> (String, Value) {
    let name = match broker.state() {
        BrokerState::Running => "running",
        BrokerState::Isolated => "isolated",
        _ => "stopped",
    };
    (broker.id().to_string(), json!(name))
}

fn change_all_brokers(control: &Control) -> Response {
    control.refuse_body()?;
    for broker in control.cluster.brokers() {
        change(control.cluster, broker.id(), control.path[0])?;
    }
    status(control)
}

fn change_broker(control: &Control) -> Response {
    control.refuse_body()?;
    change(control.cluster, control.number_in_path(1)?, control.path[2])?;
    status(control)
}

fn change(cluster: &TestCluster, id: i32, action: &str) -> Result<(), ControlError> {
    let result = match action {
        "stop" => cluster.stop(id),
        "crash" => cluster.crash(id),
        "restart" => cluster.restart(id),
        "isolate" => cluster.isolate(id),
        "heal" => cluster.heal(id),
        other => unreachable!("no route has the action {other}"),
    };
    result.map_err(refusal)
}

fn leader(control: &Control) -> Response {
    describe_leader(control.cluster, control.path[1], control.number_in_path(2)?)
}

fn move_leader(control: &Control) -> Response {
    let fields = control.fields(&["topic", "partition", "broker"])?;
    let topic = required("topic", fields.text("topic"))?;
    let partition = required("partition", fields.number("partition"))?;
    let broker = required("broker", fields.number("broker"))?;
    control.cluster.move_leader(&topic, partition, broker).map_err(refusal)?;
    describe_leader(control.cluster, &topic, partition)
}

fn describe_leader(cluster: &TestCluster, topic: &str, partition: i32) -> Response {
    let broker = cluster.leader(topic, partition).map_err(refusal)?;
    Ok(json!({ "topic": topic, "partition": partition, "broker": broker }))
}

fn compact(control: &Control) -> Response {
    let topic = required("topic", control.fields(&["topic"])?.text("topic"))?;
    control.cluster.compact(&topic).map_err(refusal)?;
    status(control)
}

fn advance_clock(control: &Control) -> Response {
    let step = control.fields(&["ms"])?.duration("ms")?;
    let step = step.ok_or_else(|| invalid("expected a duration, such as {\"ms\": 60000}"))?;
    if control.cluster.clock_offset().saturating_add(step) > TestCluster::CLOCK_OFFSET_MAX {
        return Err(invalid("ms: the clock can be at most 1,000 years ahead"));
    }
    control.cluster.advance_clock(step);
    status(control)
}

fn expire_member(control: &Control) -> Response {
    let fields = control.fields(&["group", "member"])?;
    let group = required("group", fields.text("group"))?;
    let member = required("member", fields.text("member"))?;
    control.cluster.expire_member(&group, &member).map_err(refusal)?;
    status(control)
}

/// A misspelt filter is refused, because a test would pass on the empty list.
fn requests(control: &Control) -> Response {
    let query = form_urlencoded::parse(control.request.uri.query().unwrap_or_default().as_bytes());
    let query = query.map(|(key, value)| (key, Value::from(value))).collect();
    let fields = Fields::of("the query", &query, &["api", "client_id", "topic", "group"])?;
    let filter = RequestFilter {
        api: fields.text("api")?,
        client_id: fields.text("client_id")?,
        topic: fields.text("topic")?,
        group: fields.text("group")?,
    };
    if let Some(name) = &filter.api
        && !APIS.iter().any(|api| api.name == name)
    {
        return Err(invalid(InvalidFault::UnknownApi(name.clone())));
    }
    Ok(json!(control.cluster.requests(&filter)))
}

fn report(control: &Control) -> Response {
    let report = control.cluster.report();
    let mut described = json!(report);
    described["lost"] = report.lost().into();
    described["strict_failure"] = report.strict_failure().into();
    described["text"] = report.to_string().into();
    Ok(described)
}

fn refusal(error: testing::ControlError) -> ControlError {
    use testing::ControlError::*;
    let message = error.to_string();
    match error {
        UnknownBroker(_)
        | UnknownTopic(_)
        | UnknownPartition(..)
        | UnknownMember { .. }
        | UnknownFault(_) => ControlError::NotFound(message),
        NotRunning(_)
        | Stopped(_)
        | NoneRunning
        | SingleNode
        | LedByController(_)
        | NotCompacted(_)
        | AmbiguousMember { .. }
        | Rejected(..)
        | TooManyRecords(_) => ControlError::Conflict(message),
        TimedOut { .. } => ControlError::TimedOut(message),
        _ => ControlError::Failed(message),
    }
}
