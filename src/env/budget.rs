//! One budget of bytes for everything that grows with what clients send, divided into named pools.
//!
//! Every byte counts against the limit of its pool and the limit of the whole budget. Each pool has
//! a first-in, first-out queue, so a steady load of small requests cannot starve a large one. Pools
//! do not queue behind each other: a request that holds its frame can still get response memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Mutex, Notify};

/// What memory is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pool {
    /// Request frames and unsent bytes of connections.
    Requests,
    /// Responses being built or sent.
    Responses,
    /// Batches being decompressed or recompressed.
    Decompression,
    /// The cached tails of logs.
    TailCache,
    /// The key maps of the log cleaner.
    Cleaner,
    /// Groups, committed offsets and transactional ids.
    Coordinators,
    /// The state of idempotent and transactional producers in partitions.
    ProducerState,
    /// Incremental fetch sessions.
    FetchSessions,
}

impl Pool {
    /// Every pool, in the order of the variants.
    pub(crate) const ALL: [Self; 8] = [
        Self::Requests,
        Self::Responses,
        Self::Decompression,
        Self::TailCache,
        Self::Cleaner,
        Self::Coordinators,
        Self::ProducerState,
        Self::FetchSessions,
    ];

    /// The value of the `pool` label in metrics.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Requests => "requests",
            Self::Responses => "responses",
            Self::Decompression => "decompression",
            Self::TailCache => "tails",
            Self::Cleaner => "cleaner",
            Self::Coordinators => "coordinators",
            Self::ProducerState => "producer_state",
            Self::FetchSessions => "fetch_sessions",
        }
    }

    /// The most that this pool may hold of a budget of `budget_bytes`.
    fn limit_bytes(self, budget_bytes: usize) -> usize {
        match self {
            Self::Requests => budget_bytes,
            Self::Coordinators | Self::Decompression => budget_bytes / 2,
            Self::Responses | Self::TailCache | Self::Cleaner | Self::ProducerState => {
                budget_bytes / 4
            }
            Self::FetchSessions => budget_bytes / 16,
        }
    }
}

/// A bound on memory that several users share: the whole budget, or one of its pools. Taking bytes
/// never allocates; it only counts. Bytes taken from the whole budget count as requests.
#[derive(Debug)]
pub struct ByteBudget {
    ledger: Arc<Ledger>,
    pool: Option<Pool>,
}

/// The counters behind a budget and all its pools.
#[derive(Debug)]
struct Ledger {
    limit_bytes: usize,
    used_bytes: AtomicUsize,
    pools: [Account; Pool::ALL.len()],
    released: Notify,
}

#[derive(Debug, Default)]
struct Account {
    used_bytes: AtomicUsize,
    waiting: AtomicUsize,
    /// Held by the first waiter. The mutex is fair, so its waiters are the queue.
    first_in_queue: Mutex<()>,
}

/// Bytes taken from a [`ByteBudget`]; dropping it gives them back.
#[derive(Debug)]
pub struct BytePermit {
    budget: Arc<ByteBudget>,
    bytes: usize,
}

impl ByteBudget {
    /// A budget of `limit_bytes`.
    pub fn new(limit_bytes: usize) -> Arc<Self> {
        let ledger = Ledger {
            limit_bytes,
            used_bytes: AtomicUsize::new(0),
            pools: Default::default(),
            released: Notify::new(),
        };
        Arc::new(Self { ledger: Arc::new(ledger), pool: None })
    }

    /// A handle to one pool of this budget. All handles to a pool share its counters.
    pub(crate) fn pool(&self, pool: Pool) -> Arc<Self> {
        Arc::new(Self { ledger: Arc::clone(&self.ledger), pool: Some(pool) })
    }

    /// The limit of this budget or pool in bytes.
    pub fn limit_bytes(&self) -> usize {
        self.charged_pool().limit_bytes(self.ledger.limit_bytes)
    }

    /// Bytes taken now.
    pub fn used_bytes(&self) -> usize {
        let used = self.pool.map_or(&self.ledger.used_bytes, |_| &self.account().used_bytes);
        used.load(Ordering::Relaxed)
    }

