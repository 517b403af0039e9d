//! `highwater restore`: extracts the log directories of a node from an archive, verifies every
//! checksum, and optionally rewinds them to an earlier point in time (`rewind`).
//!
//! `meta.properties` is written only after all other files of all directories are synced, so a
//! broker cannot start on a partial restore.

use std::collections::{BTreeMap, HashSet};
use std::io::{self, BufReader, Read, Write};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use highwater_cli_base::datetime::{format_timestamp, parse_timestamp};
use highwater_cli_base::output::joined;
use highwater_cli_base::output::progress::Progress;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, usage};
use highwater_env::{Env, File, FileSystem, OpenMode, write_atomically};
use highwater_metadata::log::rewind::skip_ids;
use highwater_storage::letter_case::{find_case_collision, ignores_case};
use highwater_storage::{METADATA_DIRECTORY, MetaProperties, checksum};
use highwater_types::Timestamp;
use serde_json::json;
use zstd::stream::read::Decoder;

use super::archive::next_member;
use super::finalize::{LOST_AND_FOUND, directories, finalize_log_dir, mark_compaction};
use super::manifest::{self, Manifest, Member};
use super::rewind::{RestorePoint, RewindSummary, metadata_directory, rewind};
use super::series::select;
use super::{BackupError, CHUNK_BYTES, STANDARD_STREAM, summary, warn_about_problems, with_suffix};

/// The file that marks an unfinished restore and identifies its archive.
const MARKER: &str = "highwater-restore.json";

/// The number of bytes at the start of an archive whose checksum identifies it.
const HEAD_BYTES: usize = 64 * 1024;

/// The size limit of a manifest is this for its list of problems, and a share for each member.
const MANIFEST_BYTES_BASE: u64 = 64 << 20;
const MANIFEST_BYTES_PER_MEMBER: u64 = 1024;

/// The size limit of `meta.properties`, which has only a few lines.
const IDENTITY_BYTES_MAX: u64 = 64 * 1024;

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
All files are verified against their checksums, and a broker cannot start on the directory until \
the restore is complete. An interrupted restore resumes when the command is repeated. The first \
startup on a restored directory reads all logs and rebuilds their indexes.

Examples:
  highwater restore orders.tar.zst --data-dir /new
  # restore to a point in time (UTC)
  highwater restore orders.tar.zst --data-dir /new --at 2026-05-01T14:02:00
  # run a broker on the result; Apache Kafka can start on it too
  highwater --data-dir /new")]
pub struct RestoreArguments {
    /// Archive written by `highwater backup`. For a directory of `backup --keep`, the newest
    /// archive is used, or with --at the oldest that covers that time
    #[arg(value_name = "ARCHIVE")]
    archive: PathBuf,
    /// Log directory to restore into; repeat for each log directory in the archive. It must be
    /// empty or hold an interrupted restore of the same archive
    #[arg(long, value_name = "DIR", required_unless_present = "check")]
    data_dir: Vec<PathBuf>,
    /// Restore to this point in time, such as 2026-05-01T14:02:00 (UTC) or 2026-05-01T14:02+02:00,
    /// discarding later records and metadata changes
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
    at: Option<Timestamp>,
    /// Succeed even if the archive has missing or damaged logs or, with --at, no longer has all
    /// data from that time
    #[arg(long)]
    incomplete: bool,
    /// Verify the checksums of the archive without restoring it
    #[arg(long, conflicts_with_all = ["data_dir", "at"])]
    check: bool,
}

pub fn run(arguments: &RestoreArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    if arguments.archive == Path::new(STANDARD_STREAM) {
        let text = "cannot restore from standard input; save the archive to a file first";
        return Err(usage(text));
    }
    let env = Env::system();
    let archive =
        select(env.files.as_ref(), &arguments.archive, arguments.at, arguments.incomplete)?;
    let arguments = &RestoreArguments { archive, ..arguments.clone() };
    let (manifest, rewound) = restore(&env, arguments)?;
    warn_about_problems(&manifest);
    let places = joined(arguments.data_dir.iter().map(|path| path.display()), ", ");
    let destination =
        if arguments.check { arguments.archive.display().to_string() } else { places };
    writeln!(out, "{destination}: {}, node.id={}", summary(&manifest), manifest.node_id)?;
    if let Some((at, rewound)) = arguments.at.zip(rewound) {
        write_rewind_summary(at, &rewound, out)?;
    }
    if manifest.problems.is_empty() || arguments.incomplete {
        return Ok(());
    }
    let outcome = if arguments.check { "is intact" } else { "was restored" };
    Err(CommandError::Failed(format!(
        "the archive {outcome}, but its source had missing or damaged logs; --incomplete accepts that"
    )))
}

