//! `highwater backup --keep`: adds an archive to a directory and deletes the oldest ones, and
//! selects the one to restore.

use std::io::{self, Write};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_cli_base::CommandError;
use highwater_cli_base::output::progress::note;
use highwater_env::{Env, FileSystem};
use highwater_storage::MetaProperties;
use highwater_storage::backup_series::Series;
use highwater_types::Timestamp;

use super::log_dirs::LogDirs;
use super::manifest::Manifest;
use super::restore::identities_in;
use super::{BackupArguments, BackupError, back_up, report};

/// The name of the archive that is being written.
const UNFINISHED: &str = "highwater-unfinished.tar.zst";
const LOCK_FILE: &str = ".highwater-backup.lock";

/// The longest pause before a failed backup is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(300);

pub(super) fn run(
    env: &Env,
    arguments: &BackupArguments,
    keep: NonZeroUsize,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let directory = &arguments.archive;
    env.files.create_dir_all(directory).map_err(BackupError::at(directory))?;
    let lock = env.files.lock(&directory.join(LOCK_FILE)).map_err(io::Error::other);
    let _lock = lock.map_err(BackupError::at(directory))?;
    let Some(interval) = arguments.every else { return add(env, arguments, keep, out) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let pause = |duration| runtime.block_on(async { env.clock.sleep(duration).await });
    loop {
        pause(until_due(env, directory, interval)?);
        if let Err(error) = add(env, arguments, keep, out) {
            note(&format!("the backup failed, and will be repeated: {error}"));
            pause(interval.min(RETRY_INTERVAL));
        }
    }
}

fn add(
    env: &Env,
    arguments: &BackupArguments,
    keep: NonZeroUsize,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let files = env.files.as_ref();
    let directory = &arguments.archive;
    let arguments = &arguments.resolve(files)?;
    let log_dirs = LogDirs::load(files, arguments.data_dir.clone())?;
    let mut checked = Vec::new();
    for series in [Series::Complete, Series::Incomplete] {
        checked.extend(displaced(env, directory, series, env.clock.wall(), keep)?);
    }
    checked.iter().try_for_each(|old| require_same_node(env, old, log_dirs.identity()))?;
    let archive = directory.join(UNFINISHED);
    files.remove_if_there(&archive).map_err(BackupError::at(&archive))?;
    // An interrupted backup has an old snapshot, so it is not resumed.
    let unfinished = BackupArguments { archive, restart: true, ..arguments.clone() };
    let manifest = back_up(env, &unfinished)?;
    let path = series_of(&manifest).path(directory, manifest.snapshot_time);
    let renamed = files.rename(&unfinished.archive, &path).and_then(|()| files.sync_dir(directory));
    renamed.map_err(BackupError::at(&path))?;
    for old in displaced(env, directory, series_of(&manifest), manifest.snapshot_time, keep)? {
        // One that has appeared during the backup is left to the next run.
        if checked.contains(&old) {
            files.remove_file(&old).map_err(BackupError::at(&old))?;
        }
    }
    report(&BackupArguments { archive: path, ..unfinished }, &manifest, out)?;
    Ok(out.flush()?)
}

/// A broker that has lost its data starts empty, and its archives must not displace those that are
/// needed to restore it.
fn require_same_node(env: &Env, archive: &Path, node: &MetaProperties) -> Result<(), BackupError> {
    let archived = identities_in(env.files.as_ref(), archive).map_err(BackupError::at(archive))?;
    let Some(first) = archived.first() else { return Ok(()) };
    if archived.iter().any(|recorded| is_same_node(recorded, node)) {
        return Ok(());
    }
    Err(BackupError::Refused(format!(
        "a new archive would displace {}, which is of another data directory (node {} of cluster \
         {:?}); move it away if this node has the data that you want, or else restore",
        archive.display(),
        first.node_id,
        first.cluster_id,
    )))
}

/// Formatting changes the directory id, even if the cluster id is configured. A restore keeps it.
fn is_same_node(recorded: &MetaProperties, current: &MetaProperties) -> bool {
    recorded.cluster_id == current.cluster_id
        && recorded.node_id == current.node_id
        && recorded.directory_id.is_none_or(|id| current.directory_id == Some(id))
}

/// Incomplete archives are counted apart, so that they never displace a complete one.
fn series_of(manifest: &Manifest) -> Series {
    if manifest.problems.is_empty() { Series::Complete } else { Series::Incomplete }
}

/// The archives to delete for one of the time `newest`. That is never among them, even if the clock
/// has been set back. Those with a later time count as the oldest, or they would never be deleted.
fn displaced(
    env: &Env,
    directory: &Path,
    series: Series,
    newest: Timestamp,
    keep: NonZeroUsize,
) -> Result<Vec<PathBuf>, BackupError> {
    let times = series.list(env.files.as_ref(), directory).map_err(BackupError::at(directory))?;
    let earlier = times.iter().rev().filter(|time| **time < newest);
    let later = times.iter().rev().filter(|time| **time > newest);
    let others = earlier.chain(later).skip(keep.get() - 1);
    Ok(others.map(|time| series.path(directory, *time)).collect())
}

/// The interval counts from the last archive, so that restarts neither skip nor add backups.
fn until_due(env: &Env, directory: &Path, interval: Duration) -> Result<Duration, BackupError> {
    let now = env.clock.wall();
    let mut wait = Duration::ZERO;
    for series in [Series::Complete, Series::Incomplete] {
        let times =
            series.list(env.files.as_ref(), directory).map_err(BackupError::at(directory))?;
        if let Some(last) = times.into_iter().rfind(|time| *time <= now) {
            let age = Duration::from_millis(now.get().abs_diff(last.get()));
            wait = wait.max(interval.saturating_sub(age));
        }
    }
    Ok(wait)
}

/// Returns `path` itself unless it is a directory. Of those that cover `at`, the oldest archive has
/// lost the least to later deletions.
pub(super) fn select(
    files: &dyn FileSystem,
    path: &Path,
    at: Option<Timestamp>,
    accepts_incomplete: bool,
) -> Result<PathBuf, CommandError> {
    if !path.is_dir() {
        return Ok(path.to_owned());
    }
    let failed = |cause: &str| CommandError::Failed(format!("{}: {cause}", path.display()));
    let mut archives = Vec::new();
    for series in [Series::Complete, Series::Incomplete] {
        let times = series.list(files, path).map_err(|error| failed(&error.to_string()))?;
        archives.extend(times.into_iter().map(|time| (time, series)));
    }
    archives.sort_by_key(|(time, _)| *time);
    let newest = archives.last().ok_or_else(|| failed("it has no archive of `backup --keep`"))?;
    let (time, series) = match at {
        None => newest,
        Some(at) => {
            let covering = archives.iter().find(|(time, _)| *time >= at);
            covering.ok_or_else(|| failed("all its archives are older than the restore point"))?
        }
    };
    let archive = series.path(path, *time);
    if *series == Series::Incomplete && !accepts_incomplete {
        return Err(CommandError::Failed(format!(
            "{} has missing or damaged logs; name another archive, or give --incomplete",
            archive.display()
        )));
    }
    note(&format!("using {}", archive.display()));
    Ok(archive)
}