    /// True while someone waits for memory, in any pool.
    pub fn is_wanted(&self) -> bool {
        self.ledger.pools.iter().any(|account| account.waiting.load(Ordering::Relaxed) > 0)
    }

    /// The length of this pool's queue.
    pub(crate) fn waiters(&self) -> usize {
        self.account().waiting.load(Ordering::Relaxed)
    }

    /// Takes `bytes` if they are free now and nobody is queued in this pool.
    pub fn try_take(self: &Arc<Self>, bytes: usize) -> Option<BytePermit> {
        let is_taken = bytes == 0 || (self.waiters() == 0 && self.try_count(bytes));
        is_taken.then(|| BytePermit { budget: Arc::clone(self), bytes })
    }

    /// Takes `bytes`, waiting in this pool's queue. `None` if they can never fit. Cancel safe.
    pub async fn take(self: &Arc<Self>, bytes: usize) -> Option<BytePermit> {
        if bytes > self.limit_bytes() {
            return None;
        }
        if let Some(permit) = self.try_take(bytes) {
            return Some(permit);
        }
        let _waiting = Waiting::of(self.account());
        let _first = self.account().first_in_queue.lock().await;
        loop {
            // Register before checking, so that a release in between is not missed.
            let released = self.ledger.released.notified();
            tokio::pin!(released);
            released.as_mut().enable();
            if self.try_count(bytes) {
                return Some(BytePermit { budget: Arc::clone(self), bytes });
            }
            released.await;
        }
    }

    fn charged_pool(&self) -> Pool {
        self.pool.unwrap_or(Pool::Requests)
    }

    fn account(&self) -> &Account {
        &self.ledger.pools[self.charged_pool() as usize]
    }

    fn try_count(&self, bytes: usize) -> bool {
        let add = |counter: &AtomicUsize, limit: usize| {
            let within = |used: usize| used.checked_add(bytes).filter(|&sum| sum <= limit);
            counter.fetch_update(Ordering::AcqRel, Ordering::Acquire, within).is_ok()
        };
        let pool_used = &self.account().used_bytes;
        if !add(pool_used, self.limit_bytes()) {
            return false;
        }
        let fits = add(&self.ledger.used_bytes, self.ledger.limit_bytes);
        if !fits {
            pool_used.fetch_sub(bytes, Ordering::AcqRel);
        }
        fits
    }

    fn release(&self, bytes: usize) {
        self.account().used_bytes.fetch_sub(bytes, Ordering::AcqRel);
        self.ledger.used_bytes.fetch_sub(bytes, Ordering::AcqRel);
        self.ledger.released.notify_waiters();
    }
}

/// Counts one waiter of a pool until it is dropped.
struct Waiting<'a>(&'a Account);

impl<'a> Waiting<'a> {
    fn of(account: &'a Account) -> Self {
        account.waiting.fetch_add(1, Ordering::Relaxed);
        Self(account)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

impl BytePermit {
    /// Bytes held.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Holds at least `bytes` from now on, if what is missing is free now; false, and as before, if it is not.
    pub(crate) fn try_grow(&mut self, bytes: usize) -> bool {
        let is_covered = bytes <= self.bytes || self.budget.try_count(bytes - self.bytes);
        if is_covered {
            self.bytes = self.bytes.max(bytes);
        }
        is_covered
    }

    /// Holds `bytes` from now on, also if that is more than the budget has left: for memory that is in use already, or
    /// must be had whatever else there is. Others wait or are refused until as much is given back.
    pub fn resize(&mut self, bytes: usize) {
        if bytes >= self.bytes {
            self.budget.account().used_bytes.fetch_add(bytes - self.bytes, Ordering::AcqRel);
            self.budget.ledger.used_bytes.fetch_add(bytes - self.bytes, Ordering::AcqRel);
        } else {
            self.budget.release(self.bytes - bytes);
        }
        self.bytes = bytes;
    }
}

impl Drop for BytePermit {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}

/// Counts memory whose size shows only while it is filled, since what a peer says of it is not to be trusted. Costs nothing until
/// something is covered; dropping it gives all back.
#[derive(Debug, Default)]
pub struct GrowingPermit<'b> {
    budget: Option<&'b Arc<ByteBudget>>,
    permit: Option<BytePermit>,
}

impl<'b> GrowingPermit<'b> {
    /// Least memory that is taken from the budget at a time.
    const STEP_BYTES: usize = 256 << 10;

