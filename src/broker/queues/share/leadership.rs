//! What happens when this broker starts or stops to lead a partition: it resumes the dead letters
//! of those that it has gained, and closes the share-partitions that it has lost.
//!
//! The leader asks the share coordinators for unwritten dead letters, and in a cluster repeats that
//! until all have responded. So no notification can be lost. Until then it deletes no records.

use std::collections::HashSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_broker_partitions::delivery_context::Recovering;
use highwater_broker_partitions::internal_topics::SHARE_GROUP_STATE;
use highwater_broker_partitions::partition::{Hold, HoldReason};
use highwater_broker_partitions::registry::Lookup;
use highwater_coordinator::groups::GroupShard;
use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::share;
use highwater_coordinator::share_state::{SharePartitionKey, ShareStates};
use highwater_env::{self as env, Clock, off_thread};
use highwater_metadata::{Image, PartitionState};
use highwater_observe::warn;
use highwater_types::Offset;
use tokio::sync::Notify;

use super::{ShareDelivery, SharePartitionError, TopicIdPartition};
use crate::dead_letters::HOLD_TIME_MAX;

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

/// Keeps records from being deleted after a startup or an adoption, until unwritten dead letters
/// and delayed records have their holds again.
impl ShareDelivery {
    /// Must precede retention and the first request.
    pub fn recover_dead_letter_holds(self: &Arc<Self>) {
        let Some(recovering) = self.suspend_deletions(&self.metadata.image()) else { return };
        let this = Arc::clone(self);
        // Detached: it ends at shutdown at the latest.
        drop(env::spawn(async move {
            let recover = async {
                let holds = this.wait_for_holds().await;
                drop(recovering);
                if !holds.is_empty() {
                    this.env.clock.sleep(HOLD_TIME_MAX).await;
                }
            };
            tokio::select! {
                () = this.shutdown.requested() => {}
                () = recover => {}
            }
        }));
    }

    /// Returns `None` if no share group has ever had state.
    fn suspend_deletions(&self, image: &Image) -> Option<Recovering> {
        image.topic(SHARE_GROUP_STATE)?;
        Some(self.partitions.delivery_context.begin_recovery())
    }

    /// Loads the share-partitions, and waits until their dead letters hold their records. Returns
    /// false if the share coordinator was unavailable.
    async fn restore_holds(self: &Arc<Self>, keys: &[SharePartitionKey]) -> bool {
        let loading: Vec<_> = keys.iter().filter_map(|key| self.load_without_fetch(key)).collect();
        let mut is_complete = true;
        for attachment in loading {
            // A share-partition that fails has reported the cause.
            let failure = attachment.partition().wait_until_restored().await;
            is_complete &= failure != Some(SharePartitionError::StateUnavailable);
        }
        is_complete
    }

    /// Returns the holds that stand in for those of share state which cannot be read.
    async fn wait_for_holds(self: &Arc<Self>) -> Vec<Hold> {
        let visit = |keys: &mut Vec<SharePartitionKey>, shard: &ShardView<'_, ShareStates>| {
            keys.extend(shard.hard.with_held_records().cloned());
        };
        let (keys, shards) = self.coordinators.fold_shards(Vec::new(), visit).await;
        self.restore_holds(&keys).await;
        // Where leaders can move, an offline shard moves too, and each adoption asks it again.
        if shards.iter().all(Result::is_ok) || self.partitions.deployment.leaders_can_move() {
            return Vec::new();
        }
        self.hold_all_sources().await
    }

    /// Holds the whole logs that share groups consume.
    async fn hold_all_sources(&self) -> Vec<Hold> {
        let visit = |all: &mut HashSet<share::TopicIdPartition>,
                     shard: &ShardView<'_, GroupShard>| {
            let groups = &shard.hard.share;
            all.extend(
                groups.summaries().flat_map(|group| groups.initialized_partitions(group.id)),
            );
        };
        let (sources, _) = self.coordinators.fold_shards(HashSet::new(), visit).await;
        warn!(
            partitions = sources.len(),
            "share state is offline; keeping all records that share groups consume, for at most seven days"
        );
        let partitions = Arc::clone(&self.partitions);
        let hold = move |source: share::TopicIdPartition| {
            let log = partitions.find_by_id(source.topic, source.partition).open_existing();
            Some(log.ok()??.hold(HoldReason::FailingDeadLetter, Offset::ZERO))
        };
        off_thread(move || sources.into_iter().filter_map(hold).collect()).await
    }
}
