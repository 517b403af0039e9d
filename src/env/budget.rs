//! One budget of bytes for everything that grows with what clients send, divided into named pools.
//!
//! Every byte counts against the limit of its pool and the limit of the whole budget. `pool` has
//! the limits, `ledger` the counters and the rules of the queues. `docs/memory.md` is the
//! operator's view.

mod ledger;
mod pool;

use std::future::poll_fn;
use std::sync::Arc;

use self::ledger::{Grant, Ledger, Ticket};
pub(crate) use self::pool::Pool;

/// A bound on memory that several users share: the whole budget, or one of its pools. Taking bytes
/// never allocates; it only counts. Bytes taken from the whole budget count as requests.
#[derive(Debug)]
pub struct ByteBudget {
    ledger: Arc<Ledger>,
    pool: Option<Pool>,
}

/// Bytes taken from a [`ByteBudget`]; dropping it gives them back.
#[derive(Debug)]
pub struct BytePermit {
    budget: Arc<ByteBudget>,
    grant: Grant,
}

impl ByteBudget {
    /// A budget of `limit_bytes`.
    pub fn new(limit_bytes: usize) -> Arc<Self> {
        Arc::new(Self { ledger: Arc::new(Ledger::new(limit_bytes)), pool: None })
    }

    /// A handle to one pool of this budget. All handles to a pool share its counters.
    pub(crate) fn pool(&self, pool: Pool) -> Arc<Self> {
        Arc::new(Self { ledger: Arc::clone(&self.ledger), pool: Some(pool) })
    }

    /// The limit of this budget or pool in bytes.
    pub fn limit_bytes(&self) -> usize {
        self.charged_pool().limit_bytes(self.ledger.limit_bytes())
    }

    /// Bytes taken now.
    pub fn used_bytes(&self) -> usize {
        self.pool.map_or_else(|| self.ledger.used_bytes(), |pool| self.ledger.used_by(pool))
    }

    /// True while someone waits for memory, in any pool.
    pub fn is_wanted(&self) -> bool {
        self.ledger.is_wanted()
    }

    /// True while someone waits because the whole budget is exhausted, not only one pool.
    pub(crate) fn is_short(&self) -> bool {
        self.ledger.is_short()
    }

    /// The length of this pool's queue.
    pub(crate) fn waiters(&self) -> usize {
        self.ledger.waiters(self.charged_pool())
    }

    /// Completes once someone waits for memory, in any pool. Cancel safe.
    pub(crate) async fn wanted(&self) {
        self.ledger.wanted().await;
    }

    /// Takes `bytes` if they are free now and the first waiter of this pool does not need them.
    pub fn try_take(self: &Arc<Self>, bytes: usize) -> Option<BytePermit> {
        let mut permit = self.empty_permit();
        permit.try_grow(bytes).then_some(permit)
    }

    /// Takes `bytes`, waiting in this pool's queue. `None` if they can never fit. Cancel safe.
    pub async fn take(self: &Arc<Self>, bytes: usize) -> Option<BytePermit> {
        if bytes > self.limit_bytes() {
            return None;
        }
        if let Some(permit) = self.try_take(bytes) {
            return Some(permit);
        }
        let pool = self.charged_pool();
        let queued = Queued { budget: self, ticket: self.ledger.enqueue(pool, bytes) };
        let grant = poll_fn(|cx| self.ledger.poll_grant(pool, queued.ticket, cx)).await;
        Some(BytePermit { budget: Arc::clone(self), grant })
    }

    /// A permit of this pool that holds nothing yet.
    pub(crate) fn empty_permit(self: &Arc<Self>) -> BytePermit {
        BytePermit { budget: Arc::clone(self), grant: Grant::default() }
    }

    fn charged_pool(&self) -> Pool {
        self.pool.unwrap_or(Pool::Requests)
    }
}

/// A place in a queue; dropping it leaves the queue and returns a grant that was not collected.
struct Queued<'a> {
    budget: &'a ByteBudget,
    ticket: Ticket,
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.budget.ledger.leave(self.budget.charged_pool(), self.ticket);
    }
}

impl BytePermit {
    /// Bytes held.
    pub fn bytes(&self) -> usize {
        self.grant.bytes()
    }

    /// Holds at least `bytes` from now on, if what is missing is free now. If it is not, returns
    /// false and changes nothing.
    pub(crate) fn try_grow(&mut self, bytes: usize) -> bool {
        bytes <= self.bytes()
            || self.budget.ledger.try_grow(self.budget.charged_pool(), &mut self.grant, bytes)
    }

    /// Holds `bytes` from now on, even beyond the limits: for memory that is already in use. Others
    /// wait or are refused until as much is given back.
    pub fn resize(&mut self, bytes: usize) {
        if bytes != self.bytes() {
            self.budget.ledger.resize(self.budget.charged_pool(), &mut self.grant, bytes);
        }
    }
}

impl Drop for BytePermit {
    fn drop(&mut self) {
        self.resize(0);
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
        let limit = Pool::Decompression.limit_bytes(budget.ledger.limit_bytes());
        if bytes > limit {
            return Err(NotCovered::Ever { limit });
        }
        let nothing = || budget.pool(Pool::Decompression).empty_permit();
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
mod tests;
