//! The broker core that all front ends share: partitions, produce and fetch, admin operations,
//! coordinators and background work.
//!
//! An operation takes partitions that were looked up in the [`PartitionRegistry`], and returns a
//! [`Step`] that is either complete or must be awaited.
//! Nothing here blocks an async thread on the disk: logs are opened and files are read on the
//! blocking pool, and syncs run on dedicated threads for each log directory.
//!
//! The modules form layers; each uses only those listed before it:
//!
//! - `log_dir`: the state of a log directory.
//! - `traffic`: what a topic or a client has written and read in an interval.
//! - `partition`: an open partition, its offsets, and its purgatory of delayed fetches.
//! - `sync`, `scheduler`: the sync threads, and the queue of timed jobs.
//! - `persistence`: syncs on a single node and the write-ahead log in a cluster, as one interface.
//! - `listeners`: turns the events of partitions and log directories into syncs and jobs.
//! - `peers`: requests and streams between the brokers of a cluster.
//! - `router`: requests to the leaders of partitions, which may be this broker.
//! - `deployment`: how a single node and a cluster differ.
//! - `registry`: looks up, opens and removes partitions.
//! - `background`, `admin`, `coordinators`, `data`: the four components of a [`Broker`].
//! - `quotas`: measures the usage of clients against their quotas.
//! - `telemetry`: the metrics that clients push.
//! - `activity`: the connections of clients, and the history of the load.
//! - `share`: record delivery to share groups.
//! - `redrive`: lists, redrives and purges dead letters.
//! - `key_placement`: chooses the partition of a key that a person produces.
//! - `recall`: makes a tiered topic local again.
//! - `peer_routes`: the handlers of requests from other brokers.
//! - `lifecycle`, `hosting`: startup and shutdown, and the methods for the code that runs a broker.
//! - `controls`: what only a test broker is asked to do.
//! - `clustering`: the write-ahead log and the threads of a broker in a cluster.
//! - `mirror_link`, `mirror`: how the broker reaches a mirror, and what a mirror may do to it.
//! - `session`: the boundary through which every front end calls the broker.

#![deny(unsafe_code)]

pub mod activity;
mod admin;
mod background;
mod bootstrap_loops;
mod clustering;
mod context;
mod controls;
mod coordinators;
mod data;
mod dead_letters;
mod delivery_context;
mod deployment;
mod dynamic_config;
mod hosting;
mod internal_topics;
pub mod key_placement;
mod lifecycle;
mod listeners;
mod log_dir;
pub mod mirror;
mod mirror_link;
mod partition;
mod peer_routes;
pub mod peers;
mod persistence;
mod quotas;
mod recall;
mod record_spans;
pub mod redrive;
mod registry;
mod response_memory;
mod revocations;
mod router;
mod scheduler;
pub mod session;
pub mod share;
mod step;
mod sync;
pub mod telemetry;
#[cfg(test)]
mod tests;
mod traffic;

use std::sync::{Arc, OnceLock};

use highwater_config::BrokerSettings;
use highwater_coordinator::runtime::StateMemory;
use highwater_env::{ByteBudget, Env, Shutdown};
use highwater_metadata::MetadataStore;
use highwater_metadata::tokens::TokenStore;
use highwater_observe::{GatewayMetrics, Health, Metrics};
use highwater_security::sasl::SaslListeners;
use highwater_security::tls::TlsListeners;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use self::admin::Admin;
pub use self::admin::{DirectoryUsage, MoveRequestError, PartitionUsage, cluster, configs, topics};
use self::background::Background;
pub use self::background::moves::{Move, Moves};
use self::background::schedules::Schedules;
pub use self::controls::SealedLog;
use self::coordinators::Coordinators;
pub use self::coordinators::{Coordinated, GroupScrape, ShareGroupLag, SharePartitionLag};
pub use self::coordinators::{
    CoordinatorError, DescribeProducersError, GROUP_VERSION, GroupLag, GroupLags, OpenTransactions,
    PartitionLag, TRANSACTION_VERSION, WriteMarker, WriteMarkerError,
};
use self::data::DataPlane;
pub use self::data::delete_records::{DeleteRecords, DeleteRecordsError, DeletedRecords};
pub use self::data::fetch::SessionFetched;
pub use self::data::fetch::sessions as fetch_sessions;
use self::data::fetch::sessions::FetchSessions;
pub use self::data::fetch::{
    EpochEnd, Fetch, FetchError, FetchPartition, Fetched, FetchedPartitions, Reader,
};
pub use self::data::list_offsets::{
    ListOffsetsPartition, ListedOffset, ListedOffsets, OffsetQuery,
};
pub use self::data::produce::{
    Acks, Produce, ProduceBatch, ProduceError, ProduceTransaction, Produced, Unchecked,
    UnknownOutcome,
};
use self::dead_letters::DeadLetters;
pub use self::dead_letters::{DeadLetterCounts, check_dead_letter_topic};
pub use self::dynamic_config::DynamicConfig;
pub use self::internal_topics::GATEWAY_TRANSACTIONS;
pub use self::internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
pub use self::lifecycle::displaced_logs;
pub use self::lifecycle::{CloseError, Joining, OpenBroker};
pub use self::log_dir::{FailedDirectory, LogStartCorrection};
pub use self::partition::{OffsetSnapshot, Partition, PartitionAppendError};
pub use self::quotas::{ConnectionVerdict, QuotaStats, Tenant, TenantStats};
pub use self::recall::Recall;
pub use self::registry::{ClosedPartition, Lookup, OpenPartitionError, PartitionRegistry};
pub use self::registry::{MissingLog, StoredLog};
pub use self::response_memory::{ResponseMemory, ResponsePermit};
pub use self::router::Reach;
use self::share::ShareDelivery;
pub use self::step::{BoxFuture, Step, off_thread, poll_off_thread};
use self::sync::SyncThreads;

