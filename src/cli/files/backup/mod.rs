//! `highwater backup`: writes a consistent snapshot of a node's log directories to one archive
//! while the broker runs.
//!
//! `capture` collects a consistent state, using `snapshot` for the logs. `plan` lists the files,
//! `copy` writes them to the `archive`, `verify` checks their batches, and `resume` records
//! progress on disk. `remote` reads tiered segments, and `series` keeps a directory of backups.
//! `losses` finds missing segments. docs/internals/decisions/11-backup.md explains the design.

mod archive;
mod capture;
mod copy;
mod finalize;
mod log_dirs;
mod losses;
pub(super) mod manifest;
mod metadata;
mod plan;
mod remote;
pub mod restore;
mod resume;
mod rewind;
mod schedule_indexes;
mod series;
mod snapshot;
mod stored_log;
#[cfg(test)]
mod tests;
mod verify;

use std::io::{self, IsTerminal, Write};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use highwater_cli_base::broker_arguments::BrokerArguments;
use highwater_cli_base::datetime::{format_timestamp, parse_duration, parse_timeout};
use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::output::{format_count, joined};
use highwater_cli_base::{CommandError, failed, usage};
use highwater_env::{DiskSpace, Env, FileSystem, raise_descriptor_limit};

use self::archive::{ArchiveWriter, SharedVolume};
use self::copy::{Destination, copy};
use self::log_dirs::LogDirs;
use self::manifest::Manifest;
use self::plan::Plan;
use self::remote::RemoteSegments;
use self::resume::ProgressFile;
use self::snapshot::Snapshotter;
use crate::stopped_node::allow_unenforced_acls;

/// The archive name that means standard output or standard input.
const STANDARD_STREAM: &str = "-";

const LISTED_MAX: usize = 20;

const CHUNK_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
The archive is a zstd-compressed tar file with topics, configs, records, producer state, \
transactions, groups and their offsets, ACLs, SCRAM users and quotas. Only its owner can read it. \
An interrupted backup resumes when the command is repeated. Run it on the broker's host.

Examples:
  highwater backup orders.tar.zst --data-dir /data
  highwater backup all.tar.zst --data-dir /disk1/data --data-dir /disk2/data
  highwater backup all.tar.zst --config server.properties
  # list the contents of an archive
  tar --zstd -tvf orders.tar.zst
  # verify an archive
  highwater restore orders.tar.zst --check")]
pub struct BackupArguments {
    /// Archive to write, a zstd-compressed tar file; `-` for standard output. With --keep, a
    /// directory
    #[arg(value_name = "ARCHIVE")]
    archive: PathBuf,
    /// Log directory of the broker, which may be running; repeat for each log directory
    #[arg(long, value_name = "DIR", default_value = "highwater-data")]
    data_dir: Vec<PathBuf>,
    /// Read the log directories from this server.properties file
    #[arg(long, short, value_name = "FILE", conflicts_with = "data_dir")]
    config: Option<PathBuf>,
    /// zstd compression level, 1 to 19; records that producers compressed do not benefit from a
    /// high level
    #[arg(
        long,
        value_name = "LEVEL",
        default_value_t = 3,
        value_parser = clap::value_parser!(i32).range(1..=19)
    )]
    level: i32,
    /// Timeout for finding a consistent snapshot of all logs; a plain number means seconds
    #[arg(
        long,
        visible_alias = "patience",
        value_name = "DURATION",
        default_value = "30s",
        value_parser = parse_timeout
    )]
    snapshot_timeout: Duration,
    /// Discard an interrupted backup and start over
    #[arg(long)]
    restart: bool,
    /// Write the archive even if partition directories are missing, and exit with 0 even if logs
    /// are damaged
    #[arg(long)]
    incomplete: bool,
    /// With --incomplete, still exit with 1 if a log is missing or damaged
    #[arg(long)]
    strict: bool,
    /// Add an archive that is named after its time to the directory ARCHIVE, and then delete all
    /// but the newest N
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Keep running, and take a backup whenever the newest is this old, such as 24h
    #[arg(long, value_name = "DURATION", requires = "keep", value_parser = parse_interval)]
    every: Option<Duration>,
    /// `highwater.disk.floor.bytes` of the configuration file.
    #[arg(skip)]
    floor_bytes: Option<u64>,
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = parse_duration(text)?;
    if interval < Duration::from_secs(1) {
        return Err("expected at least 1s".to_owned());
    }
    Ok(interval)
}

