//! Describes and changes client quotas, and charges requests to them.
//!
//! A front end runs each request on the handle that [`Session::metered`] returns, and operations
//! charge their usage to that handle's meter. The front end then reports
//! [`Session::throttle_time`] with the response, and awaits [`Session::take_pause`] before it
//! starts another request. Without quotas there is no meter, and each of these is one branch.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_env::ThreadTime;
use highwater_metadata::Addition;
use highwater_metadata::quotas::{EntityParts, QuotaChange, QuotaChangeError};
use highwater_security::acl::{Operation, Resource};
use highwater_security::quota::{Quota, QuotaKey};
use parking_lot::Mutex;

use super::{Denied, MetadataView, Session};
use crate::fetch_sessions::{SessionError, SessionFetch};
use crate::quotas::{Client, ConnectionVerdict, QuotaStats, Quotas};
use crate::session::SessionFactory;
use crate::topics::{BATCH_RECORDS_MAX, Mode};
use crate::{BoxFuture, Fetch, SessionFetched, Step};

impl Session {
    pub fn describe_quotas(&self) -> Result<StoredQuotas, Denied> {
        self.authorize(Operation::DescribeConfigs, Resource::CLUSTER)?;
        Ok(StoredQuotas(self.metadata()))
    }

    /// Returns one result for each entity. The valid changes are written as one atomic change, and
    /// are in force when this returns. Blocks until the metadata log is synced.
    pub fn alter_quotas<'a>(
        &self,
        changes: impl Iterator<Item = QuotaChange<'a>>,
        mode: Mode,
    ) -> Result<BTreeMap<EntityParts<'a>, Result<(), QuotaChangeError>>, Denied> {
        self.authorize(Operation::AlterConfigs, Resource::CLUSTER)?;
        let _changes = self.broker().admin.lock_changes();
        let planned = self.broker().metadata.image().plan_quota_changes(changes);
        let records: Vec<_> = planned.values().flatten().flatten().cloned().collect();
        let written = match records.len() {
            count if count > BATCH_RECORDS_MAX => Err(QuotaChangeError::TooMany),
            0 => Ok(()),
            _ if mode == Mode::Apply => {
                self.broker().metadata.change_quotas(records).map_err(QuotaChangeError::from)
            }
            _ => {
                let admitted = self.broker().metadata.dry_run().admit(Addition::Quotas(&records));
                admitted.map_err(QuotaChangeError::OverLimit)
            }
        };
        if mode == Mode::Apply && written.is_ok() {
            let changed = planned.iter().filter(|(_, plan)| plan.iter().flatten().next().is_some());
            changed.for_each(|(entity, _)| self.audit("changed quotas", describe_entity(entity)));
        }
        Ok(planned.into_iter().map(|(entity, plan)| (entity, plan.and(written.clone()))).collect())
    }

    pub fn quota_stats(&self) -> QuotaStats {
        self.quotas().stats()
    }
}

fn describe_entity(entity: &EntityParts<'_>) -> String {
    let parts = entity.iter().map(|(kind, name)| format!("{kind}={}", name.unwrap_or("<default>")));
    parts.collect::<Vec<_>>().join(",")
}

/// The quotas at one point in time.
#[derive(Debug)]
pub struct StoredQuotas(MetadataView);

impl StoredQuotas {
    /// Those of one entity are adjacent.
    pub fn iter(&self) -> impl Iterator<Item = Quota> {
        self.0.image.quotas()
    }

    /// An estimate of the memory needed to decode them all and to encode them again.
    pub fn bytes(&self) -> usize {
        self.0.image.quota_records().map(|record| size_of::<Quota>() + 4 * record.len()).sum()
    }
}

#[derive(Debug)]
pub(crate) struct Meter {
    client: Client,
    request_bytes: usize,
    /// `None` if the client has no request quota.
    thread_time: Option<Arc<ThreadTime>>,
    /// The longest time by which any quota throttles the request.
    throttle_time: Mutex<Duration>,
}

