//! Watches the memory budget.
//!
//! A task names each pool that stops work in the log and in `/readyz`, and has the allocator return
//! free memory. It has no timer while nothing is short.
//!
//! A housekeeping job evicts the longest-idle producers of all partitions when producer state nears
//! its memory limit. The policy is in `log::ProducerMemory`.

use std::sync::Arc;
use std::time::Duration;

use highwater_env::{self as env, ByteBudget, Clock, Pool, Shutdown, off_thread};
use highwater_observe::{Health, Warning, info, warn};

use super::{Background, mebibytes};
use crate::context::Context;
use crate::scheduler::Job;

const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

/// A shortage has ended once no work has been stopped for this long. Clients retry sooner.
const QUIET_PERIOD: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(super) struct MemoryWatch {
    budget: Arc<ByteBudget>,
    /// False for a broker that shares its process, and so its heap.
    has_own_heap: bool,
    health: Arc<Health>,
    clock: Arc<dyn Clock>,
    shutdown: Shutdown,
}

/// What the last review has found in one pool.
#[derive(Default)]
struct PoolState {
    refusals: u64,
    had_waiters: bool,
    /// With the time at which work was last stopped.
    shortage: Option<(Warning, Duration)>,
}

impl MemoryWatch {
    pub(super) fn new(context: &Context) -> Self {
        Self {
            budget: Arc::clone(&context.budget),
            has_own_heap: context.settings.memory_limit_bytes.is_some(),
            health: Arc::clone(&context.health),
            clock: Arc::clone(&context.env.clock),
            shutdown: context.shutdown.clone(),
        }
    }

    /// Starts the task, which ends when shutdown is requested.
    pub(super) fn start(&self) {
        let this = self.clone();
        drop(env::spawn(async move {
            tokio::select! {
                biased;
                () = this.shutdown.requested() => {}
                () = this.run() => {}
            }
        }));
    }

    async fn run(&self) {
        let mut states = Pool::ALL.map(|_| PoolState::default());
        loop {
            if states.iter().all(|state| !state.had_waiters && state.shortage.is_none()) {
                self.budget.wait_for_review().await;
            }
            let next_review = self.clock.sleep(REVIEW_INTERVAL);
            for (pool, state) in Pool::ALL.into_iter().zip(&mut states) {
                self.review(pool, state);
            }
            if self.has_own_heap {
                // What one arena has freed is of no use to the others.
                let expected_bytes = self.budget.used_bytes() + self.budget.limit_bytes() / 2;
                off_thread(move || env::trim_heap_above(expected_bytes)).await;
            }
            next_review.await;
        }
    }

    fn review(&self, pool: Pool, state: &mut PoolState) {
        let memory = self.budget.pool(pool);
        let now = self.clock.monotonic();
        // A short wait is ordinary backpressure, and background work may wait for its turn.
        let has_waiters = memory.waiters() > 0 && !is_for_background_work(pool);
        let is_stopped = memory.refusals() > state.refusals || (has_waiters && state.had_waiters);
        state.refusals = memory.refusals();
        state.had_waiters = has_waiters;
        match &mut state.shortage {
            None if is_stopped => state.shortage = Some((self.report(pool), now)),
            Some((_, stopped_at)) if is_stopped => *stopped_at = now,
            Some((_, stopped_at)) if now >= *stopped_at + QUIET_PERIOD => {
                info!(pool = pool.name(), "the memory pool is no longer short");
                state.shortage = None;
            }
            _ => {}
        }
    }

    fn report(&self, pool: Pool) -> Warning {
        let memory = self.budget.pool(pool);
        let state = format!(
            "it has {} of {} in use, and the budget {} of {}; {} raise highwater.memory.bytes",
            mebibytes(memory.used_bytes() as u64),
            mebibytes(memory.limit_bytes() as u64),
            mebibytes(self.budget.used_bytes() as u64),
            mebibytes(self.budget.limit_bytes() as u64),
            consequence(pool),
        );
        warn!(pool = pool.name(), state, "a memory pool is short");
        Warning::new(&self.health, format!("memory pool {}", pool.name()), state)
    }
}

fn is_for_background_work(pool: Pool) -> bool {
    matches!(pool, Pool::RemoteStorage | Pool::Journal | Pool::Mirror)
}

/// What clients see, and the remedies that need no restart.
fn consequence(pool: Pool) -> &'static str {
    match pool {
        Pool::Coordinators => {
            "new groups, members, offsets and transactional ids get COORDINATOR_NOT_AVAILABLE; \
             delete unused groups, or"
        }
        Pool::ProducerState => {
            "new producers get a retriable error until others have been idle for a minute; reuse \
             producers, or"
        }
        Pool::Metadata => {
            "new topics, partitions, configs, ACLs, quotas or users get POLICY_VIOLATION; delete \
             some, or"
        }
        Pool::ShareDelivery => "new share sessions and share-partitions wait;",
        Pool::Schedules => "new scheduled records get a retriable error;",
        _ => "requests wait or get a retriable error;",
    }
}

/// The retry interval while all producers are too recent to be evicted.
const EVICTION_RETRY_MS: i64 = 1_000;

impl Background {
    /// Schedules an eviction whenever producer state comes under memory pressure.
    pub(super) fn watch_producer_memory(&self) {
        let scheduler = Arc::downgrade(&self.scheduler);
        self.partitions.producer_memory().on_pressure(move || {
            if let Some(scheduler) = scheduler.upgrade() {
                scheduler.schedule(0, Job::EvictProducers);
            }
        });
    }

    /// Locks each open partition twice: to count its idle producers, and to evict them. Blocks.
    pub(super) fn evict_producers(&self) {
        let memory = self.partitions.producer_memory();
        let partitions = self.partitions.open_partitions();
        let mut census = memory.begin_eviction(self.env.clock.wall());
        for partition in &partitions {
            partition.lock().log.count_idle_producers(&mut census);
        }
        let mut eviction = census.select();
        for partition in &partitions {
            partition.lock().log.evict_producers(&mut eviction);
        }
        if memory.finish_eviction(&eviction) {
            self.scheduler.schedule(EVICTION_RETRY_MS, Job::EvictProducers);
        } else {
            env::trim_heap();
        }
    }
}
