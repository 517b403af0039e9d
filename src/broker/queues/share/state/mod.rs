//! Reads and changes the state of share-partitions, which the share coordinator stores.
//!
//! Each operation resolves once its result is durable. Operations on one key take effect in call
//! order, even if their futures are dropped.
//!
//! - `changes` serves the group coordinator.
//! - `peers` carries the operations to the broker of a cluster that has the key's shard.

mod changes;
mod peers;

use std::sync::{Arc, Weak};

use highwater_broker_operations::coordinators::{CoordinatorError, Coordinators};
use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::internal_topics::SHARE_GROUP_STATE;
use highwater_broker_partitions::persistence::Persistence;
use highwater_broker_peers::router::Router;
use highwater_coordinator::runtime::{CallError, ShardRef};
use highwater_coordinator::share_state::{
    Rejection, SharePartitionKey, ShareState, ShareStateCommand, ShareStates,
};
use highwater_env::{self as env, BoxFuture, Env};
use highwater_metadata::MetadataStore;
use highwater_types::{BrokerId, LeaderEpoch, Offset};
use parking_lot::Mutex;

use super::ShareDelivery;

#[derive(Debug)]
pub struct StateStore {
    env: Env,
    node_id: BrokerId,
    metadata: Arc<MetadataStore>,
    coordinators: Arc<Coordinators>,
    persistence: Arc<dyn Persistence>,
    router: Arc<Router>,
    leaders_can_move: bool,
    /// Caches the state of the loaded share-partitions.
    delivery: Weak<ShareDelivery>,
    /// Held from the check of a request's epochs until it is queued, so that it precedes those of
    /// later epochs.
    admission: Mutex<()>,
}

type StateFuture<T> = BoxFuture<Result<T, ShareStateError>>;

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

impl ShareStateError {
    /// True if another broker has the shard of the share coordinator by now.
    pub(super) fn has_moved(&self) -> bool {
        matches!(self, Self::Unavailable(CoordinatorError::Call(CallError::GivenUp)))
    }
}

