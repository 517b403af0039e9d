//! DescribeConfigs (Kafka's `ConfigHelper`), and `alter` with its request types in `change`.
//! `loggers` exposes the log levels, and `tls` reloads key and trust stores.
//!
//! Overrides are stored in the metadata image; the table in `highwater_config` defines their
//! meaning and valid values. A change is validated together with the existing overrides and written
//! in one append to the metadata log, under [`lock_changes`](super::Admin::lock_changes). That
//! append blocks, so changes must run on the blocking pool.

mod alter;
mod change;
mod loggers;
#[cfg(test)]
mod tests;
mod tls;

use std::sync::Arc;

use highwater_config::{
    BrokerSettings, DescribedConfig, Layers, Overrides, describe_broker, describe_client_metrics,
    describe_cluster_default, describe_group, describe_topic,
};
use highwater_metadata::{ConfigResource, Image};
use highwater_types::{BrokerId, InvalidTopicName, TopicName};

pub use self::alter::{check_shapes, diff_overrides};
pub use self::change::{
    AlterConfigError, AlterConfigOutcome, AlterConfigs, ConfigOperation, KeyChange, ResourceChange,
    VALUE_BYTES_MAX,
};
use crate::admin::Admin;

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

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceToDescribe {
    pub resource: ResourceName,
    /// The keys to return; `None` or an empty list selects all.
    pub keys: Option<Vec<String>>,
}

/// Why a resource cannot be described. The messages are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DescribeConfigError {
    /// INVALID_TOPIC_EXCEPTION.
    #[error("Topic name is invalid: {0}")]
    InvalidTopicName(#[from] InvalidTopicName),
    /// UNKNOWN_TOPIC_OR_PARTITION; Kafka sends no message.
    #[error("there is no such topic")]
    UnknownTopic,
    /// INVALID_REQUEST.
    #[error("Broker id must be an integer, but it is: {0}")]
    BrokerNotANumber(String),
    /// INVALID_REQUEST.
    #[error("Unexpected broker id, expected {node} or empty string, but received {received}")]
    AnotherBroker { node: BrokerId, received: String },
    /// INVALID_REQUEST.
    #[error("Broker id must not be empty")]
    LoggersOfNoBroker,
    /// INVALID_REQUEST.
    #[error("Unexpected broker id, expected {node} but received {received}")]
    LoggersOfAnotherBroker { node: BrokerId, received: String },
    /// INVALID_REQUEST.
    #[error("Group name must not be empty")]
    GroupWithoutName,
    /// INVALID_REQUEST.
    #[error("Client metrics subscription name must not be empty")]
    SubscriptionWithoutName,
}

impl Admin {
    /// Describes the configs of one resource as of `image`. Does not block.
    pub fn describe_configs(
        &self,
        image: &Image,
        requested: &ResourceToDescribe,
    ) -> Result<Vec<DescribedConfig>, DescribeConfigError> {
        let mut configs = self.all_configs(image, &requested.resource)?;
        let keys = requested.keys.as_deref().unwrap_or_default();
        configs.retain(|config| keys.is_empty() || keys.iter().any(|key| *key == config.name));
        Ok(configs)
    }

    fn all_configs(
        &self,
        image: &Image,
        resource: &ResourceName,
    ) -> Result<Vec<DescribedConfig>, DescribeConfigError> {
        let configs = BrokerConfigs::at(&self.settings, image);
        let name = &resource.name;
        match resource.kind {
            ResourceType::Topic => {
                let topic = TopicName::new(name)?;
                image.topic(name).ok_or(DescribeConfigError::UnknownTopic)?;
                Ok(configs.of_topic(&image.overrides(&ConfigResource::Topic(topic))))
            }
            ResourceType::Broker => self.broker_configs(&configs, name),
            ResourceType::BrokerLogger => self.logger_configs(name),
            ResourceType::ClientMetrics if name.is_empty() => {
                Err(DescribeConfigError::SubscriptionWithoutName)
            }
            ResourceType::Group if name.is_empty() => Err(DescribeConfigError::GroupWithoutName),
            // A group need not exist to have configs.
            ResourceType::Group => Ok(describe_group(
                configs.layers(),
                &image.overrides(&ConfigResource::Group(name.clone())),
            )),
            ResourceType::ClientMetrics => Ok(describe_client_metrics(
                &image.overrides(&ConfigResource::ClientMetrics(name.clone())),
            )),
        }
    }

    fn broker_configs(
        &self,
        configs: &BrokerConfigs,
        name: &str,
    ) -> Result<Vec<DescribedConfig>, DescribeConfigError> {
        let node = self.settings.node_id;
        match broker_resource(node, name) {
            Ok(ConfigResource::ClusterDefault) => Ok(describe_cluster_default(configs.layers())),
            Ok(_) => Ok(describe_broker(configs.layers())),
            Err(NotThisBroker::NotANumber) => {
                Err(DescribeConfigError::BrokerNotANumber(name.to_owned()))
            }
            Err(NotThisBroker::AnotherBroker) => {
                Err(DescribeConfigError::AnotherBroker { node, received: name.to_owned() })
            }
        }
    }

    fn logger_configs(&self, name: &str) -> Result<Vec<DescribedConfig>, DescribeConfigError> {
        let node = self.settings.node_id;
        match broker_resource(node, name) {
            Ok(ConfigResource::ClusterDefault) => Err(DescribeConfigError::LoggersOfNoBroker),
            Ok(_) => Ok(loggers::describe()),
            Err(NotThisBroker::NotANumber) => {
                Err(DescribeConfigError::BrokerNotANumber(name.to_owned()))
            }
            Err(NotThisBroker::AnotherBroker) => {
                Err(DescribeConfigError::LoggersOfAnotherBroker { node, received: name.to_owned() })
            }
        }
    }
}
