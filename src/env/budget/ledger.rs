//! The counters and queues of a budget and its pools.
//!
//! Each pool has a FIFO queue. Its first waiter is *protected*: later requests may overtake it only
//! with memory that it does not need, so it waits only for earlier holders. Small requests can
//! always overtake within [`EXPRESS_SHARE`] of the pool, so a large waiter blocked by a stalled
//! client does not stop ordinary traffic. A waiter that cannot fit alongside long-lived state is
//! not protected, because it would block the pool indefinitely.
//!
//! While nobody waits, memory is acquired and released without the lock: a caller first changes the
//! counters, and then reads `needs_lock`. The lock's holder sets that flag first, and then reads
//! the counters. All of this is sequentially consistent, so one of the two sees what the other has
//! done.

use std::collections::{BTreeMap, HashMap};
use std::ops::{Bound, Deref, DerefMut};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::borrowing_limit;
use super::pool::{Pool, Role};

/// Small requests that overtake a waiter may together hold `1 / EXPRESS_SHARE` of their pool.
const EXPRESS_SHARE: usize = 16;

/// A request is small up to `1 / SMALL_SHARE` of its pool.
const SMALL_SHARE: usize = 64;

/// `1 / REQUESTS_RESERVE_SHARE` of the budget is never given to long-lived state and caches.
const REQUESTS_RESERVE_SHARE: usize = 8;

/// The budget's use is reviewed whenever it has grown by about `1 / REVIEW_SHARE` of the limit.
const REVIEW_SHARE: usize = 8;

const POOLS: usize = Pool::ALL.len();

/// A position in a queue. Later arrivals have higher tickets.
pub(super) type Ticket = u64;

#[derive(Debug)]
pub(super) struct Ledger {
    limit_bytes: usize,
    used_bytes: AtomicUsize,
    used_by_pool: [AtomicUsize; POOLS],
    waiters: [AtomicUsize; POOLS],
    refusals: [AtomicU64; POOLS],
    is_exhausted: AtomicBool,
    /// Set while the queues are locked or have a waiter.
    needs_lock: AtomicBool,
    queues: Mutex<[Queue; POOLS]>,
    enqueued: Notify,
    /// Notified when the whole budget is too full for a request that does not wait.
    refused: Notify,
    /// Notified when a refusal is reported, or the use grows noticeably.
    review: Notify,
}

/// The bytes held by one permit.
#[derive(Debug, Default)]
pub(super) struct Grant {
    bytes: usize,
    /// The waiter that this grant overtook, and by how many bytes.
    overtook: Option<(Ticket, usize)>,
}

#[derive(Debug, Default)]
struct Queue {
    next_ticket: Ticket,
    waiting: BTreeMap<Ticket, Waiter>,
    /// Granted, but not yet collected by their waiters.
    granted: HashMap<Ticket, Grant>,
    protected: Option<Protected>,
}

#[derive(Debug)]
struct Waiter {
    bytes: usize,
    waker: Option<Waker>,
}

#[derive(Clone, Copy, Debug)]
struct Protected {
    ticket: Ticket,
    bytes: usize,
    /// The bytes held by grants that overtook this waiter.
    overtaken_bytes: usize,
}

impl Grant {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Ledger {
    pub(super) fn new(limit_bytes: usize) -> Self {
        Self {
            limit_bytes,
            used_bytes: AtomicUsize::new(0),
            used_by_pool: Default::default(),
            waiters: Default::default(),
            refusals: Default::default(),
            is_exhausted: AtomicBool::new(false),
            needs_lock: AtomicBool::new(false),
            queues: Mutex::default(),
            enqueued: Notify::new(),
            refused: Notify::new(),
            review: Notify::new(),
        }
    }

    pub(super) fn limit_of(&self, pool: Pool) -> usize {
        if let Some(divisor) = pool.divisor() {
            return self.limit_bytes / divisor;
        }
        let others_bytes = self.used_as(Role::State).saturating_sub(self.used_by(pool));
        borrowing_limit(self.long_lived_limit(), others_bytes)
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::SeqCst)
    }

    pub(super) fn used_by(&self, pool: Pool) -> usize {
        self.used_by_pool[pool as usize].load(Ordering::SeqCst)
    }

