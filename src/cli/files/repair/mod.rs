//! `highwater repair`: reports the damage in a stopped node's logs and, with `--execute`, removes
//! it.
//!
//! The metadata log is repaired first, because it defines which partitions exist. A dry run repairs
//! it on an overlay of the disk and continues from that state.

mod metadata;
mod partitions;
mod schedules;
mod transactions;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use highwater_cli_base::output::joined;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, failed, usage};
use highwater_config::BrokerSettings;
use highwater_env::{Env, FileLock, FileSystem, Overlay};
use highwater_storage::LOCK_FILE;
use highwater_types::Offset;

use super::stopped_node::{NodeArguments, allow_unenforced_acls};

#[derive(Debug, Args)]
#[command(after_help = "\
Without --execute nothing is changed. All removed data is saved in \
highwater-cut.* files in the log directory. The offsets of lost records are not \
reused. With --execute the exit code is 1 if damage remains.

Examples:
  # show the damage and what each option would lose
  highwater repair /data
  # drop only the damaged batches
  highwater repair /data --drop-damaged --execute
  # truncate one partition at its first damaged batch
  highwater repair /data -p orders-3 --truncate --execute
  # recreate a partition whose directory is missing
  highwater repair /data -p orders-4 --recreate --next-offset 90000 --execute")]
pub struct RepairArguments {
    #[command(flatten)]
    node: NodeArguments,
    /// Repair only this partition, such as orders-0 or __cluster_metadata-0; may be repeated
    #[arg(long = "partition", short = 'p', value_name = "NAME")]
    partitions: Vec<String>,
    /// Remove the damaged batches; all others keep their offsets
    #[arg(long, conflicts_with = "truncate")]
    drop_damaged: bool,
    /// Truncate the log at the first damaged batch
    #[arg(long)]
    truncate: bool,
    /// Create an empty log for a partition whose directory or segments are missing
    #[arg(long)]
    recreate: bool,
    /// Offset of the next record, for a log whose end is lost (default: the highest offset that
    /// the log is known to have reached, plus 100,000,000 if the broker did not close the log)
    #[arg(long, value_name = "OFFSET", requires = "partitions",
        value_parser = clap::value_parser!(i64).range(0..=1 << 62))]
    next_offset: Option<i64>,
    /// Commit this producer's transaction if its marker may be lost and its outcome is unknown; may
    /// be repeated
    #[arg(long, value_name = "PRODUCER_ID", requires = "partitions")]
    commit: Vec<i64>,
    /// Abort such a transaction; may be repeated
    #[arg(long, value_name = "PRODUCER_ID", requires = "partitions")]
    abort: Vec<i64>,
    /// Let the other such transactions end with the next marker of their producer, whatever its
    /// outcome
    #[arg(long)]
    leave_undecided: bool,
    /// Apply the repair; without this flag the command is a dry run
    #[arg(long)]
    execute: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Strategy {
    DropDamaged,
    Truncate,
}

struct Repair<'a> {
    arguments: &'a RepairArguments,
    settings: BrokerSettings,
    /// The real disk with `--execute`, otherwise an overlay.
    files: Arc<dyn FileSystem>,
    env: Env,
    out: &'a mut dyn Write,
    damaged: usize,
    repaired: usize,
    /// The partitions that are known to be offline, and are not selected.
    other_offline: BTreeSet<String>,
}

pub fn run(
    arguments: &RepairArguments,
    disk: &Arc<dyn FileSystem>,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    if arguments.execute && arguments.strategy().is_none() && !arguments.recreate {
        let text = "--execute requires --drop-damaged, --truncate or --recreate. Without \
                    --execute the command shows what each would lose";
        return Err(usage(text));
    }
    if let Some(id) = arguments.commit.iter().find(|id| arguments.abort.contains(id)) {
        return Err(usage(format!("producer {id} has both --commit and --abort")));
    }
    let mut node = arguments.node.clone();
    node.set.push(allow_unenforced_acls());
    let settings = node.load(disk.as_ref())?.settings;
    let files: Arc<dyn FileSystem> = match arguments.execute {
        true => Arc::clone(disk),
        false => Arc::new(Overlay::new(Arc::clone(disk))),
    };
    let _locks = lock_all(&files, &settings)?;
    let env = Env::system();
    let mut repair = Repair {
        arguments,
        settings,
        files,
        env,
        out,
        damaged: 0,
        repaired: 0,
        other_offline: BTreeSet::new(),
    };
    repair.repair_all()
}

impl RepairArguments {
    fn strategy(&self) -> Option<Strategy> {
        let truncate = self.truncate.then_some(Strategy::Truncate);
        truncate.or(self.drop_damaged.then_some(Strategy::DropDamaged))
    }

