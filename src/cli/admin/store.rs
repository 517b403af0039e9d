//! `highwater store check`: tests whether an object store can hold tiered topics or a cluster, and
//! whether PostgreSQL can hold a cluster's write-ahead log.

use std::io::Write;
use std::sync::Arc;

use clap::{Args, Subcommand};
use highwater_cli_base::output::table::Table;
use highwater_cli_base::{CommandError, failed};
use highwater_config::{PostgresUrl, StoreUrl, WalStoreSettings, WalStoreUrl};
use highwater_env::{self as env, SystemClock, SystemRandom};
use highwater_storage::remote::{Store, WalStore, check};

const PASSWORD_VARIABLE: &str = "HIGHWATER_WAL_STORE_PASSWORD";

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum StoreCommand {
    /// Test writes, reads, listings and deletions, and print how long they take
    #[command(after_help = "\
The endpoint, region and credentials come from the provider's environment variables, such as \
AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. The command writes two \
objects below check/ and deletes them. It can run while a broker uses the store.

For a postgres:// URL of highwater.wal.store, it logs in to the primary with \
HIGHWATER_WAL_STORE_PASSWORD and HIGHWATER_WAL_STORE_CA_FILE, describes it, and writes nothing.

Examples:
  highwater store check s3://bucket/prod
  highwater store check file:///mnt/archive
  highwater store check postgres://highwater@pg-1,pg-2/wal")]
    Check(CheckArguments),
}

#[derive(Debug, Args)]
pub struct CheckArguments {
    /// The value of highwater.store: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX
    /// or file:///DIRECTORY; or that of highwater.wal.store
    url: String,
}

pub fn run(command: &StoreCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    let StoreCommand::Check(arguments) = command;
    let usage = |reason: &str| CommandError::Usage(with_password_variable(reason));
    if !arguments.url.trim_start().starts_with("postgres") {
        return check_objects(&arguments.url.parse().map_err(usage)?, out);
    }
    match arguments.url.parse().map_err(usage)? {
        WalStoreUrl::Postgres(url) => check_postgres(&url, out),
        WalStoreUrl::Objects(url) => check_objects(&url, out),
    }
}

fn check_postgres(url: &PostgresUrl, out: &mut dyn Write) -> Result<(), CommandError> {
    let settings = WalStoreSettings {
        url: WalStoreUrl::Postgres(url.clone()),
        password: env::variable(PASSWORD_VARIABLE),
        ca_file: env::variable("HIGHWATER_WAL_STORE_CA_FILE").map(Into::into),
    };
    let status = WalStore::check_postgres(&settings, url, Arc::new(SystemClock::default()));
    let status = status.map_err(|error| {
        let cause = with_password_variable(&error.to_string());
        failed(format!("{}: {cause}", settings.url))
    })?;
    let yes_or_no = |is_so| if is_so { "yes" } else { "no" };
    let mut table = Table::new(["property", "value"]);
    table.push([&"commits wait for a standby", &yes_or_no(status.is_synchronous)]);
    table.push([&"belongs to a cluster", &yes_or_no(status.is_claimed())]);
    table.push([&"bytes in the table", &status.bytes]);
    table.write(out)?;
    if !status.is_synchronous {
        writeln!(
            out,
            "\nSet synchronous_standby_names, unless the server replicates in another way. \
             Otherwise, losing it together with a broker loses acknowledged records."
        )?;
    }
    Ok(())
}

/// This command reads no settings, so its messages name the variable instead.
fn with_password_variable(message: &str) -> String {
    message.replace("highwater.wal.store.password", PASSWORD_VARIABLE)
}

fn check_objects(url: &StoreUrl, out: &mut dyn Write) -> Result<(), CommandError> {
    let store = Store::open(url).map_err(|error| failed(format!("{url}: {error}")))?;
    store.report_outages_early();
    let mut table = Table::new(["step", "result", "ms"]);
    let checked = check::run(&store, &SystemRandom, |step, took| {
        table.push([&step, &"ok", &format!("{:.1}", took.as_secs_f64() * 1e3)]);
    });
    if let Err(failure) = &checked {
        table.push([&failure.step, &"FAILED", &"-"]);
    }
    table.write(out)?;
    out.flush()?;
    checked.map_err(|failure| failed(format!("{url}: {failure}")))?;
    Ok(writeln!(out, "\n{url} can hold tiered topics.")?)
}
