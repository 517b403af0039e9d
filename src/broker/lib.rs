//! The broker that all front ends share. It assembles its components, which are the crates in this
//! folder, and offers them to callers through [`session::Session`]. It re-exports the types that a
//! session takes and returns, so a front end depends on none of those crates.
//!
//! - `session`: the boundary through which every front end calls the broker.
//! - `quotas`, `response_memory`: what sessions keep track of.
//! - `activity`: the connections of clients, and the history of the load.
//! - `lifecycle`, `hosting`: startup and shutdown, and the methods for the code that runs a broker.
//! - `peer_routes`: the handlers of requests from other brokers.
//! - `mirror`: what a mirror may do to the broker.
//! - `key_placement`: chooses the partition of a key that a person produces.
//! - `recall`: makes a tiered topic local again.

#![deny(unsafe_code)]

pub mod activity;
mod hosting;
pub mod key_placement;
mod lifecycle;
pub mod mirror;
mod peer_routes;
mod quotas;
mod recall;
mod response_memory;
pub mod session;
#[cfg(test)]
mod tests;

use std::sync::{Arc, OnceLock};

use highwater_broker_cluster::Member;
use highwater_broker_operations::admin::Admin;
pub use highwater_broker_operations::admin::{
    DirectoryUsage, MoveRequestError, PartitionUsage, cluster, configs, topics,
};
use highwater_broker_operations::coordinators::Coordinators;
pub use highwater_broker_operations::coordinators::{
    Coordinated, CoordinatorError, DescribeProducersError, GROUP_VERSION, GroupLag, GroupLags,
    GroupScrape, OpenTransactions, PartitionLag, ShareGroupLag, SharePartitionLag,
    TRANSACTION_VERSION, WriteMarker, WriteMarkerError,
};
use highwater_broker_operations::data::DataPlane;
pub use highwater_broker_operations::data::delete_records::{
    DeleteRecords, DeleteRecordsError, DeletedRecords,
};
pub use highwater_broker_operations::data::fetch::{
    EpochEnd, Fetch, FetchError, FetchPartition, Fetched, FetchedPartitions, Reader,
    SessionFetched, sessions as fetch_sessions,
};
pub use highwater_broker_operations::data::list_offsets::{
    ListOffsetsPartition, ListedOffset, ListedOffsets, OffsetQuery,
};
pub use highwater_broker_operations::data::produce::{
    Acks, Produce, ProduceBatch, ProduceError, ProduceTransaction, Produced, Unchecked,
    UnknownOutcome,
};
pub use highwater_broker_operations::telemetry;
use highwater_broker_partitions::background::Background;
pub use highwater_broker_partitions::background::moves::{Move, Moves};
pub use highwater_broker_partitions::dynamic_config::DynamicConfig;
pub use highwater_broker_partitions::internal_topics::{
    CONSUMER_OFFSETS, GATEWAY_TRANSACTIONS, SHARE_GROUP_STATE, TRANSACTION_STATE,
};
pub use highwater_broker_partitions::log_dir::{FailedDirectory, LogStartCorrection};
pub use highwater_broker_partitions::partition::{OffsetSnapshot, Partition, PartitionAppendError};
use highwater_broker_partitions::persistence::Persistence;
pub use highwater_broker_partitions::registry::{
    ClosedPartition, Lookup, MissingLog, OpenPartitionError, PartitionRegistry, StoredLog,
};
use highwater_broker_partitions::sync::SyncThreads;
pub use highwater_broker_peers as peers;
pub use highwater_broker_peers::router::Reach;
use highwater_broker_peers::router::Router;
use highwater_broker_queues::dead_letters::DeadLetters;
pub use highwater_broker_queues::dead_letters::{DeadLetterCounts, check_dead_letter_topic};
use highwater_broker_queues::share::ShareDelivery;
pub use highwater_broker_queues::{redrive, share};
use highwater_broker_schedules::Schedules;
use highwater_config::BrokerSettings;
use highwater_coordinator::runtime::StateMemory;
pub use highwater_env::{BoxFuture, Step, off_thread, poll_off_thread};
use highwater_env::{ByteBudget, Env, Shutdown};
use highwater_metadata::MetadataStore;
use highwater_metadata::tokens::TokenStore;
use highwater_observe::{GatewayMetrics, Health, Metrics};
use highwater_security::sasl::SaslListeners;
use highwater_security::tls::TlsListeners;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

