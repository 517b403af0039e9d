//! The memory budget for everything that grows with client load, divided into named pools.
//!
//! Every byte counts against both its pool's limit and the whole budget. `pool` defines the limits,
//! and `ledger` has the counters and the queueing rules. `docs/operations/memory.md` describes the
//! budget for operators.

mod ledger;
mod pool;

use std::future::poll_fn;
use std::sync::Arc;

use self::ledger::{Grant, Ledger, Ticket};
pub use self::pool::Pool;

/// A shared memory limit: the whole budget or one of its pools. Acquiring bytes only counts them
/// and never allocates. Bytes acquired from the whole budget are charged to the request pool.
#[derive(Debug)]
pub struct ByteBudget {
    ledger: Arc<Ledger>,
    pool: Option<Pool>,
}

/// Bytes acquired from a [`ByteBudget`]. Dropping the permit releases them.
#[derive(Debug)]
pub struct BytePermit {
    budget: Arc<ByteBudget>,
    grant: Grant,
}

/// The limit of one of several users of `bytes` of memory: three quarters of what the others leave.
/// It can take most of the memory while they need little, but never locks them out.
pub fn borrowing_limit(bytes: usize, others_bytes: usize) -> usize {
    bytes.saturating_sub(others_bytes) / 4 * 3
}

impl ByteBudget {
    pub fn new(limit_bytes: usize) -> Arc<Self> {
        Arc::new(Self { ledger: Arc::new(Ledger::new(limit_bytes)), pool: None })
    }

    /// A handle to one pool of this budget. All handles to a pool share its counters.
    pub fn pool(&self, pool: Pool) -> Arc<Self> {
        Arc::new(Self { ledger: Arc::clone(&self.ledger), pool: Some(pool) })
    }

    /// The limit of this budget or pool in bytes. That of a pool which borrows changes with the use
    /// of the others.
    pub fn limit_bytes(&self) -> usize {
        self.ledger.limit_of(self.charged_pool())
    }

    pub fn used_bytes(&self) -> usize {
        self.pool.map_or_else(|| self.ledger.used_bytes(), |pool| self.ledger.used_by(pool))
    }

    /// True if memory that could not be refused has exceeded the limit.
    pub fn is_overdrawn(&self) -> bool {
        self.used_bytes() > self.limit_bytes()
    }

    pub fn has_waiters(&self) -> bool {
        self.ledger.has_waiters()
    }

    /// True while a waiter is blocked by the whole budget, not only by its pool's limit.
    pub fn is_exhausted(&self) -> bool {
        self.ledger.is_exhausted()
    }

    /// The length of this pool's queue.
    pub fn waiters(&self) -> usize {
        self.ledger.waiters(self.charged_pool())
    }

    /// Completes once any pool has a waiter. Cancel safe.
    pub async fn wait_for_waiter(&self) {
        self.ledger.wait_for_waiter().await;
    }

    /// Completes once any pool has a waiter, or memory is refused because the whole budget is full.
    /// Cancel safe.
    pub async fn wait_for_shortage(&self) {
        self.ledger.wait_for_shortage().await;
    }

    /// Records that a client's request has failed because this pool is full.
    pub fn report_refusal(&self) {
        self.ledger.report_refusal(self.charged_pool());
    }

    /// The number of refusals that this pool has reported.
    pub fn refusals(&self) -> u64 {
        self.ledger.refusals(self.charged_pool())
    }

    /// Completes once any pool has a waiter or has reported a refusal, or the use has grown
    /// noticeably. For a single caller. Cancel safe.
    pub async fn wait_for_review(&self) {
        self.ledger.wait_for_review().await;
    }

    /// The bytes of the whole budget that are neither long-lived nor reserved for requests.
    pub fn room_for_state(&self) -> usize {
        self.ledger.room_for_state()
    }

    /// Acquires `bytes` if they are free and the pool's first waiter does not need them.
    pub fn try_take(self: &Arc<Self>, bytes: usize) -> Option<BytePermit> {
        let mut permit = self.empty_permit();
        permit.try_grow(bytes).then_some(permit)
    }

    /// Acquires `bytes`, waiting in this pool's queue. Returns `None` if they can never fit. Cancel
    /// safe.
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

    pub fn empty_permit(self: &Arc<Self>) -> BytePermit {
        BytePermit { budget: Arc::clone(self), grant: Grant::default() }
    }

    fn charged_pool(&self) -> Pool {
        self.pool.unwrap_or(Pool::Requests)
    }
}

/// A position in a queue. Dropping it leaves the queue and releases an uncollected grant.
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
    pub fn bytes(&self) -> usize {
        self.grant.bytes()
    }

    /// Grows the permit to at least `bytes` if the difference is free. Otherwise returns false and
    /// changes nothing.
    pub fn try_grow(&mut self, bytes: usize) -> bool {
        bytes <= self.bytes()
            || self.budget.ledger.try_grow(self.budget.charged_pool(), &mut self.grant, bytes)
    }

    /// Sets the size of the permit, even beyond the limits, for memory that is already in use.
    /// Other callers wait or fail until the excess is released.
    pub fn resize(&mut self, bytes: usize) {
        if bytes != self.bytes() {
            self.budget.ledger.resize(self.budget.charged_pool(), &mut self.grant, bytes);
        }
    }

    /// Like [`Self::resize`], but grows only up to the pool's limit. Stored state may be larger
    /// than that, and must not block the requests that would delete it.
    pub fn cover(&mut self, bytes: usize) {
        self.resize(bytes.min(self.bytes().max(self.budget.limit_bytes())));
    }
}

impl Drop for BytePermit {
    fn drop(&mut self) {
        self.resize(0);
    }
}

/// A permit that grows while a buffer is filled, for data whose declared size cannot be trusted. It
/// costs nothing until first used, and releases everything when dropped.
#[derive(Debug, Default)]
pub struct GrowingPermit<'b> {
    budget: Option<&'b Arc<ByteBudget>>,
    permit: Option<BytePermit>,
}

impl<'b> GrowingPermit<'b> {
    /// The granularity in which the permit grows.
    const STEP_BYTES: usize = 256 << 10;

    /// Creates an empty permit of `budget`. With `None`, growing always succeeds.
    pub fn new(budget: Option<&'b Arc<ByteBudget>>) -> Self {
        Self { budget, permit: None }
    }

    pub fn grow_to(&mut self, bytes: usize) -> Result<(), GrowError> {
        let Some(budget) = self.budget else { return Ok(()) };
        if bytes == 0 {
            return Ok(());
        }
        let limit = budget.ledger.limit_of(Pool::Decompression);
        if bytes > limit {
            return Err(GrowError::Ever { limit });
        }
        let empty = || budget.pool(Pool::Decompression).empty_permit();
        let wanted = bytes.next_multiple_of(Self::STEP_BYTES).min(limit);
        if self.permit.get_or_insert_with(empty).try_grow(wanted) {
            return Ok(());
        }
        budget.ledger.report_refusal(Pool::Decompression);
        Err(GrowError::Now)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GrowError {
    /// The memory is in use; a retry may succeed.
    #[error("the memory budget is exhausted (highwater.memory.bytes)")]
    Now,
    /// The size exceeds the pool's limit; a retry cannot succeed.
    #[error("it needs more than {limit} bytes of memory (highwater.memory.bytes)")]
    Ever {
        /// The maximum size of one permit.
        limit: usize,
    },
}

#[cfg(test)]
mod tests;
