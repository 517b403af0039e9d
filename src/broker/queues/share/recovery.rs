//! Keeps records from being deleted after a startup or an adoption, until unwritten dead letters
//! and delayed records have their holds again.

use std::collections::HashSet;
use std::sync::Arc;

use highwater_broker_partitions::delivery_context::Recovering;
use highwater_broker_partitions::internal_topics::SHARE_GROUP_STATE;
use highwater_broker_partitions::partition::{Hold, HoldReason};
use highwater_coordinator::groups::GroupShard;
use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::share::TopicIdPartition;
use highwater_coordinator::share_state::{SharePartitionKey, ShareStates};
use highwater_env::{self as env, off_thread};
use highwater_metadata::Image;
use highwater_observe::warn;
use highwater_types::Offset;

use super::{ShareDelivery, SharePartitionError};
use crate::dead_letters::HOLD_TIME_MAX;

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
    pub(super) fn suspend_deletions(&self, image: &Image) -> Option<Recovering> {
        image.topic(SHARE_GROUP_STATE)?;
        Some(self.partitions.delivery_context.begin_recovery())
    }

    /// Loads the share-partitions, and waits until their dead letters hold their records. Returns
    /// false if the share coordinator was unavailable.
    pub(super) async fn restore_holds(self: &Arc<Self>, keys: &[SharePartitionKey]) -> bool {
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
        let visit = |all: &mut HashSet<TopicIdPartition>, shard: &ShardView<'_, GroupShard>| {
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
        let hold = move |source: TopicIdPartition| {
            let log = partitions.find_by_id(source.topic, source.partition).open_existing();
            Some(log.ok()??.hold(HoldReason::FailingDeadLetter, Offset::ZERO))
        };
        off_thread(move || sources.into_iter().filter_map(hold).collect()).await
    }
}
