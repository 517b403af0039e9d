//! Consumer instances: consumers that a client creates, and then addresses by URL.
//!
//! An instance belongs to the principal that created it, and lives in memory until it is deleted,
//! is idle for too long, or the broker stops. In a cluster it lives on the coordinator of its
//! group, and ends when that changes.

mod lifecycle;
mod offsets;
mod records;
mod subscription;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use highwater_broker::session::Session;
use highwater_gateway_registry::Registry;
use highwater_gateway_service::consumer::{Consumer, Consumers, Partition};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Path, from_middleware};
use highwater_gateway_service::http::{Context, Routes, quoted};
use highwater_types::PartitionIndex;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::EmbeddedFormat;

/// The approximate size of a [`TopicAndPartition`] as JSON, without the topic's name.
const PARTITION_BYTES: usize = 32;

const IDLE_TIMEOUT: &str = "highwater.gateway.consumer.instance.timeout.ms";

/// Confluent's codes.
const NOT_FOUND: u32 = 40403;
const ALREADY_EXISTS: u32 = 40902;

/// The state of the routes.
#[derive(Debug)]
struct Proxy {
    consumers: Arc<Consumers>,
    instances: Arc<Instances>,
    registry: Arc<Registry>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct InstancePath {
    group: String,
    instance: String,
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TopicAndPartition {
    topic: String,
    #[serde(deserialize_with = "quoted::integer")]
    partition: i32,
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ConsumerPartitions {
    partitions: Vec<TopicAndPartition>,
}

pub(super) fn routes(
    context: &Arc<Context>,
    consumers: &Arc<Consumers>,
    registry: &Arc<Registry>,
) -> Routes {
    use self::subscription::*;
    let proxy = Proxy {
        consumers: Arc::clone(consumers),
        instances: Instances::start(context),
        registry: Arc::clone(registry),
    };
    OpenApiRouter::new()
        .routes(routes!(lifecycle::create_consumer))
        .routes(routes!(lifecycle::delete_consumer))
        .routes(routes!(subscribe_consumer, get_consumer_subscription, unsubscribe_consumer))
        .routes(routes!(assign_consumer, get_consumer_assignment))
        .routes(routes!(offsets::commit_consumer_offsets, offsets::get_consumer_offsets))
        .routes(routes!(offsets::seek_consumer))
        .routes(routes!(offsets::seek_consumer_to_beginning))
        .routes(routes!(offsets::seek_consumer_to_end))
        .routes(routes!(records::poll_consumer))
        .with_state(Arc::new(proxy))
}

fn partition(topic: String, index: i32) -> Partition {
    Partition { topic: topic.into(), index: PartitionIndex::new(index) }
}

impl ConsumerPartitions {
    fn into_partitions(self) -> Vec<Partition> {
        self.partitions.into_iter().map(|named| partition(named.topic, named.partition)).collect()
    }
}

/// Its size is bounded by the limit on consumers.
#[derive(Debug)]
struct Instances {
    table: Mutex<HashMap<Key, Slot>>,
    /// Tells the time, and which groups this broker coordinates.
    session: Session,
    idle_timeout: Duration,
}

/// Each principal has its own names, so it cannot tell which instances others have.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Key {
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
struct Instance {
    consumer: Consumer,
    format: EmbeddedFormat,
    /// `fetch.min.bytes`.
    poll_bytes_min: usize,
    /// `consumer.request.timeout.ms`.
    poll_timeout: Duration,
}

/// The caller's instance that the path names. It does not expire while this exists.
#[derive(Debug)]
struct InUse {
    /// That of the request.
    session: Session,
    instances: Arc<Instances>,
    key: Key,
    instance: Arc<Instance>,
}

impl Key {
    fn new(session: &Session, group: String, name: String) -> Self {
        Self { owner: session.caller().principal.to_string(), group, name }
    }
}

impl Instances {
    /// Also starts the task that removes the instances that are idle, or whose groups have moved.
    fn start(context: &Context) -> Arc<Self> {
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

    fn insert(&self, key: Key, instance: Instance) -> Result<(), ApiError> {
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

    fn remove(&self, key: &Key) -> Result<Arc<Instance>, ApiError> {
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
