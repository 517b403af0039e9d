//! The table of client instances, and its limits on instances, series and memory.
//!
//! A new instance evicts the least recently used ones. An evicted client is registered again by its
//! next request and loses only the totals of its counters. New series evict nothing: those that do
//! not fit are dropped and counted, because an error would make a client disable telemetry.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use highwater_env::ByteBudget;
use highwater_types::{Timestamp, Uuid};

use super::instance::{ClientIdentity, ClientMetrics, Instance, Pacing};
use super::series::{Capacity, PushedSeries};
use super::{Selection, TelemetryError};

/// The size of Kafka's cache.
pub(super) const INSTANCES_MAX: usize = 16_384;

/// An instance without its text: the entries of both collections with their spare capacity, and the
/// shared parts.
const INSTANCE_BYTES: usize = 640;

/// Requests look for expired instances at most this often.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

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
