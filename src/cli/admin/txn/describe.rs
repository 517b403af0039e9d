//! `highwater txn list` and `describe`: the transactions that coordinators know.

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::RequestArguments;
use highwater_cli_base::datetime::{self, elapsed, format_timestamp};
use highwater_cli_base::output::table::{Table, printable};
use highwater_cli_base::output::{format_duration, format_partitions, partitions_json};
use highwater_env::{Clock, SystemClock};
use highwater_kafka_client::{ListedTransaction, TransactionDescription, TransactionFilter};
use highwater_types::{ProducerId, Timestamp};
use serde_json::{Value, json};

/// The command-line spelling and the Kafka name of each transaction state.
const STATES: [(&str, &str); 8] = [
    ("empty", "Empty"),
    ("ongoing", "Ongoing"),
    ("prepare-commit", "PrepareCommit"),
    ("prepare-abort", "PrepareAbort"),
    ("complete-commit", "CompleteCommit"),
    ("complete-abort", "CompleteAbort"),
    ("prepare-epoch-fence", "PrepareEpochFence"),
    ("dead", "Dead"),
];

/// The states of a transaction that is not complete.
const OPEN: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];

#[derive(Debug, Args)]
pub struct ListArguments {
    /// Show only transactions in these states: empty, ongoing, prepare-commit, prepare-abort,
    /// complete-commit, complete-abort, prepare-epoch-fence, dead
    #[arg(long, value_name = "STATE,...", value_delimiter = ',', value_parser = state)]
    state: Vec<String>,
    /// Show only transactions with these producer ids
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    producer_id: Vec<i64>,
    /// Show only transactions open for longer than this, such as 1m or PT1M; with --state, ids in
    /// that state that never had a transaction match too
    #[arg(long, value_name = "DURATION", value_parser = datetime::parse_duration)]
    longer_than: Option<Duration>,
    /// Show only transactional ids that fully match this regular expression
    #[arg(long, value_name = "REGEX")]
    pattern: Option<String>,
    #[command(flatten)]
    request: RequestArguments,
}

/// Parses either spelling of a state into its Kafka name.
fn state(text: &str) -> Result<String, String> {
    let known = STATES.iter().find(|(ours, _)| normalized(ours) == normalized(text));
    known
        .map(|(_, kafkas)| (*kafkas).to_owned())
        .ok_or_else(|| format!("expected one of {}", STATES.map(|(ours, _)| ours).join(", ")))
}

fn normalized(name: &str) -> String {
    name.replace('-', "").to_lowercase()
}

pub(super) async fn list(
    arguments: ListArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.request.address.cluster().await?;
    let millis = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
    // The broker treats a transactional id without a transaction as having started one at the Unix
    // epoch.
    let states = match arguments.longer_than {
        Some(_) if arguments.state.is_empty() => OPEN.map(str::to_owned).into(),
        _ => arguments.state,
    };
    let filter = TransactionFilter {
        states,
        producers: arguments.producer_id.into_iter().map(ProducerId::new).collect(),
        longer_than_ms: arguments.longer_than.map(millis),
        pattern: arguments.pattern,
    };
    let listed = cluster.list_transactions(&filter).await?;
    let mut table = Table::new(["transactional id", "producer id", "state"]);
    for one in &listed {
        table.push([&one.id, &one.producer, &one.state]);
    }
    Ok(arguments.request.output.write_list(out, &listed, listed_json, &table)?)
}

fn listed_json(listed: &ListedTransaction) -> Value {
    json!({
        "transactionalId": listed.id,
        "producerId": listed.producer.get(),
        "state": listed.state,
    })
}

#[derive(Debug, Args)]
pub struct DescribeArguments {
    /// Transactional ids
    #[arg(required = true, value_name = "TRANSACTIONAL-ID")]
    ids: Vec<String>,
    #[command(flatten)]
    request: RequestArguments,
}

