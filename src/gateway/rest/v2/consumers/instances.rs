//! The table of consumer instances, and their expiry.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use highwater_broker::session::Session;
use highwater_gateway_service::consumer::Consumer;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::Context;
use highwater_gateway_service::http::extract::{Path, from_middleware};
use parking_lot::Mutex;

use super::{InstancePath, Proxy};
use crate::v2::format::EmbeddedFormat;

const IDLE_TIMEOUT: &str = "highwater.gateway.consumer.instance.timeout.ms";

/// Confluent's codes.
const NOT_FOUND: u32 = 40403;
const ALREADY_EXISTS: u32 = 40902;

/// Its size is bounded by the limit on consumers.
#[derive(Debug)]
pub(super) struct Instances {
    table: Mutex<HashMap<Key, Slot>>,
    /// Tells the time, and which groups this broker coordinates.
    session: Session,
    idle_timeout: Duration,
}

/// Each principal has its own names, so it cannot tell which instances others have.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key {
    owner: String,
    group: String,
    name: String,
}

#[derive(Debug)]
struct Slot {
    instance: Arc<Instance>,
    requests_in_progress: usize,
    /// On the monotonic clock.
    last_used: Duration,
}

#[derive(Debug)]
pub(super) struct Instance {
    pub(super) consumer: Consumer,
    pub(super) format: EmbeddedFormat,
    /// `fetch.min.bytes`.
    pub(super) poll_bytes_min: usize,
    /// `consumer.request.timeout.ms`.
    pub(super) poll_timeout: Duration,
}

/// The caller's instance that the path names. It does not expire while this exists.
#[derive(Debug)]
pub(super) struct InUse {
    /// That of the request.
    pub(super) session: Session,
    instances: Arc<Instances>,
    key: Key,
    instance: Arc<Instance>,
}

impl Key {
    pub(super) fn new(session: &Session, group: String, name: String) -> Self {
        Self { owner: session.caller().principal.to_string(), group, name }
    }
}

impl Instances {
    /// Also starts the task that removes the instances that are idle, or whose groups have moved.
    pub(super) fn start(context: &Context) -> Arc<Self> {
        let idle_timeout = Duration::from_millis(context.layers().size(IDLE_TIMEOUT) as u64);
        let session = context.sessions.open_internal();
        let mut moves = session.coordinator_changes();
        let instances = Arc::new(Self { table: Mutex::default(), session, idle_timeout });
        let this = Arc::clone(&instances);
        let stopping = context.stopping.clone();
        context.tasks.spawn(async move {
            while !stopping.is_requested() {
                let next_expiry = this.remove_unusable();
                tokio::select! {
                    () = this.session.clock().sleep_until(next_expiry) => {}
                    Ok(()) = moves.changed(), if this.session.leaders_can_move() => {}
                    () = stopping.requested() => {}
                }
            }
        });
        instances
    }

    pub(super) fn insert(&self, key: Key, instance: Instance) -> Result<(), ApiError> {
        let instance = Arc::new(instance);
        let last_used = self.session.clock().monotonic();
        let mut table = self.table.lock();
        // The task may have seen the move already.
        if !self.session.coordinates(&key.group) {
            return Err(ApiError::group_moved());
        }
        match table.entry(key) {
            Entry::Vacant(entry) => {
                entry.insert(Slot { instance, requests_in_progress: 0, last_used });
                Ok(())
            }
            Entry::Occupied(entry) => {
                let Key { group, name, .. } = entry.key();
                let message = format!("Consumer instance {name} already exists in group {group}.");
                Err(ApiError::new(ALREADY_EXISTS, message))
            }
        }
    }

    pub(super) fn remove(&self, key: &Key) -> Result<Arc<Instance>, ApiError> {
        self.table.lock().remove(key).map(|slot| slot.instance).ok_or_else(not_found)
    }

    fn acquire(self: &Arc<Self>, session: Session, key: Key) -> Result<InUse, ApiError> {
        let mut table = self.table.lock();
        let slot = table.get_mut(&key).ok_or_else(not_found)?;
        slot.requests_in_progress += 1;
        let instance = Arc::clone(&slot.instance);
        Ok(InUse { session, instances: Arc::clone(self), key, instance })
    }

    /// Returns the earliest time at which another instance can expire.
    fn remove_unusable(&self) -> Duration {
        let now = self.session.clock().monotonic();
        let mut table = self.table.lock();
        let expiry = |slot: &Slot| match slot.requests_in_progress {
            0 => slot.last_used + self.idle_timeout,
            _ => now + self.idle_timeout,
        };
        table.retain(|key, slot| expiry(slot) > now && self.session.coordinates(&key.group));
        table.values().map(expiry).min().unwrap_or(now + self.idle_timeout)
    }
}

impl FromRequestParts<Arc<Proxy>> for InUse {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, proxy: &Arc<Proxy>) -> Result<Self, ApiError> {
        let session: Session = from_middleware(&parts.extensions)?;
        let Path(InstancePath { group, instance }) = Path::from_request_parts(parts, proxy).await?;
        let key = Key::new(&session, group, instance);
        proxy.instances.acquire(session, key)
    }
}

impl Deref for InUse {
    type Target = Instance;

    fn deref(&self) -> &Instance {
        &self.instance
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        let now = self.instances.session.clock().monotonic();
        let mut table = self.instances.table.lock();
        // The instance may have been deleted, and its name used again.
        let slot =
            table.get_mut(&self.key).filter(|slot| Arc::ptr_eq(&slot.instance, &self.instance));
        if let Some(slot) = slot {
            slot.requests_in_progress -= 1;
            slot.last_used = now;
        }
    }
}

fn not_found() -> ApiError {
    ApiError::new(NOT_FOUND, "Consumer instance not found.")
}
