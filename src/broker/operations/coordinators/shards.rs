//! What the coordinators have in common: starting one, mapping a key to its shard, and calling the
//! shards of this broker.

use std::sync::{Arc, Weak};

use futures_util::future::join_all;
use highwater_broker_partitions::context::Context;
use highwater_coordinator::java;
use highwater_coordinator::machine::Machine;
use highwater_coordinator::runtime::{
    CallError, Coordinator, Host, Inspected, ShardRef, ShardView, StateMemory,
};
use highwater_env::{BoxFuture, Step, off_thread};
use highwater_metadata::{Image, MetadataStore};
use highwater_observe::CoordinatorOf;
use highwater_types::PartitionIndex;
use parking_lot::Mutex;

use super::Coordinators;
use super::shard_log::CoordinatorLog;
use crate::admin::topics::CreateTopicError;

#[derive(Clone)]
pub(super) struct CoordinatorParts {
    pub(super) context: Context,
    pub(super) memory: Arc<StateMemory>,
    /// Runs the effects that the shards emit.
    pub(super) coordinators: Weak<Coordinators>,
}

impl CoordinatorParts {
    pub(super) fn start<M: Coordinated>(
        self,
        coordinates: CoordinatorOf,
        machine: impl Fn() -> M + Send + Sync + 'static,
        run_effect: fn(Arc<Coordinators>, ShardRef, M::Effect),
    ) -> Arc<Coordinator<M>> {
        let Self { context, memory, coordinators } = self;
        let metadata = Arc::clone(&context.metadata);
        Coordinator::start(Host {
            env: context.env.clone(),
            metrics: Arc::clone(&context.metrics),
            coordinates,
            memory,
            image: Box::new(move || metadata.image()),
            machine: Box::new(machine),
            log: Box::new(move |index| Arc::new(CoordinatorLog::new(&context, M::TOPIC, index))),
            effects: Box::new(move |shard, effect| {
                if let Some(coordinators) = coordinators.upgrade() {
                    run_effect(coordinators, shard, effect);
                }
            }),
        })
    }
}

/// Notifies a coordinator of each new image that `concerns` it.
pub(super) fn follow_metadata<M: Coordinated>(
    coordinator: &Arc<Coordinator<M>>,
    metadata: &MetadataStore,
    concerns: fn(&Image, &Image) -> bool,
) {
    let coordinator = Arc::downgrade(coordinator);
    metadata.subscribe(Box::new(move |before, after| {
        if concerns(before, after)
            && let Some(coordinator) = coordinator.upgrade()
        {
            coordinator.image_changed();
        }
    }));
}

/// A state machine for which the broker hosts a coordinator.
pub trait Coordinated: Machine {
    /// The internal topic whose partitions store its shards.
    const TOPIC: &'static str;

    fn coordinator(coordinators: &Coordinators) -> &Arc<Coordinator<Self>>;
}