/// Maximum number of admin requests in progress. Each may hold a response of many megabytes, and
/// changes are serialized by one lock anyway.
const ADMIN_REQUESTS_MAX: usize = 4;

/// A broker without any front end. Its methods forward to private components.
#[derive(Debug)]
pub struct Broker {
    /// The clock, random source and file system.
    pub env: Env,
    /// The static config, as of startup.
    pub settings: Arc<BrokerSettings>,
    /// The effective config: the static config with dynamic overrides applied.
    pub in_force: Arc<DynamicConfig>,
    /// The cluster metadata.
    pub metadata: Arc<MetadataStore>,
    /// The broker-wide memory budget.
    pub budget: Arc<ByteBudget>,
    /// The share of the budget for large responses.
    pub answer_memory: Arc<ResponseMemory>,
    /// The share of the budget for coordinator state.
    pub coordinator_memory: Arc<StateMemory>,
    /// The broker's metrics.
    pub metrics: Arc<Metrics>,
    /// The state reported by health probes.
    pub health: Arc<Health>,
    /// Limits the admin requests on the blocking pool. A request that waits for a permit occupies
    /// no thread.
    pub admin_turns: Arc<Semaphore>,
    /// The partitions used since startup.
    pub partitions: Arc<PartitionRegistry>,
    /// Incremental fetch sessions.
    pub fetch_sessions: FetchSessions,
    /// The partition moves between log directories.
    pub moves: Arc<Moves>,
    pub shutdown: Shutdown,
    pub tls: Arc<TlsListeners>,
    /// Set before the listeners accept connections.
    pub sasl: OnceLock<SaslListeners>,
    admin: Arc<Admin>,
    schedules: Arc<Schedules>,
    router: Arc<router::Router>,
    quotas: Arc<quotas::Quotas>,
    telemetry: telemetry::Telemetry,
    /// `None` without a gateway.
    activity: Option<activity::Activity>,
    /// `None` if delegation tokens are disabled.
    tokens: Option<Arc<TokenStore>>,
    /// `None` if logins outlive their credentials.
    revocations: Option<Arc<revocations::Revocations>>,
    bootstrap_loops: Mutex<bootstrap_loops::BootstrapLoops>,
    pub data_plane: Arc<DataPlane>,
    pub coordinators: Arc<Coordinators>,
    dead_letters: Arc<DeadLetters>,
    share_delivery: Arc<ShareDelivery>,
    pub background: Arc<Background>,
    sync_threads: Arc<SyncThreads>,
    persistence: Arc<dyn persistence::Persistence>,
    /// Set in a cluster.
    member: OnceLock<Arc<clustering::Member>>,
    /// Set when the gateway starts.
    gateway_metrics: OnceLock<Arc<GatewayMetrics>>,
    /// Set before the listeners accept connections, if there is a mirror.
    mirror: OnceLock<mirror_link::MirrorLink>,
}

highwater_env::thread_safe! { Broker {
    env, settings, in_force, metadata, budget, answer_memory, coordinator_memory, metrics, health,
    admin, admin_turns, partitions, fetch_sessions, moves, shutdown, tls, sasl, router, quotas,
    telemetry, tokens, bootstrap_loops, data_plane, coordinators, dead_letters, share_delivery,
    background, sync_threads, persistence, member, schedules, gateway_metrics, activity, mirror,
    revocations,
}}