pub(super) async fn describe(
    arguments: &DescribeArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.request.address.cluster().await?;
    let mut documents = Vec::new();
    for id in &arguments.ids {
        let described = cluster.describe_transaction(id).await?;
        match arguments.request.output.is_json() {
            true => documents.push(json(&described)),
            false => show(&described, SystemClock::default().wall(), out)?,
        }
    }
    Ok(arguments.request.output.write(out, || documents.into(), |_| Ok(()))?)
}

fn json(described: &TransactionDescription) -> Value {
    json!({
        "transactionalId": described.id,
        "state": described.state,
        "producerId": described.producer.id.get(),
        "producerEpoch": described.producer.epoch.get(),
        "timeoutMs": described.timeout_ms,
        "startTimestamp": described.start.map(Timestamp::get),
        "partitions": partitions_json(&described.partitions),
    })
}

fn show(described: &TransactionDescription, now: Timestamp, out: &mut dyn Write) -> io::Result<()> {
    let TransactionDescription { id, state, producer, timeout_ms, start, partitions } = described;
    let timeout = Duration::from_millis(u64::try_from(*timeout_ms).unwrap_or(0));
    let id = printable(id);
    let timeout = match *timeout_ms {
        i32::MAX => "none (two-phase commit)".to_owned(),
        _ => format_duration(timeout),
    };
    writeln!(out, "{id}  {state}  {producer}  timeout {timeout}")?;
    let Some(start) = start else { return Ok(()) };
    let age = format_duration(elapsed(*start, now));
    let what = if is_open(state) { "open" } else { "last" };
    writeln!(out, "  {what} transaction started {age} ago, at {}", format_timestamp(*start))?;
    format_partitions(partitions).iter().try_for_each(|topic| writeln!(out, "  {topic}"))
}

/// Whether a transaction in this state blocks `read_committed` consumers.
fn is_open(state: &str) -> bool {
    state == "Ongoing" || state.starts_with("Prepare")
}

#[cfg(test)]
mod tests {
    use highwater_types::{PartitionIndex, ProducerEpoch, ProducerId, ProducerIdAndEpoch};

    use super::*;

    #[test]
    fn state_accepts_hyphenated_and_kafka_spelling() {
        assert_eq!(state("ongoing").as_deref(), Ok("Ongoing"));
        assert_eq!(state("prepare-commit").as_deref(), Ok("PrepareCommit"));
        assert_eq!(state("CompleteAbort").as_deref(), Ok("CompleteAbort"));
        assert!(state("open").unwrap_err().contains("ongoing"));
    }

    fn text(state: &str, start: Option<i64>, partitions: &[(&str, i32)]) -> String {
        let named =
            |(topic, index): &(&str, i32)| ((*topic).to_owned(), PartitionIndex::new(*index));
        let described = TransactionDescription {
            id: "shipping".to_owned(),
            state: state.to_owned(),
            producer: ProducerIdAndEpoch { id: ProducerId::new(7), epoch: ProducerEpoch::new(3) },
            timeout_ms: 60_000,
            start: start.map(Timestamp::new),
            partitions: partitions.iter().map(named).collect(),
        };
        let mut out = Vec::new();
        show(&described, Timestamp::new(65_000), &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn an_open_transaction_shows_its_age_and_its_partitions() {
        let partitions = [("orders", 0), ("orders", 4), ("returns", 1)];
        let expected = "shipping  Ongoing  producer 7 epoch 3  timeout 1m0s\n  \
            open transaction started 1m4s ago, at 1970-01-01T00:00:01.000Z\n  orders:0,4\n  returns:1\n";
        assert_eq!(text("Ongoing", Some(1_000), &partitions), expected);
    }

    #[test]
    fn completed_transaction_is_not_shown_as_open() {
        let text = text("CompleteAbort", Some(64_000), &[]);
        assert!(
            text.ends_with("  last transaction started 1.0s ago, at 1970-01-01T00:01:04.000Z\n"),
            "{text}"
        );
    }

    #[test]
    fn id_without_a_transaction_prints_one_line() {
        assert_eq!(text("Empty", None, &[]).lines().count(), 1);
    }
}
