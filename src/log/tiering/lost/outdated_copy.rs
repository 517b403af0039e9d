//! Updates the tier manifest in an outdated copy of a partition directory. The original may since
//! have uploaded segments, which the sweep would take for orphans, and deleted others.

use std::io;
use std::path::Path;

use highwater_env::{FileSystem, write_atomically};
use highwater_records::format::tier_manifest::TierManifest;
use highwater_storage::remote::{Store, StoreError};

use super::manifest::{RebuiltManifest, UNKNOWN_SEGMENT, is_estimate, rebuild_manifest};
use crate::recovery::partition_directory::{create_empty_segment, segment_bases};
use crate::recovery::tier_manifest::read_tier_manifest;
use crate::segment::{FileKind, file_name};

/// Makes the log in `directory`, which is not open, list the segments that the store has now. It
/// may be repeated after a crash. Blocks.
pub fn update_outdated_copy(
    files: &dyn FileSystem,
    directory: &Path,
    store: Option<&Store>,
) -> io::Result<()> {
    let Some((mut file, own)) = read_tier_manifest(files, directory)? else { return Ok(()) };
    let store = store.ok_or(StoreError::NotConfigured)?;
    let bases = segment_bases(files, directory)?;
    let can_continue = |found: &TierManifest| {
        let end = found.tiered_end();
        let mut segments = found.segments.iter();
        found.id == own.id
            && segments.all(|segment| segment.id != UNKNOWN_SEGMENT && !is_estimate(segment))
            && bases.iter().find(|(base, _)| *base >= end).is_none_or(|(base, _)| *base == end)
    };
    let rebuilt = rebuild_manifest(store, (own.topic_id, own.partition))?;
    let RebuiltManifest { manifest, producers } = match rebuilt {
        Some(rebuilt) if can_continue(&rebuilt.manifest) => rebuilt,
        None if own.segments.is_empty() => return Ok(()),
        Some(_) | None => {
            return Err(io::Error::other(
                "the segments in the object store do not fit this copy. Restore the missing \
                 objects, or delete its highwater-tier.* files to serve only its local segments",
            ));
        }
    };
    let end = manifest.tiered_end();
    let snapshot = directory.join(file_name(end, FileKind::Snapshot));
    if files.stat(&snapshot)?.is_none() {
        write_atomically(files, &snapshot, &producers)?;
    }
    create_empty_segment(files, directory, end)?;
    files.sync_dir(directory)?;
    file.write(files, directory, &manifest.encode())
}
