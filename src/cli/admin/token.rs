//! `highwater token`: creates, lists, renews and expires delegation tokens, like Kafka's
//! `kafka-delegation-tokens.sh`. A token is named by its id, which keeps its HMAC out of the
//! process list and the shell's history.

use std::io::{self, Write};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use highwater_cli_base::connect::{self, RequestArguments};
use highwater_cli_base::datetime::{format_timestamp, parse_duration};
use highwater_cli_base::output::OutputArguments;
use highwater_cli_base::output::table::{Table, printable};
use highwater_cli_base::{CommandError, failed};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{ClientError, Cluster};
use highwater_security::sasl::DelegationToken;
use highwater_security::{Principal, Secret};
use highwater_types::Timestamp;
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum TokenCommand {
    /// Create a token, and print it with its HMAC
    #[command(after_help = "\
A client logs in with SCRAM and tokenauth=true, with the id as its user name
and the HMAC as its password.

Example:
  highwater token create --renewer User:scheduler --max-lifetime 12h")]
    Create(CreateArguments),
    /// List the tokens that you own, have requested, may renew or may describe
    List(ListArguments),
    /// Set a token's expiry time to one period from now
    Renew(RenewArguments),
    /// Remove a token, or set the time that it has left
    Expire(ExpireArguments),
}

#[derive(Debug, Args)]
pub struct CreateArguments {
    /// The principal that the token stands in for, if it is not you; needs CreateTokens on it
    #[arg(long, value_name = "TYPE:NAME", value_parser = parse_principal)]
    owner: Option<Principal>,
    /// A principal that may renew and expire the token, as its owner may; can be repeated
    #[arg(long, value_name = "TYPE:NAME", value_parser = parse_principal)]
    renewer: Vec<Principal>,
    /// The time after which it cannot be renewed, such as 12h; at most, and by default,
    /// delegation.token.max.lifetime.ms
    #[arg(long, value_name = "DURATION", value_parser = parse_period)]
    max_lifetime: Option<Duration>,
    #[command(flatten)]
    request: RequestArguments,
}

#[derive(Debug, Args)]
pub struct ListArguments {
    /// Only the tokens that this principal owns, has requested or may renew; can be repeated
    #[arg(long, value_name = "TYPE:NAME", value_parser = parse_principal)]
    principal: Vec<Principal>,
    /// Also print the HMACs, which are the tokens' passwords
    #[arg(long)]
    show_hmac: bool,
    #[command(flatten)]
    request: RequestArguments,
}

#[derive(Debug, Args)]
pub struct RenewArguments {
    /// The token's id
    id: String,
    /// The period, such as 2h; at most, and by default, delegation.token.expiry.time.ms
    #[arg(long, value_name = "DURATION", value_parser = parse_period)]
    period: Option<Duration>,
    #[command(flatten)]
    request: RequestArguments,
}

#[derive(Debug, Args)]
pub struct ExpireArguments {
    /// The token's id
    id: String,
    /// Let the token expire after this time, such as 5m, instead of removing it now
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    after: Option<Duration>,
    #[command(flatten)]
    request: RequestArguments,
}

pub fn run(command: &TokenCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        match command {
            TokenCommand::Create(arguments) => create(arguments, out).await,
            TokenCommand::List(arguments) => list(arguments, out).await,
            TokenCommand::Renew(arguments) => renew(arguments, out).await,
            TokenCommand::Expire(arguments) => expire(arguments, out).await,
        }
    })
}

async fn create(arguments: &CreateArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let CreateArguments { owner, renewer, max_lifetime, request } = arguments;
    let mut cluster = request.address.cluster().await?;
    let created = cluster.create_token(owner.as_ref(), renewer, millis(*max_lifetime)).await;
    let (token, hmac) = created.map_err(with_advice)?;
    let row = (token, Some(hmac));
    let text = |out: &mut dyn Write| write_table(out, std::slice::from_ref(&row));
    Ok(request.output.write(out, || token_json(&row), text)?)
}

async fn list(arguments: &ListArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let ListArguments { principal, show_hmac, request } = arguments;
    let mut cluster = request.address.cluster().await?;
    let tokens = cluster.describe_tokens(principal).await.map_err(with_advice)?;
    let mut rows: Vec<Row> =
        tokens.into_iter().map(|(token, hmac)| (token, show_hmac.then_some(hmac))).collect();
    rows.sort_by_key(|(token, _)| token.issued_at);
    let json = || rows.iter().map(token_json).collect();
    Ok(request.output.write(out, json, |out| write_table(out, &rows))?)
}

async fn renew(arguments: &RenewArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let RenewArguments { id, period, request } = arguments;
    let mut cluster = request.address.cluster().await?;
    let hmac = hmac_of(&mut cluster, id).await?;
    let expiry = cluster.renew_token(&hmac, millis(*period)).await.map_err(with_advice)?;
    Ok(write_expiry(out, request.output, id, expiry)?)
}

