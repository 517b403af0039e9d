//! What the coordinators of the broker share: their parts, which shard keeps a name and the way there, which shards there are.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::Coordinators;
use super::shard_log::CoordinatorLog;
use crate::broker::admin::topics::CreateTopicError;
use crate::broker::context::Context;
use crate::broker::registry::PartitionRegistry;
use crate::broker::step::{BoxFuture, Step, off_thread};
use crate::coordinator::machine::Machine;
use crate::coordinator::runtime::{
    CallError, Coordinator, Inspected, NewCoordinator, ShardLog, ShardView, StateMemory,
};
use crate::metadata::Image;
use crate::observe::CoordinatorOf;
use crate::types::PartitionIndex;

/// What is needed to start a coordinator.
#[derive(Clone)]
pub(super) struct CoordinatorParts {
    pub(super) context: Context,
    pub(super) memory: Arc<StateMemory>,
    /// Runs the effects that the shards emit.
    pub(super) coordinators: Weak<Coordinators>,
}

impl CoordinatorParts {
    /// The coordinator of a state machine.
    pub(super) fn start<M: Coordinated>(
        self,
        coordinates: CoordinatorOf,
        machine: impl Fn() -> M + Send + Sync + 'static,
        run_errand: fn(Arc<Coordinators>, PartitionIndex, M::Errand),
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
            errands: Box::new(move |shard, errand| {
                if let Some(coordinators) = coordinators.upgrade() {
                    run_errand(coordinators, shard, errand);
                }
            }),
        })
    }
}

/// A state machine that the broker has a coordinator of.
pub(crate) trait Coordinated: Machine {
    /// The topic whose partitions are its shards.
    const TOPIC: &'static str;

    /// Its coordinator.
    fn coordinator(coordinators: &Coordinators) -> &Arc<Coordinator<Self>>;
}

/// Why a shard cannot be reached.
#[derive(Debug, thiserror::Error)]
pub enum CoordinatorError {
    /// The internal topic could not be made.
    #[error("{topic} cannot be created: {source}")]
    NoTopic {
        /// Which one.
        topic: &'static str,
        /// Why.
        source: CreateTopicError,
    },
    /// The shard did not answer.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl Coordinators {
    /// Makes sure that the shards of a coordinator have a place: creates its topic when it is first needed.
    pub(super) fn ensure_topic_of<M: Coordinated>(
        self: &Arc<Self>,
    ) -> Step<Result<(), CoordinatorError>> {
        let topic = M::TOPIC;
        if self.metadata.image().topic(topic).is_some() {
            return Step::Now(Ok(()));
        }
        let coordinators = Arc::clone(self);
        Step::later(off_thread(move || {
            let made = coordinators.topic_creator.create(topic);
            made.map_err(|source| CoordinatorError::NoTopic { topic, source })
        }))
    }

    /// Sends a command to the shard that keeps `name`. It is queued, behind those that came earlier, before this returns,
    /// unless the very first one must create the topic.
    pub(super) fn call_shard_of<M: Coordinated>(
        self: &Arc<Self>,
        name: &str,
        command: M::Command,
    ) -> BoxFuture<Result<M::Reply, CoordinatorError>> {
        if let Some(shard) = self.shard_of::<M>(name) {
            let answer = M::coordinator(self).call(shard, command);
            return Box::pin(async move { Ok(answer.await?) });
        }
        let (coordinators, name) = (Arc::clone(self), name.to_owned());
        Box::pin(async move {
            coordinators.ensure_topic_of::<M>().finish().await?;
            let shard = coordinators.shard_of::<M>(&name).ok_or(CallError::NotAvailable)?;
            Ok(M::coordinator(&coordinators).call(shard, command).await?)
        })
    }

    /// Sends a command to every shard that has a log; the answers in order of the shards.
    pub(super) fn call_each_shard_of<M: Coordinated>(
        &self,
        command: impl Fn() -> M::Command,
    ) -> BoxFuture<Vec<Result<M::Reply, CoordinatorError>>> {
        let coordinator = M::coordinator(self);
        let shards = shards_on_disk(&self.metadata.image(), &self.partitions, M::TOPIC);
        let answers: Vec<_> =
            shards.into_iter().map(|shard| coordinator.call(shard, command())).collect();
        Box::pin(async move {
            let mut replies = Vec::with_capacity(answers.len());
            for answer in answers {
                replies.push(answer.await.map_err(CoordinatorError::from));
            }
            replies
        })
    }

    pub(in crate::broker) async fn fold_shards<M: Coordinated, A: Default + Send + 'static>(
        &self,
        initial: A,
        visit: impl Fn(&mut A, &ShardView<'_, M>) + Send + Sync + 'static,
    ) -> (A, Vec<Result<Inspected<()>, CallError>>) {
        let shared = Arc::new((Mutex::new(initial), visit));
        let mut visited = Vec::new();
        let shards = shards_on_disk(&self.metadata.image(), &self.partitions, M::TOPIC);
        for shard in shards {
            let shared = Arc::clone(&shared);
            let read = move |view: &ShardView<'_, M>| (shared.1)(&mut shared.0.lock(), view);
            visited.push(M::coordinator(self).inspect(shard, read).await);
        }
        (std::mem::take(&mut *shared.0.lock()), visited)
    }

    /// About how much memory the shard that keeps `name` takes: nothing that it knows of `name` takes more.
    pub(super) fn state_bytes_of<M: Coordinated>(&self, name: &str) -> usize {
        self.shard_of::<M>(name).map_or(0, |shard| M::coordinator(self).state_bytes(shard))
    }

    /// Shards that have a log are read at once, in the background, so that time-outs and expiry go on after a restart and
    /// transactions that are prepared end.
    pub(super) fn load_shards_of<M: Coordinated>(&self) {
        for shard in shards_on_disk(&self.metadata.image(), &self.partitions, M::TOPIC) {
            M::coordinator(self).load(shard);
        }
    }

    /// The partition of the coordinator's topic that keeps `name`; `None` before the topic exists.
    pub(super) fn shard_of<M: Coordinated>(&self, name: &str) -> Option<PartitionIndex> {
        Some(partition_for(name, self.metadata.image().topic(M::TOPIC)?.partitions.len()))
    }
}

/// The partitions of an internal topic that something was written to.
fn shards_on_disk(
    image: &Image,
    partitions: &PartitionRegistry,
    topic: &str,
) -> Vec<PartitionIndex> {
    let Some(topic) = image.topic(topic) else { return Vec::new() };
    let all = (0..topic.partitions.len()).filter_map(|index| i32::try_from(index).ok());
    all.map(PartitionIndex::new).filter(|index| partitions.holds(topic, *index)).collect()
}

/// Kafka's choice: the absolute value of Java's hash of the name, modulo the number of partitions.
fn partition_for(name: &str, partitions: usize) -> PartitionIndex {
    let hash = name
        .encode_utf16()
        .fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    // Kafka's `Utils.abs`: the smallest number has no absolute value and counts as 0.
    let positive = hash.checked_abs().unwrap_or(0);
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
