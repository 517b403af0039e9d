//! `highwater dirs`: lists log directories and moves partitions between them. The equivalent of
//! Kafka's `kafka-log-dirs.sh`, and of `kafka-reassign-partitions.sh` for moves within a broker.

use std::io::{self, Write};

use clap::{Args, Subcommand};
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::{self, ConnectionArguments, RequestArguments};
use highwater_cli_base::output::format_size;
use highwater_cli_base::output::table::{Table, printable};
use highwater_kafka_client::{Client, LogDirDescription, PlacedPartition, Route, Topics};
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
#[command(defer = true)]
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
    view: View,
}

#[derive(Debug, Args)]
pub struct DescribeArguments {
    /// Topics to show (default: all)
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    #[command(flatten)]
    view: View,
}

#[derive(Debug, Args)]
struct View {
    /// Show only the broker with this node id (default: all brokers)
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    #[command(flatten)]
    request: RequestArguments,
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
    /// Node id of the broker whose replicas are moved (default: the broker at --broker)
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub fn run(command: DirsCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        match command {
            DirsCommand::List(arguments) => list(&arguments, out).await,
            DirsCommand::Describe(arguments) => describe(&arguments, out).await,
            DirsCommand::Move(arguments) => start_moves(&arguments, out).await,
        }
    })
}

impl View {
    /// Prints the directories of each broker. With several brokers, a line names each of them.
    async fn show(
        &self,
        out: &mut dyn Write,
        json: impl Fn(i32, &LogDirDescription) -> Vec<Value>,
        text: impl Fn(&[LogDirDescription], &mut dyn Write) -> io::Result<()>,
    ) -> Result<(), CommandError> {
        let mut cluster = self.request.address.cluster().await?;
        let brokers = match self.node {
            Some(id) => vec![(id, cluster.on(Route::Broker(id), Client::describe_log_dirs).await?)],
            None => cluster.describe_log_dirs().await?,
        };
        let all = brokers.iter().flat_map(|(node, all)| all.iter().map(|one| (*node, one)));
        let json = || all.flat_map(|(node, directory)| json(node, directory)).collect();
        Ok(self.request.output.write(out, json, |out| {
            brokers.iter().try_for_each(|(node, directories)| {
                if brokers.len() > 1 {
                    writeln!(out, "broker {node}")?;
                }
                text(directories, out)
            })
        })?)
    }
}

async fn list(arguments: &ListArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let json = |node, directory: &LogDirDescription| {
        let current = || directory.partitions.iter().filter(|partition| !partition.is_future);
        vec![json!({
            "node": node,
            "directory": directory.path,
            "online": !directory.offline,
            "partitionCount": current().count(),
            "futurePartitionCount": directory.partitions.len() - current().count(),
            "bytes": current().map(|partition| partition.bytes).sum::<i64>(),
            "usableBytes": directory.usable_bytes,
            "totalBytes": directory.total_bytes,
        })]
    };
    let view = &arguments.view;
    view.show(out, json, |directories, out| write_directories(arguments, directories, out)).await
}

fn write_directories(
    arguments: &ListArguments,
    directories: &[LogDirDescription],
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut table =
        Table::new(["state", "partitions", "moving in", "bytes", "usable", "total", "directory"]);
    let size = |bytes: i64| if arguments.bytes { bytes.to_string() } else { format_size(bytes) };
    for directory in directories {
        let (future_logs, current_logs): (Vec<_>, Vec<_>) =
            directory.partitions.iter().partition(|partition| partition.is_future);
        let bytes: i64 = current_logs.iter().map(|partition| partition.bytes).sum();
        let state = if directory.offline { "offline" } else { "online" };
        table.push([
            &state,
            &current_logs.len(),
            &future_logs.len(),
            &size(bytes),
            &directory.usable_bytes.map(size).unwrap_or_default(),
            &directory.total_bytes.map(size).unwrap_or_default(),
            &directory.path,
        ]);
    }
    table.write(out)
}

async fn describe(arguments: &DescribeArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let DescribeArguments { topics, view } = arguments;
    let is_selected =
        |partition: &PlacedPartition| topics.is_empty() || topics.contains(&partition.topic);
    let json = |node, directory: &LogDirDescription| {
        let json = |partition: &PlacedPartition| {
            json!({
                "node": node,
                "directory": directory.path,
                "topic": partition.topic,
                "partition": partition.index,
                "bytes": partition.bytes,
                "future": partition.is_future,
                "lag": Some(partition.lag).filter(|lag| *lag >= 0),
            })
        };
        directory.partitions.iter().filter(|partition| is_selected(partition)).map(json).collect()
    };
    view.show(out, json, |directories, out| write_partitions(directories, is_selected, out)).await
}

fn write_partitions(
    directories: &[LogDirDescription],
    is_selected: impl Fn(&PlacedPartition) -> bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut rows: Vec<(&PlacedPartition, &str)> = Vec::new();
    for directory in directories {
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
        table.push([&partition.topic, &partition.index, &partition.bytes, &state, &path]);
    }
    table.write(out)
}

async fn start_moves(arguments: &MoveArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let MoveArguments { topic, to, node, .. } = arguments;
    let mut cluster = arguments.address.cluster().await?;
    let mut partitions = arguments.partition.clone();
    if partitions.is_empty() {
        let described = cluster.describe(Topics::Named(&[topic])).await?;
        let all = described.partitions();
        let hosted = all.filter(|one| node.is_none_or(|node| one.replicas.contains(&node)));
        partitions.extend(hosted.map(|partition| partition.index));
    }
    // A retry could reach another broker than the one at the bootstrap address.
    let mut call = async |client: &mut Client| client.move_partitions(topic, &partitions, to).await;
    cluster.once(node.map_or(Route::Any, Route::Broker), &mut call).await?;
    for partition in partitions {
        writeln!(out, "moving {topic}-{partition} to {}", printable(to))?;
    }
    Ok(())
}
