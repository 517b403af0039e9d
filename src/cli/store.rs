//! `highwater store check`: tests whether an object store can hold tiered topics or a cluster.

use std::io::Write;

use clap::{Args, Subcommand};
use highwater_config::StoreUrl;
use highwater_env::SystemRandom;
use highwater_storage::remote::{Store, check};

use super::CommandError;
use super::output::table::Table;

#[derive(Debug, Subcommand)]
pub(super) enum StoreCommand {
    /// Test writes, reads, listings and deletions, and print how long they take
    #[command(after_help = "\
The endpoint, region and credentials come from the provider's environment variables, such as \
AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. The command writes two \
objects below check/ and deletes them. It can run while a broker uses the store.

Examples:
  highwater store check s3://bucket/prod
  highwater store check file:///mnt/archive")]
    Check(CheckArguments),
}

#[derive(Debug, Args)]
pub(super) struct CheckArguments {
    /// The value of highwater.store: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX
    /// or file:///DIRECTORY
    url: String,
}

pub(super) fn run(command: &StoreCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    let StoreCommand::Check(arguments) = command;
    let url: StoreUrl =
        arguments.url.parse().map_err(|reason: &str| CommandError::Usage(reason.to_owned()))?;
    let store =
        Store::open(&url).map_err(|error| CommandError::Failed(format!("{url}: {error}")))?;
    store.report_outages_early();
    let mut table = Table::new(["step", "result", "ms"]);
    let checked = check::run(&store, &SystemRandom, |step, took| {
        table.push([step.to_owned(), "ok".to_owned(), format!("{:.1}", took.as_secs_f64() * 1e3)]);
    });
    if let Err(failure) = &checked {
        table.push([failure.step.to_owned(), "FAILED".to_owned(), "-".to_owned()]);
    }
    table.write(out)?;
    out.flush()?;
    checked.map_err(|failure| CommandError::Failed(format!("{url}: {failure}")))?;
    Ok(writeln!(out, "\n{url} can hold tiered topics.")?)
}
