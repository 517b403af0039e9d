//! Prepares the extracted log directories for their first startup.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{EntryKind, FileSystem, OpenMode};
use highwater_log::compaction::mark_round;
use highwater_log::{segment_bases, topic_id_in};
use highwater_metadata::leaders::SCHEMAS_TOPIC;
use highwater_storage::manifest::Manifest as PartitionManifest;
use highwater_storage::{Checkpoint, DirectoryName, OffsetCheckpoint, boot_mark};
use highwater_types::Offset;

use super::manifest::Manifest;
use super::stored_log::RestoredLog;

/// The directory that mkfs creates on a new volume.
pub(super) const LOST_AND_FOUND: &str = "lost+found";

/// Records how far the logs may be compacted. The cleaner checkpoint cannot, because it would also
/// declare an interrupted round finished.
pub(super) fn mark_compaction(
    files: &dyn FileSystem,
    root: &Path,
    manifest: &Manifest,
) -> io::Result<()> {
    let Some(offsets) = &manifest.cleaner_offsets else { return Ok(()) };
    for name in directories(files, root)? {
        let Some(mut cleaned) = offsets.get(&name).copied() else { continue };
        let path = root.join(name);
        // Only a rewind can have cut the log below that offset.
        if segment_bases(files, &path)?.last().is_none_or(|(base, _)| *base < cleaned) {
            cleaned = cleaned.min(RestoredLog::find(files, &path)?.read_end()?.log_end_offset);
        }
        mark_round(files, &path, cleaned)?;
    }
    Ok(())
}

/// Makes a restored log directory durable, and writes the files that recovery relies on:
///
/// - The partition manifest, so that a log that is lost before the broker first opens it is not
///   served as an empty log.
/// - A recovery point at the base offset of each log's last segment. Recovery would otherwise treat
///   a gap between segments as writes lost in a crash and truncate the log there, and a topic that
///   was ever compacted has such gaps. A log whose end was damaged keeps its own recovery point,
///   so that it stays offline until it is repaired. That of `_schemas` is at its end, since the id
///   in a batch that passes for a torn write would be issued again.
/// - The recovery points of the `absent` logs, for the same reason. Startup keeps each only in the
///   log directory that the metadata names.
/// - The boot mark. No write is missing from the last segments either, so zeros there are
///   corruption.
pub(super) fn finalize_log_dir(
    disk: &Arc<dyn FileSystem>,
    root: &Path,
    archive: &Manifest,
    absent: &BTreeMap<String, Offset>,
) -> io::Result<()> {
    let files = disk.as_ref();
    let manifest = PartitionManifest::load(disk, root)?;
    let mut recovery_points = OffsetCheckpoint::new();
    for (name, offset) in absent {
        recovery_points.extend(DirectoryName::parse(name).partition().map(|name| (name, *offset)));
    }
    for name in directories(files, root)? {
        let Some(partition) = DirectoryName::parse(&name).partition() else { continue };
        let path = root.join(&name);
        let segments = segment_bases(files, &path)?;
        if !segments.is_empty()
            && let Some(topic_id) = topic_id_in(files, &path)?
        {
            manifest.record(topic_id, std::slice::from_ref(&partition))?;
        }
        let last_base_offset = segments.iter().skip(1).next_back().map(|(base, _)| *base);
        let recovery_point = last_base_offset.max(archive.synced_offsets.get(&name).copied());
        // Recovery and `repair` report a log that cannot be read.
        let read_end = || RestoredLog::find(files, &path).and_then(|log| log.read_end()).ok();
        let end = (partition.topic.as_str() == SCHEMAS_TOPIC).then(read_end).flatten();
        let recovery_point = recovery_point.max(end.map(|end| end.log_end_offset));
        recovery_points.extend(recovery_point.map(|offset| (partition, offset)));
    }
    // The recovery points assert that the segments are durable, so the sync comes first.
    sync_all(files, root)?;
    Checkpoint::RecoveryPoint.write_in(files, root, &recovery_points)?;
    boot_mark::create(files, root)
}

pub(super) fn directories(files: &dyn FileSystem, root: &Path) -> io::Result<Vec<String>> {
    let entries = files.list(root)?.into_iter().filter(|entry| entry.name != LOST_AND_FOUND);
    Ok(entries.filter(|e| e.kind == EntryKind::Directory).map(|entry| entry.name).collect())
}

/// Syncs a log directory, its partition directories and all their files.
fn sync_all(files: &dyn FileSystem, root: &Path) -> io::Result<()> {
    let mut paths = vec![root.to_owned()];
    paths.extend(directories(files, root)?.into_iter().map(|name| root.join(name)));
    for path in &paths {
        for entry in files.list(path)?.into_iter().filter(|e| e.kind == EntryKind::File) {
            files.open(&path.join(entry.name), OpenMode::Existing)?.sync()?;
        }
        files.sync_dir(path)?;
    }
    Ok(())
}
