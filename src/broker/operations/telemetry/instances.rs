//! The client instances, and their limits on instances, series and memory.
//!
//! A new instance evicts the least recently used ones. An evicted client is registered again by its
//! next request and loses only the totals of its counters. New series evict nothing: those that do
//! not fit are dropped and counted, because an error would make a client disable telemetry.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_config::Codec;
use highwater_env::{ByteBudget, BytePermit};
use highwater_types::{Timestamp, Uuid};

use super::series::{Capacity, Labels, PushedSeries, Series, VALUE_BYTES_MAX, truncated};
use super::{Push, Selection, TelemetryError};

/// The size of Kafka's cache.
pub(super) const INSTANCES_MAX: usize = 16_384;

/// An instance without its text: the entries of both collections with their spare capacity, and the
/// shared parts.
const INSTANCE_BYTES: usize = 640;

/// Requests look for expired instances at most this often.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// An instance expires after this many push intervals without a request, but not before
/// [`EXPIRY_MIN`]. A closed client waits for no interval.
const EXPIRY_INTERVALS: u32 = 3;
const EXPIRY_MIN: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Instances {
    by_id: HashMap<Uuid, Instance>,
    by_last_seen: BTreeSet<(Duration, Uuid)>,
    memory: Arc<ByteBudget>,
    series_max: usize,
    next_sweep: Duration,
    pub(super) totals: Totals,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    pub series: usize,
    pub pushes: u64,
    pub rejected_pushes: u64,
    pub dropped_points: u64,
    pub evicted_instances: u64,
}

/// A snapshot for the metrics and the console.
#[derive(Debug)]
pub struct TelemetryStats {
    pub instances: usize,
    pub totals: Totals,
    /// The instances that have series, in no particular order.
    pub clients: Vec<Arc<ClientMetrics>>,
}

impl Instances {
    pub(super) fn new(memory: Arc<ByteBudget>, series_max: usize) -> Self {
        Self {
            by_id: HashMap::default(),
            by_last_seen: BTreeSet::new(),
            memory,
            series_max,
            next_sweep: Duration::ZERO,
            totals: Totals::default(),
        }
    }

    /// Whether the instance exists and was evaluated against this version of the subscriptions.
    pub(super) fn is_current(&mut self, id: Uuid, version: u64, now: Duration) -> bool {
        if now >= self.next_sweep {
            self.remove_expired(now);
        }
        self.by_id.get(&id).is_some_and(|instance| instance.selection.version >= version)
    }

    /// The identity with which the instance registered, if that was on the same connection and with
    /// another client id. Kafka matches changed subscriptions against that one.
    pub(super) fn first_identity(
        &self,
        id: Uuid,
        client: &ClientIdentity,
    ) -> Option<Arc<ClientIdentity>> {
        let first = &self.by_id.get(&id)?.identity;
        let is_renamed = first.address == client.address
            && first.principal == client.principal
            && first.client_id != client.bounded().client_id;
        is_renamed.then(|| Arc::clone(first))
    }

    /// Adds an instance, or replaces the selection of an existing one.
    pub(super) fn register(
        &mut self,
        id: Uuid,
        client: &ClientIdentity,
        selection: Selection,
        now: Duration,
    ) -> Result<(), TelemetryError> {
        self.check_owner(id, client)?;
        let identity = Arc::new(client.bounded());
        let bytes = INSTANCE_BYTES + identity.text_bytes() + selection.memory_bytes();
        if bytes > self.memory.limit_bytes() {
            return Err(TelemetryError::OutOfMemory);
        }
        let mut metrics = self.remove(id).and_then(|previous| previous.metrics);
        if selection.prefixes.is_empty() {
            metrics = None;
        }
        self.evict_for(bytes);
        let memory = self.memory.try_take(bytes).ok_or(TelemetryError::OutOfMemory)?;
        let instance = Instance {
            identity,
            selection: Arc::new(selection),
            _memory: memory,
            last_seen: now,
            pacing: Pacing::default(),
            metrics,
        };
        self.totals.series += instance.series_count();
        self.by_last_seen.insert((now, id));
        self.by_id.insert(id, instance);
        Ok(())
    }

    /// Marks a registered instance as used, and returns it.
    pub(super) fn touch(
        &mut self,
        id: Uuid,
        client: &ClientIdentity,
        now: Duration,
    ) -> Result<&mut Instance, TelemetryError> {
        self.check_owner(id, client)?;
        let instance = self.by_id.get_mut(&id).expect("registered under the same lock");
        self.by_last_seen.remove(&(instance.last_seen, id));
        self.by_last_seen.insert((now, id));
        instance.last_seen = now;
        Ok(instance)
    }

