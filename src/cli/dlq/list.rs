//! `highwater dlq list`.

use std::io::Write;

use clap::Args;
use highwater_broker::redrive::{Letter, LetterState};
use highwater_kafka_client::Cluster;
use highwater_types::PartitionIndex;
use serde_json::{Value, json};

use super::filter::FilterArguments;
use super::sources::Sources;
use super::{GroupArguments, Queue, positions};
use crate::CommandError;
use crate::datetime::format_timestamp;
use crate::output::format::OutputArguments;
use crate::output::progress::note;
use crate::output::table::{Table, optional};
use crate::record;

/// The most characters of a key or value in the table.
const PREVIEW_CHARS_MAX: usize = 40;

#[derive(Debug, Args)]
pub(crate) struct ListArguments {
    #[command(flatten)]
    group: GroupArguments,
    #[command(flatten)]
    filter: FilterArguments,
    /// Show at most this many
    #[arg(long, value_name = "N", default_value_t = 1000)]
    limit: usize,
    #[command(flatten)]
    output: OutputArguments,
}

struct Listed {
    partition: PartitionIndex,
    letter: Letter,
    state: LetterState,
}

pub(super) async fn list(
    arguments: &ListArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let (mut cluster, queue) = arguments.group.open().await?;
    let listed = find(&mut cluster, &queue, arguments).await?;
    let text = |out: &mut dyn Write| {
        let mut table = Table::new([
            "time",
            "topic",
            "partition",
            "offset",
            "deliveries",
            "cause",
            "state",
            "key",
            "value",
        ]);
        for Listed { letter, state, .. } in &listed {
            table.push([
                format_timestamp(letter.record.timestamp),
                letter.source.topic.clone(),
                letter.source.partition.to_string(),
                letter.source.offset.to_string(),
                optional(letter.delivery_count),
                describe_cause(letter),
                state.name().to_owned(),
                preview(letter.record.key.as_deref()),
                preview(letter.record.value.as_deref()),
            ]);
        }
        table.write(out)
    };
    let json = || listed.iter().map(|listed| to_json(&queue, listed)).collect();
    Ok(arguments.output.write(out, json, text)?)
}

async fn find(
    cluster: &mut Cluster,
    queue: &Queue<'_>,
    ListArguments { filter, limit, .. }: &ListArguments,
) -> Result<Vec<Listed>, CommandError> {
    let filter = filter.to_filter();
    let positions = positions::load(cluster, queue).await?;
    let mut sources = Sources::default();
    let mut listed = Vec::new();
    for &partition in &queue.partitions {
        let mut reader = queue.reader(cluster, partition).await?;
        while let Some(fetched) = reader.next(cluster).await? {
            let letters = fetched.records.into_iter().filter_map(Letter::parse);
            for mut letter in letters.filter(|letter| letter.group == queue.group) {
                let content = sources.resolve(cluster, &mut letter).await?;
                if !filter.matches(partition, &letter) {
                    continue;
                }
                if listed.len() == *limit {
                    note(&format!("showing the first {limit}; raise --limit to see more"));
                    return Ok(listed);
                }
                let state = positions.state(partition, &letter, content);
                listed.push(Listed { partition, letter, state });
            }
        }
        reader.note_hidden_records();
    }
    Ok(listed)
}

fn describe_cause(Letter { cause, reason, .. }: &Letter) -> String {
    match reason {
        Some(reason) => format!("{}: {}", cause.name(), preview(Some(reason.as_bytes()))),
        None => cause.name().to_owned(),
    }
}

fn preview(bytes: Option<&[u8]>) -> String {
    optional(bytes.map(|bytes| {
        let text = String::from_utf8_lossy(bytes);
        match text.char_indices().nth(PREVIEW_CHARS_MAX) {
            Some((end, _)) => format!("{}...", &text[..end]),
            None => text.into_owned(),
        }
    }))
}

fn to_json(queue: &Queue<'_>, Listed { partition, letter, state }: &Listed) -> Value {
    json!({
        "source": letter.source.to_json(),
        "deliveryCount": letter.delivery_count,
        "cause": letter.cause.name(),
        "reason": letter.reason,
        "state": state.name(),
        "record": record::json::encode(&queue.topic, *partition, &letter.record),
    })
}
