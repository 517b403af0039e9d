//! `highwater schedule cancel`: produces a cancellation for each matching record.

use std::collections::BTreeMap;
use std::io::Write;

use clap::{ArgGroup, Args};
use highwater_cli_base::datetime::format_timestamp;
use highwater_cli_base::{CommandError, failed};
use highwater_env::{Clock, SystemClock};
use highwater_kafka_client::{Acks, Producer};
use highwater_log::schedule::headers::SCHEDULE_OFFSET;
use highwater_log::{ScheduleSelection, ScheduleState, Scheduled};

use super::RecordArguments;
use crate::produce::{CodecName, new_batch};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("record").args(["id", "offset"]).required(true)))]
pub struct CancelArguments {
    #[command(flatten)]
    records: RecordArguments,
}

pub(super) async fn cancel(
    arguments: &CancelArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let topic = &arguments.records.topic;
    let arguments = &arguments.records;
    let mut cluster = arguments.address.cluster().await?;
    let found = arguments.find(&mut cluster, ScheduleSelection::Pending).await?;
    let (pending, others): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|record| record.state == ScheduleState::Pending);
    if pending.is_empty() {
        let detail = others
            .first()
            .map_or_else(String::new, |record| format!(" (its state: {})", record.state));
        return Err(failed(format!("no such record is pending in {topic}{detail}")));
    }
    let mut producer = Producer::new(cluster, topic, Acks::All).await?;
    for record in pending {
        send_cancellation(&mut producer, &record).await?;
        let partition = record.partition;
        let offset = record.offset;
        let due = format_timestamp(record.due);
        writeln!(out, "cancelled {topic}-{partition} offset {offset}, due {due}")?;
        if record.due <= SystemClock::default().wall() {
            writeln!(
                out,
                "it was already due and may have fired meanwhile; check with `highwater schedule list {topic} --partition {partition} --offset {offset}`"
            )?;
        }
    }
    Ok(())
}

/// Cancels by offset, so that a record that has replaced this one meanwhile stays.
async fn send_cancellation(
    producer: &mut Producer,
    record: &Scheduled,
) -> Result<(), CommandError> {
    let mut batch = new_batch(CodecName::None, producer.sequence(record.partition));
    let offset = record.offset.to_string();
    let header = (SCHEDULE_OFFSET.as_bytes(), Some(offset.as_bytes()));
    batch.append_with_headers(SystemClock::default().wall(), None, None, [header]);
    let batches = BTreeMap::from([(record.partition, (batch.build()?.into(), 1))]);
    Ok(producer.send(&batches).await.into_iter().try_for_each(|(_, result)| result)?)
}
