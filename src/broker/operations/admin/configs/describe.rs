//! DescribeConfigs: the effective values, their sources and their synonyms (Kafka's
//! `ConfigHelper`).

use highwater_config::{
    DescribedConfig, describe_broker, describe_client_metrics, describe_cluster_default,
    describe_group,
};
use highwater_metadata::{ConfigResource, Image};
use highwater_types::{BrokerId, InvalidTopicName, TopicName};

use super::{BrokerConfigs, NotThisBroker, ResourceName, ResourceType, broker_resource};
use crate::admin::Admin;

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
            Ok(_) => Ok(super::loggers::describe()),
            Err(NotThisBroker::NotANumber) => {
                Err(DescribeConfigError::BrokerNotANumber(name.to_owned()))
            }
            Err(NotThisBroker::AnotherBroker) => {
                Err(DescribeConfigError::LoggersOfAnotherBroker { node, received: name.to_owned() })
            }
        }
    }
}
