//! What the group and transaction coordinators have in common: starting a coordinator, mapping a
//! key to its shard, and calling shards.

use std::sync::{Arc, Weak};

use highwater_coordinator::java;
use highwater_coordinator::machine::Machine;
use highwater_coordinator::runtime::{
    CallError, Coordinator, Inspected, NewCoordinator, ShardLog, ShardView, StateMemory,
};
use highwater_observe::CoordinatorOf;
use highwater_types::PartitionIndex;
use parking_lot::Mutex;

use super::Coordinators;
use super::shard_log::CoordinatorLog;
use crate::admin::topics::CreateTopicError;
use crate::context::Context;
use crate::step::{BoxFuture, Step, off_thread};

/// What is needed to start a coordinator.
#[derive(Clone)]
pub(super) struct CoordinatorParts {
    pub(super) context: Context,
    pub(super) memory: Arc<StateMemory>,
    /// Runs the effects that the shards emit.
    pub(super) coordinators: Weak<Coordinators>,
}

impl CoordinatorParts {
    /// Creates the coordinator for a state machine.
    pub(super) fn start<M: Coordinated>(
        self,
        coordinates: CoordinatorOf,
        machine: impl Fn() -> M + Send + Sync + 'static,
        run_effect: fn(Arc<Coordinators>, PartitionIndex, M::Errand),
    ) -> Arc<Coordinator<M>> {
        let Self { context, memory, coordinators } = self;
        let Context { env, settings, metadata, partitions, metrics, health, .. } = context;
        let store = Arc::clone(&metadata);
        let log = CoordinatorLog {
            env: env.clone(),
            metadata,
            partitions,
            settings,
            health,
            topic: M::TOPIC,
            index: PartitionIndex::new(0),
        };
        Coordinator::new(NewCoordinator {
            env,
            metrics,
            coordinates,
            memory,
            image: Box::new(move || store.image()),
            machine: Box::new(machine),
            log: Box::new(move |index| {
                Arc::new(CoordinatorLog { index, ..log.clone() }) as Arc<dyn ShardLog>
            }),
            errands: Box::new(move |shard, effect| {
                if let Some(coordinators) = coordinators.upgrade() {
                    run_effect(coordinators, shard, effect);
                }
            }),
        })
    }
}

/// A state machine for which the broker hosts a coordinator.
pub trait Coordinated: Machine {
    /// The internal topic whose partitions store its shards.
    const TOPIC: &'static str;

    /// Returns the coordinator that runs this state machine.
    fn coordinator(coordinators: &Coordinators) -> &Arc<Coordinator<Self>>;
}

/// Why a shard cannot be reached.
#[derive(Debug, thiserror::Error)]
pub enum CoordinatorError {
    /// The internal topic could not be created.
    #[error("{topic} cannot be created: {source}")]
    NoTopic {
        topic: &'static str,
        /// The cause.
        source: CreateTopicError,
    },
    /// The call to the shard failed.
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
            let created = coordinators.topic_creator.create(topic);
            created.map_err(|source| CoordinatorError::NoTopic { topic, source })
        }))
    }

    /// Sends a command to the shard that owns `name`. The command is queued in order before this
    /// returns, unless the internal topic must be created first.
    pub(super) fn call_shard_of<M: Coordinated>(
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

    /// Sends a command to every shard that has a log. Returns the responses in shard order.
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

    /// Folds `visit` over the shards that have a log, one at a time, on the blocking pool. Returns
    /// the result and, for each shard, whether it was visited.
    pub(crate) async fn fold_shards<M: Coordinated, A: Default + Send + 'static>(
        &self,
        initial: A,
        visit: impl Fn(&mut A, &ShardView<'_, M>) + Send + Sync + 'static,
    ) -> (A, Vec<Result<Inspected<()>, CallError>>) {
        let image = self.metadata.image();
        // No other broker would list what a new controller is still adopting.
        if !self.partitions.is_coordinator() && image.controller() == Some(self.settings.node_id) {
            return (initial, vec![Err(CallError::NotAvailable)]);
        }
        let shared = Arc::new((Mutex::new(initial), visit));
        let mut visited = Vec::new();
        for shard in self.partitions.shards_on_disk(&image, M::TOPIC) {
            let shared = Arc::clone(&shared);
            let read = move |view: &ShardView<'_, M>| (shared.1)(&mut shared.0.lock(), view);
            visited.push(M::coordinator(self).inspect(shard, read).await);
        }
        (std::mem::take(&mut *shared.0.lock()), visited)
    }

    /// Returns the approximate memory of the shard that owns `name`, an upper bound for the state
    /// of `name`.
    pub(super) fn state_bytes_of<M: Coordinated>(&self, name: &str) -> usize {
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
    pub(super) fn shard_of<M: Coordinated>(&self, name: &str) -> Option<PartitionIndex> {
        Some(partition_for(name, self.metadata.image().topic(M::TOPIC)?.partitions.len()))
    }
}

/// Maps a key to a shard as Kafka does: the absolute value of Java's string hash, modulo the number
/// of partitions.
fn partition_for(name: &str, partitions: usize) -> PartitionIndex {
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
