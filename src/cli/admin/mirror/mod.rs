//! `highwater mirror`: shows, stops and starts the mirror of a running broker, and copies a cluster
//! into a directory.

mod copy;

use std::io::{self, Write};
use std::time::Duration;

use clap::{Args, Subcommand};
use highwater_broker::mirror::{MirrorRequest, MirrorResponse, MirroredPartition};
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::datetime::parse_timeout;
use highwater_cli_base::output::table::{Table, optional, printable};
use highwater_cli_base::output::{OutputArguments, format_count, joined, write_json};
use highwater_cli_base::{CommandError, failed};
use highwater_kafka_client::{Client, ClientError, Route};
use highwater_types::Offset;
use highwater_types::error_code::ErrorCode;
use serde_json::{Value, json};

/// How long a promotion or a comparison may take, besides `--wait`.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(3_600);

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum MirrorCommand {
    /// Show the state, the offsets and the lag of each mirrored partition
    Describe(DescribeArguments),
    /// Make mirrored topics writable, once they have everything that the source has
    #[command(after_help = "\
Stop the producers first. The command waits until the topics have the source's high watermarks and \
no open transaction, copies configs, ACLs and committed offsets once more, and promotes the topics. \
Otherwise it refuses, and changes nothing.

Examples:
  # the cutover of a migration
  highwater mirror stop
  highwater mirror stop --topics 'orders.*,payments' --wait 5m
  # the failover to a standby whose source is lost
  highwater mirror stop --force")]
    Stop(StopArguments),
    /// Compare stopped or failed topics with the source, and mirror them again
    Start(StartArguments),
    /// Copy topics and committed offsets from a cluster into a new data directory
    Copy(copy::CopyArguments),
}

#[derive(Debug, Args)]
pub struct DescribeArguments {
    /// Same as --output json
    #[arg(long, conflicts_with = "output")]
    json: bool,
    #[command(flatten)]
    output: OutputArguments,
    #[command(flatten)]
    connection: ConnectionArguments,
}

#[derive(Debug, Args)]
pub struct StopArguments {
    #[command(flatten)]
    topics: TopicArguments,
    /// Refuse if something is still missing after this time; a plain number means seconds
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse_timeout)]
    wait: Duration,
    /// Promote the topics as they are: the lag is lost, and open transactions are aborted
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

#[derive(Debug, Args)]
pub struct StartArguments {
    #[command(flatten)]
    topics: TopicArguments,
    /// Remove the local records that the source does not have, and save a copy of them
    #[arg(long)]
    truncate: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

#[derive(Debug, Args)]
struct TopicArguments {
    /// Only the topics whose whole name matches one of these regular expressions
    #[arg(long, value_name = "REGEX,...", value_parser = parse_patterns)]
    topics: Vec<String>,
}

/// An empty list, such as that of an unset variable, must not stand for all topics.
fn parse_patterns(text: &str) -> Result<String, String> {
    match text.split(',').all(|pattern| pattern.trim().is_empty()) {
        true => Err("expected a regular expression, such as orders.*".to_owned()),
        false => Ok(text.to_owned()),
    }
}

pub fn run(command: &MirrorCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    match command {
        MirrorCommand::Describe(arguments) => connect::run(describe(arguments, out)),
        MirrorCommand::Stop(arguments) => connect::run(stop(arguments, out)),
        MirrorCommand::Start(arguments) => connect::run(start(arguments, out)),
        MirrorCommand::Copy(arguments) => copy::run(arguments, out),
    }
}

async fn describe(arguments: &DescribeArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let request = MirrorRequest { command: MirrorRequest::DESCRIBE, ..MirrorRequest::default() };
    let response = call(&arguments.connection, &request, Duration::ZERO).await?;
    if arguments.json || arguments.output.is_json() {
        return Ok(write_json(out, &state_json(&response))?);
    }
    Ok(write_state(&response, out)?)
}

async fn stop(arguments: &StopArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let request = MirrorRequest {
        command: MirrorRequest::STOP,
        topics: arguments.topics.topics.clone(),
        wait_ms: i32::try_from(arguments.wait.as_millis()).unwrap_or(i32::MAX),
        force: arguments.force,
    };
    let wait = arguments.wait.saturating_add(CHANGE_TIMEOUT);
    let response = call(&arguments.connection, &request, wait).await?;
    if arguments.force {
        write_last_lag(&response, out)?;
    }
    Ok(write_change(&response, "Stopped", out)?)
}

async fn start(arguments: &StartArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let request = MirrorRequest {
        command: MirrorRequest::START,
        topics: arguments.topics.topics.clone(),
        wait_ms: 0,
        force: arguments.truncate,
    };
    let response = call(&arguments.connection, &request, CHANGE_TIMEOUT).await?;
    Ok(write_change(&response, "Started", out)?)
}

/// A command is never repeated, because the first attempt may have taken effect.
async fn call(
    connection: &ConnectionArguments,
    request: &MirrorRequest,
    wait: Duration,
) -> Result<MirrorResponse, CommandError> {
    let mut cluster = connection.cluster().await?;
    let mut send = async |client: &mut Client| client.mirror_command(request, wait).await;
    let response = cluster.once(Route::Any, &mut send).await.map_err(|error| match error {
        ClientError::Closed { .. } => failed(format!(
            "{}\nThe broker has shut down, or it has no mirror commands. Send them to the \
             Highwater broker that mirrors, not to its source.",
            printable(&error.to_string())
        )),
        error => error.into(),
    })?;
    match ErrorCode::from_number(response.error_code) {
        _ if response.error_code == 0 => Ok(response),
        Some(code @ ErrorCode::ClusterAuthorizationFailed) => {
            Err(ClientError::Broker { what: "the mirror".to_owned(), code, message: None }.into())
        }
        _ => Err(refusal(&response.errors)),
    }
}

fn refusal(reasons: &[String]) -> CommandError {
    CommandError::Failed(joined(reasons.iter().map(|reason| printable(reason)), "\n"))
}

fn state_json(response: &MirrorResponse) -> Value {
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

fn write_state(response: &MirrorResponse, out: &mut dyn Write) -> io::Result<()> {
    let source = response.source_cluster_id.as_deref().unwrap_or("not known yet");
    writeln!(out, "Source cluster: {}", printable(source))?;
    let heading =
        ["topic", "partition", "state", "source offset", "destination offset", "lag", "error"];
    let mut table = Table::new(heading);
    for row in &response.partitions {
        // An error of the whole mirror stands once, below the table.
        let error = match &row.error {
            Some(error) if response.errors.contains(error) => Some("see below"),
            error => error.as_deref(),
        };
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
fn write_last_lag(response: &MirrorResponse, out: &mut dyn Write) -> io::Result<()> {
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
fn write_change(response: &MirrorResponse, verb: &str, out: &mut dyn Write) -> io::Result<()> {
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
