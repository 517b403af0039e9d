//! `highwater check`: reports what a stopped node's log directories contain, what startup would
//! repair, and what cannot be served.
//!
//! The command starts the broker, without listeners, on an overlay of the disk. The real startup
//! code reads everything, and its writes stay in memory, so the report cannot diverge from a real
//! startup and nothing is modified.

mod dry_run;
mod releases;
mod report;

use std::io::Write;
use std::sync::Arc;

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_env::FileSystem;

use super::stopped_node::NodeArguments;

#[derive(Debug, Args)]
#[command(after_help = "\
Every batch is read and nothing is written. The exit code is 0 if the broker would \
serve everything, and 1 if something is damaged or would not be served.

Examples:
  # a stopped node with one log directory
  highwater check /var/lib/kafka
  # a node with two; either may hold the metadata log
  highwater check /disk1/kafka /disk2/kafka
  # the log.dirs of a configuration file
  highwater check --config server.properties")]
pub struct CheckArguments {
    #[command(flatten)]
    node: NodeArguments,
    /// Print the report as one JSON object
    #[arg(long)]
    json: bool,
}

pub fn run(
    arguments: &CheckArguments,
    disk: &Arc<dyn FileSystem>,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let loaded = arguments.node.load(disk.as_ref())?;
    for warning in loaded.all_warnings() {
        // Standard output may be JSON, so warnings go to standard error, which may be closed.
        let _ = writeln!(std::io::stderr(), "warning: {warning}");
    }
    let report = dry_run::run(disk, &arguments.node, loaded.settings)?;
    if arguments.json {
        report.write_json(out)?
    } else {
        report.write_text(out)?
    }
    let Err(verdict) = report.verdict() else { return Ok(()) };
    // Print the report before the error.
    out.flush()?;
    Err(CommandError::Failed(verdict))
}
