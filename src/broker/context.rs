//! The shared services from which the broker's components are built.

use std::sync::Arc;

use highwater_config::BrokerSettings;
use highwater_env::{ByteBudget, Env, Shutdown};
use highwater_metadata::MetadataStore;
use highwater_observe::{Health, Metrics};

use super::dynamic_config::DynamicConfig;
use super::persistence::Persistence;
use super::registry::PartitionRegistry;
use super::router::Router;
use super::scheduler::Scheduler;

/// Handles to the shared services. It is passed to constructors only: each component keeps just the
/// handles that it uses, so its fields show its dependencies.
#[derive(Clone, Debug)]
pub(super) struct Context {
    pub(super) env: Env,
    pub(super) settings: Arc<BrokerSettings>,
    pub(super) dynamic_config: Arc<DynamicConfig>,
    pub(super) metadata: Arc<MetadataStore>,
    pub(super) partitions: Arc<PartitionRegistry>,
    pub(super) scheduler: Arc<Scheduler>,
    pub(super) budget: Arc<ByteBudget>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) health: Arc<Health>,
    pub(super) shutdown: Shutdown,
    pub(super) persistence: Arc<dyn Persistence>,
    pub(super) router: Arc<Router>,
}
