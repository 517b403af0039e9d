//! What `highwater group describe` shows of a streams group beyond a consumer group: its tasks.

use std::io::{self, Write};

use highwater_cli_base::CommandError;
use highwater_cli_base::output::table::Table;
use highwater_coordinator::streams::messages::{
    DescribedGroup, DescribedMember, TaskIds, TaskLists,
};
use highwater_kafka_client::{Cluster, GroupDescription, GroupMember, GroupType, PartitionKey};
use highwater_types::PartitionIndex;
use serde_json::{Value, json};

use super::lag;

/// Describes the group as if its members were consumers of the partitions of their active tasks.
pub(super) async fn as_consumer_group(
    cluster: &mut Cluster,
    group: &DescribedGroup,
) -> Result<GroupDescription, CommandError> {
    let inputs = |tasks: &TaskLists| {
        let topics = group.inputs_of(&tasks.active).into_iter();
        let of_topic = |(topic, partitions): (String, Vec<i32>)| {
            partitions.into_iter().map(move |index| (topic.clone(), PartitionIndex::new(index)))
        };
        let mut partitions: Vec<PartitionKey> = topics.flat_map(of_topic).collect();
        partitions.sort();
        partitions
    };
    let assignments =
        group.members.iter().map(|member| [&member.assignment, &member.target_assignment]);
    let assignments: Vec<_> = assignments.map(|both| both.map(inputs)).collect();
    // An input topic can have fewer partitions than its subtopology has tasks.
    let existing = lag::log_offsets(cluster, assignments.iter().flatten().flatten()).await?;
    let members = group.members.iter().zip(assignments).map(|(member, mut both)| {
        both.iter_mut()
            .for_each(|assignment| assignment.retain(|partition| existing.contains_key(partition)));
        let [assignment, target] = both;
        GroupMember {
            id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            host: member.client_host.clone(),
            epoch: Some(member.member_epoch),
            target: (target != assignment).then_some(target),
            assignment,
        }
    });
    Ok(GroupDescription {
        group: group.group_id.clone(),
        group_type: GroupType::Consumer,
        state: group.group_state.clone(),
        assignor: group.assignor_name.clone().unwrap_or_default(),
        epochs: Some((group.group_epoch, group.assignment_epoch)),
        members: members.collect(),
    })
}

pub(super) fn members(group: &DescribedGroup, out: &mut dyn Write) -> io::Result<()> {
    let heading =
        ["member", "instance", "process", "host", "epoch", "active", "standby", "moves to"];
    let mut table = Table::new(heading);
    for member in &group.members {
        let current = &member.assignment;
        let target = &member.target_assignment;
        let moves_to = (target.active != current.active).then(|| task_ids(&target.active));
        table.push([
            &member.member_id,
            &member.instance_id.clone().unwrap_or_default(),
            &member.process_id,
            &member.client_host,
            &member.member_epoch,
            &task_ids(&current.active).join(","),
            &task_ids(&current.standby).join(","),
            &moves_to.unwrap_or_default().join(","),
        ]);
    }
    table.write(out)
}

/// Adds the topology and the tasks to the JSON form of [`as_consumer_group`].
pub(super) fn extend_json(group: &DescribedGroup, described: &mut Value) {
    let subtopologies = group.subtopologies().map(|subtopology| {
        let changelogs: Vec<_> =
            subtopology.changelog_topics.iter().map(|topic| &topic.name).collect();
        json!({
            "id": subtopology.id,
            "inputTopics": subtopology.inputs().collect::<Vec<_>>(),
            "repartitionSinkTopics": subtopology.repartition_sink_topics,
            "changelogTopics": changelogs,
        })
    });
    described["subtopologies"] = subtopologies.collect();
    for (index, member) in group.members.iter().enumerate() {
        extend_member_json(member, &mut described["members"][index]);
    }
}

fn extend_member_json(member: &DescribedMember, described: &mut Value) {
    let endpoint = member.user_endpoint.as_ref();
    let endpoint = endpoint.map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port));
    described["processId"] = json!(member.process_id);
    described["endpoint"] = json!(endpoint);
    described["activeTasks"] = json!(task_ids(&member.assignment.active));
    described["standbyTasks"] = json!(task_ids(&member.assignment.standby));
}

/// Task ids as Kafka Streams prints them, such as `1_0`.
fn task_ids(tasks: &[TaskIds]) -> Vec<String> {
    let of_subtopology = |ids: &TaskIds| {
        Vec::from_iter(ids.partitions.iter().map(|at| format!("{}_{at}", ids.subtopology_id)))
    };
    tasks.iter().flat_map(of_subtopology).collect()
}
