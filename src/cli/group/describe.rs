//! `highwater group describe`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use clap::Args;

use super::lag::{self, LogOffsets, PartitionKey};
use super::time_lag::time_lag;
use crate::cli::CommandError;
use crate::cli::connect::{ConnectionArguments, command_error};
use crate::cli::output::human::format_duration;
use crate::cli::output::table::{Table, printable};
use crate::kafka::client::{Client, Coordinated, GroupDescription, GroupMember, GroupType};
use crate::types::Offset;

#[derive(Debug, Args)]
pub struct DescribeArguments {
    /// Group id
    group: String,
    #[command(flatten)]
    what: View,
    #[command(flatten)]
    address: ConnectionArguments,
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

pub(super) async fn describe(
    arguments: &DescribeArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut client = arguments.address.connect().await?;
    let described = client.describe_group(&arguments.group).await;
    let group = described.map_err(|error| command_error(&error))?;
    if arguments.what.state {
        return state(&mut client, &group, out).await;
    }
    if arguments.what.members {
        return Ok(members(&group, out)?);
    }
    offsets(&mut client, &group, out).await
}

async fn state(
    client: &mut Client,
    group: &GroupDescription,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let coordinator = client.coordinator(Coordinated::Group(&group.group)).await;
    let (node, address) = coordinator.map_err(|error| command_error(&error))?;
    let epochs =
        group.epochs.map(|(group, assignment)| (group.to_string(), assignment.to_string()));
    let (group_epoch, assignment_epoch) = epochs.unwrap_or_default();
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
        group.group.clone(),
        type_name(group.group_type).to_owned(),
        group.state.clone(),
        group.members.len().to_string(),
        group.assignor.clone(),
        group_epoch,
        assignment_epoch,
        format!("{address} (node {node})"),
    ]);
    Ok(table.write(out)?)
}

fn type_name(group_type: GroupType) -> &'static str {
    match group_type {
        GroupType::Classic => "classic",
        GroupType::Consumer => "consumer",
    }
}

fn members(group: &GroupDescription, out: &mut dyn Write) -> io::Result<()> {
    headline(group, out)?;
    if group.members.is_empty() {
        return Ok(());
    }
    let heading =
        ["member", "instance", "client", "host", "epoch", "partitions", "assignment", "moves to"];
    let mut table = Table::new(heading);
    for member in &group.members {
        table.push([
            member.id.clone(),
            member.instance_id.clone().unwrap_or_default(),
            member.client_id.clone(),
            member.host.clone(),
            member.epoch.map(|epoch| epoch.to_string()).unwrap_or_default(),
            member.assignment.len().to_string(),
            assignment(&member.assignment),
            member.target.as_deref().map(assignment).unwrap_or_default(),
        ]);
    }
    table.write(out)
}

/// Formats partitions in the syntax of `--topic`, such as `orders:0,2`, with a space between
/// topics.
fn assignment(partitions: &[PartitionKey]) -> String {
    let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(|run| {
        let indexes: Vec<String> = run.iter().map(|(_, index)| index.to_string()).collect();
        format!("{}:{}", run[0].0, indexes.join(","))
    });
    topics.collect::<Vec<_>>().join(" ")
}

fn headline(group: &GroupDescription, out: &mut dyn Write) -> io::Result<()> {
    let members = match group.members.len() {
        0 => "no members".to_owned(),
        1 => "1 member".to_owned(),
        count => format!("{count} members"),
    };
    let kind = type_name(group.group_type);
    writeln!(out, "{}  {kind}  {}  {members}", printable(&group.group), group.state)
}

async fn offsets(
    client: &mut Client,
    group: &GroupDescription,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let committed = client.committed(&group.group).await.map_err(|error| command_error(&error))?;
    let committed = lag::by_partition(committed);
    let owners = owners(group);
    let partitions: BTreeSet<&PartitionKey> =
        committed.keys().chain(owners.keys().copied()).collect();
    let log_offsets = lag::log_offsets(client, partitions.iter().copied()).await?;
    headline(group, out)?;
    if partitions.is_empty() {
        return Ok(writeln!(out, "no committed offsets")?);
    }
    let heading =
        ["topic", "partition", "committed", "end", "lag", "behind", "member", "client", "host"];
    let mut table = Table::new(heading);
    for partition in partitions {
        let offset = committed.get(partition).copied();
        let [committed, end, lag, time_lag_text] =
            lag_columns(client, partition, offset, log_offsets.get(partition).copied()).await?;
        let owner = owners.get(partition);
        let of_owner = |field: fn(&GroupMember) -> &str| {
            owner.map(|member| field(member).to_owned()).unwrap_or_default()
        };
        table.push([
            partition.0.clone(),
            partition.1.to_string(),
            committed,
            end,
            lag,
            time_lag_text,
            of_owner(|member| &member.id),
            of_owner(|member| &member.client_id),
            of_owner(|member| &member.host),
        ]);
    }
    Ok(table.write(out)?)
}

/// The member that each partition is assigned to.
fn owners(group: &GroupDescription) -> BTreeMap<&PartitionKey, &GroupMember> {
    let members = group.members.iter();
    members
        .flat_map(|member| member.assignment.iter().map(move |partition| (partition, member)))
        .collect()
}

/// The committed offset, end offset, lag in records and lag in time; empty where unknown.
async fn lag_columns(
    client: &mut Client,
    partition: &PartitionKey,
    committed: Option<Offset>,
    log_offsets: Option<LogOffsets>,
) -> Result<[String; 4], CommandError> {
    let text = |offset: Option<Offset>| offset.map(|offset| offset.to_string()).unwrap_or_default();
    let (committed_text, end_text) =
        (text(committed), text(log_offsets.map(|log_offsets| log_offsets.high_watermark)));
    let (Some(committed), Some(log_offsets)) = (committed, log_offsets) else {
        return Ok([committed_text, end_text, String::new(), String::new()]);
    };
    let lag = lag::lag(committed, log_offsets);
    let time_lag_text =
        if lag > 0 { time_lag(client, partition, committed, log_offsets).await? } else { None };
    let time_lag_text = time_lag_text.map(format_duration).unwrap_or_default();
    Ok([committed_text, end_text, lag.to_string(), time_lag_text])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::PartitionIndex;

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
