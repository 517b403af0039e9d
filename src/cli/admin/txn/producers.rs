//! `highwater txn producers`.

use std::io::Write;

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::datetime::elapsed;
use highwater_cli_base::output::table::{Table, optional};
use highwater_cli_base::output::{OutputArguments, format_duration};
use highwater_env::{Clock, SystemClock};
use highwater_kafka_client::ActiveProducer;
use highwater_types::{Offset, Timestamp};
use serde_json::{Value, json};

use super::PartitionArguments;

#[derive(Debug, Args)]
pub struct ProducersArguments {
    #[command(flatten)]
    partition: PartitionArguments,
    #[command(flatten)]
    output: OutputArguments,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn list(
    arguments: &ProducersArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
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
    Ok(arguments.output.write_list(out, &producers, json, &table)?)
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