    pub(super) fn waiters(&self, pool: Pool) -> usize {
        self.waiters[pool as usize].load(Ordering::Acquire)
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.is_exhausted.load(Ordering::Acquire)
    }

    pub(super) fn has_waiters(&self) -> bool {
        Pool::ALL.into_iter().any(|pool| self.waiters(pool) > 0)
    }

    pub(super) async fn wait_for_waiter(&self) {
        loop {
            let enqueued = self.enqueued.notified();
            if self.has_waiters() {
                return;
            }
            enqueued.await;
        }
    }

    pub(super) async fn wait_for_shortage(&self) {
        tokio::select! {
            () = self.refused.notified() => {}
            () = self.wait_for_waiter() => {}
        }
    }

    pub(super) fn refusals(&self, pool: Pool) -> u64 {
        self.refusals[pool as usize].load(Ordering::Relaxed)
    }

    pub(super) fn report_refusal(&self, pool: Pool) {
        self.refusals[pool as usize].fetch_add(1, Ordering::Relaxed);
        self.review.notify_one();
    }

    pub(super) async fn wait_for_review(&self) {
        tokio::select! {
            biased;
            () = self.review.notified() => {}
            () = self.wait_for_waiter() => {}
        }
    }

    /// The bytes that long-lived state can still take without touching the requests' reserve.
    pub(super) fn room_for_state(&self) -> usize {
        self.long_lived_limit().saturating_sub(self.long_lived_bytes())
    }

    /// Grows `grant` to `bytes` if a new request for the difference would be admitted.
    pub(super) fn try_grow(&self, pool: Pool, grant: &mut Grant, bytes: usize) -> bool {
        let more = bytes - grant.bytes;
        if self.try_grow_unlocked(pool, grant, more) {
            return true;
        }
        let mut queues = self.lock();
        let is_admitted = self.admit_later(pool, &mut queues[pool as usize], grant, more);
        if !is_admitted && pool.role() != Role::Cache && !self.fits_budget(pool, more) {
            self.refused.notify_waiters();
        }
        is_admitted
    }

    /// Sets `grant` to `bytes` regardless of the limits.
    pub(super) fn resize(&self, pool: Pool, grant: &mut Grant, bytes: usize) {
        if bytes >= grant.bytes {
            self.charge(pool, grant, bytes - grant.bytes);
        } else if grant.overtook.is_none() {
            self.discharge(pool, grant, grant.bytes - bytes);
        } else {
            self.shrink(pool, &mut self.lock()[pool as usize], grant, bytes);
        }
        if self.needs_lock() {
            self.grant_waiters(&mut self.lock());
        }
    }

    pub(super) fn enqueue(&self, pool: Pool, bytes: usize) -> Ticket {
        let mut queues = self.lock();
        let queue = &mut queues[pool as usize];
        let ticket = queue.next_ticket;
        queue.next_ticket += 1;
        queue.waiting.insert(ticket, Waiter { bytes, waker: None });
        self.grant_waiters(&mut queues);
        drop(queues);
        self.enqueued.notify_waiters();
        ticket
    }

    pub(super) fn poll_grant(&self, pool: Pool, ticket: Ticket, cx: &Context<'_>) -> Poll<Grant> {
        let queue = &mut self.lock()[pool as usize];
        if let Some(waiter) = queue.waiting.get_mut(&ticket) {
            waiter.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(queue.granted.remove(&ticket).expect("a ticket is waiting or granted"))
    }

    /// Removes a ticket from its queue, and releases its grant if that was not collected.
    pub(super) fn leave(&self, pool: Pool, ticket: Ticket) {
        let mut queues = self.lock();
        let queue = &mut queues[pool as usize];
        if let Some(mut grant) = queue.granted.remove(&ticket) {
            self.shrink(pool, queue, &mut grant, 0);
        } else if queue.waiting.remove(&ticket).is_none() {
            return;
        }
        self.grant_waiters(&mut queues);
    }

    fn lock(&self) -> LockedQueues<'_> {
        let queues = self.queues.lock();
        self.needs_lock.store(true, Ordering::SeqCst);
        LockedQueues { ledger: self, queues }
    }

