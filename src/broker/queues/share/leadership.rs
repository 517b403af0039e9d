//! Follows the leader changes of a cluster: closes the share-partitions that this broker has lost,
//! and resumes the dead letters of those that it has gained.
//!
//! The leader asks the share coordinators for unwritten dead letters, and repeats that until all
//! have responded. So no notification can be lost. Until then it deletes no records.

use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_broker_partitions::registry::Lookup;
use highwater_env::{self as env, Clock};
use highwater_metadata::{Image, PartitionState};
use tokio::sync::Notify;

use super::{ShareDelivery, SharePartitionError, TopicIdPartition};

/// The delay before an incomplete search for dead letters is repeated.
const SEARCH_BACKOFF: Duration = Duration::from_millis(500);
/// Deletions resume after this time, because a damaged shard would otherwise stop them for good.
const SUSPENSION_MAX: Duration = Duration::from_secs(5 * 60);

impl ShareDelivery {
    /// Must be called inside the async runtime.
    pub(super) fn follow_leadership(self: &Arc<Self>, clock: Arc<dyn Clock>) {
        let weak = Arc::downgrade(self);
        self.metadata.subscribe(Box::new(move |before, after| {
            if let Some(this) = weak.upgrade() {
                this.image_changed(before, after);
            }
        }));
        let searches =
            search_on_request(Arc::downgrade(self), self.dead_letters_missed.clone(), clock);
        let shutdown = self.shutdown.clone();
        // Detached: it ends at shutdown.
        drop(env::spawn(async move {
            tokio::select! {
                () = shutdown.requested() => {}
                () = searches => {}
            }
        }));
    }

    /// True if the partition has another leader or none, or this broker is releasing or adopting
    /// it. Always false on a single node.
    pub(super) fn has_moved(&self, id: TopicIdPartition) -> bool {
        self.persistence.can_be_deposed()
            && match self.partitions.find_by_id(id.topic_id, id.partition) {
                Lookup::Open(log) => log.is_released(),
                other => other.lacks_leader(),
            }
    }

    /// Returns the cause of `error`. A log that has moved away looks deleted or unreadable.
    pub(super) fn explain(
        &self,
        id: TopicIdPartition,
        error: SharePartitionError,
    ) -> SharePartitionError {
        if self.has_moved(id) { SharePartitionError::NotLeader } else { error }
    }

    fn image_changed(&self, before: &Image, after: &Image) {
        if !Arc::ptr_eq(&before.topics, &after.topics) {
            self.close_outdated(after);
            if self.has_gained_partitions(before, after) {
                *self.leading_since.lock() = self.env.clock.monotonic();
                *self.adopted.lock() = self.suspend_deletions(after);
                self.dead_letters_missed.notify_one();
            }
        }
        self.reroute(before, after);
    }

    /// Every change of the leader raises the leader epoch.
    fn close_outdated(&self, image: &Image) {
        for partition in self.all_groups().iter().flat_map(|group| group.loaded_partitions()) {
            let state = partition.id.state(image);
            if state.is_some_and(|state| state.leader_epoch > partition.leader_epoch) {
                partition.close(SharePartitionError::NotLeader);
            }
        }
    }

    /// A new topic or partition does not count, because it has no state yet.
    fn has_gained_partitions(&self, before: &Image, after: &Image) -> bool {
        after.topics_by_id.iter().any(|(id, topic)| {
            let earlier =
                before.topics_by_id.get(id).filter(|earlier| !Arc::ptr_eq(earlier, topic));
            let mut pairs =
                earlier.iter().flat_map(|earlier| earlier.partitions.iter().zip(&topic.partitions));
            pairs.any(|(old, new)| {
                new.leader == self.node_id && new.leader_epoch != old.leader_epoch
            })
        })
    }

    /// Returns false if the search must be repeated.
    async fn search_for_dead_letters(self: &Arc<Self>) -> bool {
        let (keys, is_complete) = self.states.find_unwritten_dead_letters().await;
        // An adopted log is opened only after the image names its leader.
        let are_open = keys.iter().all(|key| !self.has_moved(key.into()));
        self.restore_holds(&keys).await && are_open && is_complete
    }
}

impl TopicIdPartition {
    pub(super) fn state(self, image: &Image) -> Option<&PartitionState> {
        image.topic_by_id(self.topic_id)?.partition(self.partition)
    }
}

async fn search_on_request(
    delivery: Weak<ShareDelivery>,
    requests: Arc<Notify>,
    clock: Arc<dyn Clock>,
) {
    let mut suspension = None;
    while let Some(this) = delivery.upgrade() {
        if let Some(recovering) = this.adopted.lock().take() {
            suspension = Some((recovering, clock.monotonic() + SUSPENSION_MAX));
        }
        let is_complete = this.search_for_dead_letters().await;
        // The waiting task must not keep the broker alive.
        drop(this);
        suspension.take_if(|(_, end)| is_complete || clock.monotonic() >= *end);
        if is_complete {
            requests.notified().await;
        } else {
            clock.sleep(SEARCH_BACKOFF).await;
        }
    }
}
