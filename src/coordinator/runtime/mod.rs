//! The coordinator runtime: gives each shard a log, a mailbox and timers (Kafka's
//! `CoordinatorRuntime`).
//!
//! # Threads
//!
//! A caller puts a command into the shard's mailbox under a short lock and gets a future of the
//! response. The first command starts a task, the runner, which owns the shard's state while it
//! runs. The runner takes a burst of queued commands, executes them in order, appends their records
//! together, and exits when the mailbox is empty. Bursts form because of the task switch: commands
//! from connections that are ready at the same time share a batch. An idle shard has no task.
//!
//! Each response leaves the runner with the shard's log end offset, and the caller's future waits
//! until that offset is durable. The runner continues meanwhile. Effects are released in the same
//! way.
//!
//! After each turn the shard publishes its memory use (`memory`). When the pool is nearly full,
//! idle transactional ids are expired early; when it is full, commands that would grow the state
//! are rejected.
//!
//! CPU-intensive turns move the state to the blocking pool, and so do inspections, which may walk
//! millions of entries for a listing or for metrics. Only the commands of that shard wait.
//!
//! A shard is loaded from its log on the blocking pool when its first command arrives. If an append
//! fails, the state no longer matches the log, so the shard is unloaded and all waiting callers get
//! an error. The next command reloads it, or else a scheduled wakeup does, so that open
//! transactions still time out and complete.
//!
//! # Leadership
//!
//! In a cluster, a shard lives for one leader epoch of its partition. Its commands wait while the
//! partition is being adopted or handed over. In the second case they then fail, when the metadata
//! names the broker at which the client should retry.

mod append;
mod load;
mod log;
mod memory;
mod runner;
mod scheduler;
mod shard;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_env::{self as env, Env};
use highwater_metadata::Image;
use highwater_observe::{CoordinatorOf, Metrics};
use highwater_types::wire::wire_structs;
use highwater_types::{LeaderEpoch, PartitionIndex};
use parking_lot::RwLock;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub use self::log::{
    Append, LogBatch, LogFuture, Logged, LoggedEntry, Replayed, ShardLog, ShardLogError, Written,
};
pub use self::memory::StateMemory;
use self::scheduler::Scheduler;
use self::shard::Shard;
use crate::machine::{Machine, Now};

#[cfg(test)]
mod tests;

/// The delay between two eviction rounds while memory stays nearly exhausted.
const EVICTION_INTERVAL: Duration = Duration::from_millis(20);

/// The shards of one internal topic.
pub struct Coordinator<M: Machine> {
    shared: Arc<Shared<M>>,
    shards: RwLock<Shards<M>>,
    scheduler_task: JoinHandle<()>,
}

struct Shards<M: Machine> {
    /// The latest shard of each partition that has been local. It may be closed.
    latest: BTreeMap<PartitionIndex, Arc<Shard<M>>>,
    is_closed: bool,
}

wire_structs! {
    /// A shard in one leader epoch of its partition, or in any if that is [`LeaderEpoch::NONE`].
    #[derive(Copy)]
    struct ShardRef {
        index: PartitionIndex,
        epoch: LeaderEpoch = LeaderEpoch::NONE,
    }
}

impl From<PartitionIndex> for ShardRef {
    fn from(index: PartitionIndex) -> Self {
        Self { index, epoch: LeaderEpoch::NONE }
    }
}

pub struct Host<M: Machine> {
    pub env: Env,
    pub metrics: Arc<Metrics>,
    /// The label under which this coordinator appears in metrics and logs.
    pub coordinates: CoordinatorOf,
    /// The memory accounting shared by all coordinators of the broker.
    pub memory: Arc<StateMemory>,
    pub image: Box<dyn Fn() -> Arc<Image> + Send + Sync>,
    pub machine: Box<dyn Fn() -> M + Send + Sync>,
    /// Returns the log of a shard, in the current leader epoch.
    pub log: Box<dyn Fn(PartitionIndex) -> Arc<dyn ShardLog> + Send + Sync>,
    /// Receives the effects that a shard emits. Must not block.
    pub effects: Box<dyn Fn(ShardRef, M::Effect) + Send + Sync>,
}

struct Shared<M: Machine> {
    parts: Host<M>,
    scheduler: Arc<Scheduler>,
}

/// Why a command got no response from the state machine. All of these are transient: clients look
/// up the coordinator again and retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The shard's log cannot be read or written.
    #[error("the coordinator's log is unavailable")]
    NotAvailable,
    #[error("the coordinator's request queue is full")]
    Overloaded,
    #[error("coordinator memory is full; raise highwater.memory.bytes")]
    NoMemory,
    /// The broker is shutting down or is not the coordinator, or the shard was unloaded while the
    /// command was pending.
    #[error("the request was cancelled because the coordinator was unloaded or is shutting down")]
    GivenUp,
}