    /// The strategies whose consequences are printed.
    fn strategies_to_show(&self) -> Vec<Strategy> {
        self.strategy()
            .map_or(vec![Strategy::DropDamaged, Strategy::Truncate], |strategy| vec![strategy])
    }

    fn selects(&self, partition: &str) -> bool {
        self.partitions.is_empty() || self.partitions.iter().any(|named| named == partition)
    }
}

impl Strategy {
    fn flag(self) -> &'static str {
        match self {
            Self::DropDamaged => "--drop-damaged",
            Self::Truncate => "--truncate",
        }
    }
}

impl Repair<'_> {
    fn repair_all(&mut self) -> Result<(), CommandError> {
        if self.repair_metadata_log()? {
            self.repair_partitions()?;
        }
        if !self.other_offline.is_empty() {
            let names = joined(&self.other_offline, ", ");
            self.print_line(&format!("Not examined, but known to be offline: {names}."))?;
        }
        let damaged = self.damaged;
        let repaired = self.repaired;
        match (damaged, self.arguments.execute) {
            (0, _) if self.arguments.partitions.is_empty() => {
                self.print_line("No damage was found. Nothing was changed.")
            }
            (0, _) => self.print_line(&format!(
                "No damage was found in {}; no other log was examined. Nothing was changed.",
                self.arguments.partitions.join(", ")
            )),
            (_, false) => self.print_line(&format!(
                "Damaged logs: {damaged}. This was a dry run and nothing was changed: add \
                 --execute and one of the options above."
            )),
            (_, true) if repaired == damaged => {
                self.print_line(&format!("Repaired logs: {repaired}."))
            }
            (_, true) => Err(failed(format!(
                "{repaired} of {damaged} damaged logs were repaired; see above for the others"
            ))),
        }
    }

    fn print_line(&mut self, text: &str) -> Result<(), CommandError> {
        // Flushed, because a repair that is interrupted and repeated does not list a loss again.
        match writeln!(self.out, "{}", printable(text)).and_then(|()| self.out.flush()) {
            // A broken pipe must not end a repair halfway, with exit code 0.
            Err(error) if self.arguments.execute && error.kind() == io::ErrorKind::BrokenPipe => {
                Ok(())
            }
            written => Ok(written?),
        }
    }

    fn begin_log(&mut self, path: &Path) -> Result<(), CommandError> {
        self.damaged += 1;
        self.print_line(&format!("{}:", path.display()))
    }

    /// Reports the result of repairing one log and returns whether it succeeded.
    fn finish_log(&mut self, saved: io::Result<Vec<PathBuf>>) -> Result<bool, CommandError> {
        match saved {
            Ok(saved) => {
                self.repaired += 1;
                for path in saved {
                    self.print_line(&format!("  saved {}", path.display()))?;
                }
                self.print_line("  repaired").map(|()| true)
            }
            Err(error) => self
                .print_line(&format!("  the repair failed and can be retried: {error}"))
                .map(|()| false),
        }
    }
}

/// Formats ranges with inclusive ends: `offsets 20 to 20, 35 to 39`.
fn format_offsets(ranges: &[Range<Offset>]) -> String {
    let text = |range: &Range<Offset>| format!("{} to {}", range.start, range.end.plus(-1));
    match ranges {
        [] => "nothing".to_owned(),
        _ => format!("offsets {}", joined(ranges.iter().map(text), ", ")),
    }
}

/// The lock on a log directory. Dropping it removes the lock file if this command created it.
struct DirectoryLock {
    created: Option<(Arc<dyn FileSystem>, PathBuf)>,
    _lock: Box<dyn FileLock>,
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        if let Some((files, path)) = &self.created {
            // A leftover lock file is harmless.
            let _ = files.remove_if_there(path);
        }
    }
}

fn lock_all(
    files: &Arc<dyn FileSystem>,
    settings: &BrokerSettings,
) -> Result<Vec<DirectoryLock>, CommandError> {
    let mut directories: Vec<_> =
        settings.log_dirs.iter().chain([&settings.metadata_log_dir]).collect();
    directories.sort();
    directories.dedup();
    let lock = |directory: &PathBuf| {
        let path = directory.join(LOCK_FILE);
        let is_new = matches!(files.stat(&path), Ok(None));
        let lock = files
            .lock(&path)
            .map_err(|error| failed(format!("{error}: stop the broker before running repair")))?;
        Ok(DirectoryLock { created: is_new.then(|| (Arc::clone(files), path)), _lock: lock })
    };
    directories.into_iter().map(lock).collect()
}
