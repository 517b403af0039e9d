//! Released types and names that have been replaced. They keep compiling; new code does not use
//! them.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use highwater_env::Env;
use highwater_metadata::Image;
use highwater_observe::{CoordinatorOf, Metrics};
use highwater_types::PartitionIndex;

use super::transactions::TransactionState;
use crate::group_state::consumer::seen_topics::SeenTopics;
use crate::machine::{Machine, Token, Turn};
use crate::pattern::Pattern;
use crate::runtime::{Coordinator, Host, ShardLog, StateMemory};

/// The dependencies of a [`Coordinator`].
pub struct NewCoordinator<M: Machine> {
    pub env: Env,
    pub metrics: Arc<Metrics>,
    /// The label under which this coordinator appears in metrics and logs.
    pub coordinates: CoordinatorOf,
    /// The memory accounting shared by all coordinators of the broker.
    pub memory: Arc<StateMemory>,
    /// Returns the current metadata image.
    pub image: Box<dyn Fn() -> Arc<Image> + Send + Sync>,
    /// Creates the state machine of a shard.
    pub machine: Box<dyn Fn() -> M + Send + Sync>,
    /// Returns the log of a shard.
    pub log: Box<dyn Fn(PartitionIndex) -> Arc<dyn ShardLog> + Send + Sync>,
    /// Receives the effects that a shard emits. Must not block.
    pub errands: Box<dyn Fn(PartitionIndex, M::Errand) + Send + Sync>,
}

impl<M: Machine> Coordinator<M> {
    /// Creates a coordinator whose shards are loaded on first use. Must be called inside the async
    /// runtime.
    pub fn new(parts: NewCoordinator<M>) -> Arc<Self> {
        let NewCoordinator { env, metrics, coordinates, memory, image, machine, log, errands } =
            parts;
        Self::start(Host {
            env,
            metrics,
            coordinates,
            memory,
            image,
            machine,
            log,
            effects: Box::new(move |shard, effect| errands(shard.index, effect)),
        })
    }
}

// Released with these auto traits, as was `Groups`, which contains it. Its `dyn TopicVisibility`
// would take them away, but is only queried, so a panic leaves no broken state there.
impl UnwindSafe for SeenTopics {}
impl RefUnwindSafe for SeenTopics {}

impl TransactionState {
    /// The inverse of [`Self::name`]; case-sensitive, as in Kafka.
    #[doc(hidden)]
    pub fn of_name(name: &str) -> Option<Self> {
        Self::from_name(name)
    }
}

impl Pattern {
    #[doc(hidden)]
    pub fn of_any_names(pattern: &str) -> Result<Self, String> {
        Self::compile(pattern)
    }
}

impl<'a, M: Machine> Turn<'a, M> {
    #[doc(hidden)]
    pub fn answer(&mut self, token: Token, reply: M::Reply) {
        self.respond(token, reply)
    }

    #[doc(hidden)]
    pub fn send_out(&mut self, effect: M::Errand) {
        self.emit(effect)
    }
}
