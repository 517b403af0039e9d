//! Enforces client quotas (Kafka's `ClientQuotaManager`): measures the usage of each tenant in a
//! token bucket, and decides how long a client must wait.
//!
//! The table of quotas follows the metadata. It and each counter are locked briefly, never both at
//! once on a request's path. `Session` is the only caller.

mod bucket;
mod counters;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use highwater_broker_partitions::context::Context;
use highwater_config::QuotaWindows;
use highwater_env::{Clock, Pool};
use highwater_metadata::quotas::QuotaUpdate;
use highwater_security::quota::{Match, QuotaKey, QuotaTable};
use parking_lot::RwLock;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use self::bucket::{Limit, Overdraft};
pub use self::counters::Tenant;
use self::counters::{Account, Counter, Counters};

/// The longest that a new connection is held, as in Kafka.
const CONNECTION_DELAY_MAX: Duration = Duration::from_secs(1);

/// The default `max.partition.fetch.bytes`. A lower limit would cut more batches short, and the
/// client pays for the partial batch that it discards.
const FETCH_BYTES_MIN: f64 = 1024.0 * 1024.0;

#[derive(Debug)]
pub(super) struct Quotas {
    /// A copy from `table`, and all that a request reads while there is no quota.
    has_client_quotas: AtomicBool,
    table: RwLock<QuotaTable>,
    changed: Notify,
    windows: QuotaWindows,
    clock: Arc<dyn Clock>,
    counters: Counters,
    totals: [Totals; QuotaKey::ALL.len()],
}

#[derive(Debug, Default)]
struct Totals {
    throttled: AtomicU64,
    throttle_ms: AtomicU64,
}

/// The names by which a client's quotas are found.
#[derive(Clone, Debug)]
pub(super) struct Client {
    /// The principal's name, without its type.
    pub(super) user: Arc<str>,
    pub(super) id: Arc<str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionVerdict {
    ServeAfter(Duration),
    /// Closing it at once would make the client reconnect at once.
    CloseAfter(Duration),
}

/// A snapshot for the metrics.
#[derive(Debug)]
pub struct QuotaStats {
    /// For each kind of quota, how often and for how long clients were throttled.
    pub totals: [(QuotaKey, u64, Duration); QuotaKey::ALL.len()],
    pub tenants: Vec<TenantStats>,
    pub overflows: u64,
}

#[derive(Debug)]
pub struct TenantStats {
    pub key: QuotaKey,
    pub tenant: Tenant,
    /// In the unit of `used`, per second.
    pub rate: f64,
    /// Bytes, seconds, partitions or connections.
    pub used: f64,
    pub throttled: Duration,
}

impl Quotas {
    pub(super) fn new(context: &Context) -> Arc<Self> {
        let this = Arc::new(Self {
            has_client_quotas: AtomicBool::new(false),
            table: RwLock::default(),
            changed: Notify::new(),
            windows: context.settings.quota_windows(),
            clock: Arc::clone(&context.env.clock),
            counters: Counters::new(context.budget.pool(Pool::Quotas)),
            totals: Default::default(),
        });
        let weak = Arc::downgrade(&this);
        context.metadata.subscribe_to_quotas(Box::new(move |updates| {
            if let Some(this) = weak.upgrade() {
                this.apply(updates);
            }
        }));
        this.change_table(|table| *table = QuotaTable::new(context.metadata.image().quotas()));
        this
    }

    /// Applies the changed quotas, and forgets the usage under those that no longer apply.
    fn apply(&self, updates: &[QuotaUpdate]) {
        self.change_table(|table| {
            for QuotaUpdate { before, after } in updates {
                before.iter().for_each(|quota| table.remove(quota));
                after.iter().for_each(|quota| table.insert(quota));
            }
        });
        // A new value applies to the same tenants as the old one.
        if updates.iter().any(|update| update.before.is_some() != update.after.is_some()) {
            let table = self.table.read();
            self.counters.retain(|key, tenant, _| is_limited(&table, key, tenant));
        }
        self.changed.notify_waiters();
    }

    fn change_table(&self, change: impl FnOnce(&mut QuotaTable)) {
        let mut table = self.table.write();
        change(&mut table);
        self.has_client_quotas.store(table.has_client_quotas(), Relaxed);
    }

    /// Completes at the first change after this call.
    pub(super) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    pub(super) fn has_client_quotas(&self) -> bool {
        self.has_client_quotas.load(Relaxed)
    }

    /// Whether a quota of any kind applies to a client.
    pub(super) fn limits(&self, user: &str, client_id: &str) -> bool {
        self.table.read().limits(user, client_id)
    }

    pub(super) fn applies(&self, key: QuotaKey, client: &Client) -> bool {
        self.table.read().for_client(key, &client.user, &client.id).is_some()
    }

    /// Records usage, and returns the throttle time if there is a debt afterwards.
    pub(super) fn charge(&self, key: QuotaKey, client: &Client, amount: f64) -> Duration {
        let charge = |counter: &mut Counter, now| {
            counter.charge(amount, now);
            counter.bucket.debt_time()
        };
        let time = self.update(key, client, charge).unwrap_or_default();
        // As in Kafka, so that one slow request cannot make a member miss its heartbeats.
        if key == QuotaKey::RequestTime { time.min(self.windows.window) } else { time }
    }

    /// Records usage unless there is a debt already, in which case it returns the throttle time.
    pub(super) fn try_charge(
        &self,
        key: QuotaKey,
        client: &Client,
        amount: f64,
    ) -> Result<(), Duration> {
        let charge = |counter: &mut Counter, now| match counter.bucket.debt_time() {
            Duration::ZERO => {
                counter.charge(amount, now);
                Ok(())
            }
            time => Err(time),
        };
        self.update(key, client, charge).unwrap_or(Ok(()))
    }