    /// Of `budget`; everything is covered for `None`.
    pub fn of(budget: Option<&'b Arc<ByteBudget>>) -> Self {
        Self { budget, permit: None }
    }

    /// Has taken at least `bytes`, or takes what is missing.
    pub fn cover(&mut self, bytes: usize) -> Result<(), NotCovered> {
        let Some(budget) = self.budget.filter(|_| bytes > 0) else { return Ok(()) };
        let limit = Pool::Decompression.limit_bytes(budget.ledger.limit_bytes);
        if bytes > limit {
            return Err(NotCovered::Ever { limit });
        }
        let nothing = || BytePermit { budget: budget.pool(Pool::Decompression), bytes: 0 };
        let wanted = bytes.next_multiple_of(Self::STEP_BYTES).min(limit);
        self.permit
            .get_or_insert_with(nothing)
            .try_grow(wanted)
            .then_some(())
            .ok_or(NotCovered::Now)
    }
}

/// Why a [`GrowingPermit`] did not grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotCovered {
    /// Others have it: worth another try.
    #[error("there is no memory for it now (highwater.memory.bytes)")]
    Now,
    /// No further try will do.
    #[error("it takes more than {limit} bytes of memory (highwater.memory.bytes)")]
    Ever {
        /// What one permit may have.
        limit: usize,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permit_grows_beyond_the_budget_and_everyone_else_is_refused_until_it_shrinks() {
        let budget = ByteBudget::new(10);
        let mut permit = budget.try_take(4).expect("room");
        permit.resize(14);
        assert_eq!((budget.used_bytes(), permit.bytes()), (14, 14));
        assert!(budget.try_take(1).is_none());
        permit.resize(9);
        assert!(budget.try_take(1).is_some());
        drop(permit);
        assert_eq!(budget.used_bytes(), 0);
    }

    #[tokio::test]
    async fn whoever_waits_hears_of_a_permit_that_shrinks() {
        let budget = ByteBudget::new(10);
        let mut permit = budget.try_take(10).expect("room");
        let waiting = crate::env::spawn({
            let budget = Arc::clone(&budget);
            async move { budget.take(5).await.map(|permit| permit.bytes()) }
        });
        while !budget.is_wanted() {
            tokio::task::yield_now().await;
        }
        permit.resize(5);
        assert_eq!(waiting.await.expect("no panic"), Some(5));
        assert!(!budget.is_wanted());
    }

    #[test]
    fn a_pool_is_held_to_its_own_limit_and_to_that_of_the_budget() {
        let budget = ByteBudget::new(100);
        let responses = budget.pool(Pool::Responses);
        let held = responses.try_take(20).expect("within a quarter");
        assert!(budget.pool(Pool::Responses).try_take(6).is_none());
        let _requests = budget.try_take(78).expect("within the budget");
        assert!(responses.try_take(5).is_none());
        assert_eq!((responses.used_bytes(), budget.used_bytes()), (20, 98));
        drop(held);
        assert_eq!((responses.used_bytes(), budget.used_bytes()), (0, 78));
    }

    #[tokio::test]
    async fn a_large_waiter_is_not_overtaken_in_its_pool_and_holds_up_no_other_pool() {
        let budget = ByteBudget::new(100);
        let small = budget.try_take(20).expect("free");
        let large = crate::env::spawn({
            let budget = Arc::clone(&budget);
            async move { budget.take(90).await.map(|permit| permit.bytes()) }
        });
        while budget.waiters() == 0 {
            tokio::task::yield_now().await;
        }
        assert!(budget.try_take(1).is_none());
        assert!(budget.pool(Pool::Responses).try_take(1).is_some());
        drop(small);
        assert_eq!(large.await.expect("no panic"), Some(90));
        assert!(budget.try_take(1).is_some());
    }
}
