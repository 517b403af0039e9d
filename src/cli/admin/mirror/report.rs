//! Prints the responses of the mirror.

use std::io::{self, Write};

use highwater_broker::mirror::{MirrorResponse, MirroredPartition};
use highwater_cli_base::output::format_count;
use highwater_cli_base::output::table::{Table, optional, printable};
use highwater_types::Offset;
use serde_json::{Value, json};

pub(super) fn json(response: &MirrorResponse) -> Value {
    json!({
        "sourceClusterId": response.source_cluster_id,
        "partitions": Value::from_iter(response.partitions.iter().map(partition_json)),
        "errors": response.errors,
        "notes": response.notes,
    })
}

fn partition_json(row: &MirroredPartition) -> Value {
    json!({
        "topic": row.topic,
        "partition": row.partition.get(),
        "state": row.state,
        "sourceOffset": known(row.source_offset),
        "destinationOffset": known(row.destination_offset),
        "lag": lag(row),
        "error": row.error,
    })
}

pub(super) fn write_state(response: &MirrorResponse, out: &mut dyn Write) -> io::Result<()> {
    let source = response.source_cluster_id.as_deref().unwrap_or("not known yet");
    writeln!(out, "Source cluster: {}", printable(source))?;
    let heading =
        ["topic", "partition", "state", "source offset", "destination offset", "lag", "error"];
    let mut table = Table::new(heading);
    for row in &response.partitions {
        // An error of the whole mirror stands once, below the table.
        let error = row
            .error
            .as_ref()
            .map(|error| if response.errors.contains(error) { "see below" } else { error });
        table.push([
            &row.topic,
            &row.partition,
            &row.state,
            &optional(known(row.source_offset)),
            &optional(known(row.destination_offset)),
            &optional(lag(row)),
            &optional(error),
        ]);
    }
    table.write(out)?;
    write_remarks(response, out)
}

/// Lists the partitions of a failover that are known to lack records, or may lack some.
pub(super) fn write_last_lag(response: &MirrorResponse, out: &mut dyn Write) -> io::Result<()> {
    if response.partitions.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(["topic", "partition", "destination offset", "last known lag"]);
    for row in &response.partitions {
        table.push([
            &row.topic,
            &row.partition,
            &optional(known(row.destination_offset)),
            &lag(row).map_or("unknown".to_owned(), |lag| lag.to_string()),
        ]);
    }
    table.write(out)
}

/// `verb` is `Stopped` or `Started`.
pub(super) fn write_change(
    response: &MirrorResponse,
    verb: &str,
    out: &mut dyn Write,
) -> io::Result<()> {
    let topics = response.partitions.chunk_by(|a, b| a.topic == b.topic).count() as u64;
    let partitions = format_count(response.partitions.len() as u64, "partition");
    match topics {
        0 => writeln!(out, "No topic had to be {}.", verb.to_lowercase())?,
        _ => {
            writeln!(out, "{verb} mirroring {} with {partitions}.", format_count(topics, "topic"))?
        }
    }
    write_remarks(response, out)
}

fn write_remarks(response: &MirrorResponse, out: &mut dyn Write) -> io::Result<()> {
    response.errors.iter().try_for_each(|error| writeln!(out, "Error: {}", printable(error)))?;
    response.notes.iter().try_for_each(|note| writeln!(out, "Note: {}", printable(note)))
}

fn known(offset: Offset) -> Option<i64> {
    (offset >= Offset::ZERO).then_some(offset.get())
}

/// A new leader's high watermark can be below the local one for a moment.
fn lag(row: &MirroredPartition) -> Option<i64> {
    Some((known(row.source_offset)? - known(row.destination_offset)?).max(0))
}
