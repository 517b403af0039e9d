//! Accounts for coordinator state in the `coordinators` pool of the memory budget.
//!
//! The state of a shard mirrors its log, so it is loaded regardless of the budget; only growth can
//! be rejected. When the pool is nearly full, idle transactional ids are expired early. When it is
//! full, commands that would grow the state fail with a retriable error, while existing members,
//! groups and offsets keep working.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use highwater_env::{ByteBudget, BytePermit, Pool};
use highwater_observe::{CoordinatorOf, Counter, LogInterval, warn};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::machine::Growth;

/// Each coordinator may grow to the pool's limit divided by this, even if the other one has filled
/// the pool. Eviction starts when less than that amount is free.
const RESERVE_DIVISOR: usize = 16;

/// New groups, and state that never expires, leave the pool's limit divided by this to the groups
/// that exist.
const HEADROOM_DIVISOR: usize = 8;

/// One record may take the budget divided by this. It is copied twice on its way to the log.
const RECORD_DIVISOR: usize = 8;

/// Idle groups keep their offsets while all groups take at most the budget divided by this. The
/// pool's limit would not do, because a passing peak of another pool lowers it.
const IDLE_OFFSETS_DIVISOR: usize = 4;

/// The memory used by all coordinators of a broker.
#[derive(Debug)]
pub struct StateMemory {
    budget: Arc<ByteBudget>,
    pool: Arc<ByteBudget>,
    /// The total of all shards. Updated while `permit` is locked.
    bytes: AtomicUsize,
    /// The part of `bytes` used by the transaction coordinator.
    transaction_bytes: AtomicUsize,
    permit: Mutex<BytePermit>,
    pressure: Notify,
    evictions: Counter,
    eviction_warning: LogInterval<60>,
}

impl StateMemory {
    pub fn new(budget: Arc<ByteBudget>) -> Arc<Self> {
        let pool = budget.pool(Pool::Coordinators);
        Arc::new(Self {
            budget,
            bytes: AtomicUsize::new(0),
            transaction_bytes: AtomicUsize::new(0),
            permit: Mutex::new(pool.empty_permit()),
            pool,
            pressure: Notify::new(),
            evictions: Counter::default(),
            eviction_warning: LogInterval::new(),
        })
    }

    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The part of [`Self::bytes`] that is charged to the budget.
    pub fn counted_bytes(&self) -> usize {
        self.permit.lock().bytes()
    }

    /// The number of transactional ids expired early because memory was nearly exhausted.
    pub fn evictions(&self) -> u64 {
        self.evictions.get()
    }

    /// False while the state of this coordinator may not grow.
    pub(super) fn may_grow(&self, coordinator: CoordinatorOf) -> bool {
        let all = self.bytes();
        let transactions = self.transaction_bytes.load(Ordering::Relaxed);
        let own = match coordinator {
            CoordinatorOf::Transactions => transactions,
            CoordinatorOf::Groups => all.saturating_sub(transactions),
        };
        self.budget.used_bytes() < self.budget.limit_bytes()
            && (all < self.pool.limit_bytes() || own < self.reserve_bytes())
    }

    pub(super) fn has_room_for(&self, growth: Growth) -> bool {
        let Growth::Lasting(bytes) = growth else { return true };
        let limit_bytes = self.pool.limit_bytes();
        self.group_bytes().saturating_add(bytes) <= limit_bytes - limit_bytes / HEADROOM_DIVISOR
    }

    /// True while groups take so little memory that offsets need not expire.
    pub fn has_room_for_idle_offsets(&self) -> bool {
        self.group_bytes() <= self.budget.limit_bytes() / IDLE_OFFSETS_DIVISOR
    }

    /// Leaves out the transactional ids, because idle ones can be evicted.
    fn group_bytes(&self) -> usize {
        self.bytes().saturating_sub(self.transaction_bytes.load(Ordering::Relaxed))
    }

    /// True if the pool is nearly full and transactional ids take enough of it to be worth
    /// evicting.
    pub(super) fn needs_eviction(&self) -> bool {
        self.bytes() + self.reserve_bytes() > self.pool.limit_bytes()
            && self.transaction_bytes.load(Ordering::Relaxed) > self.reserve_bytes() / 2
    }

    /// Completes when [`Self::needs_eviction`] holds. For a single waiter.
    pub(super) async fn eviction_needed(&self) {
        while !self.needs_eviction() {
            self.pressure.notified().await;
        }
    }

    /// The largest record that the budget can afford to encode.
    pub(super) fn record_bytes_max(&self) -> usize {
        self.budget.limit_bytes() / RECORD_DIVISOR
    }

    pub(super) fn response_bytes_max(&self) -> usize {
        self.budget.limit_bytes() / 2
    }