    fn needs_lock(&self) -> bool {
        self.needs_lock.load(Ordering::SeqCst)
    }

    /// Returns false, and leaves `grant` as it was, if the decision needs the lock.
    fn try_grow_unlocked(&self, pool: Pool, grant: &mut Grant, more: usize) -> bool {
        let admits =
            |more| !self.needs_lock() && self.fits_pool(pool, more) && self.fits_budget(pool, more);
        if !admits(more) {
            return false;
        }
        self.charge(pool, grant, more);
        // Another thread may have taken the same bytes.
        let is_admitted = admits(0);
        if !is_admitted {
            self.discharge(pool, grant, more);
            self.grant_waiters(&mut self.lock());
        }
        is_admitted
    }

    /// Grants memory to waiters. Pools of later request stages go first, because completing them
    /// frees memory.
    fn grant_waiters(&self, queues: &mut [Queue; POOLS]) {
        let mut is_exhausted = false;
        for pool in Pool::ALL.into_iter().rev() {
            let queue = &mut queues[pool as usize];
            if queue.waiting.is_empty() && self.waiters(pool) == 0 {
                continue;
            }
            self.grant_pool_waiters(pool, queue);
            self.waiters[pool as usize].store(queue.waiting.len(), Ordering::Release);
            is_exhausted |=
                queue.protected.is_some_and(|first| !self.fits_budget(pool, first.bytes));
        }
        self.is_exhausted.store(is_exhausted, Ordering::Release);
    }

    fn grant_pool_waiters(&self, pool: Pool, queue: &mut Queue) {
        let capacity = self.capacity(pool);
        let previous = queue.protected.take();
        let mut after = Bound::Unbounded;
        while let Some((&ticket, waiter)) = queue.waiting.range((after, Bound::Unbounded)).next() {
            after = Bound::Excluded(ticket);
            let bytes = waiter.bytes;
            let mut grant = Grant::default();
            if bytes > capacity {
                continue;
            }
            if queue.protected.is_none() {
                let kept = previous.filter(|previous| previous.ticket == ticket);
                let first = kept.unwrap_or(Protected { ticket, bytes, overtaken_bytes: 0 });
                if !self.admits_first(pool, first) {
                    queue.protected = Some(first);
                    continue;
                }
                self.charge(pool, &mut grant, bytes);
            } else if !self.admit_later(pool, queue, &mut grant, bytes) {
                continue;
            }
            queue.granted.insert(ticket, grant);
            if let Some(waker) = queue.waiting.remove(&ticket).and_then(|waiter| waiter.waker) {
                waker.wake();
            }
        }
    }

    fn admits_first(&self, pool: Pool, first: Protected) -> bool {
        let limit = self.limit_of(pool);
        // The express share does not count here; otherwise a waiter for the whole pool would
        // starve.
        let express = first.overtaken_bytes.min(limit / EXPRESS_SHARE);
        let used = self.used_by(pool);
        let is_alone = pool.role() == Role::Completion && used <= first.overtaken_bytes;
        used.saturating_sub(express).saturating_add(first.bytes) <= limit
            && (is_alone || self.fits_budget(pool, first.bytes))
    }

    /// Adds `bytes` to `grant` if they fit and the protected waiter, if any, does not need them.
    fn admit_later(&self, pool: Pool, queue: &mut Queue, grant: &mut Grant, bytes: usize) -> bool {
        let limit = self.limit_of(pool);
        let must_yield = pool.role() == Role::Cache && self.is_exhausted();
        if must_yield || !self.fits_pool(pool, bytes) || !self.fits_budget(pool, bytes) {
            return false;
        }
        if let Some(first) = &mut queue.protected {
            let spare = self.capacity(pool).saturating_sub(first.bytes);
            let express = if bytes <= limit / SMALL_SHARE { limit / EXPRESS_SHARE } else { 0 };
            if first.overtaken_bytes.saturating_add(bytes) > spare.max(express) {
                return false;
            }
            first.overtaken_bytes += bytes;
            let before = grant.overtook.filter(|(ticket, _)| *ticket == first.ticket);
            grant.overtook = Some((first.ticket, bytes + before.map_or(0, |(_, bytes)| bytes)));
        }
        self.charge(pool, grant, bytes);
        true
    }

