//! The component that hosts the group and transaction coordinators. Their state machines are in
//! `highwater_coordinator`; this module connects them to partitions and routes requests to their
//! shards.
//!
//! - `shards` maps a group or transactional id to its shard, and `shard_log` stores a shard in a
//!   partition of an internal topic.
//! - `placement` says which broker of a cluster has a shard, and `forwarding` sends the requests of
//!   the gateway there.
//! - `groups`, `group_lag`, `group_metrics` and `share_groups` are the entry points for groups.
//! - `transactions` is the entry point for transactions, and writes transaction markers.
//! - `producer_ids` allocates producer ids.
//! - `backlog` reads the high watermarks for lag.
//! - `offset_rewind` lowers committed offsets after a power failure.

mod backlog;
mod forwarding;
mod group_lag;
mod group_metrics;
mod groups;
mod offset_rewind;
mod placement;
mod producer_ids;
mod shard_log;
mod shards;
mod share_groups;
mod transactions;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::persistence::Persistence;
use highwater_broker_partitions::registry::PartitionRegistry;
use highwater_broker_peers::Routes;
use highwater_broker_peers::router::Router;
use highwater_config::BrokerSettings;
use highwater_coordinator::groups::GroupShard;
use highwater_coordinator::runtime::{Coordinator, StateMemory};
use highwater_coordinator::share_state::ShareStates;
use highwater_coordinator::transactions::{TransactionSettings, TransactionShard};
use highwater_env::{Env, Shutdown};
use highwater_metadata::MetadataStore;
use highwater_observe::Counter;
use tokio::sync::watch;

pub use self::forwarding::ShardRetries;
pub use self::group_lag::{
    GroupLag, GroupLags, PartitionLag, ShareGroupLag, SharePartitionLag, SharePosition,
    SharePositions,
};
pub use self::group_metrics::GroupScrape;
pub use self::groups::{GROUP_VERSION, encode_caller};
use self::offset_rewind::OffsetRewind;
use self::producer_ids::ProducerIds;
use self::shards::CoordinatorParts;
pub use self::shards::{Coordinated, CoordinatorError};
pub use self::share_groups::Queues;
pub use self::transactions::{
    DescribeProducersError, OpenTransactions, TRANSACTION_VERSION, WriteMarker, WriteMarkerError,
};
use self::transactions::{Gate, MarkerWriter};
use super::admin::Admin;
use super::admin::configs::BrokerConfigs;

/// Owns the group coordinator, the transaction coordinator and the producer id allocator.
#[derive(Debug)]
pub struct Coordinators {
    env: Env,
    settings: Arc<BrokerSettings>,
    metadata: Arc<MetadataStore>,
    partitions: Arc<PartitionRegistry>,
    shutdown: Shutdown,
    /// Creates the internal topics on first use, as long as the broker exists.
    admin: Weak<Admin>,
    groups: Arc<Coordinator<GroupShard>>,
    has_stopped_groups: AtomicBool,
    offset_rewind: watch::Sender<OffsetRewind>,
    streams_rebalances: Arc<Counter>,
    transactions: Arc<Coordinator<TransactionShard>>,
    transaction_settings: Arc<TransactionSettings>,
    transaction_gate: watch::Sender<Gate>,
    share_states: Arc<Coordinator<ShareStates>>,
    queues: OnceLock<Weak<dyn Queues>>,
    marker_writer: MarkerWriter,
    producer_ids: Arc<ProducerIds>,
    latest_inits: transactions::LatestInits,
    router: Arc<Router>,
    persistence: Arc<dyn Persistence>,
}

highwater_env::thread_safe! { Coordinators {
    env, settings, metadata, partitions, shutdown, admin, groups, streams_rebalances,
    transactions, transaction_settings, transaction_gate, share_states, queues, marker_writer,
    producer_ids, latest_inits, router, persistence, offset_rewind, has_stopped_groups,
}}

impl Coordinators {
    /// Creates the coordinators without loading any shard. `memory` accounts for their state.
    pub fn new(context: &Context, memory: &Arc<StateMemory>, admin: &Arc<Admin>) -> Arc<Self> {
        let Context { env, settings, metadata, partitions, shutdown, .. } = context.clone();
        let producer_ids = ProducerIds::new(Arc::clone(&metadata));
        let configs = BrokerConfigs::at(&settings, &metadata.image());
        let transaction_settings = Arc::new(TransactionSettings::of(configs.layers()));
        Arc::new_cyclic(|this| {
            let parts = CoordinatorParts {
                context: context.clone(),
                memory: Arc::clone(memory),
                coordinators: Weak::clone(this),
            };
            let streams_rebalances = Arc::default();
            let groups = groups::start(parts.clone(), Arc::clone(&streams_rebalances));
            let share_states = share_groups::start(parts.clone());
            let transactions = transactions::start(
                parts,
                Arc::clone(&transaction_settings),
                Arc::clone(&producer_ids),
            );
            Self {
                env,
                settings,
                metadata,
                partitions,
                shutdown,
                admin: Arc::downgrade(admin),
                groups,
                has_stopped_groups: AtomicBool::new(false),
                offset_rewind: watch::Sender::new(OffsetRewind::DONE),
                streams_rebalances,
                transactions,
                transaction_settings,
                transaction_gate: watch::Sender::default(),
                share_states,
                queues: OnceLock::new(),
                marker_writer: MarkerWriter::default(),
                producer_ids,
                latest_inits: transactions::LatestInits::default(),
                router: Arc::clone(&context.router),
                persistence: Arc::clone(&context.persistence),
            }
        })
    }

    pub fn add_routes(self: &Arc<Self>, routes: &mut Routes) {
        routes.add(self, |this, _, request| this.serve_markers(request));
        routes.add(self, |this, _, request| this.serve_verification(request));
        routes.add(self, |this, _, request| this.serve_backlogs(request));
        routes.add(self, |this, _, request| this.serve_outcomes(request));
        routes.add(self, |this, _, request| this.serve_shard_call(request));
    }

    pub fn stop(&self) {
        self.stop_groups();
        self.stop_transactions();
        self.share_states.close();
    }
}