/// Why a shard cannot be reached.
#[derive(Debug, thiserror::Error)]
pub enum CoordinatorError {
    #[error("{topic} cannot be created: {source}")]
    NoTopic { topic: &'static str, source: CreateTopicError },
    #[error(transparent)]
    Call(#[from] CallError),
}

impl Coordinators {
    /// Creates the coordinator's internal topic if it does not exist.
    pub(super) fn ensure_topic_of<M: Coordinated>(
        self: &Arc<Self>,
    ) -> Step<Result<(), CoordinatorError>> {
        let topic = M::TOPIC;
        if self.metadata.image().topic(topic).is_some() {
            return Step::Now(Ok(()));
        }
        let coordinators = Arc::clone(self);
        Step::later(off_thread(move || {
            let created = match coordinators.admin.upgrade() {
                Some(admin) => admin.create_internal_topic(topic),
                None => Err(CreateTopicError::Storage("the broker has shut down".to_owned())),
            };
            created.map_err(|source| CoordinatorError::NoTopic { topic, source })
        }))
    }

    /// Sends a command to the shard that owns `name`. The command is queued in order before this
    /// returns, unless the internal topic must be created first.
    pub fn call_shard_of<M: Coordinated>(
        self: &Arc<Self>,
        name: &str,
        command: M::Command,
    ) -> BoxFuture<Result<M::Reply, CoordinatorError>> {
        if let Some(shard) = self.shard_of::<M>(name) {
            let response = M::coordinator(self).call(shard, command);
            return Box::pin(async move { Ok(response.await?) });
        }
        let coordinators = Arc::clone(self);
        let name = name.to_owned();
        Box::pin(async move {
            coordinators.ensure_topic_of::<M>().finish().await?;
            let shard = coordinators.shard_of::<M>(&name).ok_or(CallError::NotAvailable)?;
            Ok(M::coordinator(&coordinators).call(shard, command).await?)
        })
    }

    /// Sends a command to every served shard that has a log. Returns the responses in shard order.
    pub(super) fn call_each_shard_of<M: Coordinated>(
        &self,
        command: impl Fn() -> M::Command,
    ) -> BoxFuture<Vec<Result<M::Reply, CoordinatorError>>> {
        let coordinator = M::coordinator(self);
        let shards = self.partitions.shards_on_disk(&self.metadata.image(), M::TOPIC);
        let pending: Vec<_> =
            shards.into_iter().map(|shard| coordinator.call(shard, command())).collect();
        Box::pin(async move {
            let mut results = Vec::with_capacity(pending.len());
            for response in pending {
                results.push(response.await.map_err(CoordinatorError::from));
            }
            results
        })
    }

    /// Folds `visit` over the served shards that have a log, one at a time, on the blocking pool.
    /// Returns the result and, for each shard, whether it was visited.
    pub async fn fold_shards<M: Coordinated, A: Default + Send + 'static>(
        &self,
        initial: A,
        visit: impl Fn(&mut A, &ShardView<'_, M>) + Send + Sync + 'static,
    ) -> (A, Vec<Result<Inspected<()>, CallError>>) {
        let shards = self.partitions.shards_on_disk(&self.metadata.image(), M::TOPIC);
        self.fold(shards, initial, visit).await
    }

    /// As [`Self::fold_shards`], over all of `shards`. It waits for those that are moving, and
    /// has an error for each that another broker coordinates.
    pub async fn fold_each_of<M: Coordinated, A: Default + Send + 'static>(
        &self,
        shards: &[PartitionIndex],
        initial: A,
        visit: impl Fn(&mut A, &ShardView<'_, M>) + Send + Sync + 'static,
    ) -> (A, Vec<Result<Inspected<()>, CallError>>) {
        self.fold(self.without_empty::<M>(shards).await, initial, visit).await
    }

    /// Waits for the shards that are moving. Then leaves out those that are served without a log.
    pub(super) async fn without_empty<M: Coordinated>(
        &self,
        shards: &[PartitionIndex],
    ) -> Vec<PartitionIndex> {
        let can_move = self.partitions.deployment.leaders_can_move();
        if can_move {
            let coordinator = M::coordinator(self);
            join_all(shards.iter().filter_map(|shard| coordinator.until_settled(*shard))).await;
        }
        let image = self.metadata.image();
        let Some(topic) = image.topic(M::TOPIC) else { return Vec::new() };
        let is_served = |shard| !can_move || self.partitions.serves(topic, shard);
        // A log that has not arrived yet, or has left, is not held either.
        let is_empty =
            |shard| is_served(shard) && !self.partitions.holds(topic, shard) && is_served(shard);
        shards.iter().copied().filter(|shard| !is_empty(*shard)).collect()
    }

    async fn fold<M: Coordinated, A: Default + Send + 'static>(
        &self,
        shards: Vec<PartitionIndex>,
        initial: A,
        visit: impl Fn(&mut A, &ShardView<'_, M>) + Send + Sync + 'static,
    ) -> (A, Vec<Result<Inspected<()>, CallError>>) {
        let shared = Arc::new((Mutex::new(initial), visit));
        let mut visited = Vec::new();
        for shard in shards {
            let shared = Arc::clone(&shared);
            let read = move |view: &ShardView<'_, M>| (shared.1)(&mut shared.0.lock(), view);
            visited.push(M::coordinator(self).inspect(shard, read).await);
        }
        (std::mem::take(&mut *shared.0.lock()), visited)
    }

    /// Returns the approximate memory of the shard that owns `name`, an upper bound for the state
    /// of `name`.
    pub fn state_bytes_of<M: Coordinated>(&self, name: &str) -> usize {
        self.shard_of::<M>(name).map_or(0, |shard| M::coordinator(self).state_bytes(shard))
    }

    /// Loads the shards that have a log in the background, so that timeouts and expiry resume after
    /// a restart, and prepared transactions complete.
    pub(super) fn load_shards_of<M: Coordinated>(&self) {
        for shard in self.partitions.shards_on_disk(&self.metadata.image(), M::TOPIC) {
            M::coordinator(self).load(shard);
        }
    }

    /// Returns the partition of the internal topic that owns `name`, or `None` if the topic does
    /// not exist yet.
    pub fn shard_of<M: Coordinated>(&self, name: &str) -> Option<PartitionIndex> {
        Some(partition_for(name, self.metadata.image().topic(M::TOPIC)?.partitions.len()))
    }
}

/// Maps a key to a shard as Kafka does: the absolute value of Java's string hash, modulo the number
/// of partitions.
pub(super) fn partition_for(name: &str, partitions: usize) -> PartitionIndex {
    // Kafka's `Utils.abs`: `i32::MIN` has no absolute value and maps to 0.
    let positive = java::string_hash(name).checked_abs().unwrap_or(0);
    let count = i32::try_from(partitions).unwrap_or(i32::MAX).max(1);
    PartitionIndex::new(positive % count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_go_to_the_partitions_where_kafka_keeps_them() {
        assert_eq!(partition_for("g1", 50), PartitionIndex::new(42));
        assert_eq!(partition_for("my-group", 50), PartitionIndex::new(12));
        // Java: "polygenelubricants".hashCode() == Integer.MIN_VALUE.
        assert_eq!(partition_for("polygenelubricants", 50), PartitionIndex::new(0));
    }
}
