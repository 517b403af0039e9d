//! `highwater group list`.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io::Write;

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::RequestArguments;
use highwater_cli_base::output::table::{Table, optional};
use highwater_coordinator::REDRIVE_GROUP_PREFIX;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{ClientError, Cluster, ListedGroup, PartitionKey, Topics};
use highwater_types::lag::{ConsumerPosition, TotalLag};
use highwater_types::{Offset, PartitionIndex};
use serde_json::json;

use super::lag::{self, LogOffsets};

/// The group types whose committed offsets are listed.
const TYPES_WITH_OFFSETS: [&str; 4] = ["classic", "consumer", "streams", ""];

#[derive(Debug, Args)]
pub struct ListArguments {
    /// Show only groups that have offsets in this topic, or a member that is assigned to it
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Show only groups in these states: empty, stable, dead, preparing-rebalance,
    /// completing-rebalance, assigning, reconciling, not-ready
    #[arg(long, value_name = "STATE,...", value_delimiter = ',')]
    state: Vec<String>,
    /// Show only groups of these types: classic, consumer, share, streams
    #[arg(long = "type", value_name = "TYPE,...", value_delimiter = ',')]
    types: Vec<String>,
    /// Also show the groups that hold the positions of redrives
    #[arg(long)]
    internal: bool,
    #[command(flatten)]
    request: RequestArguments,
}

struct Row {
    listed: ListedGroup,
    members: Option<usize>,
    committed: BTreeMap<PartitionKey, Offset>,
    /// The topics in which it has committed, or that are assigned to its members.
    topics: BTreeSet<String>,
    share_lag: Option<TotalLag>,
}

pub(super) async fn list(
    arguments: &ListArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.request.address.cluster().await?;
    // Both spellings are accepted; Kafka's state names have no hyphen.
    let states: Vec<String> = arguments.state.iter().map(|state| state.replace('-', "")).collect();
    let listed = cluster.list_groups(&states, &arguments.types).await;
    let mut rows = Vec::new();
    for listed in listed? {
        if listed.group.starts_with(REDRIVE_GROUP_PREFIX) && !arguments.internal {
            continue;
        }
        // Skip a group that was deleted after it was listed.
        if let Some(row) = describe_row(&mut cluster, listed).await? {
            rows.push(row);
        }
    }
    if let Some(topic) = &arguments.topic {
        // A misspelled topic must not pass for one that nobody reads.
        cluster.describe(Topics::Named(&[topic])).await?;
        rows.retain(|row| row.topics.contains(topic));
    }
    let log_offsets = consumed_logs(&mut cluster, &rows).await?;
    let lag = |row: &Row| row.share_lag.unwrap_or_else(|| row.consumer_lag(&log_offsets));
    let json = |row: &Row| {
        let lag = lag(row);
        json!({
            "group": row.listed.group,
            "type": row.listed.group_type.to_lowercase(),
            "protocolType": row.listed.protocol_type,
            "state": row.listed.state,
            "memberCount": row.members,
            "lag": lag.records,
            "lagPartial": lag.is_partial,
        })
    };
    let mut table = Table::new(["group", "type", "state", "members", "lag"]);
    for row in &rows {
        let ListedGroup { group, state, group_type, .. } = &row.listed;
        table.push([group, &group_type.to_lowercase(), state, &optional(row.members), &lag(row)]);
    }
    Ok(arguments.request.output.write_list(out, &rows, json, &table)?)
}

async fn describe_row(
    cluster: &mut Cluster,
    listed: ListedGroup,
) -> Result<Option<Row>, CommandError> {
    let group = listed.group.clone();
    let group_type = listed.group_type.to_lowercase();
    let mut row = Row {
        listed,
        members: None,
        committed: BTreeMap::new(),
        topics: BTreeSet::new(),
        share_lag: None,
    };
    if group_type == "share" {
        row.members = match cluster.describe_share_group(&group).await {
            Err(error) if is_group_not_found(&error) => return Ok(None),
            described => Some(described?.members.len()),
        };
        let offsets = lag::share_offsets(cluster, &group).await?;
        row.topics.extend(offsets.iter().map(|position| position.partition.0.clone()));
        row.share_lag = Some(TotalLag::of(offsets.iter().map(|position| position.lag)));
        return Ok(Some(row));
    }
    if !TYPES_WITH_OFFSETS.contains(&group_type.as_str()) {
        return Ok(Some(row));
    }
    match row.describe_members(cluster).await {
        Ok(()) => {}
        Err(error) if is_group_not_found(&error) => return Ok(None),
        // Streams groups are disabled, or this one has topics that the caller may not describe.
        Err(error) if group_type == "streams" && error.code().is_some() => {}
        Err(error) => return Err(error.into()),
    }
    row.committed = lag::by_partition(cluster.committed(&group).await?);
    row.topics.extend(row.committed.keys().map(|(topic, _)| topic.clone()));
    Ok(Some(row))
}

fn is_group_not_found(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::GroupIdNotFound)
}

/// The offset ranges of all partitions of the groups' topics, as far as these exist.
async fn consumed_logs(
    cluster: &mut Cluster,
    rows: &[Row],
) -> Result<BTreeMap<PartitionKey, LogOffsets>, CommandError> {
    let consumed: HashSet<_> = rows.iter().flat_map(|row| &row.topics).collect();
    if consumed.is_empty() {
        return Ok(BTreeMap::new());
    }
    let described = cluster.describe(Topics::All).await?;
    let mut partitions = Vec::new();
    for topic in described.topics.iter().filter(|topic| consumed.contains(&topic.name)) {
        let indexes = (0..).take(topic.partitions.len()).map(PartitionIndex::new);
        partitions.extend(indexes.map(|index| (topic.name.clone(), index)));
    }
    lag::log_offsets(cluster, &partitions).await
}

impl Row {
    async fn describe_members(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        if self.listed.group_type.eq_ignore_ascii_case("streams") {
            let group = cluster.describe_streams_group(&self.listed.group).await?;
            self.members = Some(group.members.len());
            for member in &group.members {
                let inputs = group.inputs_of(&member.assignment.active).into_iter();
                self.topics.extend(inputs.map(|(topic, _)| topic));
            }
        } else {
            let group = cluster.describe_group(&self.listed.group).await?;
            self.members = Some(group.members.len());
            let assigned = group.members.into_iter().flat_map(|member| member.assignment);
            self.topics.extend(assigned.map(|(topic, _)| topic));
        }
        Ok(())
    }

    fn consumer_lag(&self, logs: &BTreeMap<PartitionKey, LogOffsets>) -> TotalLag {
        let partitions = self.topics.iter().flat_map(|topic| {
            let from_first = logs.range((topic.clone(), PartitionIndex::new(0))..);
            from_first.take_while(move |((name, _), _)| name == topic)
        });
        TotalLag::of_consumer_group(partitions.map(|(partition, log)| ConsumerPosition {
            committed: self.committed.get(partition).copied(),
            log: Some((log.log_start_offset, log.high_watermark)),
        }))
    }
}
