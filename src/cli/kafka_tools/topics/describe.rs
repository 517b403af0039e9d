//! `kafka-topics --describe`.

use std::io::{self, Write};

use highwater_cli_base::kafka_tools::{Failure, Flags};
use highwater_cli_base::output::joined;
use highwater_cli_base::output::table::printable;
use highwater_coordinator::java;
use highwater_kafka_client::{
    Cluster, ConfigEntry, ConfigResource, ConfigSource, PartitionDescription, TopicDescription,
};

/// With any of these options, only the partitions that match one of them are printed.
pub(super) const PARTITION_FILTERS: [&str; 4] = [
    "under-replicated-partitions",
    "unavailable-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
];

pub(super) async fn describe(
    flags: &Flags,
    cluster: &mut Cluster,
    topics: &[TopicDescription],
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let is_filtered = !flags.among(&PARTITION_FILTERS).is_empty();
    for topic in in_java_order(topics, |topic| &topic.name) {
        let configs = cluster.describe_configs(ConfigResource::Topic(&topic.name)).await?;
        let overrides = overrides(&configs);
        if !is_filtered && (!overrides.is_empty() || !flags.has("topics-with-overrides")) {
            write_topic(topic, &overrides, out)?;
        }
        if flags.has("topics-with-overrides") {
            continue;
        }
        let min_isr = configs.iter().find(|config| config.name == "min.insync.replicas");
        let min_isr = min_isr.and_then(|config| config.value.as_ref()?.parse().ok()).unwrap_or(1);
        for partition in &topic.partitions {
            if !is_filtered || matches_filter(flags, partition, min_isr) {
                write_partition(&topic.name, partition, out)?;
            }
        }
    }
    Ok(())
}

fn matches_filter(flags: &Flags, partition: &PartitionDescription, min_isr: usize) -> bool {
    let in_sync = partition.isr.len();
    let is_offline = partition.leader < 0;
    let conditions = [
        in_sync < partition.replicas.len(),
        is_offline,
        is_offline || in_sync < min_isr,
        in_sync == min_isr,
    ];
    PARTITION_FILTERS.iter().zip(conditions).any(|(filter, holds)| holds && flags.has(filter))
}

/// The configs that are not at their default.
fn overrides(configs: &[ConfigEntry]) -> String {
    let all = in_java_order(configs, |config| &config.name).into_iter();
    let pair =
        |one: &ConfigEntry| format!("{}={}", one.name, one.value.as_deref().unwrap_or("null"));
    all.filter(|one| one.source != ConfigSource::Default).map(pair).collect::<Vec<_>>().join(",")
}

/// Kafka's tool prints topics and configs in the order of a `java.util.HashMap` keyed by name.
fn in_java_order<T>(items: &[T], name: fn(&T) -> &String) -> Vec<&T> {
    let mut ordered: Vec<&T> = items.iter().collect();
    ordered.sort_by_cached_key(|item| java::bucket_of(name(item), items.len(), 1));
    ordered
}

fn write_topic(topic: &TopicDescription, overrides: &str, out: &mut dyn Write) -> io::Result<()> {
    write!(out, "Topic: {}", topic.name)?;
    if !topic.id.is_zero() {
        write!(out, "\tTopicId: {}", topic.id)?;
    }
    let factor = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
    write!(out, "\tPartitionCount: {}\tReplicationFactor: {factor}", topic.partitions.len())?;
    writeln!(out, "\tConfigs: {}", printable(overrides))
}

fn write_partition(
    topic: &str,
    partition: &PartitionDescription,
    out: &mut dyn Write,
) -> io::Result<()> {
    let PartitionDescription { index, leader, replicas, isr, .. } = partition;
    let leader = if *leader < 0 { "none".to_owned() } else { leader.to_string() };
    // Metadata responses lack the eligible leader replicas, but a full ISR leaves none.
    let eligible = if isr.len() == replicas.len() { "" } else { "N/A" };
    write!(out, "\tTopic: {topic}\tPartition: {index}\tLeader: {leader}")?;
    write!(out, "\tReplicas: {}\tIsr: {}", joined(replicas, ","), joined(isr, ","))?;
    writeln!(out, "\tElr: {eligible}\tLastKnownElr: {eligible}")
}
