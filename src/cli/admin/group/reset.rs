//! `highwater group reset-offsets`: selects the partitions, resolves the target and commits the new
//! offsets. `offset_reset` computes the offset of each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::datetime::{ago, parse_duration, parse_timestamp};
use highwater_cli_base::output::table::{Table, optional, printable};
use highwater_cli_base::{CommandError, failed, usage};
use highwater_coordinator::offset_reset::{PartitionOffsets, PlannedReset, Target, plan};
use highwater_env::{Disk, FileSystem};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{
    Cluster, CommittedOffset, Coordinated, OffsetAt, PartitionKey, PartitionOutcome, Topics,
};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp};

use super::csv::{self, Entry};
use super::describe::member_count;
use super::{TopicScope, lag};

/// The size limit of `--from-file`, enough for a million partitions.
const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;

#[derive(Debug, Args)]
pub struct ResetArguments {
    /// Group id; the group is created if it does not exist
    pub group: String,
    /// Topic, optionally with a list of partitions; may be repeated
    #[arg(
        long = "topic",
        value_name = "TOPIC[:N,...]",
        conflicts_with_all = ["all_topics", "from_file"]
    )]
    topics: Vec<TopicScope>,
    /// Reset all partitions for which the group has committed offsets
    #[arg(long, conflicts_with = "from_file")]
    all_topics: bool,
    #[command(flatten)]
    pub goal: TargetArguments,
    /// Commit the new offsets; without this flag the command is a dry run
    #[arg(long)]
    pub execute: bool,
    /// Only show the new offsets (default)
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Print topic,partition,offset lines for --from-file instead of a table
    #[arg(long)]
    export: bool,
    #[command(flatten)]
    pub address: ConnectionArguments,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct TargetArguments {
    /// Reset to the log start offset
    #[arg(long)]
    pub to_earliest: bool,
    /// Reset to the end offset
    #[arg(long)]
    pub to_latest: bool,
    /// Reset to this offset
    #[arg(long, value_name = "OFFSET")]
    pub to_offset: Option<i64>,
    /// Reset to the first record at or after this ISO 8601 time; the default time zone is UTC
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
    pub to_datetime: Option<Timestamp>,
    /// Shift the committed offset by N, which may be negative
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    pub shift_by: Option<i64>,
    /// Reset to the first record that is at most this old, such as 15m, 1h30m or PT15M
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub by_duration: Option<Duration>,
    /// Keep the committed offset, clamped to the log; useful with --export
    #[arg(long)]
    pub to_current: bool,
    /// Reset to the offsets in a CSV file of topic,partition,offset lines
    #[arg(long, value_name = "FILE")]
    pub from_file: Option<PathBuf>,
    /// Reset to the committed offsets of this consumer group, in all its topics by default
    #[arg(long, value_name = "GROUP")]
    pub from_group: Option<String>,
}

impl ResetArguments {
    /// The offsets in `--from-file`, if it is given.
    pub(crate) fn file_entries(&self) -> Result<Option<Vec<Entry>>, CommandError> {
        self.goal.from_file.as_ref().map(|path| read_file(path, &self.group)).transpose()
    }

    /// `None` for `--all-topics`.
    pub fn topics(&self) -> Option<&[TopicScope]> {
        (!self.all_topics).then_some(&self.topics)
    }
}

impl TargetArguments {
    /// The target time, for `--to-datetime` and `--by-duration`.
    fn time(&self) -> Option<Timestamp> {
        self.to_datetime.or_else(|| self.by_duration.map(ago))
    }

    /// The target for all partitions; `None` if it must be resolved per partition.
    fn target(&self) -> Option<Target> {
        if self.to_earliest {
            return Some(Target::Earliest);
        }
        if self.to_latest {
            return Some(Target::Latest);
        }
        if self.to_current {
            return Some(Target::Current);
        }
        let offset = self.to_offset.map(Target::Offset);
        offset.or_else(|| self.shift_by.map(Target::Shift))
    }
}

pub(super) async fn reset(
    arguments: &ResetArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let entries = arguments.file_entries()?;
    let mut cluster = arguments.address.cluster().await?;
    check_inactive(&mut cluster, &arguments.group).await?;
    let topics = arguments.topics();
    let planned =
        plan_resets(&mut cluster, &arguments.group, topics, &arguments.goal, entries).await?;
    if arguments.execute {
        commit(&mut cluster, &arguments.group, &planned).await?;
    }
    show(arguments, "committed", &planned, out)
}

/// Plans the new offsets of the partitions in `entries`, or else of `topics`. Without either, it
/// plans those for which the group has committed offsets.
pub async fn plan_resets(
    cluster: &mut Cluster,
    group: &str,
    topics: Option<&[TopicScope]>,
    goal: &TargetArguments,
    entries: Option<Vec<Entry>>,
) -> Result<Vec<PlannedReset>, CommandError> {
    let committed = lag::by_partition(cluster.committed(group).await?);
    let committed = committed.into_iter().map(|(key, offset)| (key, Some(offset))).collect();
    plan_from(cluster, group, topics, goal, entries, &committed).await
}

