//! Finds the files to dump and classifies them by name.

use std::path::{Path, PathBuf};

use highwater_cli_base::{CommandError, failed, usage};
use highwater_env::{EntryKind, FileSystem};
use highwater_metadata::log::quorum_state;
use highwater_storage::{Checkpoint, CleanShutdown, DirectoryName, MetaProperties, quarantine};
use highwater_types::Offset;

/// How many directory levels are searched: a log directory and its partition directories.
const DEPTH_MAX: usize = 2;

#[derive(Clone, Debug)]
pub(super) struct DumpFile {
    pub path: PathBuf,
    pub kind: FileKind,
    /// The parsed name of its parent directory.
    pub directory: DirectoryName,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileKind {
    /// `<base>.log`.
    Log(Offset),
    /// A metadata snapshot: `<end offset>-<epoch>.checkpoint` or `bootstrap.checkpoint`.
    MetadataSnapshot,
    /// `<base>.index`.
    OffsetIndex(Offset),
    /// `<base>.timeindex`.
    TimeIndex(Offset),
    /// `<base>.txnindex`.
    TxnIndex(Offset),
    /// A producer snapshot: `<offset>.snapshot`.
    ProducerSnapshot,
    LeaderEpochs,
    PartitionMetadata,
    OffsetCheckpoint,
    MetaProperties,
    CleanShutdown,
    QuorumState,
    Unknown,
}

/// Lists all files at or below `paths`, sorted by name within each directory.
pub(super) fn find(
    files: &dyn FileSystem,
    paths: &[PathBuf],
) -> Result<Vec<DumpFile>, CommandError> {
    let mut found = Vec::new();
    for path in paths {
        let is_directory = files.list(path).is_ok();
        if is_directory {
            collect_directory(files, path, DEPTH_MAX, &mut found)?;
        } else if matches!(files.stat(path), Ok(Some(_))) {
            found.push(saved_segment(path).unwrap_or_else(|| classify(path)));
        } else {
            return Err(usage(format!("{}: no such file or directory", path.display())));
        }
    }
    Ok(found)
}

fn collect_directory(
    files: &dyn FileSystem,
    directory: &Path,
    depth: usize,
    found: &mut Vec<DumpFile>,
) -> Result<(), CommandError> {
    let mut entries = files
        .list(directory)
        .map_err(|e| failed(format!("cannot read {}: {e}", directory.display())))?;
    entries.sort_by(|a, b| {
        (a.kind == EntryKind::Directory, &a.name).cmp(&(b.kind == EntryKind::Directory, &b.name))
    });
    for entry in entries {
        let path = directory.join(&entry.name);
        match entry.kind {
            EntryKind::Directory if depth > 1 => collect_directory(files, &path, depth - 1, found)?,
            EntryKind::File if entry.name != ".lock" => found.push(classify(&path)),
            EntryKind::Directory | EntryKind::File => {}
        }
    }
    Ok(())
}

/// Bytes that were cut from a log are often damaged, so a directory's are not read.
fn saved_segment(path: &Path) -> Option<DumpFile> {
    let (partition, base) = quarantine::origin(path.file_name()?.to_str()?)?;
    let directory = DirectoryName::parse(partition);
    Some(DumpFile { path: path.to_owned(), kind: FileKind::Log(base), directory })
}

fn classify(path: &Path) -> DumpFile {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // A bare file name is in the current directory, whose name selects the decoding too.
    let whole = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let parent = whole.parent().and_then(Path::file_name).unwrap_or_default();
    DumpFile {
        path: path.to_owned(),
        kind: kind_of(&name),
        directory: DirectoryName::parse(&parent.to_string_lossy()),
    }
}

fn kind_of(name: &str) -> FileKind {
    const CHECKPOINTS: [Checkpoint; 4] = [
        Checkpoint::RecoveryPoint,
        Checkpoint::LogStart,
        Checkpoint::HighWatermark,
        Checkpoint::Cleaner,
    ];
    if CHECKPOINTS.into_iter().any(|kind| kind.file_name() == name) {
        return FileKind::OffsetCheckpoint;
    }
    match name {
        "leader-epoch-checkpoint" => FileKind::LeaderEpochs,
        "partition.metadata" => FileKind::PartitionMetadata,
        MetaProperties::FILE_NAME => FileKind::MetaProperties,
        CleanShutdown::FILE_NAME => FileKind::CleanShutdown,
        quorum_state::FILE_NAME => FileKind::QuorumState,
        _ => segment_file_kind(name),
    }
}

/// A file with a temporary suffix, such as `.swap`, has the type it would have without it.
fn segment_file_kind(name: &str) -> FileKind {
    let suffixes = [".deleted", ".cleaned", ".swap", ".part"];
    let name = suffixes.iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name);
    let Some((stem, extension)) = name.rsplit_once('.') else { return FileKind::Unknown };
    let base = stem.parse().ok().filter(|base| *base >= 0).map(Offset::new);
    match (extension, base) {
        ("checkpoint", _) => FileKind::MetadataSnapshot,
        ("log", Some(base)) => FileKind::Log(base),
        ("index", Some(base)) => FileKind::OffsetIndex(base),
        ("timeindex", Some(base)) => FileKind::TimeIndex(base),
        ("txnindex", Some(base)) => FileKind::TxnIndex(base),
        ("snapshot", Some(_)) => FileKind::ProducerSnapshot,
        _ => FileKind::Unknown,
    }
}
