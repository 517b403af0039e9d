//! The shared services from which the broker's components are built.

use std::sync::Arc;

use highwater_broker_peers::router::Router;
use highwater_config::BrokerSettings;
use highwater_env::{ByteBudget, Env, Shutdown};
use highwater_metadata::MetadataStore;
use highwater_observe::{Health, Metrics};

use super::dynamic_config::DynamicConfig;
use super::persistence::Persistence;
use super::registry::PartitionRegistry;
use super::scheduler::Scheduler;

/// Handles to the shared services. It is passed to constructors only: each component keeps just the
/// handles that it uses, so its fields show its dependencies.
#[derive(Clone, Debug)]
pub struct Context {
    pub env: Env,
    pub settings: Arc<BrokerSettings>,
    pub dynamic_config: Arc<DynamicConfig>,
    pub metadata: Arc<MetadataStore>,
    pub partitions: Arc<PartitionRegistry>,
    pub scheduler: Arc<Scheduler>,
    pub budget: Arc<ByteBudget>,
    pub metrics: Arc<Metrics>,
    pub health: Arc<Health>,
    pub shutdown: Shutdown,
    pub persistence: Arc<dyn Persistence>,
    pub router: Arc<Router>,
}
