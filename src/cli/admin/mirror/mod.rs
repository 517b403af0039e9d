//! `highwater mirror`: shows, stops and starts the mirror of a running broker, and copies a cluster
//! into a directory.

mod copy;
mod report;

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand};
use highwater_broker::mirror::{MirrorRequest, MirrorResponse};
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::datetime::parse_timeout;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::output::{OutputArguments, joined, write_json};
use highwater_cli_base::{CommandError, failed};
use highwater_kafka_client::{Client, ClientError, Route};
use highwater_types::error_code::ErrorCode;

/// How long a promotion or a comparison may take, besides `--wait`.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(3_600);

#[derive(Debug, Subcommand)]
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
        return Ok(write_json(out, &report::json(&response))?);
    }
    Ok(report::write_state(&response, out)?)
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
        report::write_last_lag(&response, out)?;
    }
    Ok(report::write_change(&response, "Stopped", out)?)
}

async fn start(arguments: &StartArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let request = MirrorRequest {
        command: MirrorRequest::START,
        topics: arguments.topics.topics.clone(),
        wait_ms: 0,
        force: arguments.truncate,
    };
    let response = call(&arguments.connection, &request, CHANGE_TIMEOUT).await?;
    Ok(report::write_change(&response, "Started", out)?)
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
