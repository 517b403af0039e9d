//! `highwater txn producers` and `abort`: lists the producers of one partition, and writes an abort
//! marker to it (KIP-664).

use std::io::Write;

use clap::Args;
use highwater_cli_base::connect::{ConnectionArguments, RequestArguments};
use highwater_cli_base::datetime::elapsed;
use highwater_cli_base::output::format_duration;
use highwater_cli_base::output::table::{Table, optional};
use highwater_cli_base::{CommandError, failed};
use highwater_env::{Clock, SystemClock};
use highwater_kafka_client::{ActiveProducer, Cluster};
use highwater_types::{
    Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TransactionMarker,
    TransactionResult, TransactionVersion,
};
use serde_json::{Value, json};

use super::PartitionArguments;

#[derive(Debug, Args)]
pub struct ProducersArguments {
    #[command(flatten)]
    partition: PartitionArguments,
    #[command(flatten)]
    request: RequestArguments,
}

pub(super) async fn list(
    arguments: &ProducersArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.request.address.cluster().await?;
    let PartitionArguments { topic, partition } = &arguments.partition;
    let producers = cluster.describe_producers(topic, *partition).await?;
    let now = SystemClock::default().wall();
    let heading = [
        "producer id",
        "epoch",
        "coordinator epoch",
        "last sequence",
        "last write",
        "open since offset",
    ];
    let mut table = Table::new(heading);
    for active in &producers {
        let last = active.last_timestamp;
        let age = (last >= Timestamp::new(0)).then(|| format_duration(elapsed(last, now)) + " ago");
        table.push([
            &active.producer.id,
            &active.producer.epoch,
            &active.coordinator_epoch,
            &active.last_sequence,
            &optional(age),
            &optional(active.transaction_start),
        ]);
    }
    Ok(arguments.request.output.write_list(out, &producers, json, &table)?)
}

pub(super) fn json(active: &ActiveProducer) -> Value {
    json!({
        "producerId": active.producer.id.get(),
        "producerEpoch": active.producer.epoch.get(),
        "coordinatorEpoch": active.coordinator_epoch,
        "lastSequence": active.last_sequence,
        "lastTimestamp": Some(active.last_timestamp.get()).filter(|millis| *millis >= 0),
        "transactionStartOffset": active.transaction_start.map(Offset::get),
    })
}

#[derive(Debug, Args)]
pub struct AbortArguments {
    #[command(flatten)]
    partition: PartitionArguments,
    /// First offset of the open transaction in the partition
    #[arg(
        long,
        value_name = "OFFSET",
        required_unless_present = "producer_id",
        conflicts_with_all = ["producer_id", "producer_epoch", "coordinator_epoch"]
    )]
    start_offset: Option<i64>,
    /// Producer id of the transaction
    #[arg(long, value_name = "ID", requires = "producer_epoch", requires = "coordinator_epoch")]
    producer_id: Option<i64>,
    /// Producer epoch of the transaction
    #[arg(long, value_name = "EPOCH", requires = "producer_id")]
    producer_epoch: Option<i16>,
    /// Coordinator epoch known to the partition; -1 is treated as 0
    #[arg(long, value_name = "EPOCH", requires = "producer_id", allow_negative_numbers = true)]
    coordinator_epoch: Option<i32>,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn abort(
    arguments: &AbortArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let marker = match marker_from_arguments(arguments) {
        Some(marker) => marker,
        None => marker_from_start_offset(&mut cluster, arguments).await?,
    };
    let PartitionArguments { topic, partition } = &arguments.partition;
    cluster.write_marker(topic, *partition, &marker).await?;
    Ok(writeln!(out, "aborted the transaction of {} in {topic}-{partition}", marker.producer)?)
}

fn marker_from_arguments(arguments: &AbortArguments) -> Option<TransactionMarker> {
    let producer = ProducerIdAndEpoch {
        id: ProducerId::new(arguments.producer_id?),
        epoch: ProducerEpoch::new(arguments.producer_epoch?),
    };
    Some(marker(producer, arguments.coordinator_epoch?))
}

/// Builds a transaction version 1 marker, which carries the producer epoch that the partition
/// already has.
fn marker(producer: ProducerIdAndEpoch, coordinator_epoch: i32) -> TransactionMarker {
    // A producer without a previous marker has coordinator epoch -1; the first coordinator has
    // epoch 0.
    let coordinator_epoch = coordinator_epoch.max(0);
    let version = TransactionVersion::V1;
    TransactionMarker { producer, outcome: TransactionResult::Abort, coordinator_epoch, version }
}

/// Builds the marker for the open transaction that starts at `--start-offset`.
async fn marker_from_start_offset(
    cluster: &mut Cluster,
    arguments: &AbortArguments,
) -> Result<TransactionMarker, CommandError> {
    let PartitionArguments { topic, partition } = &arguments.partition;
    let start = arguments.start_offset.map(Offset::new);
    let producers = cluster.describe_producers(topic, *partition).await?;
    let begins = |active: &&ActiveProducer| start.is_some() && active.transaction_start == start;
    let Some(active) = producers.iter().find(begins) else {
        let offset = start.map(|start| start.to_string()).unwrap_or_default();
        return Err(failed(format!(
            "no open transaction in {topic}-{partition} starts at offset {offset}\n\
             `highwater txn producers --topic {topic} --partition {partition}` lists the open \
             transactions."
        )));
    };
    Ok(marker(active.producer, active.coordinator_epoch))
}
