//! `highwater txn find-hanging`: compares the open transactions of partitions with the state of
//! their coordinators (KIP-664).

use std::collections::{HashMap, HashSet};
use std::io::Write;
use std::time::Duration;

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::RequestArguments;
use highwater_cli_base::datetime::{elapsed, parse_duration};
use highwater_cli_base::output::format_duration;
use highwater_cli_base::output::table::Table;
use highwater_config::mirror::is_read_only;
use highwater_env::{Clock, SystemClock};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{
    ActiveProducer, Cluster, ConfigResource, PartitionDescription, Topics, TransactionDescription,
    TransactionFilter,
};
use highwater_types::{Offset, PartitionIndex, ProducerId, Timestamp};
use serde_json::Value;

use super::parse_partition;

#[derive(Debug, Args)]
pub struct HangingArguments {
    /// Search only this topic
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Search only this partition of the topic
    #[arg(long, value_name = "N", value_parser = parse_partition, requires = "topic")]
    partition: Option<PartitionIndex>,
    /// Report only transactions idle for longer than this; use the broker's
    /// transaction.max.timeout.ms. A plain number means minutes, as in Kafka's tool
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = parse_idle_time)]
    max_transaction_timeout: Duration,
    #[command(flatten)]
    request: RequestArguments,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct OpenTransaction {
    topic: String,
    partition: PartitionIndex,
    start_offset: Offset,
    active: ActiveProducer,
}

fn parse_idle_time(text: &str) -> Result<Duration, String> {
    let time = match text.parse::<u32>() {
        Ok(minutes) => Duration::from_mins(minutes.into()),
        Err(_) => parse_duration(text)?,
    };
    if i32::try_from(time.as_millis()).is_err() {
        return Err("no transaction timeout is above 35791m".to_owned());
    }
    Ok(time)
}

pub(super) async fn find(
    arguments: &HangingArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.request.address.cluster().await?;
    let now = SystemClock::default().wall();
    let limit = arguments.max_transaction_timeout;
    let mut open = open_for_longer(&mut cluster, arguments, now, limit).await?;
    let mirrored = mirrored_topics(&mut cluster, &open).await;
    open.retain(|open| !mirrored.contains(&open.topic));
    let known = known_transactions(&mut cluster, &open).await?;
    open.retain(|open| is_hanging(open, &known));
    let heading = [
        "topic",
        "partition",
        "producer id",
        "epoch",
        "coordinator epoch",
        "start offset",
        "last write",
    ];
    let mut table = Table::new(heading);
    for OpenTransaction { topic, partition, start_offset: start, active } in &open {
        table.push([
            topic,
            partition,
            &active.producer.id,
            &active.producer.epoch,
            &active.coordinator_epoch,
            start,
            &format!("{} ago", format_duration(elapsed(active.last_timestamp, now))),
        ]);
    }
    Ok(arguments.request.output.write_list(out, &open, json, &table)?)
}

fn json(open: &OpenTransaction) -> Value {
    let mut object = super::producers::json(&open.active);
    object["topic"] = open.topic.as_str().into();
    object["partition"] = open.partition.get().into();
    object
}

/// Open transactions whose producer has not written for longer than `limit`.
async fn open_for_longer(
    cluster: &mut Cluster,
    arguments: &HangingArguments,
    now: Timestamp,
    limit: Duration,
) -> Result<Vec<OpenTransaction>, CommandError> {
    let mut found = Vec::new();
    for (topic, partition) in partitions(cluster, arguments).await? {
        let producers = match cluster.describe_producers(&topic, partition).await {
            // The topic was deleted in the meantime.
            Err(error)
                if arguments.topic.is_none()
                    && error.code() == Some(ErrorCode::UnknownTopicOrPartition) =>
            {
                continue;
            }
            producers => producers?,
        };
        for active in producers {
            if let Some(start_offset) = active.transaction_start
                && elapsed(active.last_timestamp, now) > limit
            {
                let topic = topic.clone();
                found.push(OpenTransaction { topic, partition, start_offset, active });
            }
        }
    }
    Ok(found)
}