/// Like [`plan_resets`], for a group that has the partitions in `committed`.
pub(crate) async fn plan_from(
    cluster: &mut Cluster,
    group: &str,
    topics: Option<&[TopicScope]>,
    goal: &TargetArguments,
    entries: Option<Vec<Entry>>,
    committed: &BTreeMap<PartitionKey, Option<Offset>>,
) -> Result<Vec<PlannedReset>, CommandError> {
    let entries = match &goal.from_group {
        Some(source) => Some(entries_of_group(cluster, source, topics.unwrap_or_default()).await?),
        None => entries,
    };
    let partitions = match &entries {
        Some(entries) => {
            entries.iter().map(|entry| (entry.topic.clone(), entry.partition)).collect()
        }
        None => scope(cluster, group, topics, committed).await?,
    };
    let current_offsets = current_offsets(cluster, partitions, committed).await?;
    let targets = targets(cluster, goal, entries, &current_offsets).await?;
    let planned =
        current_offsets.into_iter().zip(targets).map(|(current, target)| plan(current, target));
    planned.collect::<Result<_, _>>().map_err(failed)
}

/// The committed offsets of `group` in `topics`, or all of them if no topic is given.
async fn entries_of_group(
    cluster: &mut Cluster,
    group: &str,
    topics: &[TopicScope],
) -> Result<Vec<Entry>, CommandError> {
    let committed = lag::by_partition(cluster.committed(group).await?);
    let mut selected = BTreeSet::new();
    for TopicScope { topic, partitions } in topics {
        let indexes = partitions.clone().unwrap_or_else(|| {
            committed.keys().filter(|(name, _)| name == topic).map(|(_, index)| *index).collect()
        });
        let keys = Vec::from_iter(indexes.into_iter().map(|index| (topic.clone(), index)));
        if keys.is_empty() || !keys.iter().all(|key| committed.contains_key(key)) {
            let text = format!("group {group} lacks committed offsets for {topic}");
            return Err(failed(printable(&text)));
        }
        selected.extend(keys);
    }
    if committed.is_empty() {
        let text = format!("group {} has no committed offsets", printable(group));
        return Err(CommandError::Failed(text));
    }
    let chosen =
        committed.into_iter().filter(|(key, _)| topics.is_empty() || selected.contains(key));
    Ok(chosen
        .map(|((topic, partition), at)| Entry { topic, partition, offset: at.get() })
        .collect())
}

pub fn read_file(path: &Path, group: &str) -> Result<Vec<Entry>, CommandError> {
    let name = path.display();
    let bytes =
        Disk.read_stream(path, FILE_BYTES_MAX).map_err(|e| failed(format!("{name}: {e}")))?;
    let bytes = bytes.ok_or_else(|| usage(format!("{name}: no such file")))?;
    let entries = csv::read(&bytes, group);
    let entries = entries.map_err(|what| usage(format!("{name}: {what}")))?;
    if entries.is_empty() {
        return Err(usage(format!("{name} has no offsets for group {}", printable(group))));
    }
    Ok(entries)
}