/// A response, and the append that must be durable before it is sent.
type CallResult<M> = Result<(<M as Machine>::Reply, Option<Written>), CallError>;

impl<M: Machine> Coordinator<M> {
    /// Creates a coordinator whose shards are loaded on first use. Must be called inside the async
    /// runtime.
    pub fn start(parts: Host<M>) -> Arc<Self> {
        let scheduler = Arc::new(Scheduler::new(Arc::clone(&parts.env.clock)));
        let shared = Arc::new(Shared { parts, scheduler: Arc::clone(&scheduler) });
        Arc::new_cyclic(|this: &Weak<Self>| {
            let memory = Arc::clone(&shared.parts.memory);
            let evicts = shared.parts.coordinates == CoordinatorOf::Transactions;
            let waking = this.clone();
            let evicting = this.clone();
            let background = async move {
                tokio::select! {
                    () = Self::run_scheduler(waking, scheduler) => {}
                    () = Self::evict_under_pressure(evicting, memory), if evicts => {}
                }
            };
            let shards = RwLock::new(Shards { latest: BTreeMap::new(), is_closed: false });
            Self { shared, shards, scheduler_task: env::spawn(background) }
        })
    }

    async fn run_scheduler(this: Weak<Self>, scheduler: Arc<Scheduler>) {
        loop {
            let due = scheduler.next().await;
            let Some(coordinator) = this.upgrade() else { return };
            due.into_iter().filter_map(|index| coordinator.latest(index)).for_each(|shard| {
                shard.on_wakeup();
            });
        }
    }

    async fn evict_under_pressure(this: Weak<Self>, memory: Arc<StateMemory>) {
        loop {
            memory.eviction_needed().await;
            let Some(coordinator) = this.upgrade() else { return };
            coordinator.evict_from_large_shards();
            let backoff = coordinator.shared.parts.env.clock.sleep(EVICTION_INTERVAL);
            // The sleeping task must not keep the coordinator alive.
            drop(coordinator);
            backoff.await;
        }
    }

    /// Shards below the average size are skipped, because they are not the cause of the pressure.
    fn evict_from_large_shards(&self) {
        let shards = self.open_shards();
        let bytes = |shard: &Arc<Shard<M>>| shard.state_bytes.load(Ordering::Relaxed);
        let average = shards.iter().map(bytes).sum::<usize>() / shards.len().max(1);
        shards.iter().filter(|shard| bytes(shard) >= average.max(1)).for_each(Shard::evict_idle);
    }

    /// Sends a command to a shard. It is queued before this returns, after all earlier commands,
    /// and is executed even if the future is dropped, unless it has waited for an adoption.
    pub fn call(
        &self,
        shard: PartitionIndex,
        command: M::Command,
    ) -> impl Future<Output = Result<M::Reply, CallError>> + Send + use<M> {
        self.call_in(shard.into(), command)
    }

    /// As [`Self::call`], but fails in any other leader epoch.
    pub fn call_in(
        &self,
        wanted: ShardRef,
        command: M::Command,
    ) -> impl Future<Output = Result<M::Reply, CallError>> + Send + use<M> {
        let shard = self.local_shard(wanted.index).filter(|shard| shard.is_in(wanted.epoch));
        let (sender, receiver) = oneshot::channel();
        if let Some(shard) = &shard {
            shard.queue(command, sender);
        }
        async move {
            let shard = shard.ok_or(CallError::GivenUp)?;
            // The sender is dropped when the shard is unloaded.
            let (reply, written) = match receiver.await.unwrap_or(Err(CallError::GivenUp)) {
                Ok(response) => response,
                Err(error) => return Err(explain(&**shard.log(), error).await),
            };
            if let Some(durable) = written.and_then(|written| shard.log().durable(written))
                && durable.await.is_err()
            {
                return Err(explain(&**shard.log(), CallError::NotAvailable).await);
            }
            Ok(reply)
        }
    }

    /// The estimated memory used by a shard; 0 while it is not loaded.
    pub fn state_bytes(&self, shard: PartitionIndex) -> usize {
        self.latest(shard).map_or(0, |shard| shard.state_bytes.load(Ordering::Relaxed))
    }

    /// Loads a shard now rather than on its first command, so that its timers run.
    pub fn load(&self, shard: PartitionIndex) {
        self.local_shard(shard).iter().for_each(Shard::load);
    }

    /// Closes the shards that have left, and loads those of `local` that have arrived with a log.
    pub fn follow_leadership(&self, local: &[PartitionIndex]) {
        let departed = self.open_shards().into_iter().filter(|shard| !shard.log().is_local());
        departed.for_each(|shard| shard.depart());
        let shards = local.iter().filter_map(|index| self.local_shard(*index));
        shards.for_each(|shard| shard.load_on_arrival());
    }