#[derive(Debug, Default)]
pub(crate) struct Throttling {
    /// The principal's name, shared by the session's meters.
    user: OnceLock<Arc<str>>,
    /// Whether `pause` is set, so that checking it needs no lock.
    has_pause: AtomicBool,
    pause: Mutex<Option<Pause>>,
    /// The last fetch was refused. The next one is served even if the tenant's other connections
    /// have run up a new debt, because they could otherwise starve this one.
    is_owed_a_fetch: AtomicBool,
}

#[derive(Debug)]
struct Pause {
    /// On the monotonic clock.
    until: Duration,
    key: QuotaKey,
    client: Client,
}

/// What happens to a topic change while the caller is over its mutation quota (KIP-599).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverQuota {
    Reject,
    /// The change is made and the client is throttled, for clients that cannot retry.
    Throttle,
}

impl SessionFactory {
    /// Applies the connection creation rate of a canonical address to a new connection.
    pub fn admit_connection(&self, address: IpAddr) -> ConnectionVerdict {
        self.broker.quotas.admit_connection(address)
    }
}

impl Session {
    /// Returns a handle that charges one request of `request_bytes` to the caller's quotas, or
    /// `None` if it has none.
    pub fn metered(&self, client_id: &Arc<str>, request_bytes: usize) -> Option<Self> {
        if !self.quotas().has_client_quotas() || self.is_internal() {
            return None;
        }
        let user = self.inner.throttling.user.get_or_init(|| self.caller().principal.name().into());
        if !self.quotas().limits(user, client_id) {
            return None;
        }
        let client = Client { user: Arc::clone(user), id: Arc::clone(client_id) };
        let is_timed = self.quotas().applies(QuotaKey::RequestTime, &client);
        let thread_time = is_timed.then(|| ThreadTime::new(Arc::clone(self.clock())));
        let meter = Meter { client, request_bytes, thread_time, throttle_time: Mutex::default() };
        Some(Self { meter: Some(Arc::new(meter)), ..self.clone() })
    }

