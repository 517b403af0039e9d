//! `highwater txn list`.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::output::OutputArguments;
use highwater_cli_base::output::table::Table;
use highwater_cli_base::{CommandError, datetime};
use highwater_kafka_client::{ListedTransaction, TransactionFilter};
use highwater_types::ProducerId;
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
    output: OutputArguments,
    #[command(flatten)]
    address: ConnectionArguments,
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
    let mut cluster = arguments.address.cluster().await?;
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
    Ok(arguments.output.write_list(out, &listed, json, &table)?)
}

fn json(listed: &ListedTransaction) -> Value {
    json!({
        "transactionalId": listed.id,
        "producerId": listed.producer.get(),
        "state": listed.state,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_accepts_hyphenated_and_kafka_spelling() {
        assert_eq!(state("ongoing").as_deref(), Ok("Ongoing"));
        assert_eq!(state("prepare-commit").as_deref(), Ok("PrepareCommit"));
        assert_eq!(state("CompleteAbort").as_deref(), Ok("CompleteAbort"));
        assert!(state("open").unwrap_err().contains("ongoing"));
    }
}
