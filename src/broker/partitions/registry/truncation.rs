//! Truncates the log of a read-only partition. The offsets of an open partition never decrease, so
//! it is closed, and opened again as after a crash.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_log::Truncation;
use highwater_log::tiering::delete_unknown_topics;
use highwater_observe::warn;
use highwater_storage::journal::CheckpointScope;
use highwater_types::{LeaderEpoch, Offset, TopicId};

use super::open::OpenParams;
use super::{ClosedPartition, PartitionRegistry};
use crate::log_dir::{FutureLogOffsets, LogDir};
use crate::partition::Partition;

impl PartitionRegistry {
    /// Must precede the creation of topics with given ids, which deleted topics may have had. Their
    /// traces would pass for the batches, the offsets or the lost logs of the new ones. Blocks.
    pub fn forget_topics(self: &Arc<Self>, ids: &[TopicId]) -> io::Result<()> {
        let image = self.metadata.image();
        let mut ids = ids.to_vec();
        ids.retain(|id| image.topic_by_id(*id).is_none());
        let has_removed = ids.iter().any(|id| image.removed_topics.contains(id));
        if has_removed
            && let Some(storage) = self.remote_storage()
            && let Err(error) = delete_unknown_topics(storage, |id| !ids.contains(&id))
        {
            warn!(%error, "cannot delete the objects of a deleted topic before it is mirrored again; they are kept until its next deletion");
        }
        for directory in self.directories().iter().filter(|directory| !directory.is_offline()) {
            if has_removed {
                self.learn_log_start_offsets(directory);
                self.checkpoint_journal(directory, CheckpointScope::Everything)?;
            }
            self.purge_checkpoints(directory)?;
            let mut manifests = [directory.manifest()].into_iter().chain(&directory.new_logs);
            manifests.try_for_each(|manifest| manifest.forget(&ids))?;
        }
        Ok(())
    }

    /// Removes the batches that reach `end` or beyond, and saves a copy of them. Nothing else may
    /// append to the partition or move it. Clients get NOT_LEADER_OR_FOLLOWER meanwhile, and then
    /// the truncated log in `leader_epoch`. Blocks.
    pub fn truncate(
        self: &Arc<Self>,
        old: &Arc<Partition>,
        end: Offset,
        leader_epoch: LeaderEpoch,
    ) -> io::Result<()> {
        let _in_use = self.enter().ok_or(io::ErrorKind::Interrupted)?;
        let directory = Arc::clone(&old.directory());
        self.learn_log_start_offsets(&directory);
        // A replay of the journal would restore the removed batches.
        self.checkpoint_journal(&directory, CheckpointScope::Everything)?;
        let closed = ClosedPartition {
            registry: Arc::clone(self),
            topic: Arc::clone(old.topic()),
            slot: old.topic().slot(old.index()).ok_or(io::ErrorKind::NotFound)?,
            leader_epoch,
            rejection: None,
        };
        let _cleaning = old.cleaning().lock();
        let manifest = old.lock_tier_manifest();
        let mut state = closed.slot.lock();
        let truncation = old.lock().log.plan_truncation(end)?;
        closed.slot.is_withheld.store(true, Ordering::Release);
        old.begin_release();
        old.retire();
        drop(manifest);
        let reopened = closed.truncate_and_open(old, &directory, &truncation);
        match &reopened {
            Ok(partition) => {
                closed.publish(partition);
                closed.slot.is_withheld.store(false, Ordering::Release);
                directory.remove_future_log(&closed.name());
            }
            Err(error) => {
                closed.slot.set_partition(None);
                let reason = format!("its truncation failed: {error}; restart the broker");
                self.health.set_offline(closed.name(), &reason);
                state.damage = Some((old.path(), reason));
            }
        }
        closed.slot.purgatory().wake_all();
        reopened.map(drop)
    }
}

impl ClosedPartition {
    fn truncate_and_open(
        &self,
        old: &Arc<Partition>,
        directory: &Arc<LogDir>,
        truncation: &Truncation,
    ) -> io::Result<Arc<Partition>> {
        let compacted_to = old.cleaning().cleaned_to();
        if let Some(offset) = compacted_to {
            // After a crash, only this mark shows how far the remaining records were compacted.
            old.lock().log.expect_gaps_below(offset).map_err(io::Error::other)?;
        }
        old.unlist_segments_below(Offset::new(i64::MAX))?;
        let syncs = Partition::lock_syncs(&mut vec![old]);
        old.lock().log.close()?;
        drop(syncs);
        let Truncation { recovery_point, log_start, .. } = *truncation;
        let cleaned_to = compacted_to.map(|offset| offset.min(recovery_point));
        let offsets =
            FutureLogOffsets { recovery_point, log_start, high_watermark: log_start, cleaned_to };
        // Until the log is open again, these replace the entries that were read at startup.
        directory.add_future_log(&self.name(), offsets);
        self.slot.set_partition(None);
        directory.discard_entries(&self.name());
        self.registry.purge_checkpoints(directory)?;
        old.lock().log.truncate_files(truncation, compacted_to.unwrap_or(Offset::ZERO))?;
        let log = self.open_log(directory, &OpenParams::of_truncated_log(offsets));
        Ok(self.to_partition(directory, log.map_err(io::Error::other)?, cleaned_to))
    }
}
