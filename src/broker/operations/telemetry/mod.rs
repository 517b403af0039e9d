//! Client telemetry (KIP-714; Kafka's `ClientMetricsManager`): tells clients which metrics to
//! push, and keeps the latest values for `/metrics` and the console.
//!
//! - `subscription`: the `client-metrics` configs, and which of them apply to a client.
//! - `instances`: the protocol state of each client, in a bounded table.
//! - `otlp`, `series`: from a payload to named values.
//!
//! Only the subscriptions are persistent, in the metadata log. The table of instances is under one
//! lock, which is never held while patterns are matched or a payload is decoded. Both take CPU
//! time, so the operations must run on the blocking pool. `Session` is the only caller.

mod instances;
mod otlp;
mod series;
mod subscription;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker_partitions::context::Context;
use highwater_config::Codec;
use highwater_env::{ByteBudget, Env, GrowError, GrowingPermit, Pool};
use highwater_metadata::MetadataStore;
use highwater_records::compress::Decompressor;
use highwater_types::Uuid;
use parking_lot::{Mutex, MutexGuard};

pub use self::instances::{ClientIdentity, ClientMetrics, TelemetryStats};
use self::instances::{Instance, Instances};
use self::series::PushedSeries;
pub use self::series::{Labels, Series, SeriesKind};
use self::subscription::SubscriptionCache;
pub(crate) use self::subscription::{InvalidSubscription, Subscription};
pub use self::subscription::{Selection, Subscriptions};

/// Kafka's `Uuid.ONE_UUID`, which like the zero id never identifies a client.
const RESERVED_ID: Uuid = Uuid::from_bytes(1_u128.to_be_bytes());

/// The subscriptions, and the client instances that have contacted this broker.
#[derive(Debug)]
pub struct Telemetry {
    env: Env,
    metadata: Arc<MetadataStore>,
    budget: Arc<ByteBudget>,
    payload_bytes_max: usize,
    subscriptions: SubscriptionCache,
    instances: Mutex<Instances>,
}

/// What a client is asked to push.
#[derive(Debug)]
pub struct Assignment {
    pub instance_id: Uuid,
    pub subscription_id: i32,
    pub selection: Arc<Selection>,
    pub payload_bytes_max: usize,
}

/// The metrics that a client has collected since its previous push.
#[derive(Debug)]
pub struct Push {
    pub instance_id: Uuid,
    pub subscription_id: i32,
    /// The client is closing, so it may push before its interval has elapsed.
    pub is_terminating: bool,
    /// `None` for an unknown codec.
    pub codec: Option<Codec>,
    /// OTLP `MetricsData`.
    pub payload: Bytes,
}

/// Why a telemetry request is rejected. The responses have no message, so the text is logged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TelemetryError {
    #[error("the client instance id is reserved")]
    ReservedId,
    #[error("the client instance id is in use by another principal")]
    ForeignId,
    #[error("the previous push was a terminating one")]
    Terminated,
    #[error("the push interval has not elapsed")]
    TooEarly,
    #[error("the memory budget is exhausted (highwater.memory.bytes)")]
    OutOfMemory,
    #[error("the subscription id is outdated")]
    UnknownSubscription,
    #[error("the compression type is unknown")]
    UnknownCodec,
    #[error("the payload exceeds telemetry.max.bytes")]
    TooLarge,
    #[error("the payload cannot be decoded: {0}")]
    InvalidPayload(String),
}

impl Telemetry {
    pub fn new(context: &Context) -> Self {
        let memory = context.budget.pool(Pool::Telemetry);
        let settings = &context.settings;
        Self {
            env: context.env.clone(),
            metadata: Arc::clone(&context.metadata),
            budget: Arc::clone(&context.budget),
            payload_bytes_max: settings.telemetry_bytes_max(),
            subscriptions: SubscriptionCache::default(),
            instances: Mutex::new(Instances::new(memory, settings.client_series_max())),
        }
    }

    /// The subscriptions of the current metadata image. Cheap enough for an async thread.
    pub fn subscriptions(&self) -> Arc<Subscriptions> {
        self.subscriptions.at(&self.metadata.image())
    }

