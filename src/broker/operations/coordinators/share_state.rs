//! The entry point to the share coordinator, which stores the state of share-partitions.
//!
//! Each operation resolves once its result is durable. Operations on one key take effect in call
//! order, even if their futures are dropped. In a cluster, `share_peers` carries them to the
//! broker that has the key's shard.

use std::fmt;
use std::sync::Arc;

use highwater_broker_partitions::internal_topics::SHARE_GROUP_STATE;
use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::Lookup;
use highwater_config::Layers;
use highwater_config::share::ShareSettings;
use highwater_coordinator::runtime::{CallError, Coordinator, ShardRef};
use highwater_coordinator::share_state::{
    Rejection, SharePartitionKey, ShareState, ShareStateCommand, ShareStateEffect, ShareStates,
};
use highwater_env::{self as env, BoxFuture, off_thread};
use highwater_metadata::ConfigResource;
use highwater_observe::CoordinatorOf;
use highwater_types::{LeaderEpoch, Offset};
use parking_lot::{Mutex, RwLock};

use super::Coordinators;
use super::shards::{Coordinated, CoordinatorError, CoordinatorParts};
use crate::admin::configs::BrokerConfigs;

/// Why the state of a share-partition was not read or changed.
#[derive(Debug, thiserror::Error)]
pub enum ShareStateError {
    #[error("the share group has no state for this partition")]
    NotInitialized,
    #[error("the state of the share-partition has been reset")]
    FencedStateEpoch,
    #[error("the partition has a newer leader")]
    FencedLeaderEpoch,
    #[error("the partition does not exist")]
    UnknownPartition,
    /// A change may or may not have been stored.
    #[error(transparent)]
    Unavailable(#[from] CoordinatorError),
}

pub(super) type StateFuture<T> = BoxFuture<Result<T, ShareStateError>>;
type KeyListener = Box<dyn Fn(&SharePartitionKey) + Send + Sync>;

/// The share coordinator, and those who cache its state.
pub(super) struct ShareCoordinator {
    pub(super) shards: Arc<Coordinator<ShareStates>>,
    /// Held from the check of a request's epochs until it is queued, so that it precedes those of
    /// later epochs.
    pub(super) admission: Mutex<()>,
    reset_listeners: RwLock<Vec<KeyListener>>,
    load_listeners: RwLock<Vec<KeyListener>>,
}

impl ShareCoordinator {
    pub(super) fn start(parts: CoordinatorParts) -> Self {
        let metadata = Arc::clone(&parts.context.metadata);
        let updates_per_snapshot = Layers::from_statics(&parts.context.settings.statics)
            .int("share.coordinator.snapshot.update.records.per.snapshot");
        let machine = move || ShareStates::new(updates_per_snapshot.unsigned_abs());
        let shards = parts.start(CoordinatorOf::Groups, machine, Coordinators::run_share_effect);
        let weak = Arc::downgrade(&shards);
        metadata.subscribe(Box::new(move |before, after| {
            if !Arc::ptr_eq(&before.removed_topics, &after.removed_topics)
                && let Some(shards) = weak.upgrade()
            {
                shards.image_changed();
            }
        }));
        Self {
            shards,
            admission: Mutex::new(()),
            reset_listeners: RwLock::default(),
            load_listeners: RwLock::default(),
        }
    }
}

impl Coordinated for ShareStates {
    const TOPIC: &'static str = SHARE_GROUP_STATE;

    fn coordinator(coordinators: &Coordinators) -> &Arc<Coordinator<Self>> {
        &coordinators.share_state.shards
    }
}

impl Coordinators {
    /// Returns the effective settings of a share group.
    pub fn share_settings(&self, group: &str) -> ShareSettings {
        let image = self.metadata.image();
        let overrides = image.overrides(&ConfigResource::Group(group.to_owned()));
        ShareSettings::resolve(BrokerConfigs::at(&self.settings, &image).layers(), &overrides)
    }

