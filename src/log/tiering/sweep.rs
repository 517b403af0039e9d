//! Deletes objects. One rule decides: an object may go if neither the saved manifest, nor a view,
//! nor an upload in progress refers to it. Nothing refers to such an object ever again.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

use highwater_env::Mistake;
use highwater_observe::warn;
use highwater_records::format::tier_manifest::LOG_FOLDER;
use highwater_storage::remote::RemoteStorage;
use highwater_types::{Timestamp, TopicId};

use super::{LogOwner, Tier, TierError, TieredLog};
use crate::segment::remote::RemoteFolder;

/// A request of a killed process can still create an object after the sweep at startup.
const SWEEP_INTERVAL_MS: i64 = 24 * 60 * 60 * 1_000;
/// The retry interval for objects that a reader or a backup still needs.
const RETRY_MS: i64 = 1_000;

impl Tier {
    /// Deletes the objects that have left the manifest and, when it is due, any orphans in the
    /// log's folder. Returns when to call it again, if objects may be left. Blocks.
    pub fn delete_unused(
        &self,
        owner: &impl LogOwner,
        storage: &RemoteStorage,
    ) -> Result<Option<Timestamp>, TierError> {
        let TieredLog { env, remote, .. } = TieredLog::of(owner)?;
        let now = env.clock.wall();
        let (ids, names): (HashSet<u64>, Vec<String>) = (self.replaced.lock().iter())
            .filter(|replaced| replaced.due <= now && Arc::strong_count(&replaced.entry) == 1)
            .map(|replaced| (replaced.entry.id, remote.folder.name_of(&replaced.entry)))
            .unzip();
        if storage.delete(&names)? {
            self.replaced.lock().retain(|replaced| !ids.contains(&replaced.entry.id));
        }
        let is_swept = self.sweep_if_due(owner, storage, now)?;
        let postponed = self.uploads.lock().postponed_sweep.filter(|time| *time > now);
        let next_due = self.replaced.lock().iter().map(|replaced| replaced.due).min();
        let next = [next_due, (!is_swept).then_some(now), postponed].into_iter().flatten().min();
        Ok(next.map(|next| next.max(Timestamp::new(now.get().saturating_add(RETRY_MS)))))
    }

    /// No pass looks for orphans before `time`, unless an upload fails. One is due then.
    pub fn postpone_sweep(&self, time: Timestamp) {
        let mut uploads = self.uploads.lock();
        uploads.sweep_at = Some(time);
        uploads.postponed_sweep = Some(time);
    }

    /// Leaves the replaced objects to the next sweep, without a delay. For a log without readers.
    pub(super) fn forget_replaced(&self) {
        self.replaced.lock().clear();
        self.uploads.lock().sweep_at = None;
    }

    /// Returns false if deletions are suspended.
    fn sweep_if_due(
        &self,
        owner: &impl LogOwner,
        storage: &RemoteStorage,
        now: Timestamp,
    ) -> Result<bool, TierError> {
        let mut uploads = self.uploads.lock();
        if uploads.sweep_at > Some(now) {
            return Ok(true);
        }
        // An upload that fails from now on resets this.
        uploads.sweep_at = Some(Timestamp::new(now.get().saturating_add(SWEEP_INTERVAL_MS)));
        drop(uploads);
        let swept = self.sweep(owner, storage);
        if !matches!(swept, Ok(true)) {
            self.uploads.lock().sweep_at = None;
        }
        swept
    }

    /// The listing comes first, so every object in it was registered before the ids are collected.
    fn sweep(&self, owner: &impl LogOwner, storage: &RemoteStorage) -> Result<bool, TierError> {
        storage.confirm_ownership()?;
        let folder = TieredLog::of(owner)?.remote.folder;
        let mut names = storage.store.list(folder.path()).map_err(io::Error::from)?.objects;
        let mut lock = self.lock();
        let mut needed = self.uploads.lock().in_progress.clone();
        let is_uploading = !needed.is_empty();
        if Mistake::SweepUploads.is_planted() {
            needed.clear();
        }
        // This saves a manifest whose last write has failed.
        lock.remove_expired(owner)?;
        let manifest = TieredLog::of(owner)?.remote.manifest;
        needed.extend(manifest.segments.iter().map(|entry| entry.id));
        needed.extend(lock.0.iter().map(|replaced| replaced.entry.id));
        drop(lock);
        let segments = names.iter().filter(|name| RemoteFolder::ids_in(name).is_some());
        let foreign = segments.filter(|name| folder.id_in(name).is_none()).count();
        if foreign > 0 {
            warn!(
                folder = folder.path(),
                objects = foreign,
                "the object store has segments of another tier manifest; they are not served, and are kept until the topic is deleted"
            );
        }
        names.retain(|name| folder.id_in(name).is_some_and(|id| !needed.contains(&id)));
        if !is_uploading {
            // An upload that has started since may fail, and is then repeated.
            storage.store.remove_unfinished(folder.path()).map_err(io::Error::from)?;
        }
        Ok(storage.delete(&names)?)
    }
}

/// Deletes the objects of topics that no longer exist. `exists` is called after the listing, so it
/// knows every topic that has uploaded anything. Returns false if deletions are suspended. Blocks.
pub fn delete_unknown_topics(
    storage: &RemoteStorage,
    exists: impl Fn(TopicId) -> bool,
) -> io::Result<bool> {
    storage.confirm_ownership()?;
    for topic in storage.store.list(LOG_FOLDER)?.folders {
        let id = topic.rsplit('/').next().and_then(|name| name.parse().ok());
        if id.is_none_or(&exists) {
            continue;
        }
        // Anything else is someone else's, such as a store whose URL lies within this one.
        let mut partitions = storage.store.list(&topic)?.folders;
        partitions
            .retain(|path| path.rsplit('/').next().is_some_and(|name| name.parse::<i32>().is_ok()));
        for partition in partitions {
            storage.store.remove_unfinished(&partition)?;
            let mut segments = storage.store.list(&partition)?.objects;
            segments.retain(|name| RemoteFolder::ids_in(name).is_some());
            if !storage.delete(&segments)? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