#[derive(Debug, thiserror::Error)]
enum BackupError {
    /// The directories or the archive path cannot be used, or the archive lacks data.
    #[error("{0}")]
    Refused(String),
    /// No attempt produced a consistent snapshot before the timeout.
    #[error(
        "no consistent snapshot was found in {attempts} attempts; the last failed on {log}: \
         {reason}; increase --snapshot-timeout to keep trying"
    )]
    NoConsistentSnapshot {
        /// The log that invalidated the last attempt.
        log: String,
        reason: &'static str,
        attempts: u64,
    },
    /// A planned file was replaced or deleted before it was copied.
    #[error(
        "{path} was replaced or deleted after the backup started, so the backup cannot be \
         completed; use --restart to start over. If this happens without an interruption, raise \
         `ulimit -n` or vm.max_map_count to keep more segments open"
    )]
    Changed { path: String },
    /// An archive that cannot be restored.
    #[error("{}: {reason}", .path.display())]
    Damaged { path: PathBuf, reason: String },
    #[error("{}: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
}

impl BackupError {
    fn at(path: &Path) -> impl FnOnce(io::Error) -> Self + '_ {
        move |source| Self::Io { path: path.to_owned(), source }
    }

    fn is_lack_of_space(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::StorageFull)
    }
}

impl From<BackupError> for CommandError {
    fn from(error: BackupError) -> Self {
        Self::Failed(error.to_string())
    }
}

pub fn run(arguments: &BackupArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let env = Env::system();
    // Failure is harmless: files beyond the limit are pinned without a descriptor.
    let _ = raise_descriptor_limit();
    let is_stream = arguments.archive == Path::new(STANDARD_STREAM);
    match arguments.keep {
        Some(_) if is_stream => {
            return Err(usage("--keep needs a directory"));
        }
        Some(keep) => return series::run(&env, arguments, keep, out),
        None => {}
    }
    if is_stream && io::stdout().is_terminal() {
        let text = "refusing to write an archive to a terminal; specify a file or use a pipe";
        return Err(usage(text));
    }
    let manifest = if is_stream { stream(&env, arguments, out) } else { back_up(&env, arguments) }?;
    report(arguments, &manifest, out)
}

fn report(
    arguments: &BackupArguments,
    manifest: &Manifest,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    warn_about_problems(manifest);
    let summary = format!("{}: {}", arguments.archive.display(), summary(manifest));
    match arguments.archive == Path::new(STANDARD_STREAM) {
        true => note(&summary),
        false => writeln!(out, "{summary}")?,
    }
    if !manifest.problems.is_empty() && (arguments.strict || !arguments.incomplete) {
        let text = "the archive was written, but its source has missing or damaged logs";
        return Err(failed(text));
    }
    Ok(())
}

fn summary(manifest: &Manifest) -> String {
    let bytes = manifest.members.iter().map(|member| member.bytes).sum::<u64>();
    let problems = match manifest.problems.len() as u64 {
        0 => String::new(),
        count => format!(", INCOMPLETE: {} missing or damaged", format_count(count, "file")),
    };
    format!(
        "{} partitions, {} files, {bytes} bytes, as of {}{problems}",
        manifest.partitions,
        manifest.members.len(),
        format_timestamp(manifest.snapshot_time)
    )
}

fn warn_about_problems(manifest: &Manifest) {
    for problem in manifest.problems.iter().take(LISTED_MAX) {
        note(&format!("warning: {}", printable(problem)));
    }
    if let Some(more @ 1..) = manifest.problems.len().checked_sub(LISTED_MAX) {
        note(&format!("warning: {more} more are listed in {}", manifest::FILE_NAME));
    }
    if !manifest.problems.is_empty() {
        note(
            "warning: these logs were archived as found on disk; see `highwater check` and \
             `highwater repair`",
        );
    }
}

fn back_up(env: &Env, arguments: &BackupArguments) -> Result<Manifest, BackupError> {
    let files = env.files.as_ref();
    let archive = &arguments.archive;
    if files.stat(archive).map_err(BackupError::at(archive))?.is_some() {
        return Err(BackupError::Refused(format!("{} already exists", archive.display())));
    }
    let arguments = &arguments.resolve(files)?;
    let log_dirs = LogDirs::load(files, arguments.data_dir.clone())?;
    let floor_bytes = arguments.floor_bytes.unwrap_or(DiskSpace::DEFAULT_FLOOR_BYTES);
    let volume = SharedVolume::find(files, parent_of(archive), &log_dirs.paths, floor_bytes);
    let written = write_archive(env, arguments, &log_dirs, volume.as_ref());
    let fills_volume =
        volume.is_some() && written.as_ref().is_err_and(BackupError::is_lack_of_space);
    // A series never resumes a backup, because its snapshot would be old.
    if fills_volume || (written.is_err() && arguments.keep.is_some()) {
        ProgressFile::remove(files, archive).map_err(BackupError::at(archive))?;
    }
    written
}

