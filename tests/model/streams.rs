//! A streams group over a topic that other operations create, grow and delete. Every member keeps
//! the epoch and the tasks of its last response, and no task is ever active on two members.

use std::collections::{BTreeMap, BTreeSet};

use highwater_env::SeededRandom;
use serde_json::{Value, json};

use crate::client::{Reply, check};
use crate::cluster::Recipient;
use crate::generator::TOPICS;
use crate::node::Node;
use crate::operations::Operation;
use crate::support::simulated_disk::below;
use crate::support::streams_schema::Schema;
use crate::trace;
use crate::world::World;

/// No member times out during a test, and every change leads to a new assignment at once.
pub const SETTINGS: [(&str, &str); 4] = [
    ("group.streams.session.timeout.ms", "2147483647"),
    ("group.streams.max.session.timeout.ms", "2147483647"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
];

const HEARTBEAT: i16 = 88;
const DESCRIBE: i16 = 89;
const GROUP_ID_NOT_FOUND: i16 = 69;
const GROUP: &str = "app";
const MEMBERS: [&str; 3] = ["m0", "m1", "m2"];

#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// Joins if the member is absent or in doubt.
    Heartbeat(&'static str),
    Leave(&'static str),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Member {
    epoch: i64,
    tasks: BTreeSet<i64>,
}

#[derive(Clone, Debug, Default)]
pub struct StreamsLedger {
    members: BTreeMap<&'static str, Member>,
    /// Their last request has an unknown outcome.
    in_doubt: BTreeSet<&'static str>,
    is_used: bool,
}

/// Inserts steps into generated operations, most often where a fault is about to strike.
pub fn interleave(seed: u64, operations: Vec<Operation>) -> Vec<Operation> {
    let random = SeededRandom::new(seed.rotate_left(40));
    let draw = || {
        let step = if below(&random, 6) == 0 { Step::Leave } else { Step::Heartbeat };
        Operation::Streams(step(MEMBERS[below(&random, MEMBERS.len())]))
    };
    let with_step = |operation| {
        let one_in = if matches!(operation, Operation::Inject(_)) { 2 } else { 5 };
        [Some(operation), (below(&random, one_in) == 0).then(draw)]
    };
    operations.into_iter().flat_map(with_step).flatten().collect()
}

pub fn apply(world: &mut World, step: Step) -> Option<()> {
    let (Step::Heartbeat(id) | Step::Leave(id)) = step;
    // As in Kafka, a member may not report a task that the topic no longer has. It starts again.
    let count =
        world.ledger.settled_topic(TOPICS[0]).map_or(0, |topic| topic.partitions.len() as i64);
    let has_valid_tasks = |member: &Member| member.tasks.iter().all(|task| *task < count);
    let ledger = &mut world.ledger.streams;
    let known = ledger.members.get(id).cloned().filter(has_valid_tasks);
    let mut request = match (step, &known) {
        (Step::Leave(_), None) => return None,
        (Step::Leave(_), Some(_)) => json!({"MemberEpoch": -1}),
        (Step::Heartbeat(_), None) => join(id),
        (Step::Heartbeat(_), Some(member)) => heartbeat(member),
    };
    request["GroupId"] = json!(GROUP);
    request["MemberId"] = json!(id);
    ledger.members.remove(id);
    ledger.in_doubt.insert(id);
    ledger.is_used = true;
    let response = world.request(step, |world| {
        let response = call(&mut world.node, HEARTBEAT, &request)?;
        check(error_code(&response)).map(|()| response)
    })?;
    trace::cover("heartbeats of streams groups");
    let ledger = &mut world.ledger.streams;
    ledger.in_doubt.remove(id);
    if let Step::Heartbeat(_) = step {
        let before = known.unwrap_or_default();
        let epoch = response["MemberEpoch"].as_i64().unwrap();
        assert!(epoch >= before.epoch, "the epoch of {id} went back from {}", before.epoch);
        let assigned = &response["ActiveTasks"];
        let tasks = if assigned.is_null() { before.tasks } else { tasks_of(assigned) };
        for (other, member) in &ledger.members {
            assert!(member.tasks.is_disjoint(&tasks), "{id} was given a task of {other}");
        }
        if !tasks.is_empty() {
            trace::cover("streams members with tasks");
        }
        ledger.members.insert(id, Member { epoch, tasks });
    }
    Some(())
}

pub fn audit(world: &mut World) -> Option<()> {
    if !world.ledger.streams.is_used {
        return None;
    }
    let mut served = world.request("StreamsGroupDescribe", |world| describe(&mut world.node))?;
    let ledger = &world.ledger.streams;
    served.retain(|id, _| !ledger.in_doubt.contains(id));
    assert_eq!(served, ledger.members, "the streams group is not as acknowledged");
    Some(())
}

fn join(id: &str) -> Value {
    json!({
        "RebalanceTimeoutMs": i32::MAX, "ProcessId": id,
        "Topology": {"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": [TOPICS[0]]}]},
        "ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": [],
    })
}

fn heartbeat(member: &Member) -> Value {
    let owned = json!({"SubtopologyId": "0", "Partitions": member.tasks});
    let owned = Vec::from_iter((!member.tasks.is_empty()).then_some(owned));
    json!({
        "MemberEpoch": member.epoch, "ActiveTasks": owned, "StandbyTasks": [], "WarmupTasks": [],
    })
}

fn describe(node: &mut Node) -> Reply<BTreeMap<&'static str, Member>> {
    let group = call(node, DESCRIBE, &json!({"GroupIds": [GROUP]}))?["Groups"][0].take();
    if error_code(&group) != GROUP_ID_NOT_FOUND {
        check(error_code(&group))?;
    }
    let members = group["Members"].as_array().unwrap().iter().map(|member| {
        let id = *MEMBERS.iter().find(|id| member["MemberId"] == **id).expect("a known member");
        let tasks = tasks_of(&member["Assignment"]["ActiveTasks"]);
        (id, Member { epoch: member["MemberEpoch"].as_i64().unwrap(), tasks })
    });
    Ok(members.collect())
}

fn call(node: &mut Node, key: i16, request: &Value) -> Reply<Value> {
    let body = Schema::request(key, 1).encode(request);
    let response = node.call_raw(Recipient::of_group(GROUP), key, 1, &body)?;
    Ok(Schema::response(key, 1).decode(&response).unwrap().0)
}

fn error_code(message: &Value) -> i16 {
    message["ErrorCode"].as_i64().unwrap() as i16
}

/// The partitions of the only subtopology.
fn tasks_of(subtopologies: &Value) -> BTreeSet<i64> {
    let all = subtopologies.as_array().unwrap().iter();
    let partitions = all.flat_map(|tasks| tasks["Partitions"].as_array().unwrap());
    partitions.map(|partition| partition.as_i64().unwrap()).collect()
}