/// Restores an archive of one log directory, with the defaults of the command.
pub fn restore_into(archive: &Path, directory: &Path) -> Result<(), CommandError> {
    let archive = archive.to_owned();
    let data_dir = vec![directory.to_owned()];
    let arguments =
        RestoreArguments { archive, data_dir, at: None, incomplete: false, check: false };
    run(&arguments, &mut io::sink())
}

fn write_rewind_summary(
    at: Timestamp,
    rewound: &RewindSummary,
    out: &mut dyn Write,
) -> io::Result<()> {
    writeln!(
        out,
        "restored to {}: discarded {} later records from {} partitions",
        format_timestamp(at),
        rewound.discarded_records,
        rewound.truncated_logs.len()
    )?;
    if !rewound.topics.is_empty() {
        writeln!(
            out,
            "discarded topics or partitions created later: {}",
            joined(&rewound.topics, ", ")
        )?;
    }
    for line in &rewound.access_changes {
        writeln!(out, "{}", printable(line))?;
    }
    for line in &rewound.missing {
        writeln!(out, "missing: {line}")?;
    }
    for line in &rewound.timestamp_conflicts {
        writeln!(out, "producer timestamps are out of order in {line}")?;
    }
    Ok(())
}

fn restore(
    env: &Env,
    arguments: &RestoreArguments,
) -> Result<(Manifest, Option<RewindSummary>), BackupError> {
    let disk = &env.files;
    let files = disk.as_ref();
    let archive = arguments.archive.as_path();
    let log_dirs = arguments.data_dir.as_slice();
    let file = files.open(archive, OpenMode::ReadOnly).map_err(BackupError::at(archive))?;
    for directory in log_dirs {
        claim(files, archive, &file, directory)?;
    }
    let found = unpack(files, archive, file, log_dirs)?;
    let mut manifest = verify(&found).map_err(|reason| damaged(archive, reason))?;
    if arguments.check {
        return Ok((manifest, None));
    }
    if manifest.directories != log_dirs.len() {
        return Err(directory_count_mismatch(&manifest, log_dirs));
    }
    if found.identities.len() != log_dirs.len() {
        return Err(damaged(archive, "the archive has no meta.properties".to_owned()));
    }
    check_letter_case(files, log_dirs, &manifest)?;
    remove_extra_files(files, log_dirs, &manifest)?;
    let rewound = match arguments.at {
        Some(at) => {
            let point = RestorePoint { at, incomplete: arguments.incomplete };
            let rewound = rewind(files, log_dirs, &manifest, point)?;
            // What these logs have lost at their end is later than the restore point.
            manifest.synced_offsets.retain(|log, _| !rewound.truncated_logs.contains(log));
            manifest.synced_offsets.extend(rewound.consumed_without_log.clone());
            Some(rewound)
        }
        None => None,
    };
    skip_issued_ids(env, log_dirs, &manifest)?;
    let mut absent = manifest.synced_offsets.clone();
    for directory in log_dirs {
        for name in directories(files, directory).map_err(BackupError::at(directory))? {
            absent.remove(&name);
        }
    }
    for directory in log_dirs {
        mark_compaction(files, directory, &manifest).map_err(BackupError::at(directory))?;
        finalize_log_dir(disk, directory, &manifest, &absent)
            .map_err(BackupError::at(directory))?;
    }
    for (root, identity) in &found.identities {
        let path = log_dirs[*root].join(MetaProperties::FILE_NAME);
        write_atomically(files, &path, identity).map_err(BackupError::at(&path))?;
    }
    // The markers are removed only once every directory has its `meta.properties`, so that a
    // restore interrupted at this point can still be resumed.
    for directory in log_dirs {
        let path = directory.join(MARKER);
        files.remove_file(&path).map_err(BackupError::at(&path))?;
        files.sync_dir(directory).map_err(BackupError::at(directory))?;
    }
    Ok((manifest, rewound))
}