    /// Merges an accepted push into the series of its instance, unless that was just evicted.
    pub(super) fn store(&mut self, id: Uuid, pushed: PushedSeries, pushed_at: Timestamp) {
        self.totals.pushes += 1;
        let Some(instance) = self.by_id.get_mut(&id) else { return };
        self.totals.series -= instance.series_count();
        let (previous, mut permit) = match instance.metrics.take() {
            Some((metrics, permit)) => (Some(metrics), permit),
            None => (None, self.memory.empty_permit()),
        };
        // A quarter of the pool is left to instances, so that series rarely cause evictions.
        let others_bytes = self.memory.used_bytes().saturating_sub(permit.bytes());
        let capacity = Capacity {
            series: self.series_max.saturating_sub(self.totals.series),
            bytes: (self.memory.limit_bytes() / 4 * 3).saturating_sub(others_bytes),
            identity_bytes: instance.identity.text_bytes(),
        };
        let previous_series = previous.as_ref().map_or(&[][..], |metrics| &metrics.series);
        let merged = pushed.merge(previous_series, &instance.selection, capacity);
        self.totals.dropped_points += merged.dropped_points;
        let metrics = if permit.try_grow(merged.bytes) {
            permit.resize(merged.bytes);
            Some(Arc::new(ClientMetrics {
                instance_id: id,
                identity: Arc::clone(&instance.identity),
                pushed_at,
                is_terminated: instance.pacing.is_terminated,
                attributes: merged.attributes,
                series: merged.series,
            }))
        } else {
            self.totals.dropped_points += merged.series.len() as u64;
            previous
        };
        instance.metrics =
            metrics.filter(|metrics| !metrics.series.is_empty()).map(|metrics| (metrics, permit));
        self.totals.series += instance.series_count();
    }

    pub(super) fn remove_expired(&mut self, now: Duration) {
        self.next_sweep = now + SWEEP_INTERVAL;
        let expired = self.by_id.iter().filter(|(_, instance)| instance.is_expired(now));
        for id in expired.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.remove(id);
        }
        self.by_id.shrink_to(2 * self.by_id.len());
    }

    pub(super) fn stats(&self) -> TelemetryStats {
        let pushed = self.by_id.values().filter_map(|instance| instance.metrics.as_ref());
        let clients = pushed.map(|(metrics, _)| Arc::clone(metrics)).collect();
        TelemetryStats { instances: self.by_id.len(), totals: self.totals, clients }
    }

    /// Instance ids are visible at `/metrics`, so knowing one must not allow pushing in its name.
    fn check_owner(&self, id: Uuid, client: &ClientIdentity) -> Result<(), TelemetryError> {
        match self.by_id.get(&id) {
            Some(instance) if instance.identity.principal != client.principal => {
                Err(TelemetryError::ForeignId)
            }
            _ => Ok(()),
        }
    }

    /// Evicts until there is room for an instance of `bytes`.
    fn evict_for(&mut self, bytes: usize) {
        while (self.by_id.len() >= INSTANCES_MAX
            || self.memory.used_bytes() + bytes > self.memory.limit_bytes())
            && let Some(&(_, oldest)) = self.by_last_seen.first()
        {
            self.remove(oldest);
            self.totals.evicted_instances += 1;
        }
    }

    fn remove(&mut self, id: Uuid) -> Option<Instance> {
        let instance = self.by_id.remove(&id)?;
        self.by_last_seen.remove(&(instance.last_seen, id));
        self.totals.series -= instance.series_count();
        Some(instance)
    }
}

#[derive(Clone, Debug)]
pub struct ClientIdentity {
    pub principal: String,
    pub client_id: String,
    pub software_name: String,
    pub software_version: String,
    pub address: SocketAddr,
}

/// An immutable snapshot of what a client has pushed.
#[derive(Debug)]
pub struct ClientMetrics {
    pub instance_id: Uuid,
    pub identity: Arc<ClientIdentity>,
    pub pushed_at: Timestamp,
    pub is_terminated: bool,
    /// The OTLP resource attributes, such as the group id.
    pub attributes: Labels,
    /// Ordered by name and labels.
    pub series: Vec<Series>,
}

