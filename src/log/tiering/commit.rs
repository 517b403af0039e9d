//! Changes the tier manifest. A change is written and synced first, without the appender's lock;
//! the log follows it afterwards, and objects and local files are deleted last.

use std::io;
use std::sync::Arc;

use highwater_config::TieringLimits;
use highwater_records::format::tier_manifest::{FILE_NAME, TierManifest};
use highwater_storage::mirrored_file::MirroredFile;
use highwater_storage::remote::RemoteStorage;
use highwater_types::{Offset, PartitionIndex, Timestamp};
use parking_lot::MutexGuard;

use super::{LogOwner, Replaced, Tier, TierError, TieredLog, Uploaded, empty_manifest};
use crate::recovery::tier_manifest::remove_offloaded;
use crate::write::remote::RemotePart;

/// Held while the manifest changes, and while retention or a move changes the files that it
/// describes. Its methods block.
#[derive(Debug)]
pub struct ManifestLock<'a>(pub(super) MutexGuard<'a, Vec<Replaced>>);

impl Tier {
    pub fn lock(&self) -> ManifestLock<'_> {
        ManifestLock(self.replaced.lock())
    }
}

impl ManifestLock<'_> {
    /// Gives the log an empty manifest. Requires the cleaning lock, because the cleaner swaps local
    /// files only in a log without a manifest.
    pub fn create(
        &mut self,
        owner: &impl LogOwner,
        partition: PartitionIndex,
        storage: &RemoteStorage,
    ) -> Result<(), TierError> {
        let found =
            owner.with_log(|log| (log.env.clone(), Arc::clone(&log.directory), log.topic_id));
        let (env, directory, topic_id) = found.ok_or(TierError::Stopped)?;
        // A leader must be able to delete what its predecessor uploaded and never committed.
        let id = if storage.is_of_cluster() { 0 } else { env.random.next_u64() };
        let manifest = empty_manifest(id, topic_id, partition);
        let files = env.files.as_ref();
        let mut file = MirroredFile::new(FILE_NAME);
        // A failed attempt may have left a copy. The sync also makes the cleaner's last swap
        // durable, which recovery must not repeat after a segment has been uploaded.
        file.remove(files, &directory).map_err(TierError::Disk)?;
        file.write(files, &directory, &manifest.encode()).map_err(TierError::Disk)?;
        let part = RemotePart::new(manifest, file, Some(Arc::clone(&storage.cache)));
        apply(owner, part, env.clock.wall())
    }

    /// Adds uploaded segments, and applies local retention to those below `deletable_end`.
    pub fn add(
        &mut self,
        owner: &impl LogOwner,
        uploaded: Vec<Uploaded>,
        limits: &TieringLimits,
        deletable_end: Offset,
    ) -> Result<(), TierError> {
        let log = TieredLog::of(owner)?;
        let mut manifest = log.unexpired();
        let entries = uploaded.iter().map(|upload| Arc::clone(&upload.entry));
        manifest.segments.extend(entries.filter(|entry| entry.end_offset > log.view.log_start));
        manifest.local_start = log.plan_local_start(&manifest, limits, deletable_end);
        self.commit(owner, &log, manifest, uploaded)
    }

    /// Replaces a range of uploaded segments with the output of the cleaner or of a merge, and
    /// drops the local copies up to its end.
    pub fn replace(
        &mut self,
        owner: &impl LogOwner,
        uploaded: Vec<Uploaded>,
    ) -> Result<(), TierError> {
        let log = TieredLog::of(owner)?;
        let mut manifest = log.unexpired();
        let (Some(first), Some(last)) = (uploaded.first(), uploaded.last()) else { return Ok(()) };
        let from = first.entry.base_offset;
        let to = last.entry.end_offset;
        if to <= log.view.log_start {
            return Ok(());
        }
        if to > manifest.tiered_end() {
            return Err(TierError::Stopped);
        }
        let replaced = manifest.segments_below(from).len()..manifest.segments_below(to).len();
        manifest.segments.splice(replaced, uploaded.iter().map(|upload| Arc::clone(&upload.entry)));
        manifest.local_start = manifest.local_start.max(to);
        self.commit(owner, &log, manifest, uploaded)
    }

    /// Removes the segments below the log start offset.
    pub fn remove_expired(&mut self, owner: &impl LogOwner) -> Result<(), TierError> {
        let log = TieredLog::of(owner)?;
        self.commit(owner, &log, log.unexpired(), Vec::new())
    }

    /// Removes all segments. The log then starts with its first local segment.
    pub fn remove_all(&mut self, owner: &impl LogOwner) -> Result<(), TierError> {
        let log = TieredLog::of(owner)?;
        let manifest = TierManifest { segments: Vec::new(), ..*log.remote.manifest };
        self.commit(owner, &log, manifest, Vec::new())
    }

    /// Deletes a manifest that has no segments, after its objects have been deleted. Requires the
    /// cleaning lock.
    pub fn destroy(&mut self, owner: &impl LogOwner) -> Result<(), TierError> {
        let log = TieredLog::of(owner)?;
        assert!(log.remote.manifest.segments.is_empty(), "the manifest still lists segments");
        log.remove_manifest().map_err(TierError::Disk)?;
        self.0.clear();
        let detached = owner.with_log(|log| {
            log.remote = None;
            log.publish();
        });
        detached.ok_or(TierError::Stopped)
    }

    pub(super) fn commit(
        &mut self,
        owner: &impl LogOwner,
        log: &TieredLog,
        manifest: TierManifest,
        mut uploaded: Vec<Uploaded>,
    ) -> Result<(), TierError> {
        let mut part = log.remote.clone();
        let now = log.env.clock.wall();
        if manifest == *part.manifest && !part.is_unsaved {
            return Ok(());
        }
        assert!(
            manifest.segments.is_sorted_by(|a, b| a.end_offset <= b.base_offset),
            "remote segments overlap"
        );
        let written = part.file.write(log.env.files.as_ref(), &log.directory, &manifest.encode());
        part.is_unsaved = written.is_err();
        if let Err(error) = written {
            owner.with_log(|log| log.remote = Some(Box::new(part)));
            return Err(TierError::Disk(error));
        }
        let is_listed = |base, id| manifest.segment_at(base).is_some_and(|entry| entry.id == id);
        for Uploaded { entry, registration } in &mut uploaded {
            registration.is_committed = is_listed(entry.base_offset, entry.id);
        }
        let due = Timestamp::new(now.get().saturating_add(log.settings.file_delete_delay_ms));
        let removed =
            part.manifest.segments.iter().filter(|entry| !is_listed(entry.base_offset, entry.id));
        self.0.extend(removed.map(|entry| Replaced { entry: Arc::clone(entry), due }));
        part.manifest = Arc::new(manifest);
        apply(owner, part, now)
    }
}

fn apply(owner: &impl LogOwner, part: RemotePart, now: Timestamp) -> Result<(), TierError> {
    let applied = owner.with_log(|log| log.apply_manifest(part, now));
    applied.ok_or(TierError::Stopped)?.map_err(TierError::Disk)
}

impl TieredLog {
    /// Without the manifest, offloaded files that await deletion would count as part of the log.
    fn remove_manifest(&self) -> io::Result<()> {
        let files = self.env.files.as_ref();
        let directory = &self.directory;
        let mut names = files.list(directory)?.into_iter().map(|entry| entry.name).collect();
        remove_offloaded(files, directory, &mut names, self.remote.manifest.local_start)?;
        files.sync_dir(directory)?;
        self.remote.file.remove(files, directory)
    }

    /// The manifest without the segments below the log start offset.
    pub(super) fn unexpired(&self) -> TierManifest {
        let manifest = &self.remote.manifest;
        let expired = manifest.segments_below(self.view.log_start).len();
        TierManifest { segments: manifest.segments[expired..].to_vec(), ..**manifest }
    }
}
