//! `highwater dlq list`.

use std::io::Write;

use clap::Args;
use highwater_broker::redrive::{self, DeadLetter, Letter, ListOptions};
use highwater_cli_base::CommandError;
use highwater_cli_base::datetime::format_timestamp;
use highwater_cli_base::output::OutputArguments;
use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::{Table, optional};
use serde_json::{Value, json};

use super::{FilterArguments, GroupArguments};
use crate::record;

/// The most characters of a key or value in the table.
const PREVIEW_CHARS_MAX: usize = 40;

#[derive(Debug, Args)]
pub struct ListArguments {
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

pub(super) async fn list(
    arguments: &ListArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let (mut access, of) = arguments.group.open().await?;
    let filter = arguments.filter.to_filter();
    // One more tells whether the list is complete.
    let limit = arguments.limit.saturating_add(1);
    let options = ListOptions { filter, state: None, limit, cursor: None };
    let page = redrive::list(&mut access, &of, options, usize::MAX).await?;
    page.error.map_or(Ok(()), Err)?;
    let mut listed = page.dead_letters;
    if listed.len() > arguments.limit {
        listed.truncate(arguments.limit);
        note(&format!("showing the first {}; raise --limit to see more", arguments.limit));
    }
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
    for DeadLetter { letter, state, .. } in &listed {
        table.push([
            &format_timestamp(letter.record.timestamp),
            &letter.source.topic,
            &letter.source.partition,
            &letter.source.offset,
            &optional(letter.delivery_count),
            &describe_cause(letter),
            &state.name(),
            &preview(letter.record.key.as_deref()),
            &preview(letter.record.value.as_deref()),
        ]);
    }
    Ok(arguments.output.write_list(out, &listed, |listed| to_json(&of.topic, listed), &table)?)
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

fn to_json(topic: &str, DeadLetter { partition, letter, state }: &DeadLetter) -> Value {
    json!({
        "source": letter.source.to_json(),
        "deliveryCount": letter.delivery_count,
        "cause": letter.cause.name(),
        "reason": letter.reason,
        "state": state.name(),
        "record": record::json::encode(topic, *partition, &letter.record),
    })
}
