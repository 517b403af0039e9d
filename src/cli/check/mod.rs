//! `highwater check`: what a stopped node's directory holds, what a start here would do about it, and what it cannot serve.
//!
//! It starts the broker, without its ports, on an overlay of the disk: the very code of a start reads everything, and what it
//! writes stays in memory. So there is one understanding of a directory, and nothing is written.

mod dry_run;
mod report;
mod written_by;

use std::io::Write;
use std::sync::Arc;

use clap::Args;

use super::CommandError;
use super::stopped_node::NodeArguments;
use crate::env::{Disk, FileSystem};

/// Which directories.
#[derive(Debug, Args)]
#[command(after_help = "\
Every batch is read and nothing is written. The exit code is 0 if a start would
serve everything, and 1 if something is damaged or would not be served.

Examples:
  # A stopped node with one log directory
  highwater check /var/lib/kafka
  # A node with two; either may hold the metadata
  highwater check /disk1/kafka /disk2/kafka
  # The log.dirs that the file names
  highwater check --config server.properties")]
pub struct CheckArguments {
    #[command(flatten)]
    node: NodeArguments,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &CheckArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let disk: Arc<dyn FileSystem> = Arc::new(Disk);
    let loaded = arguments.node.load(disk.as_ref())?;
    for warning in loaded.all_warnings() {
        // Standard output may be JSON; a closed standard error is no reason to fail.
        let _ = writeln!(std::io::stderr(), "warning: {warning}");
    }
    let report = dry_run::run(&disk, &arguments.node, loaded.settings)?;
    if arguments.json {
        report.write_json(out)?
    } else {
        report.write_text(out)?
    }
    match report.verdict() {
        Ok(()) => Ok(()),
        Err(verdict) => {
            // What was found goes first.
            out.flush()?;
            Err(CommandError::Failed(verdict))
        }
    }
}
