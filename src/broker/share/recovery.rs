//! Keeps records from being deleted at startup, until the dead letters that the previous run left
//! unwritten hold theirs again.

use std::sync::Arc;
use std::time::Duration;

use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::share_state::{SharePartitionKey, ShareStates};
use highwater_env as env;
use highwater_metadata::ConfigResource;

use super::ShareDelivery;
use super::partition::WriteNumber;

/// A share-partition whose dead letters were dropped meanwhile may never write its state.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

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
            // The first write of a share-partition has its restored dead letters.
            let written = attachment.partition().wait_until_durable(WriteNumber::FIRST);
            // A share-partition that fails has reported the cause.
            let _ = self.env.clock.timeout(WRITE_TIMEOUT, written).await;
        }
    }
}
