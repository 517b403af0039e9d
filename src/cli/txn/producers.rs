//! `highwater txn producers`.

use std::io::Write;

use clap::Args;

use super::{PartitionArguments, elapsed};
use crate::cli::CommandError;
use crate::cli::connect::{ConnectionArguments, command_error};
use crate::cli::output::human::format_duration;
use crate::cli::output::table::Table;
use crate::env::{Clock, SystemClock};
use crate::types::Timestamp;

#[derive(Debug, Args)]
pub struct ProducersArguments {
    #[command(flatten)]
    partition: PartitionArguments,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn list(
    arguments: &ProducersArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut client = arguments.address.connect().await?;
    let PartitionArguments { topic, partition } = &arguments.partition;
    let producers = client.describe_producers(topic, *partition).await;
    let now = SystemClock::default().wall();
    let age =
        |last: Timestamp| (last >= Timestamp::new(0)).then(|| format_duration(elapsed(last, now)));
    let heading = [
        "producer id",
        "epoch",
        "coordinator epoch",
        "last sequence",
        "last write",
        "open since offset",
    ];
    let mut table = Table::new(heading);
    for active in producers.map_err(|error| command_error(&error))? {
        table.push([
            active.producer.id.to_string(),
            active.producer.epoch.to_string(),
            active.coordinator_epoch.to_string(),
            active.last_sequence.to_string(),
            age(active.last_timestamp).map(|age| format!("{age} ago")).unwrap_or_default(),
            active.transaction_start.map(|start| start.to_string()).unwrap_or_default(),
        ]);
    }
    Ok(table.write(out)?)
}
