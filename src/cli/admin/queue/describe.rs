//! `highwater queue list` and `describe`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::RequestArguments;
use highwater_cli_base::output::partitions_json;
use highwater_cli_base::output::table::{Table, optional, printable};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{PartitionKey, ShareGroupDescription, ShareGroupMember, ShareOffset};
use highwater_types::Offset;
use highwater_types::lag::TotalLag;
use serde_json::{Value, json};

use crate::group::describe::{assignment, member_count};
use crate::group::lag::{self, LogOffsets, share_offsets};

struct Row {
    group: ShareGroupDescription,
    topics: Vec<String>,
    lag: TotalLag,
}

pub(super) async fn list(
    request: &RequestArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = request.address.cluster().await?;
    let mut rows = Vec::new();
    for listed in cluster.list_groups(&[], &["share".to_owned()]).await? {
        let group = match cluster.describe_share_group(&listed.group).await {
            // It was deleted after it was listed.
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => continue,
            described => described?,
        };
        let offsets = share_offsets(&mut cluster, &listed.group).await?;
        let lag = TotalLag::of(offsets.iter().map(|position| position.lag));
        let mut topics: Vec<_> = offsets.into_iter().map(|offset| offset.partition.0).collect();
        topics.dedup();
        rows.push(Row { group, topics, lag });
    }
    let mut table = Table::new(["group", "state", "members", "lag", "topics"]);
    for Row { group, topics, lag } in &rows {
        table.push([&group.group, &group.state, &group.members.len(), lag, &topics.join(",")]);
    }
    Ok(request.output.write_list(out, &rows, row_json, &table)?)
}

fn row_json(Row { group, topics, lag }: &Row) -> Value {
    json!({
        "group": group.group,
        "state": group.state,
        "memberCount": group.members.len(),
        "lag": lag.records,
        "lagPartial": lag.is_partial,
        "topics": topics,
    })
}

#[derive(Debug, Args)]
pub struct DescribeArguments {
    /// Group id
    group: String,
    /// Show the members and their assignments instead of the offsets
    #[arg(long)]
    members: bool,
    #[command(flatten)]
    request: RequestArguments,
}

/// Everything that is known about a group.
struct Description {
    group: ShareGroupDescription,
    offsets: Vec<ShareOffset>,
    logs: BTreeMap<PartitionKey, LogOffsets>,
}

pub(super) async fn describe(
    arguments: &DescribeArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.request.address.cluster().await?;
    let group = cluster.describe_share_group(&arguments.group).await?;
    highwater_cli_records::dlq::warn_if_topic_is_missing(&mut cluster, &arguments.group).await;
    let offsets = lag::share_offsets(&mut cluster, &arguments.group).await?;
    let logs =
        lag::log_offsets(&mut cluster, offsets.iter().map(|position| &position.partition)).await?;
    let all = Description { group, offsets, logs };
    let text = |out: &mut dyn Write| {
        let ShareGroupDescription { group, state, members, .. } = &all.group;
        writeln!(out, "{}  share  {state}  {}", printable(group), member_count(members.len()))?;
        if arguments.members { all.write_members(out) } else { all.write_offsets(out) }
    };
    Ok(arguments.request.output.write(out, || all.json(), text)?)
}

impl Description {
    fn write_offsets(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.offsets.is_empty() {
            return writeln!(out, "no offsets");
        }
        let mut table = Table::new(["topic", "partition", "start", "end", "lag", "members"]);
        for ShareOffset { partition, start_offset, lag } in &self.offsets {
            table.push([
                &partition.0,
                &partition.1,
                &optional(*start_offset),
                &optional(self.end_of(partition)),
                &optional(*lag),
                &self.members_of(partition).count(),
            ]);
        }
        table.write(out)
    }

    fn write_members(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.group.members.is_empty() {
            return Ok(());
        }
        let mut table = Table::new(["member", "client", "host", "epoch", "assignment"]);
        for member in &self.group.members {
            let ShareGroupMember { id, client_id, host, epoch, .. } = member;
            table.push([id, client_id, host, epoch, &assignment(&member.assignment)]);
        }
        table.write(out)
    }

    fn json(&self) -> Value {
        let offset = |ShareOffset { partition, start_offset, lag }: &ShareOffset| {
            json!({
                "topic": partition.0,
                "partition": partition.1.get(),
                "startOffset": start_offset.map(Offset::get),
                "endOffset": self.end_of(partition).map(Offset::get),
                "lag": lag,
                "memberIds": self.members_of(partition).map(|member| &member.id).collect::<Vec<_>>(),
            })
        };
        json!({
            "group": self.group.group,
            "state": self.group.state,
            "groupEpoch": self.group.group_epoch,
            "assignmentEpoch": self.group.assignment_epoch,
            "members": self.group.members.iter().map(member_json).collect::<Value>(),
            "offsets": self.offsets.iter().map(offset).collect::<Value>(),
        })
    }

    fn end_of(&self, partition: &PartitionKey) -> Option<Offset> {
        self.logs.get(partition).map(|log| log.high_watermark)
    }

    fn members_of(&self, partition: &PartitionKey) -> impl Iterator<Item = &ShareGroupMember> {
        let members = self.group.members.iter();
        members.filter(move |member| member.assignment.binary_search(partition).is_ok())
    }
}

fn member_json(member: &ShareGroupMember) -> Value {
    json!({
        "memberId": member.id,
        "clientId": member.client_id,
        "host": member.host,
        "epoch": member.epoch,
        "assignment": partitions_json(&member.assignment),
    })
}
