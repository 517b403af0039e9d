//! `highwater topic list` and `describe`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, Write};

use clap::Args;
use highwater_cli_base::connect::RequestArguments;
use highwater_cli_base::output::table::{Table, printable};
use highwater_cli_base::output::{OutputArguments, format_count, format_size, joined};
use highwater_cli_base::{CommandError, failed, whole_name_pattern};
use highwater_kafka_client::{Cluster, OffsetAt, PartitionDescription, TopicDescription, Topics};
use highwater_log::Isolation;
use highwater_types::{Offset, PartitionIndex};
use regex::Regex;
use serde_json::{Value, json};

#[derive(Debug, Args)]
pub struct ListArguments {
    /// Include internal topics
    #[arg(long)]
    internal: bool,
    /// Show only topics whose whole name matches this regular expression
    #[arg(long, value_name = "REGEX", value_parser = whole_name_pattern)]
    pattern: Option<Regex>,
    /// Show the size of each topic in the log directories of all brokers, the largest first
    #[arg(long)]
    sizes: bool,
    #[command(flatten)]
    request: RequestArguments,
}

#[derive(Debug, Args)]
pub struct DescribeArguments {
    /// Topic names
    #[arg(required = true)]
    names: Vec<String>,
    #[command(flatten)]
    request: RequestArguments,
}

/// A topic with the offsets of those partitions that have a leader.
struct TopicOffsets {
    topic: TopicDescription,
    log_start_offsets: BTreeMap<PartitionIndex, Offset>,
    end_offsets: BTreeMap<PartitionIndex, Offset>,
}

pub(super) async fn list(
    arguments: &ListArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.request.address.cluster().await?;
    let mut topics = cluster.describe(Topics::All).await?.topics;
    topics.retain(|topic| arguments.internal || !topic.internal);
    if let Some(pattern) = &arguments.pattern {
        topics.retain(|topic| pattern.is_match(&topic.name));
    }
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    if arguments.sizes {
        return list_sizes(&mut cluster, &topics, arguments.request.output, out).await;
    }
    let text = |out: &mut dyn Write| {
        let width = topics.iter().map(|topic| topic.name.len()).max().unwrap_or(0);
        let mut topics = topics.iter();
        topics.try_for_each(|topic| writeln!(out, "{:width$}  {}", topic.name, partitions(topic)))
    };
    Ok(arguments.request.output.write(out, || topics.iter().map(summary).collect(), text)?)
}

async fn list_sizes(
    cluster: &mut Cluster,
    topics: &[TopicDescription],
    output: OutputArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let brokers = cluster.describe_log_dirs().await?;
    let directories = Vec::from_iter(brokers.iter().flat_map(|(_, directories)| directories));
    let mut sizes = BTreeMap::new();
    for partition in directories.iter().flat_map(|directory| &directory.partitions) {
        *sizes.entry(partition.topic.as_str()).or_insert(0) += partition.bytes;
    }
    let mut rows = Vec::from_iter(
        topics.iter().map(|topic| (topic, sizes.get(topic.name.as_str()).copied().unwrap_or(0))),
    );
    rows.sort_by_key(|(_, bytes)| Reverse(*bytes));
    let mut table = Table::new(["topic", "partitions", "size"]);
    let mut objects = Vec::new();
    for (topic, bytes) in rows {
        table.push([&topic.name, &topic.partitions.len(), &format_size(bytes)]);
        let mut object = summary(topic);
        object["bytes"] = json!(bytes);
        objects.push(object);
    }
    output.write(out, || objects.into(), |out| table.write(out))?;
    match directories.iter().find(|directory| directory.offline) {
        None => Ok(()),
        Some(directory) => Err(failed(format!(
            "the sizes leave out the log directory {}, which is offline",
            printable(&directory.path)
        ))),
    }
}

pub(super) async fn describe(
    arguments: &DescribeArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.request.address.cluster().await?;
    let names: Vec<&str> = arguments.names.iter().map(String::as_str).collect();
    let mut topics = Vec::new();
    for topic in cluster.describe(Topics::Named(&names)).await?.topics {
        topics.push(TopicOffsets::request(&mut cluster, topic).await?);
    }
    let json = || topics.iter().map(TopicOffsets::json).collect();
    let text = |out: &mut dyn Write| topics.iter().try_for_each(|one| one.write(out));
    Ok(arguments.request.output.write(out, json, text)?)
}

impl TopicOffsets {
    async fn request(cluster: &mut Cluster, topic: TopicDescription) -> Result<Self, CommandError> {
        let led = topic.partitions.iter().filter(|partition| partition.leader >= 0);
        let led: Vec<_> = led.map(|partition| PartitionIndex::new(partition.index)).collect();
        let name = &topic.name;
        let level = Isolation::ReadUncommitted;
        let log_start_offsets = cluster.offsets(name, &led, OffsetAt::Earliest, level).await?;
        let end_offsets = cluster.offsets(name, &led, OffsetAt::Latest, level).await?;
        Ok(Self { topic, log_start_offsets, end_offsets })
    }

    fn offsets(&self, partition: &PartitionDescription) -> [Option<i64>; 2] {
        let index = PartitionIndex::new(partition.index);
        [&self.log_start_offsets, &self.end_offsets].map(|all| Some(all.get(&index)?.get()))
    }

    fn json(&self) -> Value {
        let partitions = self.topic.partitions.iter().map(|partition| {
            let [log_start_offset, end_offset] = self.offsets(partition);
            json!({
                "partition": partition.index,
                "leader": Some(partition.leader).filter(|leader| *leader >= 0),
                "leaderEpoch": partition.leader_epoch,
                "replicas": partition.replicas,
                "isr": partition.isr,
                "logStartOffset": log_start_offset,
                "endOffset": end_offset,
            })
        });
        let mut object = summary(&self.topic);
        object["partitions"] = partitions.collect();
        object
    }

    fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let topic = &self.topic;
        writeln!(out, "{}  id {}  {}", topic.name, topic.id, partitions(topic))?;
        writeln!(out, "partition  leader  replicas  in sync  first offset  end offset")?;
        for partition in &topic.partitions {
            let text = |offset: Option<i64>| offset.map_or("-".to_owned(), |at| at.to_string());
            let [first, end] = self.offsets(partition).map(text);
            writeln!(
                out,
                "{:<9}  {:<6}  {:<8}  {:<7}  {first:<12}  {end}",
                partition.index,
                partition.leader,
                joined(&partition.replicas, ","),
                joined(&partition.isr, ","),
            )?;
        }
        Ok(())
    }
}

fn summary(topic: &TopicDescription) -> Value {
    json!({
        "topic": topic.name,
        "id": topic.id.to_string(),
        "internal": topic.internal,
        "partitionCount": topic.partitions.len(),
        "replicationFactor": topic.partitions.first().map(|first| first.replicas.len()),
    })
}

fn partitions(topic: &TopicDescription) -> String {
    format_count(topic.partitions.len() as u64, "partition")
}