    /// How long it takes until the client has no debt.
    pub(super) fn time_until_repaid(&self, key: QuotaKey, client: &Client) -> Duration {
        self.update(key, client, |counter, now| counter.bucket.time_until(0.0, now))
            .unwrap_or_default()
    }

    /// The most that one fetch should return: the client's credit, but enough that a client at its
    /// limit does not make many small fetches. As in Kafka, it never exceeds the burst.
    pub(super) fn fetch_bytes_max(&self, client: &Client) -> usize {
        let allowance = |counter: &mut Counter, _| {
            let limit = counter.bucket.limit();
            let floor = limit.tokens_of(self.windows.window).max(FETCH_BYTES_MIN);
            counter.bucket.tokens().max(floor).min(limit.tokens_of(limit.burst))
        };
        // The cast saturates.
        self.update(QuotaKey::Fetch, client, allowance).map_or(usize::MAX, |bytes| bytes as usize)
    }

    /// Counts, for the metrics, that `client` has to wait.
    pub(super) fn record_throttle(&self, key: QuotaKey, client: &Client, time: Duration) {
        self.update(key, client, |counter, _| self.add_throttle(key, counter, time));
    }

    /// Applies `connection_creation_rate` to a canonical address. A connection that is closed does
    /// not count against it.
    pub(super) fn admit_connection(&self, address: IpAddr) -> ConnectionVerdict {
        const KEY: QuotaKey = QuotaKey::Connections;
        let Some((value, _)) = self.table.read().for_address(Some(address)) else {
            return ConnectionVerdict::ServeAfter(Duration::ZERO);
        };
        let id = (KEY, Tenant::Address(address));
        let limit = self.limit(KEY, value);
        let now = self.clock.monotonic();
        self.counters.update(&Account { id, limit, user: None }, now, |counter| {
            let wait = counter.bucket.time_until(1.0, now);
            if !wait.is_zero() {
                self.add_throttle(KEY, counter, wait.min(CONNECTION_DELAY_MAX));
            }
            if wait > CONNECTION_DELAY_MAX {
                return ConnectionVerdict::CloseAfter(CONNECTION_DELAY_MAX);
            }
            counter.charge(1.0, now);
            ConnectionVerdict::ServeAfter(wait)
        })
    }

    pub(super) fn stats(&self) -> QuotaStats {
        let mut tenants = Vec::new();
        self.counters.for_each(self.clock.monotonic(), |key, tenant, counter| {
            let Counter { used, throttled, .. } = *counter;
            let rate = counter.bucket.limit().rate;
            tenants.push(TenantStats { key, tenant: tenant.clone(), rate, used, throttled });
        });
        let totals = QuotaKey::ALL.map(|key| {
            let Totals { throttled, throttle_ms } = &self.totals[key as usize];
            (key, throttled.load(Relaxed), Duration::from_millis(throttle_ms.load(Relaxed)))
        });
        QuotaStats { totals, tenants, overflows: self.counters.overflows() }
    }

    /// Returns `None` if no quota applies.
    fn update<T>(
        &self,
        key: QuotaKey,
        client: &Client,
        update: impl FnOnce(&mut Counter, Duration) -> T,
    ) -> Option<T> {
        let applied = self.table.read().for_client(key, &client.user, &client.id)?;
        let part = |matched, name: &Arc<str>| (matched != Match::Absent).then(|| Arc::clone(name));
        let tenant = Tenant::Client {
            user: part(applied.user, &client.user),
            client_id: part(applied.client_id, &client.id),
        };
        let limit = self.limit(key, applied.value);
        let now = self.clock.monotonic();
        let account = Account { id: (key, tenant), limit, user: Some(Arc::clone(&client.user)) };
        Some(self.counters.update(&account, now, |counter| update(counter, now)))
    }

    fn limit(&self, key: QuotaKey, value: f64) -> Limit {
        let QuotaWindows { burst, mutation_burst, .. } = self.windows;
        let (rate, burst, overdraft) = match key {
            QuotaKey::Produce | QuotaKey::Fetch => (value, burst, Overdraft::Advance),
            // The throttle time is capped, so the debt could otherwise grow without end.
            QuotaKey::RequestTime => (value / 100.0, burst, Overdraft::Bounded),
            QuotaKey::Mutations => (value, mutation_burst, Overdraft::Owed),
            QuotaKey::Connections => (value, burst, Overdraft::Owed),
        };
        Limit { rate, burst, overdraft }
    }

    fn add_throttle(&self, key: QuotaKey, counter: &mut Counter, time: Duration) {
        let Totals { throttled, throttle_ms } = &self.totals[key as usize];
        throttled.fetch_add(1, Relaxed);
        throttle_ms.fetch_add(u64::try_from(time.as_millis()).unwrap_or(u64::MAX), Relaxed);
        counter.throttled = counter.throttled.saturating_add(time);
    }
}

/// Whether some client would be counted under `tenant`.
fn is_limited(table: &QuotaTable, key: QuotaKey, tenant: &Tenant) -> bool {
    match tenant {
        Tenant::Client { user, client_id } => {
            // No entity has an empty name, so that stands for any name without its own quota.
            let [user, client_id] = [user, client_id].map(Option::as_deref);
            let limit = table.for_client(key, user.unwrap_or(""), client_id.unwrap_or(""));
            limit.is_some_and(|limit| {
                (limit.user == Match::Absent) == user.is_none()
                    && (limit.client_id == Match::Absent) == client_id.is_none()
            })
        }
        Tenant::Address(address) => table.for_address(Some(*address)).is_some(),
        Tenant::Overflow(_) => false,
    }
}
