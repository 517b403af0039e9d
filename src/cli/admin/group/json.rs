//! The JSON form of `highwater group describe`, which holds all three of its views.

use highwater_cli_base::output::format::partitions_json;
use highwater_kafka_client::GroupMember;
use highwater_types::Offset;
use serde_json::{Value, json};

use super::describe::PartitionLag;
use super::{Described, streams};

pub(super) fn group(
    described: &Described,
    node: i32,
    address: String,
    lags: &[PartitionLag<'_>],
) -> Value {
    let group = &described.group;
    let mut json = json!({
        "group": group.group,
        "type": described.type_name(),
        "state": group.state,
        "assignor": Some(&group.assignor).filter(|name| !name.is_empty()),
        "groupEpoch": group.epochs.map(|(group, _)| group),
        "assignmentEpoch": group.epochs.map(|(_, assignment)| assignment),
        "coordinator": { "node": node, "address": address },
        "members": group.members.iter().map(member).collect::<Value>(),
        "offsets": lags.iter().map(offsets).collect::<Value>(),
    });
    described.streams.iter().for_each(|group| streams::extend_json(group, &mut json));
    json
}

fn member(member: &GroupMember) -> Value {
    json!({
        "memberId": member.id,
        "instanceId": member.instance_id,
        "clientId": member.client_id,
        "host": member.host,
        "epoch": member.epoch,
        "assignment": partitions_json(&member.assignment),
        "targetAssignment": member.target.as_deref().map(partitions_json),
    })
}

fn offsets(lag: &PartitionLag<'_>) -> Value {
    json!({
        "topic": lag.partition.0,
        "partition": lag.partition.1.get(),
        "committedOffset": lag.committed.map(Offset::get),
        "endOffset": lag.end.map(Offset::get),
        "lag": lag.lag,
        "lagMs": lag.time_lag.map(|age| age.as_millis() as u64),
        "memberId": lag.owner.map(|member| &member.id),
    })
}