    pub(super) fn report_evictions(&self, count: usize, now: Duration) {
        self.evictions.add(count as u64);
        if count > 0 && self.eviction_warning.is_due(now.as_secs()) {
            warn!(
                total = self.evictions.get(),
                limit_bytes = self.pool.limit_bytes(),
                "coordinator memory is nearly full: expiring the longest-idle transactional ids before transactional.id.expiration.ms; raise highwater.memory.bytes to keep them"
            );
        }
    }

    pub(super) fn report_rejection(&self) {
        self.pool.report_refusal();
    }

    /// Creates the share of one shard, initially empty. Its size is published in `published`.
    pub(super) fn share(
        self: &Arc<Self>,
        coordinator: CoordinatorOf,
        published: &Arc<AtomicUsize>,
    ) -> StateShare {
        StateShare {
            memory: Arc::clone(self),
            coordinator,
            bytes: 0,
            published: Arc::clone(published),
        }
    }

    fn reserve_bytes(&self) -> usize {
        self.pool.limit_bytes() / RESERVE_DIVISOR
    }

    fn change(&self, coordinator: CoordinatorOf, from: usize, to: usize) {
        // The lock also orders the changes of the counters.
        let mut permit = self.permit.lock();
        let update = |counter: &AtomicUsize| {
            counter.store(counter.load(Ordering::Relaxed) - from + to, Ordering::Relaxed);
        };
        update(&self.bytes);
        if coordinator == CoordinatorOf::Transactions {
            update(&self.transaction_bytes);
        }
        permit.cover(self.bytes());
        drop(permit);
        if self.needs_eviction() {
            self.pressure.notify_one();
        }
    }
}

/// The memory used by one shard, released on drop.
#[derive(Debug)]
pub(super) struct StateShare {
    memory: Arc<StateMemory>,
    coordinator: CoordinatorOf,
    bytes: usize,
    published: Arc<AtomicUsize>,
}

impl StateShare {
    /// Publishes the current size of the shard's state.
    pub(super) fn set(&mut self, bytes: usize) {
        // Most turns change nothing, and take no lock.
        if bytes != self.bytes {
            self.memory.change(self.coordinator, self.bytes, bytes);
            self.bytes = bytes;
            self.published.store(bytes, Ordering::Relaxed);
        }
    }
}

impl Drop for StateShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use CoordinatorOf::{Groups, Transactions};

    use super::*;

    #[test]
    fn one_coordinator_filling_the_pool_does_not_starve_the_other() {
        let memory = StateMemory::new(ByteBudget::new(2_442));
        assert_eq!(memory.pool.limit_bytes(), 1_602);
        let mut groups = memory.share(Groups, &Arc::default());
        let mut transactions = memory.share(Transactions, &Arc::default());
        groups.set(1_602);
        transactions.set(50);
        assert!(!memory.may_grow(Groups) && memory.may_grow(Transactions));
        assert!(!memory.needs_eviction(), "a few ids are not evicted for a flood of groups");
        transactions.set(100);
        assert!(memory.needs_eviction() && !memory.may_grow(Transactions));
        groups.set(0);
        assert!(!memory.needs_eviction());
        transactions.set(1_602);
        assert!(memory.may_grow(Groups) && memory.needs_eviction());
    }

    #[test]
    fn shards_charge_the_budget_up_to_the_pool_limit_and_release_on_drop() {
        let budget = ByteBudget::new(100);
        let memory = StateMemory::new(Arc::clone(&budget));
        let published = [Arc::default(), Arc::default()];
        let mut one = memory.share(Groups, &published[0]);
        let mut other = memory.share(Groups, &published[1]);
        one.set(30);
        other.set(10);
        assert_eq!((memory.bytes(), budget.used_bytes()), (40, 40));
        assert!(memory.may_grow(Groups));
        other.set(70);
        assert_eq!(
            (memory.bytes(), budget.used_bytes()),
            (100, 66),
            "a third of the budget is left for requests and other state"
        );
        assert!(!memory.may_grow(Groups));
        assert_eq!(published[1].load(Ordering::Relaxed), 70);
        drop(other);
        assert_eq!(published[1].load(Ordering::Relaxed), 0);
        assert!(memory.may_grow(Groups));
        one.set(5);
        assert_eq!((memory.bytes(), budget.used_bytes()), (5, 5));
    }

    #[test]
    fn growth_is_rejected_while_the_whole_budget_is_in_use() {
        let budget = ByteBudget::new(100);
        let memory = StateMemory::new(Arc::clone(&budget));
        let all = budget.try_take(100);
        assert!(!memory.may_grow(Groups));
        drop(all);
        assert!(memory.may_grow(Groups));
    }
}