/// Clients may still use the ids that the node has issued after the backup.
fn skip_issued_ids(
    env: &Env,
    log_dirs: &[PathBuf],
    manifest: &Manifest,
) -> Result<(), BackupError> {
    let directory = metadata_directory(env.files.as_ref(), log_dirs)?;
    skip_ids(env, &directory, &manifest.cluster_id)
        .map_err(|error| BackupError::Refused(format!("cannot skip issued ids: {error}")))
}

fn directory_count_mismatch(manifest: &Manifest, log_dirs: &[PathBuf]) -> BackupError {
    BackupError::Refused(format!(
        "the archive has {} log directories but {} were specified; pass one --data-dir for each",
        manifest.directories,
        log_dirs.len()
    ))
}

fn damaged(archive: &Path, reason: String) -> BackupError {
    BackupError::Damaged { path: archive.to_owned(), reason: printable(&reason).into_owned() }
}

/// Claims an empty directory, or one that holds an interrupted restore of the same archive.
fn claim(
    files: &dyn FileSystem,
    archive: &Path,
    file: &Arc<dyn File>,
    directory: &Path,
) -> Result<(), BackupError> {
    let failed = || BackupError::at(directory);
    files.create_dir_all(directory).map_err(failed())?;
    let mark = marker(file.as_ref()).map_err(BackupError::at(archive))?;
    let path = directory.join(MARKER);
    match files.read(&path).map_err(failed())? {
        Some(found) if found == mark => Ok(()),
        Some(_) => Err(BackupError::Refused(format!(
            "{} holds an unfinished restore of another archive; remove it or choose an empty \
             directory",
            directory.display()
        ))),
        None if is_empty(files, directory).map_err(failed())? => {
            write_atomically(files, &path, &mark).map_err(failed())
        }
        None => Err(BackupError::Refused(format!(
            "{} is not empty: choose an empty directory, or one that does not exist",
            directory.display()
        ))),
    }
}

fn is_empty(files: &dyn FileSystem, directory: &Path) -> io::Result<bool> {
    Ok(files.list(directory)?.iter().all(|entry| entry.name == LOST_AND_FOUND))
}

fn marker(file: &dyn File) -> io::Result<Vec<u8>> {
    let mut head = vec![0; HEAD_BYTES];
    let read = file.read_at(&mut head, 0)?;
    let crc = checksum::crc32c(&head[..read]);
    Ok(json!({ "archiveBytes": file.len()?, "headCrc32c": crc }).to_string().into_bytes())
}

/// The actual contents of an archive, to be compared with its manifest.
#[derive(Debug, Default)]
struct Unpacked {
    members: Vec<Member>,
    manifest: Option<Vec<u8>>,
    /// The `meta.properties` of each log directory.
    identities: BTreeMap<usize, Vec<u8>>,
}

/// The `meta.properties` in an archive, or none if it is damaged. Reads the whole archive.
pub(super) fn identities_in(
    files: &dyn FileSystem,
    archive: &Path,
) -> io::Result<Vec<MetaProperties>> {
    let file = files.open(archive, OpenMode::ReadOnly)?;
    let identities = match unpack(files, archive, file, &[]) {
        Ok(found) => found.identities,
        Err(BackupError::Io { source, .. }) => return Err(source),
        Err(_) => BTreeMap::new(),
    };
    Ok(identities.values().filter_map(|bytes| MetaProperties::decode(bytes).ok()).collect())
}

/// Reads the archive once and extracts its files into `log_dirs`, if any are given.
fn unpack(
    files: &dyn FileSystem,
    archive: &Path,
    file: Arc<dyn File>,
    log_dirs: &[PathBuf],
) -> Result<Unpacked, BackupError> {
    let len = file.len().map_err(BackupError::at(archive))?;
    let progress =
        Progress::for_copy(if log_dirs.is_empty() { "checked" } else { "restored" }, len);
    let mut reader = ArchiveReader { file, position: 0, progress, failure: None };
    let unpacked = unpack_members(files, archive, &mut reader, log_dirs);
    // The decoders report a failed read like invalid bytes, although the archive may be intact.
    reader.failure.map_or(unpacked, |error| Err(BackupError::at(archive)(error)))
}