    /// Runs a part of the request, and measures its thread time if that is limited.
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        match self.meter.as_ref().and_then(|meter| meter.thread_time.as_ref()) {
            Some(thread_time) => thread_time.measure(work),
            None => work(),
        }
    }

    /// Charges the thread time of a completed request, and returns its throttle time.
    pub fn throttle_time(&self) -> Duration {
        let Some(meter) = &self.meter else { return Duration::ZERO };
        if let Some(thread_time) = &meter.thread_time {
            self.charge(QuotaKey::RequestTime, thread_time.take().as_secs_f64());
        }
        *meter.throttle_time.lock()
    }

    /// Charges the thread time of a stream so far. Returns false if this handle measures none.
    pub fn charge_stream_time(&self) -> bool {
        let Some(meter) = self.meter.as_ref().filter(|meter| meter.thread_time.is_some()) else {
            return false;
        };
        // Only what extends the next pause is new throttle time.
        let until = self.inner.throttling.pause.lock().as_ref().map(|pause| pause.until);
        let left = until.unwrap_or_default().saturating_sub(self.clock().monotonic());
        *meter.throttle_time.lock() = left;
        self.throttle_time();
        true
    }

    /// If the caller was throttled since the last call, returns the wait that must precede its next
    /// request. The wait gets shorter if the quota is raised or removed.
    pub fn take_pause(&self) -> Option<BoxFuture<()>> {
        let throttling = &self.inner.throttling;
        if !throttling.has_pause.load(Relaxed) {
            return None;
        }
        let mut pause = throttling.pause.lock();
        throttling.has_pause.store(false, Relaxed);
        let pause = pause.take()?;
        let session = self.clone();
        Some(Box::pin(async move { session.wait(pause).await }))
    }

    async fn wait(&self, Pause { mut until, key, client }: Pause) {
        loop {
            let changed = self.quotas().changed();
            let repaid = self.quotas().time_until_repaid(key, &client);
            let now = self.clock().monotonic();
            until = until.min(now + repaid);
            if until <= now || self.clock().timeout(until - now, changed).await.is_err() {
                return;
            }
        }
    }

    /// Charges the whole request, whether or not its batches are accepted.
    pub(crate) fn charge_produce(&self) {
        if let Some(meter) = &self.meter {
            self.charge(QuotaKey::Produce, meter.request_bytes as f64);
        }
    }

    /// The limit that the caller's quota puts on the size of a fetch.
    pub(crate) fn fetch_bytes_max(&self) -> usize {
        self.meter.as_ref().map_or(usize::MAX, |meter| self.quotas().fetch_bytes_max(&meter.client))
    }

    /// Charges records that are returned whatever the quota says, such as those of a share fetch.
    pub(crate) fn charge_fetch(&self, record_bytes: usize) {
        self.charge(QuotaKey::Fetch, record_bytes as f64);
    }

    /// Fetches, or returns nothing and throttles the caller if it is in debt. The fetch that causes
    /// a debt is not throttled: Kafka's responses have either records or a throttle time.
    pub(crate) fn fetch_within_quota(
        &self,
        partitions: SessionFetch,
        limits: Fetch,
    ) -> Step<Result<SessionFetched, SessionError>> {
        let Some(meter) = self.meter_for(QuotaKey::Fetch) else {
            return self.fetch_from_leaders(partitions, limits);
        };
        if !self.admit_fetch(meter) {
            let session_id = partitions.skip();
            return Step::Now(Ok(SessionFetched { session_id, partitions: Vec::new() }));
        }
        let broker = Arc::clone(self.broker());
        let client = meter.client.clone();
        self.fetch_from_leaders(partitions, limits).map(move |fetched| {
            let results = fetched.iter().flat_map(|topic| &topic.partitions);
            let bytes: usize =
                results.flat_map(|(_, result)| result).map(|partition| partition.records.len).sum();
            broker.quotas.charge(QuotaKey::Fetch, &client, bytes as f64);
            fetched
        })
    }

    fn admit_fetch(&self, meter: &Meter) -> bool {
        let is_owed = &self.inner.throttling.is_owed_a_fetch;
        if is_owed.swap(false, Relaxed) {
            return true;
        }
        let wait = self.quotas().time_until_repaid(QuotaKey::Fetch, &meter.client);
        self.throttle(meter, QuotaKey::Fetch, wait);
        is_owed.store(!wait.is_zero(), Relaxed);
        wait.is_zero()
    }

    /// Whether changes to topics must pass [`Self::admit_mutation`].
    pub(crate) fn has_mutation_quota(&self) -> bool {
        self.meter_for(QuotaKey::Mutations).is_some()
    }

    /// `None` unless the request has a quota of this kind.
    fn meter_for(&self, key: QuotaKey) -> Option<&Meter> {
        self.meter.as_deref().filter(|meter| self.quotas().applies(key, &meter.client))
    }

    /// Charges the creation or deletion of partitions. Returns false if it must not happen.
    pub(crate) fn admit_mutation(&self, partitions: usize, over_quota: OverQuota) -> bool {
        const KEY: QuotaKey = QuotaKey::Mutations;
        let Some(meter) = &self.meter else { return true };
        if over_quota == OverQuota::Throttle {
            self.charge(KEY, partitions as f64);
            return true;
        }
        let charged = self.quotas().try_charge(KEY, &meter.client, partitions as f64);
        charged.map_err(|time| self.throttle(meter, KEY, time)).is_ok()
    }

    fn charge(&self, key: QuotaKey, amount: f64) {
        if let Some(meter) = &self.meter {
            self.throttle(meter, key, self.quotas().charge(key, &meter.client, amount));
        }
    }

    /// If several quotas throttle a request, the longest time counts.
    fn throttle(&self, meter: &Meter, key: QuotaKey, time: Duration) {
        let mut throttle_time = meter.throttle_time.lock();
        if time <= *throttle_time {
            return;
        }
        self.quotas().record_throttle(key, &meter.client, time - *throttle_time);
        *throttle_time = time;
        let until = self.clock().monotonic() + time;
        let mut pause = self.inner.throttling.pause.lock();
        if pause.as_ref().is_none_or(|earlier| earlier.until < until) {
            *pause = Some(Pause { until, key, client: meter.client.clone() });
            self.inner.throttling.has_pause.store(true, Relaxed);
        }
    }

    pub(crate) fn quotas(&self) -> &Quotas {
        &self.broker().quotas
    }
}
