//! `highwater dirs`: lists log directories and moves partitions between them. The equivalent of
//! Kafka's `kafka-log-dirs.sh`, and of `kafka-reassign-partitions.sh` for moves within a broker.

use std::io::Write;

use clap::{Args, Subcommand};

use super::CommandError;
use super::connect;
use super::connect::{ConnectionArguments, command_error};
use super::output::human::format_size;
use super::output::table::{Table, printable};
use crate::kafka::client::{LogDirDescription, PlacedPartition, Topics};

#[derive(Debug, Subcommand)]
pub enum DirsCommand {
    /// List log directories with their size and free space
    List(ListArguments),
    /// Show the log directory of each partition and the progress of moves
    #[command(
        after_help = "Examples:\n  highwater dirs describe\n  highwater dirs describe orders shipping"
    )]
    Describe(DescribeArguments),
    /// Move partitions to another log directory while they stay online
    #[command(after_help = "\
The move runs in the background; `highwater dirs describe TOPIC` shows its progress. Moving a \
partition to its current directory cancels its move.

Examples:
  # all partitions
  highwater dirs move orders --to /disk2/data
  highwater dirs move orders --partition 0,3 --to /disk2/data")]
    Move(MoveArguments),
}

#[derive(Debug, Args)]
pub struct ListArguments {
    /// Show exact sizes in bytes
    #[arg(long)]
    bytes: bool,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
pub struct DescribeArguments {
    /// Topics to show (default: all)
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
pub struct MoveArguments {
    /// Topic name
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// Partitions to move (default: all)
    #[arg(
        long,
        value_name = "N,...",
        value_delimiter = ',',
        value_parser = clap::value_parser!(i32).range(0..)
    )]
    partition: Vec<i32>,
    /// Absolute path of the target log directory, as shown by `highwater dirs list`
    #[arg(long, value_name = "DIRECTORY")]
    to: String,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) fn run(command: DirsCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        match command {
            DirsCommand::List(arguments) => list(&arguments, out).await,
            DirsCommand::Describe(arguments) => describe(&arguments, out).await,
            DirsCommand::Move(arguments) => start_moves(&arguments, out).await,
        }
    })
}

async fn list(arguments: &ListArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let directories = describe_log_dirs(&arguments.address).await?;
    let mut table =
        Table::new(["state", "partitions", "moving in", "bytes", "usable", "total", "directory"]);
    let size = |bytes: i64| if arguments.bytes { bytes.to_string() } else { format_size(bytes) };
    for directory in &directories {
        let (future_logs, current_logs): (Vec<_>, Vec<_>) =
            directory.partitions.iter().partition(|partition| partition.is_future);
        let bytes: i64 = current_logs.iter().map(|partition| partition.bytes).sum();
        let state = if directory.offline { "offline" } else { "online" };
        table.push([
            state.to_owned(),
            current_logs.len().to_string(),
            future_logs.len().to_string(),
            size(bytes),
            directory.usable_bytes.map(size).unwrap_or_default(),
            directory.total_bytes.map(size).unwrap_or_default(),
            directory.path.clone(),
        ]);
    }
    Ok(table.write(out)?)
}

async fn describe(arguments: &DescribeArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let directories = describe_log_dirs(&arguments.address).await?;
    let topics = &arguments.topics;
    let is_selected =
        |partition: &PlacedPartition| topics.is_empty() || topics.contains(&partition.topic);
    let mut rows: Vec<(&PlacedPartition, &str)> = Vec::new();
    for directory in &directories {
        let partitions = directory.partitions.iter().filter(|partition| is_selected(partition));
        rows.extend(partitions.map(|partition| (partition, directory.path.as_str())));
    }
    rows.sort_by_key(|(partition, _)| (&partition.topic, partition.index, partition.is_future));
    let mut table = Table::new(["topic", "partition", "bytes", "state", "directory"]);
    for (partition, path) in rows {
        let state = match (partition.is_future, partition.lag) {
            (false, _) => "here".to_owned(),
            (true, ..0) => "moving in".to_owned(),
            (true, lag) => format!("moving in, {lag} behind"),
        };
        table.push([
            partition.topic.clone(),
            partition.index.to_string(),
            partition.bytes.to_string(),
            state,
            path.to_owned(),
        ]);
    }
    Ok(table.write(out)?)
}

async fn start_moves(arguments: &MoveArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let mut client = arguments.address.connect().await?;
    let topic = arguments.topic.as_str();
    let mut partitions = arguments.partition.clone();
    if partitions.is_empty() {
        let cluster = client.describe(Topics::Named(&[topic])).await;
        let cluster = cluster.map_err(|error| command_error(&error))?;
        let all = cluster.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.extend(all.map(|partition| partition.index));
    }
    let moved = client.move_partitions(topic, &partitions, &arguments.to).await;
    moved.map_err(|error| command_error(&error))?;
    for partition in partitions {
        writeln!(out, "moving {topic}-{partition} to {}", printable(&arguments.to))?;
    }
    Ok(())
}

async fn describe_log_dirs(
    address: &ConnectionArguments,
) -> Result<Vec<LogDirDescription>, CommandError> {
    let mut client = address.connect().await?;
    client.describe_log_dirs().await.map_err(|error| command_error(&error))
}
