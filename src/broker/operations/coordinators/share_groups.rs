//! Hosts the share coordinator, and routes the requests of share groups to the group coordinator.
//!
//! The queues read and change the state that the share coordinator stores. They are in a crate
//! above, and are reached through [`Queues`].

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, Weak};

use highwater_broker_partitions::internal_topics::SHARE_GROUP_STATE;
use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::Lookup;
use highwater_broker_peers::router::Reach;
use highwater_config::Layers;
use highwater_config::share::ShareSettings;
use highwater_coordinator::groups::{GroupCommand, requests};
use highwater_coordinator::runtime::{Coordinator, ShardRef};
use highwater_coordinator::share::{ShareGroupCommand, StateChanges, TopicIdPartition};
use highwater_coordinator::share_state::{
    SharePartitionKey, ShareStateCommand, ShareStateEffect, ShareStates,
};
use highwater_coordinator::{GroupId, Request};
use highwater_env::{self as env, BoxFuture, Step, off_thread};
use highwater_metadata::ConfigResource;
use highwater_observe::CoordinatorOf;
use highwater_types::Offset;

use super::Coordinators;
use super::group_lag::SharePositions;
use super::shards::{Coordinated, CoordinatorError, CoordinatorParts, follow_metadata};
use crate::admin::configs::BrokerConfigs;

/// What the coordinators need from the queues.
pub trait Queues: Debug + Send + Sync {
    /// Runs an effect of a share group, and reports its result to the group's shard.
    fn change_state(self: Arc<Self>, shard: ShardRef, changes: StateChanges) -> BoxFuture<()>;

    /// Loads share-partitions without a fetch: they have unwritten dead letters, or their state is
    /// ahead of their log.
    fn load(&self, keys: &[SharePartitionKey]);

    /// Omits a group if a shard of the share coordinator that it needs is unavailable.
    fn positions(
        self: Arc<Self>,
        groups: BTreeMap<GroupId, Vec<TopicIdPartition>>,
    ) -> BoxFuture<Vec<SharePositions>>;
}

impl Coordinated for ShareStates {
    const TOPIC: &'static str = SHARE_GROUP_STATE;

    fn coordinator(coordinators: &Coordinators) -> &Arc<Coordinator<Self>> {
        &coordinators.share_states
    }
}

pub(super) fn start(parts: CoordinatorParts) -> Arc<Coordinator<ShareStates>> {
    let metadata = Arc::clone(&parts.context.metadata);
    let updates_per_snapshot = Layers::from_statics(&parts.context.settings.statics)
        .int("share.coordinator.snapshot.update.records.per.snapshot");
    let machine = move || ShareStates::new(updates_per_snapshot.unsigned_abs());
    let shards = parts.start(CoordinatorOf::Groups, machine, Coordinators::run_share_effect);
    follow_metadata(&shards, &metadata, |before, after| {
        !Arc::ptr_eq(&before.removed_topics, &after.removed_topics)
    });
    shards
}

impl Coordinators {
    /// Creates `__share_group_state` if it does not exist.
    pub fn ensure_share_state_topic(self: &Arc<Self>) -> Step<Result<(), CoordinatorError>> {
        self.ensure_topic_of::<ShareStates>()
    }

    /// Sends a command to the shard of its group; see [`Self::call_with`].
    pub fn share_group_call<R: Request<ShareGroupCommand>>(
        self: &Arc<Self>,
        reach: Reach,
        request: R,
    ) -> BoxFuture<Result<R::Response, CoordinatorError>> {
        let command: ShareGroupCommand = request.into();
        let group = command.group_id().to_owned();
        let reply = self.group_call(reach, &group, GroupCommand::Share(command));
        Box::pin(async move { Ok(R::response(requests::Share::response(reply.await?))) })
    }

    pub fn share_settings(&self, group: &str) -> ShareSettings {
        let image = self.metadata.image();
        let overrides = image.overrides(&ConfigResource::Group(group.to_owned()));
        ShareSettings::resolve(BrokerConfigs::at(&self.settings, &image).layers(), &overrides)
    }

    /// Must precede the loading of the shards.
    pub fn attach_queues(&self, queues: Weak<dyn Queues>) {
        self.queues.set(queues).expect("a broker has one component for queues");
    }

    /// `None` once the broker has been dropped.
    pub(super) fn queues(&self) -> Option<Arc<dyn Queues>> {
        self.queues.get()?.upgrade()
    }

    pub(super) fn load_share_partitions(&self, keys: &[SharePartitionKey]) {
        if let Some(queues) = self.queues() {
            queues.load(keys);
        }
    }

    fn run_share_effect(self: Arc<Self>, shard: ShardRef, effect: ShareStateEffect) {
        match effect {
            // Detached: the task ends with the sync of the snapshots.
            ShareStateEffect::PruneLog => {
                drop(env::spawn(async move { self.prune_share_state(shard).await }));
            }
            ShareStateEffect::ResumeDeadLetters(keys) => self.load_share_partitions(&keys),
        }
    }

    /// Deletes the records that precede a fresh snapshot of every share-partition. After a failure
    /// the log stays as it is until the shard asks again.
    async fn prune_share_state(&self, shard: ShardRef) {
        let found = self.partitions.find_by_name(SHARE_GROUP_STATE, shard.index);
        let Lookup::Open(partition) = found else { return };
        let redundant_end = partition.offsets().view.log_end;
        if self.share_states.call_in(shard, ShareStateCommand::SnapshotAll).await.is_err() {
            return;
        }
        // Whatever the durability mode, the snapshots must be on disk before their sources go.
        if partition.sync_to(partition.offsets().view.log_end).await {
            off_thread(move || delete_before(&partition, redundant_end)).await;
        }
    }
}

/// Raises the log start offset; retention then deletes the segments below it. Blocks.
fn delete_before(partition: &Arc<Partition>, offset: Offset) {
    let mut appender = partition.lock();
    if !partition.is_retired() && appender.log.raise_log_start_offset(offset) {
        partition.publish_log_start_offset(&mut appender);
        partition.directory().mark_changed();
    }
}