pub use self::hosting::SealedLog;
pub use self::lifecycle::{CloseError, Joining, OpenBroker, displaced_logs};
pub use self::quotas::{ConnectionVerdict, QuotaStats, Tenant, TenantStats};
pub use self::recall::Recall;
pub use self::response_memory::{ResponseMemory, ResponsePermit};

/// Maximum number of admin requests in progress. Each may hold a response of many megabytes, and
/// changes are serialized by one lock anyway.
const ADMIN_REQUESTS_MAX: usize = 4;

/// A broker without any front end.
#[derive(Debug)]
pub struct Broker {
    pub env: Env,
    /// The static config, as of startup.
    pub settings: Arc<BrokerSettings>,
    /// The effective config: the static config with dynamic overrides applied.
    pub dynamic_config: Arc<DynamicConfig>,
    pub metadata: Arc<MetadataStore>,
    pub budget: Arc<ByteBudget>,
    /// The share of the budget for large responses.
    pub response_memory: Arc<ResponseMemory>,
    /// The share of the budget for coordinator state.
    pub coordinator_memory: Arc<StateMemory>,
    pub metrics: Arc<Metrics>,
    pub health: Arc<Health>,
    /// Limits the admin requests on the blocking pool. A request that waits for a permit occupies
    /// no thread.
    pub admin_permits: Arc<Semaphore>,
    /// The partitions used since startup.
    pub partitions: Arc<PartitionRegistry>,
    pub moves: Arc<Moves>,
    pub shutdown: Shutdown,
    pub tls: Arc<TlsListeners>,
    /// Set before the listeners accept connections.
    pub sasl: OnceLock<SaslListeners>,
    admin: Arc<Admin>,
    schedules: Arc<Schedules>,
    router: Arc<Router>,
    quotas: Arc<quotas::Quotas>,
    telemetry: telemetry::Telemetry,
    /// `None` without a gateway.
    activity: Option<activity::Activity>,
    /// `None` if delegation tokens are disabled.
    tokens: Option<Arc<TokenStore>>,
    /// `None` if logins outlive their credentials.
    revocations: Option<Arc<session::Revocations>>,
    bootstrap_loops: Mutex<session::BootstrapLoops>,
    idle_connections: session::IdleConnections,
    pub data_plane: Arc<DataPlane>,
    pub coordinators: Arc<Coordinators>,
    dead_letters: Arc<DeadLetters>,
    share_delivery: Arc<ShareDelivery>,
    pub background: Arc<Background>,
    sync_threads: Arc<SyncThreads>,
    persistence: Arc<dyn Persistence>,
    /// Set in a cluster.
    member: OnceLock<Arc<Member>>,
    /// Set when the gateway starts.
    gateway_metrics: OnceLock<Arc<GatewayMetrics>>,
    /// Set before the listeners accept connections, if there is a mirror.
    mirror: OnceLock<session::AttachedMirror>,
}

highwater_env::thread_safe! { Broker {
    env, settings, dynamic_config, metadata, budget, response_memory, coordinator_memory, metrics,
    health, admin, admin_permits, partitions, moves, shutdown, tls, sasl, router,
    quotas, telemetry, tokens, bootstrap_loops, data_plane, coordinators, dead_letters,
    share_delivery, background, sync_threads, persistence, member, schedules, gateway_metrics,
    activity, mirror, revocations, idle_connections,
}}