    /// Replaces the state by one without batches. Repeating a call without a start offset changes
    /// nothing. `group_shard` is the caller.
    pub(super) fn initialize_share_state(
        self: &Arc<Self>,
        group_shard: ShardRef,
        key: SharePartitionKey,
        state_epoch: i32,
        start_offset: Option<Offset>,
    ) -> StateFuture<()> {
        let command = ShareStateCommand::Initialize { key: key.clone(), state_epoch, start_offset };
        self.notify_reset_after(self.call_share_state_from(Some(group_shard), &key, command), key)
    }

    /// Returns the state, and fences leaders with a lower epoch.
    pub fn read_share_state(
        self: &Arc<Self>,
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> StateFuture<ShareState> {
        let command = ShareStateCommand::Read { key: key.clone(), leader_epoch };
        let read = self.call_share_state(&key, command);
        Box::pin(async move { read.await?.ok_or(ShareStateError::NotInitialized) })
    }

    /// Merges `update` into the state.
    pub fn write_share_state(
        self: &Arc<Self>,
        key: SharePartitionKey,
        update: ShareState,
    ) -> StateFuture<()> {
        let command = ShareStateCommand::Write { key: key.clone(), update };
        let written = self.call_share_state(&key, command);
        Box::pin(async move { written.await.map(drop) })
    }

    /// Replaces the state. A write cannot do that, because it removes no batch.
    pub fn replace_share_state(
        self: &Arc<Self>,
        key: SharePartitionKey,
        state: ShareState,
    ) -> StateFuture<()> {
        let command = ShareStateCommand::Replace { key: key.clone(), state };
        self.notify_reset_after(self.call_share_state(&key, command), key)
    }

    /// Returns the state without its batches, or `None` if it is not initialized.
    pub(crate) fn share_state_summary(
        self: &Arc<Self>,
        key: SharePartitionKey,
    ) -> StateFuture<Option<ShareState>> {
        self.call_share_state(&key, ShareStateCommand::Summary(key.clone()))
    }

    /// Removes the state. Succeeds if there is none.
    pub(super) fn delete_share_state(
        self: &Arc<Self>,
        group_shard: ShardRef,
        key: SharePartitionKey,
    ) -> StateFuture<()> {
        let command = ShareStateCommand::Delete(key.clone());
        self.notify_reset_after(self.call_share_state_from(Some(group_shard), &key, command), key)
    }

    /// Registers a function that is called when a state may have been initialized or deleted,
    /// before that operation resolves.
    pub fn on_share_state_reset(&self, listener: KeyListener) {
        self.share_state.reset_listeners.write().push(listener);
    }

    /// Registers a function that is called for each share-partition that must be loaded without a
    /// fetch: it has unwritten dead letters, or its state is ahead of its log.
    pub fn on_share_partition_needed(&self, listener: KeyListener) {
        self.share_state.load_listeners.write().push(listener);
    }

    pub(super) fn request_share_partitions(&self, keys: &[SharePartitionKey]) {
        for notify in self.share_state.load_listeners.read().iter() {
            keys.iter().for_each(notify);
        }
    }

    fn run_share_effect(self: Arc<Self>, shard: ShardRef, effect: ShareStateEffect) {
        match effect {
            // Detached: the task ends with the sync of the snapshots.
            ShareStateEffect::PruneLog => {
                drop(env::spawn(async move { self.prune_share_state(shard).await }));
            }
            ShareStateEffect::ResumeDeadLetters(keys) => self.request_share_partitions(&keys),
        }
    }

    pub fn stop_share_state(&self) {
        self.share_state.shards.close();
    }

    fn call_share_state(
        self: &Arc<Self>,
        key: &SharePartitionKey,
        command: ShareStateCommand,
    ) -> StateFuture<Option<ShareState>> {
        self.call_share_state_from(None, key, command)
    }

    fn call_share_state_from(
        self: &Arc<Self>,
        group_shard: Option<ShardRef>,
        key: &SharePartitionKey,
        command: ShareStateCommand,
    ) -> StateFuture<Option<ShareState>> {
        let name = key.to_string();
        if self.has_share_state_topic() {
            return self.send_share_state(group_shard, &name, command);
        }
        let this = Arc::clone(self);
        Box::pin(async move {
            // Only an initialization creates the topic, and another broker may just have done so.
            if matches!(command, ShareStateCommand::Initialize { .. }) {
                this.ensure_share_state_topic().finish().await?;
            } else if let Some(caught_up) = this.persistence.confirm_leadership() {
                caught_up.await.map_err(|_| CoordinatorError::Call(CallError::GivenUp))?;
            }
            match this.has_share_state_topic() {
                true => this.send_share_state(group_shard, &name, command).await,
                false => result_without_topic(&command),
            }
        })
    }

    fn has_share_state_topic(&self) -> bool {
        self.metadata.image().topic(SHARE_GROUP_STATE).is_some()
    }

    fn send_share_state(
        self: &Arc<Self>,
        group_shard: Option<ShardRef>,
        name: &str,
        command: ShareStateCommand,
    ) -> StateFuture<Option<ShareState>> {
        if self.partitions.deployment.leaders_can_move() {
            return self.route_share_state(group_shard, name, command);
        }
        let reply = self.call_shard_of::<ShareStates>(name, command);
        Box::pin(async move { Ok(reply.await??) })
    }

    pub(super) fn notify_reset(&self, key: &SharePartitionKey) {
        self.share_state.reset_listeners.read().iter().for_each(|notify| notify(key));
    }

    fn notify_reset_after(
        self: &Arc<Self>,
        reset: StateFuture<Option<ShareState>>,
        key: SharePartitionKey,
    ) -> StateFuture<()> {
        let this = Arc::clone(self);
        // A task, so that the listeners are called even if the caller has gone.
        let task = env::spawn(async move {
            let result = reset.await.map(drop);
            if matches!(result, Ok(()) | Err(ShareStateError::Unavailable(_))) {
                this.notify_reset(&key);
            }
            result
        });
        Box::pin(async move { task.await.map_err(|_| CoordinatorError::Call(CallError::GivenUp))? })
    }

    /// Deletes the records that precede a fresh snapshot of every share-partition. After a failure
    /// the log stays as it is until the shard asks again.
    async fn prune_share_state(&self, shard: ShardRef) {
        let found = self.partitions.find_by_name(SHARE_GROUP_STATE, shard.index);
        let Lookup::Open(partition) = found else { return };
        let redundant_end = partition.offsets().view.log_end;
        if self.share_state.shards.call_in(shard, ShareStateCommand::SnapshotAll).await.is_err() {
            return;
        }
        // Whatever the durability mode, the snapshots must be on disk before their sources go.
        if partition.sync_to(partition.offsets().view.log_end).await {
            off_thread(move || delete_before(&partition, redundant_end)).await;
        }
    }
}

pub(super) fn result_without_topic(
    command: &ShareStateCommand,
) -> Result<Option<ShareState>, ShareStateError> {
    match command {
        ShareStateCommand::Initialize { .. } => {
            Err(CoordinatorError::Call(CallError::NotAvailable).into())
        }
        ShareStateCommand::Write { .. } | ShareStateCommand::Replace { .. } => {
            Err(ShareStateError::NotInitialized)
        }
        ShareStateCommand::Read { .. }
        | ShareStateCommand::Summary(_)
        | ShareStateCommand::Delete(_)
        | ShareStateCommand::SnapshotAll => Ok(None),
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

impl From<Rejection> for ShareStateError {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::NotInitialized => Self::NotInitialized,
            Rejection::FencedStateEpoch => Self::FencedStateEpoch,
            Rejection::FencedLeaderEpoch => Self::FencedLeaderEpoch,
            Rejection::UnknownPartition => Self::UnknownPartition,
        }
    }
}

impl fmt::Debug for ShareCoordinator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.shards.fmt(f)
    }
}