fn unpack_members(
    files: &dyn FileSystem,
    archive: &Path,
    reader: &mut ArchiveReader,
    log_dirs: &[PathBuf],
) -> Result<Unpacked, BackupError> {
    let reader = BufReader::with_capacity(CHUNK_BYTES, reader);
    let corrupt = |error: io::Error| {
        damaged(archive, format!("the archive is damaged or truncated: {error}"))
    };
    let decoder = Decoder::with_buffer(reader).map_err(corrupt)?;
    let mut tar = tar::Archive::new(decoder);
    let mut unpacked = Unpacked::default();
    let mut entries = tar.entries().map_err(corrupt)?.raw(true);
    while let Some((path, mut entry)) = next_member(&mut entries).map_err(corrupt)? {
        let (None, Some((root, relative_path))) = (&unpacked.manifest, split(&path)) else {
            let reason = format!("unexpected file {} in the archive", path.display());
            return Err(damaged(archive, reason));
        };
        // The number of directories is checked later, against the manifest.
        let target = log_dirs.get(root).map(|root| root.join(relative_path));
        let destination = Destination { root, relative_path, target };
        member(files, archive, &destination, &path, &mut entry, &mut unpacked)?;
    }
    Ok(unpacked)
}

struct Destination<'a> {
    root: usize,
    /// The path relative to the log directory.
    relative_path: &'a Path,
    /// `None` if the member is only verified.
    target: Option<PathBuf>,
}

/// Splits an archive path into a log directory index and a relative path. Returns `None` unless it
/// names a file directly in the log directory or in one of its partition directories.
fn split(path: &Path) -> Option<(usize, &Path)> {
    let first = path.components().next()?.as_os_str();
    let root = first.to_str().and_then(manifest::log_dir_index);
    let relative_path = if root.is_some() { path.strip_prefix(first).ok()? } else { path };
    let parts = relative_path.components().count();
    let is_plain = relative_path.components().all(|part| matches!(part, Component::Normal(_)));
    (is_plain && (1..=2).contains(&parts)).then_some((root.unwrap_or(0), relative_path))
}

fn member(
    files: &dyn FileSystem,
    archive: &Path,
    destination: &Destination<'_>,
    path: &Path,
    entry: &mut impl Read,
    unpacked: &mut Unpacked,
) -> Result<(), BackupError> {
    let corrupt = |error: io::Error| damaged(archive, format!("{}: {error}", path.display()));
    let member_path = path.display().to_string();
    let is_identity = destination.relative_path == Path::new(MetaProperties::FILE_NAME);
    if member_path == manifest::FILE_NAME || is_identity {
        let mut contents = Vec::new();
        let listed_bytes = MANIFEST_BYTES_PER_MEMBER * unpacked.members.len() as u64;
        let bytes_max =
            if is_identity { IDENTITY_BYTES_MAX } else { MANIFEST_BYTES_BASE + listed_bytes };
        if entry.take(bytes_max + 1).read_to_end(&mut contents).map_err(corrupt)? as u64 > bytes_max
        {
            return Err(damaged(archive, format!("{member_path} has more than {bytes_max} bytes")));
        }
        if !is_identity {
            unpacked.manifest = Some(contents);
            return Ok(());
        }
        unpacked.members.push(Member {
            path: member_path,
            bytes: contents.len() as u64,
            crc: checksum::crc32c(&contents),
        });
        unpacked.identities.insert(destination.root, contents);
        return Ok(());
    }
    let mut sink =
        Sink::open(files, destination.target.as_deref()).map_err(BackupError::at(path))?;
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let read = entry.read(&mut buffer).map_err(corrupt)?;
        if read == 0 {
            break;
        }
        sink.write(&buffer[..read]).map_err(BackupError::at(path))?;
    }
    let (bytes, crc) = sink.finish(files).map_err(BackupError::at(path))?;
    unpacked.members.push(Member { path: member_path, bytes, crc });
    Ok(())
}

/// Checksums the contents of a member and, unless the archive is only verified, writes them to a
/// file.
struct Sink {
    target: Option<Target>,
    position: u64,
    crc: u32,
}

struct Target {
    path: PathBuf,
    file: Arc<dyn File>,
    /// Whether the file already exists under its final name. It is rewritten anyway: after a failed
    /// sync, data that reads correctly may exist only in the page cache.
    exists: bool,
}

