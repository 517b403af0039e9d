//! `highwater group describe`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::RequestArguments;
use highwater_cli_base::output::table::{Table, optional, printable};
use highwater_cli_base::output::{format_duration, format_partitions, partitions_json, write_json};
use highwater_kafka_client::{Cluster, Coordinated, GroupDescription, GroupMember, PartitionKey};
use highwater_types::Offset;
use serde_json::{Value, json};

use super::lag::{self, time_lag};
use super::{Described, describe_unless_shared, streams};

#[derive(Debug, Args)]
pub struct DescribeArguments {
    /// Group id
    group: String,
    #[command(flatten)]
    what: View,
    #[command(flatten)]
    request: RequestArguments,
}

#[derive(Debug, Args)]
#[group(multiple = false)]
struct View {
    /// Show the committed offset and lag of each partition (default)
    #[arg(long)]
    offsets: bool,
    /// Show the members and their assignments
    #[arg(long)]
    members: bool,
    /// Show the state, assignor and coordinator
    #[arg(long)]
    state: bool,
}

/// How far a group has consumed a partition; `None` where that is unknown.
pub(super) struct PartitionLag<'a> {
    pub partition: PartitionKey,
    pub committed: Option<Offset>,
    pub end: Option<Offset>,
    pub lag: Option<i64>,
    /// The age of the oldest record that has not been consumed.
    pub time_lag: Option<Duration>,
    pub owner: Option<&'a GroupMember>,
}

pub(super) async fn describe(
    arguments: &DescribeArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.request.address.cluster().await?;
    let described = describe_unless_shared(&mut cluster, &arguments.group, "describe").await??;
    if arguments.request.output.is_json() {
        let group = &described.group;
        let (node, address) = cluster.coordinator(Coordinated::Group(&group.group)).await?;
        let lags = partition_lags(&mut cluster, group).await?;
        return Ok(write_json(out, &group_json(&described, node, address, &lags))?);
    }
    if arguments.what.state {
        return state(&mut cluster, &described, out).await;
    }
    if arguments.what.members {
        return Ok(members(&described, out)?);
    }
    offsets(&mut cluster, &described, out).await
}

async fn state(
    cluster: &mut Cluster,
    described: &Described,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let group = &described.group;
    let (node, address) = cluster.coordinator(Coordinated::Group(&group.group)).await?;
    let (group_epoch, assignment_epoch) = group.epochs.unzip();
    let mut table = Table::new([
        "group",
        "type",
        "state",
        "members",
        "assignor",
        "epoch",
        "assignment epoch",
        "coordinator",
    ]);
    table.push([
        &group.group,
        &described.type_name(),
        &group.state,
        &group.members.len(),
        &group.assignor,
        &optional(group_epoch),
        &optional(assignment_epoch),
        &format!("{address} (node {node})"),
    ]);
    Ok(table.write(out)?)
}

fn members(described: &Described, out: &mut dyn Write) -> io::Result<()> {
    let group = &described.group;
    headline(described, out)?;
    if group.members.is_empty() {
        return Ok(());
    }
    if let Some(group) = &described.streams {
        return streams::members(group, out);
    }
    let heading =
        ["member", "instance", "client", "host", "epoch", "partitions", "assignment", "moves to"];
    let mut table = Table::new(heading);
    for member in &group.members {
        table.push([
            &member.id,
            &member.instance_id.clone().unwrap_or_default(),
            &member.client_id,
            &member.host,
            &optional(member.epoch),
            &member.assignment.len(),
            &assignment(&member.assignment),
            &member.target.as_deref().map(assignment).unwrap_or_default(),
        ]);
    }
    table.write(out)
}

pub fn assignment(partitions: &[PartitionKey]) -> String {
    format_partitions(partitions).join(" ")
}

pub(crate) fn member_count(count: usize) -> String {
    match count {
        0 => "no members".to_owned(),
        1 => "1 member".to_owned(),
        count => format!("{count} members"),
    }
}

fn headline(described: &Described, out: &mut dyn Write) -> io::Result<()> {
    let group = &described.group;
    let members = member_count(group.members.len());
    let kind = described.type_name();
    writeln!(out, "{}  {kind}  {}  {members}", printable(&group.group), group.state)
}

async fn offsets(
    cluster: &mut Cluster,
    described: &Described,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let lags = partition_lags(cluster, &described.group).await?;
    headline(described, out)?;
    if lags.is_empty() {
        return Ok(writeln!(out, "no committed offsets")?);
    }
    let heading =
        ["topic", "partition", "committed", "end", "lag", "behind", "member", "client", "host"];
    let mut table = Table::new(heading);
    for PartitionLag { partition, committed, end, lag, time_lag, owner } in lags {
        table.push([
            &partition.0,
            &partition.1,
            &optional(committed),
            &optional(end),
            &optional(lag),
            &optional(time_lag.map(format_duration)),
            &optional(owner.map(|member| &member.id)),
            &optional(owner.map(|member| &member.client_id)),
            &optional(owner.map(|member| &member.host)),
        ]);
    }
    Ok(table.write(out)?)
}

/// The lag of each partition that is assigned or has a committed offset.
async fn partition_lags<'a>(
    cluster: &mut Cluster,
    group: &'a GroupDescription,
) -> Result<Vec<PartitionLag<'a>>, CommandError> {
    let committed = lag::by_partition(cluster.committed(&group.group).await?);
    let mut owners = BTreeMap::new();
    for member in &group.members {
        owners.extend(member.assignment.iter().map(|partition| (partition, member)));
    }
    let mut partitions = BTreeSet::new();
    partitions.extend(committed.keys().chain(owners.keys().copied()));
    let log_offsets = lag::log_offsets(cluster, partitions.iter().copied()).await?;
    let mut lags = Vec::new();
    for partition in partitions {
        let committed = committed.get(partition).copied();
        let log = log_offsets.get(partition).copied();
        let lag = committed.zip(log).map(|(committed, log)| lag::lag(committed, log));
        let time_lag = match committed.zip(log) {
            Some((committed, log)) if lag > Some(0) => {
                time_lag(cluster, partition, committed, log).await?
            }
            _ => None,
        };
        let end = log.map(|log| log.high_watermark);
        let owner = owners.get(partition).copied();
        let partition = partition.clone();
        lags.push(PartitionLag { partition, committed, end, lag, time_lag, owner });
    }
    Ok(lags)
}

/// Holds all three views of the command.
fn group_json(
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
        "members": group.members.iter().map(member_json).collect::<Value>(),
        "offsets": lags.iter().map(offsets_json).collect::<Value>(),
    });
    described.streams.iter().for_each(|group| streams::extend_json(group, &mut json));
    json
}

fn member_json(member: &GroupMember) -> Value {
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

fn offsets_json(lag: &PartitionLag<'_>) -> Value {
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

#[cfg(test)]
mod tests {
    use highwater_types::PartitionIndex;

    use super::*;

    #[test]
    fn assignment_uses_the_syntax_of_the_topic_flag() {
        let partition = |topic: &str, index| (topic.to_owned(), PartitionIndex::new(index));
        assert_eq!(
            assignment(&[partition("t", 0), partition("t", 12), partition("u", 1)]),
            "t:0,12 u:1"
        );
        assert_eq!(assignment(&[]), "");
    }
}