impl From<CallError> for ShareStateError {
    fn from(error: CallError) -> Self {
        Self::Unavailable(error.into())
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

impl StateStore {
    pub(super) fn new(
        context: &Context,
        coordinators: &Arc<Coordinators>,
        delivery: Weak<ShareDelivery>,
    ) -> Arc<Self> {
        let this = Arc::new(Self {
            env: context.env.clone(),
            node_id: context.settings.node_id,
            metadata: Arc::clone(&context.metadata),
            coordinators: Arc::clone(coordinators),
            persistence: Arc::clone(&context.persistence),
            router: Arc::clone(&context.router),
            leaders_can_move: context.partitions.deployment.leaders_can_move(),
            delivery,
            admission: Mutex::new(()),
        });
        coordinators.attach_queues(Arc::<Self>::downgrade(&this));
        this
    }

    /// Returns the state, and fences leaders with a lower epoch.
    pub fn read(
        self: &Arc<Self>,
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> StateFuture<ShareState> {
        let read =
            self.call(None, &key, ShareStateCommand::Read { key: key.clone(), leader_epoch });
        Box::pin(async move { read.await?.ok_or(ShareStateError::NotInitialized) })
    }

    /// Merges `update` into the state.
    pub(super) fn write(
        self: &Arc<Self>,
        key: SharePartitionKey,
        update: ShareState,
    ) -> StateFuture<()> {
        let written = self.call(None, &key, ShareStateCommand::Write { key: key.clone(), update });
        Box::pin(async move { written.await.map(drop) })
    }

    /// Replaces the state. A write cannot do that, because it removes no batch.
    pub(super) fn replace(
        self: &Arc<Self>,
        key: SharePartitionKey,
        state: ShareState,
    ) -> StateFuture<()> {
        self.reset(None, key.clone(), ShareStateCommand::Replace { key, state })
    }

    /// Replaces the state by one without batches. Repeating a call without a start offset changes
    /// nothing. `group_shard` is the caller.
    fn initialize(
        self: &Arc<Self>,
        group_shard: ShardRef,
        key: SharePartitionKey,
        state_epoch: i32,
        start_offset: Option<Offset>,
    ) -> StateFuture<()> {
        let command = ShareStateCommand::Initialize { key: key.clone(), state_epoch, start_offset };
        self.reset(Some(group_shard), key, command)
    }

    /// Removes the state. Succeeds if there is none.
    fn delete(self: &Arc<Self>, group_shard: ShardRef, key: SharePartitionKey) -> StateFuture<()> {
        self.reset(Some(group_shard), key.clone(), ShareStateCommand::Delete(key))
    }

    /// Returns the state without its batches, or `None` if it is not initialized.
    fn summary(self: &Arc<Self>, key: SharePartitionKey) -> StateFuture<Option<ShareState>> {
        self.call(None, &key, ShareStateCommand::Summary(key.clone()))
    }

    /// Runs a command that replaces the state. If it may have done so, the share-partition is
    /// unloaded before the result is known.
    fn reset(
        self: &Arc<Self>,
        group_shard: Option<ShardRef>,
        key: SharePartitionKey,
        command: ShareStateCommand,
    ) -> StateFuture<()> {
        let reset = self.call(group_shard, &key, command);
        let this = Arc::clone(self);
        // A task, so that the share-partition is unloaded even if the caller has gone.
        let task = env::spawn(async move {
            let result = reset.await.map(drop);
            if matches!(result, Ok(()) | Err(ShareStateError::Unavailable(_))) {
                this.unload(&key);
            }
            result
        });
        Box::pin(async move { task.await.map_err(|_| CallError::GivenUp)? })
    }

    /// Forgets a share-partition whose stored state has been replaced.
    fn unload(&self, key: &SharePartitionKey) {
        if let Some(delivery) = self.delivery.upgrade()
            && let Some(group) = delivery.find_group(&key.group)
        {
            group.reset(key.into());
        }
    }

    fn call(
        self: &Arc<Self>,
        group_shard: Option<ShardRef>,
        key: &SharePartitionKey,
        command: ShareStateCommand,
    ) -> StateFuture<Option<ShareState>> {
        let name = key.to_string();
        if self.has_topic() {
            return self.send(group_shard, &name, command);
        }
        let this = Arc::clone(self);
        Box::pin(async move {
            // Only an initialization creates the topic, and another broker may just have done so.
            if matches!(command, ShareStateCommand::Initialize { .. }) {
                this.coordinators.ensure_share_state_topic().finish().await?;
            } else if let Some(caught_up) = this.persistence.confirm_leadership() {
                caught_up.await.map_err(|_| CallError::GivenUp)?;
            }
            match this.has_topic() {
                true => this.send(group_shard, &name, command).await,
                false => result_without_topic(&command),
            }
        })
    }

    fn has_topic(&self) -> bool {
        self.metadata.image().topic(SHARE_GROUP_STATE).is_some()
    }

    fn send(
        &self,
        group_shard: Option<ShardRef>,
        name: &str,
        command: ShareStateCommand,
    ) -> StateFuture<Option<ShareState>> {
        if self.leaders_can_move {
            return self.route(group_shard, name, command);
        }
        let reply = self.coordinators.call_shard_of::<ShareStates>(name, command);
        Box::pin(async move { Ok(reply.await??) })
    }
}

fn result_without_topic(
    command: &ShareStateCommand,
) -> Result<Option<ShareState>, ShareStateError> {
    match command {
        ShareStateCommand::Initialize { .. } => Err(CallError::NotAvailable.into()),
        ShareStateCommand::Write { .. } | ShareStateCommand::Replace { .. } => {
            Err(ShareStateError::NotInitialized)
        }
        ShareStateCommand::Read { .. }
        | ShareStateCommand::Summary(_)
        | ShareStateCommand::Delete(_)
        | ShareStateCommand::SnapshotAll => Ok(None),
    }
}
