//! Config operations: `describe`, and `alter` with its request types in `change`. `loggers`
//! exposes the log level.
//!
//! Overrides are stored in the metadata image; the table in `highwater_config` defines their
//! meaning and valid values. A change is validated together with the existing overrides and written
//! in one append to the metadata log, under [`lock_changes`](super::Admin::lock_changes). That
//! append blocks, so changes must run on the blocking pool.

mod alter;
mod change;
mod describe;
mod loggers;
#[cfg(test)]
mod tests;
mod tls;

use std::sync::Arc;

use highwater_config::{BrokerSettings, DescribedConfig, Layers, Overrides, describe_topic};
use highwater_metadata::{ConfigResource, Image};
use highwater_types::BrokerId;

pub use self::alter::{check_shapes, diff_overrides};
pub use self::change::{
    AlterConfigError, AlterConfigOutcome, AlterConfigs, ConfigOperation, KeyChange, ResourceChange,
    VALUE_BYTES_MAX,
};
pub use self::describe::{DescribeConfigError, ResourceToDescribe};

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
    pub fn of_topic(&self, overrides: &Overrides) -> Vec<DescribedConfig> {
        self.with_capped_min_isr(describe_topic(self.layers(), overrides))
    }

    /// As [`Self::of_topic`], but Kafka's configs have the text that was given, as in its response.
    pub fn of_created_topic(&self, overrides: &Overrides) -> Vec<DescribedConfig> {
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
}

/// The type of a resource (Kafka's `ConfigResource.Type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ResourceType {
    Topic,
    /// One broker, or the cluster default if the name is empty.
    Broker,
    BrokerLogger,
    ClientMetrics,
    Group,
}

impl ResourceType {
    pub fn code(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::BrokerLogger => 8,
            Self::ClientMetrics => 16,
            Self::Group => 32,
        }
    }

    pub fn from_code(code: i8) -> Option<Self> {
        let all = [Self::Topic, Self::Broker, Self::BrokerLogger, Self::ClientMetrics, Self::Group];
        all.into_iter().find(|kind| kind.code() == code)
    }
}

/// A resource as a request identifies it. The name has not been validated.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ResourceName {
    pub kind: ResourceType,
    pub name: String,
}

/// Why a resource name does not identify this broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NotThisBroker {
    NotANumber,
    AnotherBroker,
}

/// Resolves a broker resource name to this broker, or to the cluster default if it is empty.
fn broker_resource(node: BrokerId, name: &str) -> Result<ConfigResource, NotThisBroker> {
    if name.is_empty() {
        return Ok(ConfigResource::ClusterDefault);
    }
    match name.parse::<i32>() {
        Ok(id) if id == node.get() => Ok(ConfigResource::Broker(node)),
        Ok(_) => Err(NotThisBroker::AnotherBroker),
        Err(_) => Err(NotThisBroker::NotANumber),
    }
}
