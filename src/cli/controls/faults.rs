//! The routes that add, list and remove faults.

use highwater_monitoring::ControlError;
use highwater_testing::{self as testing, ErrorCode, Fault, FaultId, FaultStatus};
use serde_json::Value;

use super::fields::{Fields, invalid};
use super::{Control, Response, refusal};

const ACTIONS: [&str; 8] = [
    "error",
    "delay_ms",
    "hold",
    "throttle_ms",
    "disconnect",
    "expire_member",
    "move_leader",
    "count",
];

const OPTIONS: [&str; 10] = [
    "api",
    "topic",
    "partition",
    "group",
    "transactional_id",
    "client_id",
    "broker",
    "after",
    "times",
    "after_effect",
];

/// The names in `rdkafka.h` that differ from Kafka's.
const LIBRDKAFKA_NAMES: [(&str, ErrorCode); 11] = [
    ("UNKNOWN", ErrorCode::UnknownServerError),
    ("INVALID_MSG", ErrorCode::CorruptMessage),
    ("UNKNOWN_TOPIC_OR_PART", ErrorCode::UnknownTopicOrPartition),
    ("INVALID_MSG_SIZE", ErrorCode::InvalidFetchSize),
    ("NOT_LEADER_FOR_PARTITION", ErrorCode::NotLeaderOrFollower),
    ("MSG_SIZE_TOO_LARGE", ErrorCode::MessageTooLarge),
    ("STALE_CTRL_EPOCH", ErrorCode::StaleControllerEpoch),
    ("GROUP_LOAD_IN_PROGRESS", ErrorCode::CoordinatorLoadInProgress),
    ("GROUP_COORDINATOR_NOT_AVAILABLE", ErrorCode::CoordinatorNotAvailable),
    ("NOT_COORDINATOR_FOR_GROUP", ErrorCode::NotCoordinator),
    ("TOPIC_EXCEPTION", ErrorCode::InvalidTopicException),
];

pub(super) fn add(control: &Control) -> Response {
    let fault = parse(&control.fields(&[&ACTIONS[..], &OPTIONS].concat())?)?;
    let id = control.cluster.inject(fault).map_err(invalid)?;
    found(id, control.cluster.fault(id))
}

pub(super) fn list(control: &Control) -> Response {
    Ok(control.cluster.faults().iter().map(describe).collect())
}

pub(super) fn clear(control: &Control) -> Response {
    control.refuse_body()?;
    Ok(control.cluster.clear_faults().iter().map(describe).collect())
}

pub(super) fn get(control: &Control) -> Response {
    let id = FaultId(control.number_in_path(1)?);
    found(id, control.cluster.fault(id))
}

pub(super) fn remove(control: &Control) -> Response {
    control.refuse_body()?;
    let id = FaultId(control.number_in_path(1)?);
    found(id, control.cluster.remove_fault(id))
}

pub(super) fn found(id: FaultId, status: Option<FaultStatus>) -> Response {
    status.as_ref().map(describe).ok_or_else(|| refusal(testing::ControlError::UnknownFault(id.0)))
}

fn describe(status: &FaultStatus) -> Value {
    let mut fault = status.fault.to_json();
    fault["id"] = status.id.0.into();
    fault["fired"] = status.fired.into();
    fault
}

fn parse(fields: &Fields) -> Result<Fault, ControlError> {
    let error = fields.get("error", "the name or number of a Kafka error code", error_code)?;
    let given = [
        error.map(Fault::error),
        fields.duration("delay_ms")?.map(Fault::delay),
        fields.flag("hold")?.then(Fault::hold),
        fields.duration("throttle_ms")?.map(Fault::throttle),
        fields.flag("disconnect")?.then(Fault::disconnect),
        fields.flag("expire_member")?.then(Fault::expire_member),
        fields.flag("move_leader")?.then(Fault::move_leader),
        fields.flag("count")?.then(Fault::count),
    ];
    let mut given = given.into_iter().flatten();
    let (Some(mut fault), None) = (given.next(), given.next()) else {
        return Err(invalid(format!("expected exactly one of {}", ACTIONS.join(", "))));
    };
    fault.api = fields.text("api")?;
    fault.topic = fields.text("topic")?;
    fault.partition = fields.number("partition")?;
    fault.group = fields.text("group")?;
    fault.transactional_id = fields.text("transactional_id")?;
    fault.client_id = fields.text("client_id")?;
    fault.broker = fields.number("broker")?;
    fault.after = fields.number("after")?.unwrap_or(0);
    fault.times = fields.get("times", "a count or \"always\"", times)?.unwrap_or(fault.times);
    Ok(if fields.flag("after_effect")? { fault.after_effect() } else { fault })
}

fn times(value: &Value) -> Option<Option<u64>> {
    if value == "always" { Some(None) } else { value.as_u64().map(Some) }
}

fn error_code(value: &Value) -> Option<ErrorCode> {
    let Some(name) = value.as_str() else {
        return ErrorCode::from_number(value.as_i64()?.try_into().ok()?);
    };
    let name = name.strip_prefix("RD_KAFKA_RESP_ERR_").unwrap_or(name);
    let mut names = ErrorCode::ALL.iter().map(|code| (code.name(), *code)).chain(LIBRDKAFKA_NAMES);
    names.find(|(known, _)| *known == name).map(|(_, code)| code)
}