/// Fails if the group has members, whose next commit would overwrite the reset offsets.
async fn check_inactive(cluster: &mut Cluster, group: &str) -> Result<(), CommandError> {
    // FindCoordinator creates `__consumer_offsets` if no group has been used yet.
    cluster.coordinator(Coordinated::Group(group)).await?;
    match super::describe_unless_shared(cluster, group, "reset").await? {
        Ok(described) => check_empty(group, &described.group.state, described.group.members.len()),
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn check_empty(group: &str, state: &str, members: usize) -> Result<(), CommandError> {
    if members == 0 {
        return Ok(());
    }
    let group = printable(group);
    let members = member_count(members);
    Err(failed(format!(
        "group {group} is {state} with {members}; stop all members before resetting its offsets. \
         Those of a consumer group that are gone, as after a restore, can be removed with \
         `highwater group remove-members`"
    )))
}

async fn scope(
    cluster: &mut Cluster,
    group: &str,
    topics: Option<&[TopicScope]>,
    committed: &BTreeMap<PartitionKey, Option<Offset>>,
) -> Result<BTreeSet<PartitionKey>, CommandError> {
    let group = printable(group);
    let Some(topics) = topics else {
        if committed.is_empty() {
            let text =
                format!("group {group} has no committed offsets; specify topics with --topic");
            return Err(CommandError::Failed(text));
        }
        return Ok(committed.keys().cloned().collect());
    };
    if topics.is_empty() {
        let text = "no topics specified; use --topic TOPIC or --all-topics";
        return Err(usage(text));
    }
    let mut all = BTreeSet::new();
    for TopicScope { topic, partitions } in topics {
        let partitions = match partitions {
            Some(partitions) => partitions.clone(),
            None => cluster.describe(Topics::Named(&[topic])).await?.indexes(),
        };
        all.extend(partitions.into_iter().map(|index| (topic.clone(), index)));
    }
    Ok(all)
}

async fn current_offsets(
    cluster: &mut Cluster,
    partitions: BTreeSet<PartitionKey>,
    committed: &BTreeMap<PartitionKey, Option<Offset>>,
) -> Result<Vec<PartitionOffsets>, CommandError> {
    let log_offsets = lag::log_offsets(cluster, &partitions).await?;
    let current = |named: PartitionKey| {
        let Some(log_offsets) = log_offsets.get(&named) else {
            let topic = printable(&named.0);
            let partition = named.1;
            return Err(failed(format!("{topic}-{partition} does not exist")));
        };
        let committed = committed.get(&named).copied().flatten();
        let (topic, partition) = named;
        Ok(PartitionOffsets {
            topic,
            partition,
            log_start_offset: log_offsets.log_start_offset,
            end_offset: log_offsets.high_watermark,
            committed,
        })
    };
    partitions.into_iter().map(current).collect()
}

async fn targets(
    cluster: &mut Cluster,
    goal: &TargetArguments,
    entries: Option<Vec<Entry>>,
    current_offsets: &[PartitionOffsets],
) -> Result<Vec<Target>, CommandError> {
    if let Some(entries) = entries {
        let offset = |entry: Entry| ((entry.topic, entry.partition), entry.offset);
        let mut offsets = BTreeMap::new();
        offsets.extend(entries.into_iter().map(offset));
        // Both are sorted by topic and partition.
        return Ok(offsets.into_values().map(Target::Offset).collect());
    }
    if let Some(target) = goal.target() {
        return Ok(vec![target; current_offsets.len()]);
    }
    let time = goal.time().expect("clap requires a target, and all others are handled above");
    let mut targets = Vec::with_capacity(current_offsets.len());
    for run in current_offsets.chunk_by(|a, b| a.topic == b.topic) {
        let partitions: Vec<PartitionIndex> = run.iter().map(|current| current.partition).collect();
        let at = OffsetAt::Time(time);
        let found = lag::offsets(cluster, &run[0].topic, &partitions, at).await?;
        let first = |index| found.get(index).copied().filter(|offset| *offset > Offset::NONE);
        targets.extend(partitions.iter().map(|index| Target::FirstSince(first(index))));
    }
    Ok(targets)
}

pub async fn commit(
    cluster: &mut Cluster,
    group: &str,
    planned: &[PlannedReset],
) -> Result<(), CommandError> {
    let offsets: Vec<CommittedOffset> = planned.iter().map(to_commit).collect();
    let outcomes = cluster.commit(group, &offsets).await?;
    let refused = outcomes.iter().filter_map(|PartitionOutcome { topic, partition, refused }| {
        Some(format!("{topic}-{partition}: {}", refused.as_ref()?.text()))
    });
    let refused = Vec::from_iter(refused);
    if refused.is_empty() { Ok(()) } else { Err(CommandError::Failed(refused.join("\n"))) }
}

fn to_commit(planned: &PlannedReset) -> CommittedOffset {
    CommittedOffset {
        topic: planned.current.topic.clone(),
        partition: planned.current.partition,
        offset: planned.offset,
        leader_epoch: LeaderEpoch::NONE,
    }
}

/// `current` is the heading of the offsets before the reset.
pub fn show(
    arguments: &ResetArguments,
    current: &'static str,
    planned: &[PlannedReset],
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    if arguments.export {
        return Ok(export(planned, out)?);
    }
    let mut table = Table::new(["topic", "partition", current, "new offset", ""]);
    for PlannedReset { current, offset, warning } in planned {
        let PartitionOffsets { topic, partition, committed, .. } = current;
        let warning = warning.map_or_else(|| " ".to_owned(), |warning| warning.to_string());
        table.push([topic, partition, &optional(*committed), offset, &warning]);
    }
    table.write(out)?;
    if !arguments.execute {
        writeln!(out, "dry run: nothing was changed; add --execute to commit these offsets")?;
    }
    Ok(())
}

/// Writes the CSV for `--from-file`. Warnings go to standard error.
fn export(planned: &[PlannedReset], out: &mut dyn Write) -> io::Result<()> {
    for PlannedReset { current, offset, warning } in planned {
        let PartitionOffsets { topic, partition, .. } = current;
        if let Some(warning) = warning {
            // A closed standard error is not a reason to fail.
            let _ = writeln!(io::stderr(), "{topic}-{partition}: {warning}");
        }
        writeln!(out, "{topic},{partition},{offset}")?;
    }
    Ok(())
}
