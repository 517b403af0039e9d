//! Keeps records from being deleted after a startup or an adoption, until the dead letters that
//! were left unwritten hold theirs again.

use std::sync::Arc;

use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::share_state::{SharePartitionKey, ShareStates};
use highwater_env as env;
use highwater_metadata::{ConfigResource, Image};

use super::{ShareDelivery, SharePartitionError};
use crate::delivery_context::Recovering;

impl ShareDelivery {
    /// Must precede retention and the first request.
    pub(crate) fn recover_dead_letter_holds(self: &Arc<Self>) {
        let Some(recovering) = self.suspend_deletions(&self.metadata.image()) else { return };
        let this = Arc::clone(self);
        // Detached: it ends at shutdown at the latest.
        drop(env::spawn(async move {
            tokio::select! {
                () = this.shutdown.requested() => {}
                () = this.wait_for_holds() => {}
            }
            drop(recovering);
        }));
    }

    /// Returns `None` if no group has a dead-letter topic.
    pub(super) fn suspend_deletions(&self, image: &Image) -> Option<Recovering> {
        let has_dead_letter_topic = |resource: &ConfigResource| match resource {
            ConfigResource::Group(group) => {
                self.coordinators.share_settings(group).dead_letters.is_some()
            }
            _ => false,
        };
        let is_needed = image.configs.keys().any(has_dead_letter_topic);
        is_needed.then(|| self.partitions.delivery_context.begin_recovery())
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

    async fn wait_for_holds(self: &Arc<Self>) {
        let visit = |keys: &mut Vec<SharePartitionKey>, shard: &ShardView<'_, ShareStates>| {
            keys.extend(shard.hard.with_unwritten_dead_letters().cloned());
        };
        let (keys, _) = self.coordinators.fold_shards(Vec::new(), visit).await;
        self.restore_holds(&keys).await;
    }
}