    /// Handles GetTelemetrySubscriptions. A client with the zero id is given a new one.
    pub fn subscribe(
        &self,
        id: Uuid,
        client: &ClientIdentity,
    ) -> Result<Assignment, TelemetryError> {
        let instance_id = if id.is_zero() { self.env.random.uuid() } else { id };
        self.with_instance(instance_id, client, |instance, now| {
            instance.admit_subscription_request(now)?;
            Ok(Assignment {
                instance_id,
                subscription_id: instance.selection.subscription_id(instance_id),
                selection: Arc::clone(&instance.selection),
                payload_bytes_max: self.payload_bytes_max,
            })
        })
    }

    /// Handles PushTelemetry. A rejected push changes no series.
    pub fn push(&self, push: &Push, client: &ClientIdentity) -> Result<(), TelemetryError> {
        let decoded = self.admit(push, client).and_then(|(codec, selection)| {
            let mut memory = GrowingPermit::new(Some(&self.budget));
            let payload = self.decompress(codec, &push.payload, &mut memory)?;
            reserve(&mut memory, payload.len() + series::INSTANCE_BYTES_MAX)?;
            let pushed = PushedSeries::decode(&payload, &selection).map_err(invalid_payload)?;
            Ok((pushed, memory))
        });
        let mut instances = self.instances.lock();
        let (pushed, _memory) = decoded.inspect_err(|_| instances.totals.rejected_pushes += 1)?;
        instances.store(push.instance_id, pushed, self.env.clock.wall());
        Ok(())
    }

    /// The totals, and the latest values of the clients that have pushed.
    pub fn stats(&self) -> TelemetryStats {
        let mut instances = self.instances.lock();
        instances.remove_expired(self.env.clock.monotonic());
        instances.stats()
    }

    fn admit(
        &self,
        push: &Push,
        client: &ClientIdentity,
    ) -> Result<(Codec, Arc<Selection>), TelemetryError> {
        if push.instance_id.is_zero() || push.instance_id == RESERVED_ID {
            return Err(TelemetryError::ReservedId);
        }
        self.with_instance(push.instance_id, client, |instance, now| {
            let codec = instance.admit_push(push, self.payload_bytes_max, now)?;
            Ok((codec, Arc::clone(&instance.selection)))
        })
    }

    /// As in Kafka, `telemetry.max.bytes` also limits the decompressed size.
    fn decompress(
        &self,
        codec: Codec,
        input: &[u8],
        memory: &mut GrowingPermit<'_>,
    ) -> Result<Vec<u8>, TelemetryError> {
        let mut output = Vec::new();
        if input.is_empty() {
            return Ok(output);
        }
        let mut stream = Decompressor::new(codec, input).map_err(invalid_payload)?;
        loop {
            reserve(memory, stream.held_bytes_max(&output))?;
            if !stream.read_more(&mut output).map_err(invalid_payload)? {
                return Ok(output);
            }
            if output.len() > self.payload_bytes_max {
                return Err(invalid_payload("it decompresses to more than telemetry.max.bytes"));
            }
        }
    }

    /// Calls `operation` on an instance that is registered and has the current subscriptions. A
    /// push may be the first request, because a client can switch to another broker at any time.
    fn with_instance<T>(
        &self,
        id: Uuid,
        client: &ClientIdentity,
        operation: impl FnOnce(&mut Instance, Duration) -> Result<T, TelemetryError>,
    ) -> Result<T, TelemetryError> {
        let subscriptions = self.subscriptions();
        let now = self.env.clock.monotonic();
        let mut instances = self.instances.lock();
        if !instances.is_current(id, subscriptions.version, now) {
            let first = instances.first_identity(id, client);
            let client = first.as_deref().unwrap_or(client);
            let selection =
                MutexGuard::unlocked(&mut instances, || subscriptions.select(id, client));
            instances.register(id, client, selection, now)?;
        }
        operation(instances.touch(id, client, now)?, now)
    }
}

fn reserve(memory: &mut GrowingPermit<'_>, bytes: usize) -> Result<(), TelemetryError> {
    memory.grow_to(bytes).map_err(|error| match error {
        GrowError::Now => TelemetryError::OutOfMemory,
        GrowError::Ever { .. } => invalid_payload(error),
    })
}

fn invalid_payload(cause: impl ToString) -> TelemetryError {
    TelemetryError::InvalidPayload(cause.to_string())
}
