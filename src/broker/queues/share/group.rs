//! What the broker holds for one share group: its settings, sessions and loaded share-partitions.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use highwater_config::share::ShareSettings;
use highwater_coordinator::share_state::SharePartitionKey;
use highwater_metadata::Image;
use highwater_types::LeaderEpoch;
use parking_lot::Mutex;

use super::acquisition::{DeliveryCounts, Policy};
use super::partition::{Attachment, SharePartition};
use super::sessions::ShareSession;
use super::{ShareDelivery, SharePartitionError, TopicIdPartition, driver};

#[derive(Debug)]
pub(super) struct Group {
    pub(super) delivery: Arc<ShareDelivery>,
    pub(super) name: Arc<str>,
    /// By member id. A session removes itself when it is closed.
    pub(super) sessions: Mutex<HashMap<Arc<str>, Arc<ShareSession>>>,
    pub(super) counts: Mutex<DeliveryCounts>,
    /// A share-partition removes itself when its task ends.
    partitions: Mutex<HashMap<TopicIdPartition, Arc<SharePartition>>>,
    resets: AtomicU64,
    /// The settings, and the image from which they were resolved.
    settings: Mutex<Option<(Weak<Image>, Arc<GroupSettings>)>>,
}

#[derive(Debug)]
pub(super) struct GroupSettings {
    pub(super) configured: ShareSettings,
    pub(super) policy: Policy,
}

/// The activity of one group on this broker.
#[derive(Debug)]
pub struct ShareGroupStats {
    pub group: Arc<str>,
    pub sessions: usize,
    pub acquired_records: i64,
    pub waiting_records: i64,
    pub counts: DeliveryCounts,
}

impl Group {
    pub(super) fn new(delivery: Arc<ShareDelivery>, name: &str) -> Self {
        Self {
            delivery,
            name: name.into(),
            sessions: Mutex::default(),
            counts: Mutex::default(),
            partitions: Mutex::default(),
            resets: AtomicU64::new(0),
            settings: Mutex::default(),
        }
    }

    pub(super) fn settings(&self) -> Arc<GroupSettings> {
        let image = self.delivery.metadata.image();
        let mut cached = self.settings.lock();
        if let Some((source, settings)) = &*cached
            && source.as_ptr() == Arc::as_ptr(&image)
        {
            return Arc::clone(settings);
        }
        let configured = self.delivery.coordinators.share_settings(&self.name);
        let mut policy = Policy::of(&configured);
        policy.has_dead_letters &=
            configured.has_default_dead_letters || image.share_version() >= 2;
        let settings = Arc::new(GroupSettings { configured, policy });
        *cached = Some((Arc::downgrade(&image), Arc::clone(&settings)));
        settings
    }

    pub(super) fn find(&self, id: TopicIdPartition) -> Option<Arc<SharePartition>> {
        self.partitions.lock().get(&id).cloned()
    }

    pub(super) fn key(&self, id: TopicIdPartition) -> SharePartitionKey {
        let TopicIdPartition { topic_id, partition } = id;
        SharePartitionKey { group: Arc::clone(&self.name), topic_id, partition }
    }

    /// Forgets a share-partition whose stored state has been replaced.
    pub(super) fn reset(&self, id: TopicIdPartition) {
        if let Some(partition) = self.find(id) {
            partition.close(SharePartitionError::Fenced);
        }
        self.resets.fetch_add(1, Ordering::Release);
    }

    /// Counts the resets, which do not reach a session if its share-partition has been unloaded.
    pub(super) fn resets(&self) -> u64 {
        self.resets.load(Ordering::Acquire)
    }

    /// Keeps a share-partition loaded for a session, and starts loading it if necessary.
    pub(super) fn attach(
        self: &Arc<Self>,
        id: TopicIdPartition,
        leader_epoch: LeaderEpoch,
    ) -> Result<Attachment, SharePartitionError> {
        match self.try_attach(id, leader_epoch) {
            Err(SharePartitionError::NoMemory) if self.delivery.make_room() => {
                self.try_attach(id, leader_epoch)
            }
            result => result,
        }
    }

    fn try_attach(
        self: &Arc<Self>,
        id: TopicIdPartition,
        leader_epoch: LeaderEpoch,
    ) -> Result<Attachment, SharePartitionError> {
        let mut partitions = self.partitions.lock();
        if let Some(attachment) =
            partitions.get(&id).and_then(|partition| partition.attach(leader_epoch))
        {
            return Ok(attachment);
        }
        // The predecessor is closed, so the read of the state follows its last write.
        let attachment = SharePartition::create(self, id, leader_epoch)?;
        partitions.insert(id, Arc::clone(attachment.partition()));
        // A runtime that is shutting down drops the task at once, which takes this lock.
        drop(partitions);
        driver::spawn(Arc::clone(attachment.partition()));
        Ok(attachment)
    }

    /// Removes a closed share-partition, unless it has a successor already.
    pub(super) fn remove(&self, closed: &Arc<SharePartition>) {
        let mut partitions = self.partitions.lock();
        if partitions.get(&closed.id).is_some_and(|current| Arc::ptr_eq(current, closed)) {
            partitions.remove(&closed.id);
        }
    }

    /// Releases the records that `member` holds, also in partitions that its session has forgotten.
    pub(super) fn release_member(&self, member: &str) {
        let settings = self.settings();
        for partition in self.loaded_partitions() {
            // A share-partition that is not active has no locks.
            let _ = partition.change(&settings.policy, |records, policy, now| {
                records.release_member(member, policy, now);
            });
        }
    }

    pub(super) fn stats(&self) -> ShareGroupStats {
        let mut acquired_records = 0;
        let mut waiting_records = 0;
        for states in self.loaded_partitions().iter().filter_map(|loaded| loaded.record_states()) {
            acquired_records += states.acquired;
            waiting_records += states.waiting;
        }
        let sessions = self.sessions.lock().len();
        let group = Arc::clone(&self.name);
        let counts = *self.counts.lock();
        ShareGroupStats { group, sessions, acquired_records, waiting_records, counts }
    }

    pub(super) fn loaded_partitions(&self) -> Vec<Arc<SharePartition>> {
        self.partitions.lock().values().cloned().collect()
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let mut groups = self.delivery.groups.lock();
        if groups.get(&self.name).is_some_and(|current| current.strong_count() == 0) {
            groups.remove(&self.name);
        }
    }
}
