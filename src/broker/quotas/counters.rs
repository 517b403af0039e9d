//! The usage of each tenant, within a bounded amount of memory.
//!
//! Clients choose their ids, so a default quota can have any number of tenants. When there is no
//! room for another counter, those with a full bucket are dropped, which loses only their metrics.
//! If that does not help, the new tenant shares one of a few overflow counters and so stays
//! limited. Counters are swept when they are used or read, so they need no timer.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use dashmap::DashMap;
use highwater_env::{ByteBudget, BytePermit};
use highwater_security::quota::QuotaKey;

use super::bucket::{Bucket, Limit};

/// Bounds the time of a sweep, whatever the memory budget.
const COUNTERS_MAX: usize = 50_000;
/// The memory of a counter in a half-empty map, excluding its names.
const COUNTER_BYTES: usize = 512;
/// For each kind of quota. They may exceed the pool's limit.
const OVERFLOW_COUNTERS: u64 = 64;
/// A counter without debt expires after this long without use, as in Kafka.
const IDLE_MAX: Duration = Duration::from_secs(3600);
const EXPIRY_INTERVAL_SECONDS: u64 = 60;
const EVICTION_INTERVAL_SECONDS: u64 = 1;

/// Those who share a counter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Tenant {
    /// Has the parts that the quota's entity has, with the client's real names.
    Client {
        user: Option<Arc<str>>,
        client_id: Option<Arc<str>>,
    },
    Address(IpAddr),
    Overflow(u64),
}

/// A tenant's counter, and how to find a substitute for it.
#[derive(Clone, Debug)]
pub(super) struct Account {
    pub(super) id: (QuotaKey, Tenant),
    pub(super) limit: Limit,
    /// Selects the overflow counter, so that a user with many client ids exhausts only one.
    pub(super) user: Option<Arc<str>>,
}

#[derive(Debug)]
pub(super) struct Counter {
    pub(super) bucket: Bucket,
    /// The sum of all charges.
    pub(super) used: f64,
    /// The sum of all throttle times.
    pub(super) throttled: Duration,
    last_used: Duration,
    _memory: BytePermit,
}

#[derive(Debug)]
pub(super) struct Counters {
    by_tenant: DashMap<(QuotaKey, Tenant), Counter>,
    pool: Arc<ByteBudget>,
    hasher: RandomState,
    expiry: Periodic,
    eviction: Periodic,
    overflows: AtomicU64,
}

impl Counters {
    pub(super) fn new(pool: Arc<ByteBudget>) -> Self {
        Self {
            by_tenant: DashMap::new(),
            pool,
            hasher: RandomState::new(),
            expiry: Periodic::every(EXPIRY_INTERVAL_SECONDS),
            eviction: Periodic::every(EVICTION_INTERVAL_SECONDS),
            overflows: AtomicU64::new(0),
        }
    }

    /// Calls `update` with the refilled counter of `account`, under the lock of its shard.
    pub(super) fn update<T>(
        &self,
        account: &Account,
        now: Duration,
        update: impl FnOnce(&mut Counter) -> T,
    ) -> T {
        self.expire(now);
        let existing = self.by_tenant.get_mut(&account.id);
        let mut counter = existing.unwrap_or_else(|| {
            let (tenant, memory) = self.allocate(account, now);
            self.by_tenant.entry((account.id.0, tenant)).or_insert_with(|| Counter {
                bucket: Bucket::full(account.limit, now),
                used: 0.0,
                throttled: Duration::ZERO,
                last_used: now,
                _memory: memory,
            })
        });
        counter.bucket.refill(now);
        counter.bucket.set_limit(account.limit, now);
        counter.last_used = now;
        update(&mut counter)
    }

    pub(super) fn for_each(
        &self,
        now: Duration,
        mut visit: impl FnMut(QuotaKey, &Tenant, &Counter),
    ) {
        self.expire(now);
        self.by_tenant.iter().for_each(|entry| visit(entry.key().0, &entry.key().1, entry.value()));
    }

    pub(super) fn retain(&self, mut keep: impl FnMut(QuotaKey, &Tenant, &mut Counter) -> bool) {
        self.by_tenant.retain(|(key, tenant), counter| keep(*key, tenant, counter));
        self.by_tenant.shrink_to_fit();
    }

    /// How often an overflow counter was used.
    pub(super) fn overflows(&self) -> u64 {
        self.overflows.load(Relaxed)
    }

    /// Returns the tenant to count under, and the memory for its counter.
    fn allocate(&self, account: &Account, now: Duration) -> (Tenant, BytePermit) {
        let tenant = &account.id.1;
        let mut reserved = self.reserve_counter(tenant);
        if reserved.is_none() && self.eviction.is_due(now) {
            self.drop_unused(now, Duration::ZERO);
            reserved = self.reserve_counter(tenant);
        }
        if let Some(memory) = reserved {
            return (tenant.clone(), memory);
        }
        self.overflows.fetch_add(1, Relaxed);
        let hash = match &account.user {
            Some(user) => self.hasher.hash_one(user),
            None => self.hasher.hash_one(tenant),
        };
        let mut memory = self.pool.empty_permit();
        memory.resize(COUNTER_BYTES);
        (Tenant::Overflow(hash % OVERFLOW_COUNTERS), memory)
    }

    fn reserve_counter(&self, tenant: &Tenant) -> Option<BytePermit> {
        if self.by_tenant.len() >= COUNTERS_MAX {
            return None;
        }
        self.pool.try_take(COUNTER_BYTES + tenant.name_bytes())
    }

    fn expire(&self, now: Duration) {
        if self.expiry.is_due(now) {
            self.drop_unused(now, IDLE_MAX);
        }
    }

    fn drop_unused(&self, now: Duration, idle_min: Duration) {
        self.retain(|_, _, counter| {
            counter.bucket.refill(now);
            !counter.bucket.is_full() || now.saturating_sub(counter.last_used) < idle_min
        });
    }
}

impl Counter {
    pub(super) fn charge(&mut self, amount: f64, now: Duration) {
        self.bucket.take(amount, now);
        self.used += amount;
    }
}

impl Tenant {
    pub fn name_bytes(&self) -> usize {
        let Self::Client { user, client_id } = self else { return 0 };
        user.iter().chain(client_id).map(|name| name.len()).sum()
    }
}

/// Lets one caller per interval run a task.
#[derive(Debug)]
struct Periodic {
    interval_seconds: u64,
    next_second: AtomicU64,
}

impl Periodic {
    fn every(interval_seconds: u64) -> Self {
        Self { interval_seconds, next_second: AtomicU64::new(0) }
    }

    fn is_due(&self, now: Duration) -> bool {
        let advance = |next| (next <= now.as_secs()).then(|| now.as_secs() + self.interval_seconds);
        self.next_second.try_update(Relaxed, Relaxed, advance).is_ok()
    }
}
