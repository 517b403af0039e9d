//! The data plane (Kafka's `ReplicaManager`, without replication): the requests that write, read
//! and delete records.
//!
//! - `produce`: Produce, including transaction verification.
//! - `fetch`: Fetch, including delayed fetches and incremental fetch sessions.
//! - `list_offsets`: ListOffsets and OffsetForLeaderEpoch.
//! - `delete_records`: DeleteRecords.

pub mod delete_records;
pub mod fetch;
pub mod list_offsets;
mod metrics;
pub mod produce;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::dynamic_config::DynamicConfig;
use highwater_broker_partitions::log_dir::stalls::StallDetector;
use highwater_broker_partitions::persistence::Persistence;
use highwater_broker_partitions::registry::PartitionRegistry;
use highwater_broker_partitions::scheduler::Scheduler;
use highwater_config::BrokerSettings;
use highwater_env::{self as env, ByteBudget, Env, Pool};
use highwater_metadata::MetadataStore;
use highwater_observe::{Metrics, RackBytes};

use self::fetch::sessions::FetchSessions;
use self::produce::{SchemaCache, SchemaIds};
use super::coordinators::Coordinators;

/// Serves the requests that write, read and delete records.
#[derive(Debug)]
pub struct DataPlane {
    env: Env,
    settings: Arc<BrokerSettings>,
    dynamic_config: Arc<DynamicConfig>,
    metadata: Arc<MetadataStore>,
    partitions: Arc<PartitionRegistry>,
    scheduler: Arc<Scheduler>,
    budget: Arc<ByteBudget>,
    metrics: Arc<Metrics>,
    /// Verifies transactional batches.
    coordinators: Arc<Coordinators>,
    pub fetch_sessions: FetchSessions,
    stalls: StallDetector,
    pub refusal_memory: Arc<produce::RefusalMemory>,
    persistence: Arc<dyn Persistence>,
    is_evicting_caches: AtomicBool,
    pub rack_bytes: RackBytes,
    /// Set when the gateway starts.
    pub schema_ids: OnceLock<Arc<dyn SchemaIds>>,
    /// Set in a cluster.
    schema_cache: Option<Arc<SchemaCache>>,
}

impl DataPlane {
    pub fn new(context: &Context, coordinators: Arc<Coordinators>) -> Arc<Self> {
        let session_slots = context.settings.max_incremental_fetch_session_cache_slots;
        Arc::new(Self {
            env: context.env.clone(),
            settings: Arc::clone(&context.settings),
            dynamic_config: Arc::clone(&context.dynamic_config),
            metadata: Arc::clone(&context.metadata),
            partitions: Arc::clone(&context.partitions),
            scheduler: Arc::clone(&context.scheduler),
            budget: Arc::clone(&context.budget),
            metrics: Arc::clone(&context.metrics),
            coordinators,
            fetch_sessions: FetchSessions::new(session_slots, &context.budget),
            stalls: StallDetector::default(),
            refusal_memory: produce::RefusalMemory::new(&context.budget),
            persistence: Arc::clone(&context.persistence),
            is_evicting_caches: AtomicBool::new(false),
            rack_bytes: RackBytes::default(),
            schema_ids: OnceLock::new(),
            schema_cache: SchemaCache::new(context),
        })
    }

    /// Starts dropping the tail caches and idle fetch sessions if the memory budget is exhausted
    /// and they hold part of it. Consumers then read from the page cache and open new sessions.
    pub fn evict_caches_if_short(self: &Arc<Self>) {
        let holds = |pool| self.budget.pool(pool).used_bytes() > 0;
        let is_useful =
            self.budget.is_exhausted() && (holds(Pool::TailCache) || holds(Pool::FetchSessions));
        if !is_useful || self.is_evicting_caches.swap(true, Ordering::AcqRel) {
            return;
        }
        let this = Arc::clone(self);
        // Detached: the task changes no file and ends by itself.
        drop(env::spawn_blocking(move || {
            this.fetch_sessions.evict_idle(this.env.clock.monotonic());
            for partition in this.partitions.open_partitions() {
                let mut appender = partition.lock();
                appender.log.drop_tail();
                partition.publish(&appender);
            }
            this.partitions.trim_tail_pool();
            this.is_evicting_caches.store(false, Ordering::Release);
        }));
    }
}