async fn partitions(
    cluster: &mut Cluster,
    arguments: &HangingArguments,
) -> Result<Vec<(String, PartitionIndex)>, CommandError> {
    if let (Some(topic), Some(partition)) = (&arguments.topic, arguments.partition) {
        return Ok(vec![(topic.clone(), partition)]);
    }
    let named: Vec<&str> = arguments.topic.iter().map(String::as_str).collect();
    let topics = if named.is_empty() { Topics::All } else { Topics::Named(&named) };
    let described = cluster.describe(topics).await?;
    let partitions = described.topics.into_iter().flat_map(|topic| {
        // Without a topic, an offline partition is skipped instead of failing the whole search.
        let is_searched = |one: &PartitionDescription| one.leader >= 0 || arguments.topic.is_some();
        let indexes =
            topic.partitions.into_iter().filter(is_searched).map(|partition| partition.index);
        indexes.map(move |index| (topic.name.clone(), PartitionIndex::new(index)))
    });
    Ok(partitions.collect())
}

/// The read-only topics of a mirror among those of `open`. Their transactions belong to the
/// coordinators of its source.
async fn mirrored_topics(cluster: &mut Cluster, open: &[OpenTransaction]) -> HashSet<String> {
    let mut mirrored = HashSet::new();
    for of_topic in open.chunk_by(|a, b| a.topic == b.topic) {
        let topic = &of_topic[0].topic;
        // The search does not need the right to describe configs.
        let configs = cluster.config_values(ConfigResource::Topic(topic)).await;
        if is_read_only(&configs.unwrap_or_default()) {
            mirrored.insert(topic.clone());
        }
    }
    mirrored
}

/// The coordinators' state for the producers in `open`.
async fn known_transactions(
    cluster: &mut Cluster,
    open: &[OpenTransaction],
) -> Result<HashMap<ProducerId, TransactionDescription>, CommandError> {
    let mut producers: Vec<ProducerId> = open.iter().map(|open| open.active.producer.id).collect();
    producers.sort();
    producers.dedup();
    if producers.is_empty() {
        return Ok(HashMap::new());
    }
    let filter = TransactionFilter { producers, ..TransactionFilter::default() };
    let mut known = HashMap::new();
    for listed in cluster.list_transactions(&filter).await? {
        match cluster.describe_transaction(&listed.id).await {
            Ok(described) => {
                known.insert(listed.producer, described);
            }
            Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(known)
}

/// A transaction hangs unless its coordinator lists this partition. If it does, it completes the
/// transaction at the latest when it times out.
fn is_hanging(open: &OpenTransaction, known: &HashMap<ProducerId, TransactionDescription>) -> bool {
    let Some(described) = known.get(&open.active.producer.id) else { return true };
    let is_this = |(topic, index): &(String, PartitionIndex)| {
        *topic == open.topic && *index == open.partition
    };
    !described.partitions.iter().any(is_this)
}

#[cfg(test)]
mod tests {
    use highwater_types::{ProducerEpoch, ProducerIdAndEpoch};

    use super::*;

    fn producer(id: i64) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { id: ProducerId::new(id), epoch: ProducerEpoch::new(0) }
    }

    fn open(id: i64, partition: i32) -> OpenTransaction {
        let active = ActiveProducer {
            producer: producer(id),
            last_sequence: 0,
            last_timestamp: Timestamp::new(0),
            coordinator_epoch: 0,
            transaction_start: Some(Offset::new(3)),
        };
        let partition = PartitionIndex::new(partition);
        OpenTransaction { topic: "t".to_owned(), partition, start_offset: Offset::new(3), active }
    }

    #[test]
    fn transaction_known_to_its_coordinator_is_not_hanging() {
        let described = TransactionDescription {
            id: "id".to_owned(),
            state: "Ongoing".to_owned(),
            producer: producer(7),
            timeout_ms: 1,
            start: Some(Timestamp::new(0)),
            partitions: vec![("t".to_owned(), PartitionIndex::new(1))],
        };
        let known = HashMap::from([(ProducerId::new(7), described)]);
        assert!(!is_hanging(&open(7, 1), &known));
        assert!(is_hanging(&open(7, 0), &known), "the coordinator does not know this partition");
        assert!(is_hanging(&open(8, 1), &known), "no coordinator knows this producer");
    }
}