    /// Completes when commands to the shard no longer wait for its partition.
    pub fn until_settled(&self, shard: PartitionIndex) -> Option<LogFuture<()>> {
        Some(self.local_shard(shard)?.log().until_settled())
    }

    /// True if the shard is local, or ever was.
    pub fn has_hosted(&self, shard: PartitionIndex) -> bool {
        self.latest(shard).is_some()
    }

    pub fn image_changed(&self) {
        self.open_shards().iter().for_each(Shard::image_changed);
    }

    /// Rejects further commands and fails all pending ones.
    pub fn close(&self) {
        self.scheduler_task.abort();
        self.shards.write().is_closed = true;
        self.open_shards().iter().for_each(Shard::close);
    }

    /// Returns the shard of the current leader epoch, unless another broker has it.
    fn local_shard(&self, index: PartitionIndex) -> Option<Arc<Shard<M>>> {
        let is_current = |shard: &Arc<Shard<M>>| shard.log().is_local() && !shard.has_departed();
        if let Some(shard) = self.latest(index).filter(is_current) {
            return Some(shard);
        }
        let mut shards = self.shards.write();
        match shards.latest.get(&index) {
            Some(shard) if is_current(shard) => return Some(Arc::clone(shard)),
            Some(shard) => shard.depart(),
            None => {}
        }
        let log = (self.shared.parts.log)(index);
        if shards.is_closed || !log.is_local() {
            return None;
        }
        let shard = Shard::new(index, log, Arc::clone(&self.shared));
        shards.latest.insert(index, Arc::clone(&shard));
        Some(shard)
    }

    fn latest(&self, index: PartitionIndex) -> Option<Arc<Shard<M>>> {
        self.shards.read().latest.get(&index).cloned()
    }

    fn open_shards(&self) -> Vec<Arc<Shard<M>>> {
        let shards = self.shards.read();
        shards.latest.values().filter(|shard| !shard.has_departed()).cloned().collect()
    }
}

/// A shard whose partition is moving fails in many ways. The caller then learns that it has left,
/// but only once the metadata names its next coordinator.
async fn explain(log: &dyn ShardLog, error: CallError) -> CallError {
    if log.is_served() {
        return error;
    }
    log.until_settled().await;
    if log.is_local() { error } else { CallError::GivenUp }
}

impl<M: Machine> Drop for Coordinator<M> {
    fn drop(&mut self) {
        self.scheduler_task.abort();
    }
}

impl<M: Machine> std::fmt::Debug for Coordinator<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Coordinator").field("shards", &self.open_shards().len()).finish()
    }
}

pub struct ShardView<'a, M: Machine> {
    pub machine: &'a M,
    pub hard: &'a M::Hard,
    pub now: Now,
    written: Option<Written>,
}

/// A queued inspection; it gets an error if the shard cannot be loaded.
type Inspection<M> = Box<dyn FnOnce(Result<ShardView<'_, M>, CallError>) + Send>;

/// The result of an inspection, which may reflect records that are not yet synced.
pub struct Inspected<T> {
    value: T,
    durable: Option<LogFuture<Result<(), ShardLogError>>>,
}

impl<T> Inspected<T> {
    /// Returns the result once the records that it reflects are durable, as responses to clients
    /// require.
    pub async fn durable(self) -> Result<T, CallError> {
        if let Some(durable) = self.durable {
            durable.await.map_err(|_| CallError::NotAvailable)?;
        }
        Ok(self.value)
    }
}

impl<M: Machine> Coordinator<M> {
    /// Calls `read` with the state of a shard. It is queued before this returns, and skipped if the
    /// future has been dropped.
    pub fn inspect<T, F>(
        &self,
        shard: PartitionIndex,
        read: F,
    ) -> impl Future<Output = Result<Inspected<T>, CallError>> + Send + use<M, T, F>
    where
        T: Send + 'static,
        F: FnOnce(&ShardView<'_, M>) -> T + Send + 'static,
    {
        let shard = self.local_shard(shard);
        let (sender, receiver) = oneshot::channel();
        if let Some(shard) = &shard {
            shard.queue_inspection(Box::new(move |view| {
                if !sender.is_closed() {
                    drop(sender.send(view.map(|view| (read(&view), view.written))));
                }
            }));
        }
        async move {
            let shard = shard.ok_or(CallError::GivenUp)?;
            let (value, written) = match receiver.await.unwrap_or(Err(CallError::GivenUp)) {
                Ok(response) => response,
                Err(error) => return Err(explain(&**shard.log(), error).await),
            };
            let durable = written.and_then(|written| shard.log().durable(written));
            Ok(Inspected { value, durable })
        }
    }
}
