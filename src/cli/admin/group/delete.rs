//! `highwater group delete`, `delete-offsets` and `remove-members`.

use std::io::Write;

use clap::Args;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::output::table::{Table, printable};
use highwater_cli_base::{CommandError, failed};
use highwater_config::share::is_share_config;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{
    Cluster, ConfigChange, ConfigResource, ConfigSource, GroupMember, PartitionKey,
    PartitionOutcome,
};

use super::TopicScope;
use crate::each::for_each_name;

#[derive(Debug, Args)]
pub struct DeleteArguments {
    /// Group ids
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
pub struct DeleteOffsetsArguments {
    /// Group id
    group: String,
    /// Topic, optionally with a list of partitions; may be repeated
    #[arg(long = "topic", value_name = "TOPIC[:N,...]", required = true)]
    topics: Vec<TopicScope>,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn delete(
    arguments: &DeleteArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    for_each_name(&arguments.groups, async |group| {
        if cluster.describe_share_group(group).await.is_ok() {
            return delete_share_group(&mut cluster, group, out).await;
        }
        cluster.delete_group(group).await?;
        Ok(writeln!(out, "deleted {}", printable(group))?)
    })
    .await
}

/// DeleteGroups keeps the group's configs, which a new queue of the same name would get.
pub(crate) async fn delete_share_group(
    cluster: &mut Cluster,
    group: &str,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    cluster.delete_group(group).await?;
    writeln!(out, "deleted {}", printable(group))?;
    let resource = ConfigResource::Group(group);
    let mut set = match cluster.describe_configs(resource).await {
        Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => return Ok(()),
        described => described?,
    };
    set.retain(|entry| entry.source == ConfigSource::DynamicGroup && is_share_config(&entry.name));
    let removals = Vec::from_iter(set.into_iter().map(|entry| ConfigChange::Delete(entry.name)));
    if removals.is_empty() {
        return Ok(());
    }
    cluster
        .alter_configs(resource, &removals)
        .await
        .map_err(|error| failed(format!("the configs of {} remain: {error}", printable(group))))
}

pub(super) async fn delete_offsets(
    arguments: &DeleteOffsetsArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let group = arguments.group.as_str();
    super::describe_unless_shared(&mut cluster, group, "delete --topic").await??;
    let partitions = partitions(&mut cluster, arguments).await?;
    let outcomes = cluster.delete_offsets(group, &partitions).await?;
    let mut table = Table::new(["topic", "partition", "offset"]);
    for PartitionOutcome { topic, partition, refused } in &outcomes {
        let status = refused.map_or("deleted", |code| code.text());
        table.push([topic, partition, &status]);
    }
    table.write(out)?;
    if outcomes.iter().any(|outcome| outcome.refused.is_some()) {
        return Err(failed("some offsets could not be deleted"));
    }
    Ok(())
}

/// The specified partitions, or all partitions of the topic that have a committed offset. The topic
/// itself may no longer exist.
async fn partitions(
    cluster: &mut Cluster,
    arguments: &DeleteOffsetsArguments,
) -> Result<Vec<PartitionKey>, CommandError> {
    let committed = cluster.committed(&arguments.group).await?;
    let mut all = Vec::new();
    for TopicScope { topic, partitions } in &arguments.topics {
        let before = all.len();
        match partitions {
            Some(partitions) => all.extend(partitions.iter().map(|index| (topic.clone(), *index))),
            None => {
                let of_topic = committed.iter().filter(|entry| entry.topic == *topic);
                all.extend(of_topic.map(|entry| (topic.clone(), entry.partition)));
            }
        }
        if all.len() == before {
            let group = &arguments.group;
            let text = format!("group {group} has no committed offset for {topic}");
            return Err(CommandError::Failed(text));
        }
    }
    all.sort();
    all.dedup();
    Ok(all)
}

#[derive(Debug, Args)]
pub struct RemoveMembersArguments {
    /// Group id
    group: String,
    /// Remove only the member with this member id or instance id; may be repeated (default: all)
    #[arg(long = "member", value_name = "ID")]
    members: Vec<String>,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn remove_members(
    arguments: &RemoveMembersArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let RemoveMembersArguments { group, members: ids, address } = arguments;
    let mut cluster = address.cluster().await?;
    if cluster.describe_share_group(group).await.is_ok() {
        let cause = "is a share group, whose members are removed only when their sessions expire";
        return Err(failed(format!("{} {cause}", printable(group))));
    }
    let mut members = cluster.describe_group(group).await?.members;
    if let Some(id) = ids.iter().find(|id| !members.iter().any(|member| has_id(member, id))) {
        let text = format!("group {group} has no member {id}");
        return Err(failed(printable(&text)));
    }
    members.retain(|member| ids.is_empty() || ids.iter().any(|id| has_id(member, id)));
    if members.is_empty() {
        return Ok(writeln!(out, "{} has no members", printable(group))?);
    }
    cluster.remove_members(group, &members).await?;
    for member in &members {
        writeln!(out, "removed {}", printable(&member.id))?;
    }
    Ok(())
}

fn has_id(member: &GroupMember, id: &str) -> bool {
    member.id == id || member.instance_id.as_deref() == Some(id)
}