fn write_archive(
    env: &Env,
    arguments: &BackupArguments,
    log_dirs: &LogDirs,
    volume: Option<&SharedVolume<'_>>,
) -> Result<Manifest, BackupError> {
    let files = env.files.as_ref();
    let archive = &arguments.archive;
    let remote = RemoteSegments::new(env, log_dirs)?;
    if arguments.restart {
        ProgressFile::remove(files, archive).map_err(BackupError::at(archive))?;
    }
    let (plan, resume) =
        match ProgressFile::open(files, archive).map_err(BackupError::at(archive))? {
            Some(mut resume) => {
                let plan = resume.restore_plan(log_dirs)?;
                let done = resume.done.len();
                let all = plan.sources.len();
                note(&format!("resuming interrupted backup: {done} of {all} files done"));
                (plan, resume)
            }
            None => {
                let plan = plan(env, arguments, log_dirs)?;
                let begun = ProgressFile::create(files, archive, &plan)
                    .map_err(BackupError::at(archive))?;
                (plan, begun)
            }
        };
    let name = &resume::partial_path(archive);
    let writer = ArchiveWriter::open(files, name, resume.archive_bytes, arguments.level, volume);
    let destination =
        Destination { archive: writer.map_err(BackupError::at(name))?, name, resume: Some(resume) };
    let manifest = copy(files, log_dirs, &remote, plan, destination)?;
    finish(files, archive).map_err(BackupError::at(archive))?;
    Ok(manifest)
}

fn stream(
    env: &Env,
    arguments: &BackupArguments,
    out: &mut dyn Write,
) -> Result<Manifest, BackupError> {
    let files = env.files.as_ref();
    let log_dirs = LogDirs::load(files, arguments.resolve(files)?.data_dir)?;
    let remote = RemoteSegments::new(env, &log_dirs)?;
    let plan = plan(env, arguments, &log_dirs)?;
    let archive = ArchiveWriter::stream(out, arguments.level);
    let destination = Destination { archive, name: Path::new("standard output"), resume: None };
    copy(files, &log_dirs, &remote, plan, destination)
}

fn plan(env: &Env, arguments: &BackupArguments, log_dirs: &LogDirs) -> Result<Plan, BackupError> {
    let mut snapshotter = Snapshotter::new(env, log_dirs);
    let timeout = arguments.snapshot_timeout;
    let capture =
        snapshot::with_retries(env, timeout, || capture::capture(env, log_dirs, &mut snapshotter))?;
    if !capture.missing.is_empty() && !arguments.incomplete {
        return Err(BackupError::Refused(format!(
            "the directory of {} is missing, empty, a dangling symbolic link or of another topic: {}\n\
             Restore the directory, or use --incomplete to back up the other partitions",
            format_count(capture.missing.len() as u64, "partition"),
            joined(capture.missing.iter().take(LISTED_MAX), ", ")
        )));
    }
    Plan::new(log_dirs, &capture)
}

impl BackupArguments {
    /// Takes the log directories and their floor from the configuration file, which may be a pipe.
    fn resolve(&self, files: &dyn FileSystem) -> Result<Self, BackupError> {
        let Some(config) = &self.config else { return Ok(self.clone()) };
        let set = vec![allow_unenforced_acls()];
        let arguments = BrokerArguments { config: Some(config.clone()), set, ..Default::default() };
        let loaded = arguments.load(files).map_err(|e| BackupError::Refused(e.to_string()))?;
        let floor_bytes = Some(loaded.settings.disk_floor_bytes());
        let mut data_dir = loaded.settings.log_dirs;
        let metadata = loaded.settings.metadata_log_dir;
        if !data_dir.contains(&metadata) {
            data_dir.push(metadata);
        }
        Ok(Self { data_dir, floor_bytes, config: None, ..self.clone() })
    }
}

/// Renames the complete archive to its final name and removes the progress file.
fn finish(files: &dyn FileSystem, archive: &Path) -> io::Result<()> {
    files.rename(&resume::partial_path(archive), archive)?;
    ProgressFile::remove(files, archive)?;
    sync_parent(files, archive)
}

fn sync_parent(files: &dyn FileSystem, path: &Path) -> io::Result<()> {
    files.sync_dir(parent_of(path))
}

fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}
