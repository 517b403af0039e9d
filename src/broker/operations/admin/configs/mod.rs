//! Config operations: `describe`, and `alter` with its request types in `change`. `resource`
//! identifies what a config belongs to, and `loggers` exposes the log level.
//!
//! Overrides are stored in the metadata image; the table in `highwater_config` defines their
//! meaning and valid values. A change is validated together with the existing overrides and written
//! in one append to the metadata log, under [`lock_changes`](super::Admin::lock_changes). That
//! append blocks, so changes must run on the blocking pool.

mod alter;
mod change;
mod describe;
mod loggers;
mod resource;
#[cfg(test)]
mod tests;
mod tls;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_config::{
    BrokerSettings, DescribedConfig, Layers, Overrides, describe_group, describe_topic,
};
use highwater_metadata::{ConfigResource, Image};

pub use alter::check_shapes;
pub use alter::diff_overrides;
pub use change::VALUE_BYTES_MAX;
pub use change::{
    AlterConfigError, AlterConfigOutcome, AlterConfigs, ConfigOperation, KeyChange, ResourceChange,
};
pub use describe::{DescribeConfigError, ResourceToDescribe};
pub use resource::{ResourceName, ResourceType};

/// The broker config as of one metadata image, which supplies the defaults of topics and groups.
#[derive(Debug)]
pub struct BrokerConfigs {
    settings: Arc<BrokerSettings>,
    broker_overrides: Arc<Overrides>,
    cluster_overrides: Arc<Overrides>,
    brokers: usize,
}

impl BrokerConfigs {
    /// Combines the static config with the overrides in `image`.
    pub fn at(settings: &Arc<BrokerSettings>, image: &Image) -> Self {
        Self {
            settings: Arc::clone(settings),
            broker_overrides: image.overrides(&ConfigResource::Broker(settings.node_id)),
            cluster_overrides: image.overrides(&ConfigResource::ClusterDefault),
            brokers: image.brokers.len().max(1),
        }
    }

    /// Returns the config layers, highest precedence first.
    pub fn layers(&self) -> Layers<'_> {
        self.settings.layers(&self.broker_overrides, &self.cluster_overrides)
    }

    /// Describes all configs of a topic with these overrides, ordered by name.
    pub fn of_topic(&self, overrides: &BTreeMap<String, String>) -> Vec<DescribedConfig> {
        self.with_capped_min_isr(describe_topic(self.layers(), overrides))
    }

    /// As [`Self::of_topic`], but Kafka's configs have the text that was given, as in its response.
    pub fn of_created_topic(&self, overrides: &BTreeMap<String, String>) -> Vec<DescribedConfig> {
        let mut configs = describe_topic(self.layers(), overrides);
        for config in configs.iter_mut().filter(|config| !config.name.starts_with("highwater.")) {
            if let Some(given) = overrides.get(&*config.name) {
                config.value = Some(given.clone());
            }
        }
        self.with_capped_min_isr(configs)
    }

    /// Tools compare the value with the replicas in sync, which the same setting has capped.
    fn with_capped_min_isr(&self, mut configs: Vec<DescribedConfig>) -> Vec<DescribedConfig> {
        let min_isr = configs.iter_mut().find(|config| config.name == "min.insync.replicas");
        if let Some(value) = min_isr.and_then(|config| config.value.as_mut())
            && value.trim().parse().is_ok_and(|replicas: usize| replicas > self.brokers)
            && self.settings.caps_replication_factor()
        {
            *value = self.brokers.to_string();
        }
        configs
    }

    /// Describes all configs of a group with these overrides, ordered by name.
    pub fn of_group(&self, overrides: &BTreeMap<String, String>) -> Vec<DescribedConfig> {
        describe_group(self.layers(), overrides)
    }
}
