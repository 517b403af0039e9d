//! Keeps records from being deleted at startup, until the dead letters that the previous run left
//! unwritten hold theirs again.

use std::sync::Arc;

use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::share_state::{SharePartitionKey, ShareStates};
use highwater_env as env;
use highwater_metadata::ConfigResource;

use super::ShareDelivery;

impl ShareDelivery {
    /// Must precede retention and the first request.
    pub(crate) fn recover_dead_letter_holds(self: &Arc<Self>) {
        let image = self.metadata.image();
        let has_dead_letter_topic = |resource: &ConfigResource| match resource {
            ConfigResource::Group(group) => {
                self.coordinators.share_settings(group).dead_letters.is_some()
            }
            _ => false,
        };
        if !image.configs.keys().any(has_dead_letter_topic) {
            return;
        }
        let recovering = self.partitions.delivery_context.begin_recovery();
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

    async fn wait_for_holds(self: &Arc<Self>) {
        let visit = |keys: &mut Vec<SharePartitionKey>, shard: &ShardView<'_, ShareStates>| {
            keys.extend(shard.hard.with_unwritten_dead_letters().cloned());
        };
        let (keys, _) = self.coordinators.fold_shards(Vec::new(), visit).await;
        let loading: Vec<_> = keys.iter().filter_map(|key| self.load_without_fetch(key)).collect();
        for attachment in loading {
            // A share-partition that fails has reported the cause.
            attachment.partition().wait_until_restored().await;
        }
    }
}
