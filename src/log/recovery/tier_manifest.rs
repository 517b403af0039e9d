//! Reconciles the tier manifest of a log with its local files. Recovery sees only the local
//! segments; the remote ones are put in front of them afterwards. The store is never read.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::FileSystem;
use highwater_observe::warn;
use highwater_records::format::tier_manifest::{
    FILE_NAME, ObjectPart, RemoteSegment, TierManifest,
};
use highwater_storage::mirrored_file::MirroredFile;
use highwater_storage::remote::BlockCache;
use highwater_types::Offset;

use super::damage::{Corruption, base_offsets_of};
use super::open::OpenLog;
use crate::segment::{FileKind, base_offset_of};
use crate::write::log::Log;
use crate::write::remote::RemotePart;

/// Returns the tier manifest in a partition directory, if it has one. Blocks.
pub fn read_tier_manifest(
    files: &dyn FileSystem,
    directory: &Path,
) -> io::Result<Option<(MirroredFile, TierManifest)>> {
    let Some((file, bytes)) = MirroredFile::read(files, directory, FILE_NAME)? else {
        return Ok(None);
    };
    let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
    Ok(Some((file, TierManifest::decode(&bytes).map_err(invalid)?)))
}

/// Reads the manifest, and deletes the local files that it has replaced.
pub(super) fn load(
    args: &OpenLog,
    names: &mut BTreeSet<String>,
    cache: Option<Arc<BlockCache>>,
) -> io::Result<Option<RemotePart>> {
    let files = args.env.files.as_ref();
    let directory = &args.directory;
    if !names.iter().any(|name| name.starts_with(FILE_NAME)) {
        return Ok(None);
    }
    MirroredFile::bypass_cache(files, directory, FILE_NAME)?;
    let damaged = |cause: &dyn std::fmt::Display| {
        let reason = format!(
            "{cause}; nothing was removed. Restore the files; see docs/operations/tiered-storage.md"
        );
        io::Error::other(Corruption { file: directory.join(FILE_NAME), reason })
    };
    let (file, manifest) = match read_tier_manifest(files, directory) {
        Ok(Some(found)) => found,
        Ok(None) => return Ok(None),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => return Err(damaged(&error)),
        Err(error) => return Err(error),
    };
    if manifest.topic_id != args.topic_id {
        return Err(damaged(&format_args!("it belongs to topic {}", manifest.topic_id)));
    }
    let local_start = manifest.local_start;
    if base_offsets_of(names, FileKind::Log).last().is_none_or(|last| *last < local_start) {
        return Err(damaged(&format_args!(
            "the local segments from offset {local_start} are missing"
        )));
    }
    remove_offloaded(files, directory, names, local_start)?;
    Ok(Some(RemotePart::new(manifest, file, cache)))
}

/// Deletes the files among `names` that are below the local start offset. Blocks.
pub(crate) fn remove_offloaded(
    files: &dyn FileSystem,
    directory: &Path,
    names: &mut BTreeSet<String>,
    local_start: Offset,
) -> io::Result<()> {
    let is_offloaded = |name: &String| base_offset_of(name).is_some_and(|base| base < local_start);
    names
        .extract_if(.., is_offloaded)
        .try_for_each(|name| files.remove_if_there(&directory.join(name)))
}

impl Log {
    pub(crate) fn attach_remote(&mut self, mut part: RemotePart) -> io::Result<()> {
        self.reconcile_uploaded(&mut part)?;
        let tiered_end = part.manifest.tiered_end();
        self.apply_manifest(part, self.env.clock.wall())?;
        let first_local = self.segments.first_local();
        if self.segments.remote_count > 0 && tiered_end < first_local.base_offset {
            self.segments[self.segments.remote_count - 1].report_gap_once(tiered_end);
        }
        Ok(())
    }

    /// A local segment that differs from its upload was damaged or repaired since, so the upload,
    /// which was verified, replaces it. That needs a local segment that starts where one ends.
    fn reconcile_uploaded(&self, part: &mut RemotePart) -> io::Result<()> {
        let local_at = |base| {
            Some(&self.segments[self.segments.number_of(base)])
                .filter(|segment| segment.base_offset == base)
        };
        let differs = |entry: &Arc<RemoteSegment>| {
            local_at(entry.base_offset)
                .is_none_or(|segment| segment.sealed_len != entry.len(ObjectPart::Log))
                || local_at(entry.end_offset).is_none()
        };
        let remote_only = part.manifest.segments_below(self.segments[0].base_offset).len();
        let uploaded = &part.manifest.segments[remote_only..];
        let (Some(first), Some(last)) =
            (uploaded.iter().position(differs), uploaded.iter().rposition(differs))
        else {
            return Ok(());
        };
        let directory = self.directory.display();
        let offset = uploaded[first].base_offset;
        let resumes_at = uploaded[last..]
            .iter()
            .map(|entry| entry.end_offset)
            .find(|end| local_at(*end).is_some());
        let manifest = Arc::make_mut(&mut part.manifest);
        if let Some(local_start) = resumes_at {
            warn!(%directory, %offset, "local segments differ from their uploads; serving the uploads");
            manifest.local_start = local_start;
        } else {
            warn!(%directory, %offset, "the log was truncated below its last upload; discarding the uploads from there on");
            manifest.segments.truncate(remote_only + first);
        }
        part.file.write(self.env.files.as_ref(), &self.directory, &manifest.encode())
    }
}