impl Sink {
    fn open(files: &dyn FileSystem, target: Option<&Path>) -> io::Result<Self> {
        let open = |path: &Path| {
            if let Some(parent) = path.parent() {
                files.create_dir_all(parent)?;
            }
            let exists = files.stat(path)?.is_some();
            let (name, mode) = match exists {
                true => (path.to_owned(), OpenMode::Existing),
                false => (temporary(path), OpenMode::CreateOrTruncate),
            };
            let is_metadata =
                path.parent().is_some_and(|parent| parent.ends_with(METADATA_DIRECTORY));
            // An existing file was restricted by the attempt that created it.
            let open = match is_metadata && !exists {
                true => FileSystem::open_restricted,
                false => FileSystem::open,
            };
            let file = open(files, &name, mode)?;
            Ok::<_, io::Error>(Target { path: path.to_owned(), file, exists })
        };
        Ok(Self { target: target.map(open).transpose()?, position: 0, crc: 0 })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(target) = &self.target {
            target.file.write_all_at(bytes, self.position)?;
        }
        self.crc = checksum::crc32c_append(self.crc, bytes);
        self.position += bytes.len() as u64;
        Ok(())
    }

    /// Returns the length and checksum of the member.
    fn finish(self, files: &dyn FileSystem) -> io::Result<(u64, u32)> {
        if let Some(target) = &self.target {
            target.file.set_len(self.position)?;
            if !target.exists {
                files.rename(&temporary(&target.path), &target.path)?;
            }
        }
        Ok((self.position, self.crc))
    }
}

fn temporary(path: &Path) -> PathBuf {
    with_suffix(path, ".tmp")
}

/// Returns the manifest if it matches the members that were found.
fn verify(found: &Unpacked) -> Result<Manifest, String> {
    let Some(bytes) = &found.manifest else {
        return Err(format!("the archive is incomplete: {} is missing", manifest::FILE_NAME));
    };
    let manifest = Manifest::decode(bytes).map_err(|e| format!("{}: {e}", manifest::FILE_NAME))?;
    for (expected, actual) in manifest.members.iter().zip(&found.members) {
        if expected != actual {
            return Err(format!(
                "{} does not match the manifest: expected {expected:?}, found {actual:?}",
                actual.path
            ));
        }
    }
    match manifest.members.len() == found.members.len() {
        true => Ok(manifest),
        false => Err("the number of files does not match the manifest".to_owned()),
    }
}

/// Fails if the file system has merged directories whose names differ only in case.
fn check_letter_case(
    files: &dyn FileSystem,
    log_dirs: &[PathBuf],
    manifest: &Manifest,
) -> Result<(), BackupError> {
    let parents = manifest.members.iter().filter_map(|member| member.path.rsplit_once('/'));
    let Some([first, second]) = find_case_collision(parents.map(|(parent, _)| parent)) else {
        return Ok(());
    };
    for root in log_dirs {
        if ignores_case(files, root, MARKER).map_err(BackupError::at(root))? {
            return Err(BackupError::Refused(format!(
                "the file system of {} ignores case, so it cannot hold both {} and {}; restore to a \
                 case-sensitive volume",
                root.display(),
                printable(first),
                printable(second)
            )));
        }
    }
    Ok(())
}

/// Removes files that an interrupted restore created and that are not in the archive.
fn remove_extra_files(
    files: &dyn FileSystem,
    log_dirs: &[PathBuf],
    manifest: &Manifest,
) -> Result<(), BackupError> {
    let members: HashSet<&str> =
        manifest.members.iter().map(|member| member.path.as_str()).collect();
    for (at, root) in log_dirs.iter().enumerate() {
        for partition in directories(files, root).map_err(BackupError::at(root))? {
            let path = root.join(&partition);
            for entry in files.list(&path).map_err(BackupError::at(&path))? {
                let relative_path = format!("{partition}/{}", entry.name);
                let member = manifest::archived_path(manifest.directories, at, &relative_path);
                if !members.contains(member.as_str()) {
                    let left = path.join(&entry.name);
                    files.remove_file(&left).map_err(BackupError::at(&left))?;
                }
            }
        }
    }
    Ok(())
}

/// Reads the archive sequentially and reports progress.
struct ArchiveReader {
    file: Arc<dyn File>,
    position: u64,
    progress: Progress,
    failure: Option<io::Error>,
}

impl Read for ArchiveReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.position);
        let read = read.map_err(|error| self.failure.insert(error).kind())?;
        self.position += read as u64;
        self.progress.add_bytes(read as u64);
        Ok(read)
    }
}