/// Who a client is, when it may send its next request, and what it has pushed (Kafka's
/// `ClientMetricsInstance`).
#[derive(Debug)]
pub(super) struct Instance {
    pub(super) identity: Arc<ClientIdentity>,
    pub(super) selection: Arc<Selection>,
    /// Covers everything except `metrics`.
    pub(super) _memory: BytePermit,
    pub(super) last_seen: Duration,
    pub(super) pacing: Pacing,
    pub(super) metrics: Option<(Arc<ClientMetrics>, BytePermit)>,
}

/// What decides whether a request is accepted. It is reset when the subscriptions change.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// The last accepted GetTelemetrySubscriptions request, and the last push that was on time.
    last_subscribed: Option<Duration>,
    last_pushed: Option<Duration>,
    /// The last push failed with an error after which a client fetches its subscription at once.
    must_resubscribe: bool,
    pub(super) is_terminated: bool,
}

impl ClientIdentity {
    /// A copy to store, in which the text that the client chose has a bounded length.
    fn bounded(&self) -> Self {
        let bounded = |text| truncated(text, VALUE_BYTES_MAX).to_owned();
        Self {
            principal: self.principal.clone(),
            client_id: bounded(&self.client_id),
            software_name: bounded(&self.software_name),
            software_version: bounded(&self.software_version),
            address: self.address,
        }
    }

    fn text_bytes(&self) -> usize {
        let texts = [&self.principal, &self.client_id, &self.software_name, &self.software_version];
        texts.iter().map(|text| text.len()).sum()
    }
}

impl Instance {
    fn is_expired(&self, now: Duration) -> bool {
        let intervals = if self.pacing.is_terminated { 0 } else { EXPIRY_INTERVALS };
        now >= self.last_seen + EXPIRY_MIN.max(self.selection.interval * intervals)
    }

    fn series_count(&self) -> usize {
        self.metrics.as_ref().map_or(0, |(metrics, _)| metrics.series.len())
    }

    pub(super) fn admit_subscription_request(
        &mut self,
        now: Duration,
    ) -> Result<(), TelemetryError> {
        if self.has_interval_elapsed(self.pacing.last_subscribed.max(self.pacing.last_pushed), now)
        {
            self.pacing.last_subscribed = Some(now);
        } else if !self.pacing.must_resubscribe {
            return Err(TelemetryError::TooEarly);
        }
        self.pacing.must_resubscribe = false;
        Ok(())
    }

    /// Checks everything about a push except for the contents of its payload.
    pub(super) fn admit_push(
        &mut self,
        push: &Push,
        payload_bytes_max: usize,
        now: Duration,
    ) -> Result<Codec, TelemetryError> {
        let verdict = self.check_push(push, payload_bytes_max, now);
        // As in Kafka, a rejected push sets the flag too, or clears it.
        self.pacing.is_terminated = push.is_terminating;
        self.pacing.must_resubscribe = matches!(
            verdict,
            Err(TelemetryError::UnknownSubscription | TelemetryError::UnknownCodec)
        );
        verdict
    }

    /// The order of the checks is Kafka's.
    fn check_push(
        &mut self,
        push: &Push,
        payload_bytes_max: usize,
        now: Duration,
    ) -> Result<Codec, TelemetryError> {
        let Pacing { last_subscribed, last_pushed, is_terminated, .. } = self.pacing;
        if is_terminated {
            return Err(TelemetryError::Terminated);
        }
        // Clients add jitter to their first push, so it may come at any time.
        if last_subscribed > last_pushed || self.has_interval_elapsed(last_pushed, now) {
            self.pacing.last_pushed = Some(now);
        } else if !push.is_terminating {
            return Err(TelemetryError::TooEarly);
        }
        if push.subscription_id != self.selection.subscription_id(push.instance_id) {
            return Err(TelemetryError::UnknownSubscription);
        }
        let codec = push.codec.ok_or(TelemetryError::UnknownCodec)?;
        if push.payload.len() > payload_bytes_max {
            return Err(TelemetryError::TooLarge);
        }
        Ok(codec)
    }

    /// Compares whole milliseconds, as Kafka does. Clients time their pushes with a clock of that
    /// resolution, so they may be early by a fraction of one.
    fn has_interval_elapsed(&self, since: Option<Duration>, now: Duration) -> bool {
        since.is_none_or(|since| now.as_millis() >= (since + self.selection.interval).as_millis())
    }
}