async fn expire(arguments: &ExpireArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let ExpireArguments { id, after, request } = arguments;
    let mut cluster = request.address.cluster().await?;
    let hmac = hmac_of(&mut cluster, id).await?;
    let expiry = cluster.expire_token(&hmac, millis(*after)).await.map_err(with_advice)?;
    if after.is_none() && !request.output.is_json() {
        return Ok(writeln!(out, "removed token {}", printable(id))?);
    }
    Ok(write_expiry(out, request.output, id, expiry)?)
}

/// Whoever may renew or expire a token may also describe it.
async fn hmac_of(cluster: &mut Cluster, id: &str) -> Result<Secret, CommandError> {
    let tokens = cluster.describe_tokens(&[]).await.map_err(with_advice)?;
    let found = tokens.into_iter().find(|(token, _)| token.id == id);
    // The argument is not repeated, because it may be an HMAC that was given by mistake.
    let unknown = "no delegation token has this id; list yours with `highwater token list`";
    found.map(|(_, hmac)| hmac).ok_or_else(|| failed(unknown))
}

fn with_advice(error: ClientError) -> CommandError {
    let advice = match error.code() {
        Some(ErrorCode::DelegationTokenRequestNotAllowed) => {
            "Log in with SASL or a client certificate, and not with a token."
        }
        Some(ErrorCode::DelegationTokenAuthDisabled) => {
            "Set delegation.token.secret.key on the broker."
        }
        Some(ErrorCode::DelegationTokenAuthorizationFailed) => {
            "A token for another owner needs CreateTokens on that User."
        }
        Some(ErrorCode::DelegationTokenOwnerMismatch) => {
            "Log in as its owner or a renewer. A super user can remove it."
        }
        Some(ErrorCode::InvalidRequest) => "The names of the owner and the renewers are too long.",
        Some(ErrorCode::PolicyViolation) => {
            "There are too many tokens; remove some with `highwater token expire`."
        }
        _ => return error.into(),
    };
    failed(format!("{}\n{advice}", printable(&error.to_string())))
}

fn parse_principal(text: &str) -> Result<Principal, String> {
    let parts = text.split_once(':').filter(|(_, name)| !name.is_empty());
    let principal = parts.map(|(principal_type, name)| Principal::new(principal_type, name));
    principal.ok_or_else(|| "expected a type and a name, such as User:alice".to_owned())
}

/// The broker would take zero for its maximum.
fn parse_period(text: &str) -> Result<Duration, String> {
    let period = Some(parse_duration(text)?).filter(|period| !period.is_zero());
    period.ok_or_else(|| "expected a duration above zero".to_owned())
}

fn millis(period: Option<Duration>) -> i64 {
    period.map_or(-1, |period| i64::try_from(period.as_millis()).unwrap_or(i64::MAX))
}

/// A token, with its HMAC if that is to be shown.
type Row = (DelegationToken, Option<Secret>);

fn renewers(token: &DelegationToken) -> Vec<String> {
    token.renewers.iter().map(Principal::to_string).collect()
}

fn base64(hmac: Option<&Secret>) -> Option<String> {
    hmac.map(|hmac| STANDARD.encode(hmac.expose()))
}

fn write_table(out: &mut dyn Write, rows: &[Row]) -> io::Result<()> {
    let mut table =
        Table::new(["id", "owner", "requester", "renewers", "expires", "lifetime ends", "hmac"]);
    for (token, hmac) in rows {
        table.push([
            &token.id,
            &token.owner,
            &token.requester,
            &renewers(token).join(";"),
            &format_timestamp(token.expires_at),
            &format_timestamp(token.lifetime_ends_at),
            &base64(hmac.as_ref()).unwrap_or_default(),
        ]);
    }
    table.write(out)
}

fn token_json((token, hmac): &Row) -> Value {
    json!({
        "tokenId": token.id,
        "owner": token.owner.to_string(),
        "requester": token.requester.to_string(),
        "renewers": renewers(token),
        "issueTimestamp": token.issued_at.get(),
        "expiryTimestamp": token.expires_at.get(),
        "maxTimestamp": token.lifetime_ends_at.get(),
        "hmac": base64(hmac.as_ref()),
    })
}

fn write_expiry(
    out: &mut dyn Write,
    output: OutputArguments,
    id: &str,
    expiry: Timestamp,
) -> io::Result<()> {
    let json = || json!({ "tokenId": id, "expiryTimestamp": expiry.get() });
    output.write(out, json, |out| {
        writeln!(out, "token {} is valid until {}", printable(id), format_timestamp(expiry))
    })
}