    fn fits_pool(&self, pool: Pool, bytes: usize) -> bool {
        self.used_by(pool).saturating_add(bytes) <= self.limit_of(pool)
    }

    fn fits_budget(&self, pool: Pool, bytes: usize) -> bool {
        let leaves_reserve =
            || self.long_lived_bytes().saturating_add(bytes) <= self.long_lived_limit();
        self.used_bytes().checked_add(bytes).is_some_and(|sum| sum <= self.limit_bytes)
            && (matches!(pool.role(), Role::Transient | Role::Completion) || leaves_reserve())
    }

    /// Returns the most memory that a waiter of `pool` can ever be granted.
    fn capacity(&self, pool: Pool) -> usize {
        let limit = self.limit_of(pool);
        match pool.role() {
            Role::Transient => {
                limit.min(self.limit_bytes.saturating_sub(self.used_as(Role::State)))
            }
            Role::Completion | Role::State | Role::Cache => limit,
        }
    }

    fn long_lived_bytes(&self) -> usize {
        self.used_as(Role::State).saturating_add(self.used_as(Role::Cache))
    }

    fn long_lived_limit(&self) -> usize {
        self.limit_bytes - self.limit_bytes / REQUESTS_RESERVE_SHARE
    }

    fn used_as(&self, role: Role) -> usize {
        let pools = Pool::ALL.into_iter().filter(|pool| pool.role() == role);
        pools.map(|pool| self.used_by(pool)).sum()
    }

    fn charge(&self, pool: Pool, grant: &mut Grant, bytes: usize) {
        self.used_by_pool[pool as usize].fetch_add(bytes, Ordering::SeqCst);
        let before = self.used_bytes.fetch_add(bytes, Ordering::SeqCst);
        grant.bytes += bytes;
        // The highest bit that differs shows whether a multiple of the step has been passed.
        let step = (self.limit_bytes / REVIEW_SHARE).next_power_of_two();
        if (before ^ before.wrapping_add(bytes)) >= step {
            self.review.notify_one();
        }
    }

    fn discharge(&self, pool: Pool, grant: &mut Grant, bytes: usize) {
        self.used_by_pool[pool as usize].fetch_sub(bytes, Ordering::SeqCst);
        self.used_bytes.fetch_sub(bytes, Ordering::SeqCst);
        grant.bytes -= bytes;
    }

    fn shrink(&self, pool: Pool, queue: &mut Queue, grant: &mut Grant, bytes: usize) {
        self.discharge(pool, grant, grant.bytes - bytes);
        let Some((ticket, overtaken)) = &mut grant.overtook else { return };
        let returned = overtaken.saturating_sub(bytes);
        *overtaken -= returned;
        if let Some(first) = queue.protected.as_mut().filter(|first| first.ticket == *ticket) {
            first.overtaken_bytes = first.overtaken_bytes.saturating_sub(returned);
        }
    }
}

/// Keeps every change of the counters under the lock while it exists.
struct LockedQueues<'a> {
    ledger: &'a Ledger,
    queues: MutexGuard<'a, [Queue; POOLS]>,
}

impl Deref for LockedQueues<'_> {
    type Target = [Queue; POOLS];

    fn deref(&self) -> &Self::Target {
        &self.queues
    }
}

impl DerefMut for LockedQueues<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.queues
    }
}

impl Drop for LockedQueues<'_> {
    fn drop(&mut self) {
        self.ledger.needs_lock.store(self.ledger.has_waiters(), Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lock is not reentrant, so a call that took it would never return.
    #[test]
    fn memory_that_is_free_is_acquired_and_released_without_the_lock() {
        let ledger = Ledger::new(1 << 20);
        let _locked = ledger.queues.lock();
        for pool in Pool::ALL {
            let mut grant = Grant::default();
            assert!(ledger.try_grow(pool, &mut grant, 100));
            ledger.resize(pool, &mut grant, 200);
            assert_eq!((ledger.used_by(pool), ledger.used_bytes()), (200, 200));
            ledger.resize(pool, &mut grant, 0);
        }
    }
}
