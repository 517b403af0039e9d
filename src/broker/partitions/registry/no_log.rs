//! Partitions that have never been written to. They have no directory, and reading them must not
//! create one.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_metadata::Topic;
use highwater_types::{LeaderEpoch, TopicId};

use super::ClosedPartition;
use crate::log_dir::LogDir;
use crate::partition::{FetchPurgatory, Partition};

/// How to read a partition that was not open when it was looked up.
#[derive(Debug)]
pub enum Readable {
    /// The log has been opened since.
    Open(Arc<Partition>),
    /// The partition has no directory, records or producers. Its log start and end offsets are 0,
    /// in this leader epoch.
    NoLog(LeaderEpoch),
    /// Its log must be opened first, with [`ClosedPartition::ensure_open`].
    OnDisk,
    /// The topic was deleted concurrently.
    Removed,
}

impl ClosedPartition {
    /// Returns how the partition can be read now. Opens nothing and does not block.
    pub fn readable(&self) -> Readable {
        if self.rejection.is_some() {
            // The attempt to open it reports why it cannot be read.
            return Readable::OnDisk;
        }
        if let Some(partition) = self.slot.partition() {
            return Readable::Open(partition);
        }
        let image = self.registry.metadata.image();
        let Some(topic) = image.topic_by_id(self.topic.id) else { return Readable::Removed };
        if !self.is_placed() && self.is_assigned_directory_available(topic) && !self.has_moved() {
            Readable::NoLog(self.leader_epoch)
        } else {
            Readable::OnDisk
        }
    }

    /// Returns true if a log directory holds the partition. Idle consumers ask this for each of
    /// their partitions in every fetch, so the slot answers for one that was never placed.
    fn is_placed(&self) -> bool {
        self.slot.was_placed.load(Ordering::Acquire)
            && self.registry.placement.found(&self.topic.name, self.slot.index).is_some()
    }

    /// Records that `log_dir` holds the partition from now on.
    pub(super) fn place_in(&self, log_dir: &Arc<LogDir>) {
        self.slot.was_placed.store(true, Ordering::Release);
        self.registry.placement.moved(&self.name(), log_dir);
    }

    /// Returns false if the partition is assigned to an unavailable log directory, so that it is
    /// unknown whether it has a log.
    pub(super) fn is_directory_available(&self) -> bool {
        let image = self.registry.metadata.image();
        let topic = image.topic_by_id(self.topic.id);
        topic.is_none_or(|topic| self.is_assigned_directory_available(topic))
    }

    fn is_assigned_directory_available(&self, topic: &Topic) -> bool {
        let Some(state) = topic.partition(self.slot.index) else { return true };
        self.registry.placement.is_available(state.directory_of(self.registry.settings.node_id))
    }

    /// True if a client knows a leader epoch that this broker of a cluster has not seen yet.
    pub fn lags_behind(&self, claimed: LeaderEpoch) -> bool {
        claimed > self.leader_epoch && self.registry.deployment.leaders_can_move()
    }

    pub fn topic_id(&self) -> TopicId {
        self.topic.id
    }

    /// Returns the purgatory of fetches that wait for this partition. The first append wakes them.
    pub fn purgatory(&self) -> &FetchPurgatory {
        self.slot.purgatory()
    }
}
