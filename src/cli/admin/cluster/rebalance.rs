//! `highwater cluster rebalance`: evens out the leaders of a running cluster, with the requests of
//! Kafka's reassignment tool.

use std::io::Write;

use clap::Args;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::output::table::Table;
use highwater_cli_base::output::{format_count, joined};
use highwater_cli_base::{CommandError, failed};
use highwater_kafka_client::{
    Cluster, ClusterDescription, PartitionDescription, Reassignment, TopicDescription, Topics,
};
use highwater_metadata::leaders::{is_coordinator_topic, is_led_by_controller};
use highwater_metadata::rebalance::{self, Move};
use highwater_metadata::replicas::Candidate;
use highwater_types::BrokerId;

/// The most partitions that move at a time. Each of them briefly has no leader.
const STEP_PARTITIONS_MAX: usize = 500;

#[derive(Debug, Args)]
pub struct RebalanceArguments {
    /// Only show the moves
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn run(
    arguments: &RebalanceArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    // While a partition moves, its old leader is listed as a further replica.
    let described = settled(&mut cluster).await?;
    let all = described.partitions();
    let displaced = all.filter(|partition| !has_live_preferred(&described, partition)).count();
    if displaced > 0 {
        let displaced = format_count(displaced as u64, "partition");
        let remedy = "if it is gone for good, run `highwater cluster unregister`";
        writeln!(out, "leaving out {displaced} whose preferred broker is not running; {remedy}")?;
    }
    let (moves, table) = plan(&described);
    if moves.is_empty() {
        return Ok(writeln!(out, "the leaders are balanced")?);
    }
    table.write(out)?;
    let count = format_count(moves.len() as u64, "partition");
    if arguments.dry_run {
        return Ok(writeln!(out, "would move {count}")?);
    }
    for step in moves.chunks(STEP_PARTITIONS_MAX) {
        cluster.reassign(step).await?;
        settled(&mut cluster).await?;
    }
    Ok(writeln!(out, "moved {count}")?)
}

/// Returns the moves, and a table of them.
fn plan(described: &ClusterDescription) -> (Vec<Reassignment>, Table<4>) {
    let brokers = described.brokers.iter();
    let brokers: Vec<_> = brokers
        .map(|broker| Candidate {
            id: BrokerId::new(broker.id),
            rack: broker.rack.clone(),
            is_live: true,
        })
        .collect();
    // A shard of a coordinator must not stand in for a partition with records.
    let (internal, others): (Vec<_>, Vec<_>) =
        described.topics.iter().partition(|topic| is_coordinator_topic(&topic.name));
    let mut table = Table::new(["topic", "partition", "replicas", "new replicas"]);
    let mut moves = plan_topics(&brokers, &others, &mut table);
    moves.extend(plan_topics(&brokers, &internal, &mut table));
    (moves, table)
}

fn plan_topics(
    brokers: &[Candidate],
    described: &[&TopicDescription],
    table: &mut Table<4>,
) -> Vec<Reassignment> {
    let ids = |partition: &PartitionDescription| {
        partition.replicas.iter().copied().map(BrokerId::new).collect()
    };
    let replicas: Vec<Vec<Vec<BrokerId>>> =
        described.iter().map(|topic| topic.partitions.iter().map(ids).collect()).collect();
    let topics: Vec<_> =
        replicas.iter().map(|topic| topic.iter().map(Vec::as_slice).collect()).collect();
    let mut moves = Vec::new();
    for Move { topic, partition, replicas: new } in rebalance::plan(brokers, &topics) {
        let old = &replicas[topic][partition.get().unsigned_abs() as usize];
        let topic = described[topic].name.clone();
        table.push([&topic, &partition, &joined(old, ","), &joined(&new, ",")]);
        moves.push(Reassignment { topic, partition, replicas: new });
    }
    moves
}

/// Describes the movable topics, by name, once every live preferred broker leads. Fails if no
/// partition arrives within the timeout.
async fn settled(cluster: &mut Cluster) -> Result<ClusterDescription, CommandError> {
    let mut deadline = cluster.deadline();
    let mut fewest = usize::MAX;
    loop {
        let mut described = cluster.describe(Topics::All).await?;
        described.topics.retain(|topic| !is_led_by_controller(&topic.name));
        described.topics.sort_by(|a, b| a.name.cmp(&b.name));
        let is_moving = |partition: &&PartitionDescription| {
            has_live_preferred(&described, partition)
                && partition.replicas.first() != Some(&partition.leader)
        };
        let moving = described.partitions().filter(is_moving).count();
        if moving == 0 {
            return Ok(described);
        }
        if moving < fewest {
            deadline = cluster.deadline();
            fewest = moving;
        }
        if !deadline.wait_for_retry().await {
            return Err(failed(format!(
                "timed out waiting for {} to move; the brokers continue. Repeat the command, or \
                 raise --timeout",
                format_count(moving as u64, "partition")
            )));
        }
    }
}

fn has_live_preferred(described: &ClusterDescription, partition: &PartitionDescription) -> bool {
    described.brokers.iter().any(|broker| partition.replicas.first() == Some(&broker.id))
}
