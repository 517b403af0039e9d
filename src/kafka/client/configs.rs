//! Requests that list, describe and change configs.

use std::collections::BTreeMap;
use std::fmt;

use highwater_kafka::codec;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::groups::CONSUMER_GROUP_DESCRIBE_VERSION;
use super::{Call, Client, ClientError, Cluster, Route};

const DESCRIBE_CONFIGS_VERSION: i16 = 4;
const ALTER_CONFIGS_VERSION: i16 = 1;
/// The first version that lists anything but client metrics subscriptions.
const LIST_CONFIG_RESOURCES_VERSION: i16 = 1;
const CLIENT_METRICS_RESOURCE: i8 = 16;
const GROUP_RESOURCE: i8 = 32;
/// The most resources in one DescribeConfigs request.
const RESOURCES_MAX: usize = 100;

/// Something that has configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigResource<'a> {
    Topic(&'a str),
    /// The broker with this node id.
    Broker(i32),
    /// The dynamic defaults of all brokers.
    ClusterDefault,
    /// The log levels of the broker with this node id.
    BrokerLogger(i32),
    Group(&'a str),
    /// The client metrics subscription with this name.
    ClientMetrics(&'a str),
}

/// The effective value of a config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    /// `None` if the config is not set or is sensitive.
    pub value: Option<String>,
    pub source: ConfigSource,
    pub read_only: bool,
    pub sensitive: bool,
    /// The name, value and source of each setting that could supply the value, in order of
    /// precedence.
    pub synonyms: Vec<(String, Option<String>, ConfigSource)>,
}

/// Where a value comes from: Kafka's `ConfigSource`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSource {
    Unknown,
    DynamicTopic,
    DynamicBroker,
    DynamicDefaultBroker,
    StaticBroker,
    Default,
    DynamicBrokerLogger,
    DynamicClientMetrics,
    DynamicGroup,
}

/// A change to the config with the given name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigChange {
    Set(String, String),
    /// Removes the value, so that the next source applies.
    Delete(String),
    /// Adds comma-separated items to a list.
    Append(String, String),
    /// Removes comma-separated items from a list.
    Subtract(String, String),
}

impl ConfigResource<'_> {
    /// The broker that must handle requests for this resource.
    fn broker(self) -> Option<i32> {
        match self {
            Self::Broker(id) | Self::BrokerLogger(id) => Some(id),
            Self::Topic(_) | Self::ClusterDefault | Self::Group(_) | Self::ClientMetrics(_) => None,
        }
    }

    /// The resource type and name on the wire.
    fn encode(self) -> (i8, StrBytes) {
        match self {
            Self::Topic(name) => (2, codec::text(name)),
            Self::Broker(id) => (4, codec::text(&id.to_string())),
            Self::ClusterDefault => (4, StrBytes::default()),
            Self::BrokerLogger(id) => (8, codec::text(&id.to_string())),
            Self::ClientMetrics(name) => (CLIENT_METRICS_RESOURCE, codec::text(name)),
            Self::Group(name) => (GROUP_RESOURCE, codec::text(name)),
        }
    }
}

impl fmt::Display for ConfigResource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::ClusterDefault => write!(f, "all brokers"),
            Self::BrokerLogger(id) => write!(f, "the loggers of broker {id}"),
            Self::Group(name) => write!(f, "group {name}"),
            Self::ClientMetrics(name) => write!(f, "client metrics subscription {name}"),
        }
    }
}

impl ConfigSource {
    /// The name that Kafka's tools print.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unknown => "UNKNOWN",
            Self::DynamicTopic => "DYNAMIC_TOPIC_CONFIG",
            Self::DynamicBroker => "DYNAMIC_BROKER_CONFIG",
            Self::DynamicDefaultBroker => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            Self::StaticBroker => "STATIC_BROKER_CONFIG",
            Self::Default => "DEFAULT_CONFIG",
            Self::DynamicBrokerLogger => "DYNAMIC_BROKER_LOGGER_CONFIG",
            Self::DynamicClientMetrics => "DYNAMIC_CLIENT_METRICS_CONFIG",
            Self::DynamicGroup => "DYNAMIC_GROUP_CONFIG",
        }
    }

    fn decode(number: i8) -> Self {
        match number {
            1 => Self::DynamicTopic,
            2 => Self::DynamicBroker,
            3 => Self::DynamicDefaultBroker,
            4 => Self::StaticBroker,
            5 => Self::Default,
            6 => Self::DynamicBrokerLogger,
            7 => Self::DynamicClientMetrics,
            8 => Self::DynamicGroup,
            _ => Self::Unknown,
        }
    }
}

impl ConfigChange {
    fn encode(&self) -> AlterableConfig {
        let (operation, name, value) = match self {
            Self::Set(name, value) => (0, name, Some(value)),
            Self::Delete(name) => (1, name, None),
            Self::Append(name, items) => (2, name, Some(items)),
            Self::Subtract(name, items) => (3, name, Some(items)),
        };
        AlterableConfig::default()
            .with_name(codec::text(name))
            .with_config_operation(operation)
            .with_value(value.map(|value| codec::text(value)))
    }
}

impl Cluster {
    /// The configs of a resource with their sources and synonyms, sorted by name.
    pub fn describe_configs<'a>(
        &'a mut self,
        resource: ConfigResource<'a>,
    ) -> Call<'a, Vec<ConfigEntry>> {
        Box::pin(async move {
            let route = resource.broker().map_or(Route::Any, Route::Broker);
            self.on(route, async |client| {
                let mut results =
                    client.describe_resources(&[resource], true, |_, entries| entries).await?;
                results.pop().expect("there is a result for each resource")
            })
            .await
        })
    }

    /// The values of those configs that have one.
    pub async fn config_values(
        &mut self,
        resource: ConfigResource<'_>,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        let entries = self.describe_configs(resource).await?.into_iter();
        let mut values = BTreeMap::new();
        values.extend(entries.filter_map(|entry| Some((entry.name, entry.value?))));
        Ok(values)
    }

    /// Applies all `changes` or none (KIP-339). Does not wait for other brokers to apply them.
    pub fn alter_configs<'a>(
        &'a mut self,
        resource: ConfigResource<'a>,
        changes: &'a [ConfigChange],
    ) -> Call<'a, ()> {
        Box::pin(async move {
            let route = resource.broker().map_or(Route::Controller, Route::Broker);
            let (kind, name) = resource.encode();
            let altered = AlterConfigsResource::default()
                .with_resource_type(kind)
                .with_resource_name(name)
                .with_configs(changes.iter().map(ConfigChange::encode).collect());
            let request = IncrementalAlterConfigsRequest::default().with_resources(vec![altered]);
            self.on(route, async |client| {
                let response = client.connection.call(&request, ALTER_CONFIGS_VERSION).await?;
                let result = client.connection.require(response.responses.first(), "resource")?;
                let message = result.error_message.as_deref();
                ClientError::check(result.error_code, message, || resource.to_string())
            })
            .await
        })
    }

    /// The largest batch that a topic accepts; `None` if the broker does not report it.
    pub async fn batch_limit(&mut self, topic: &str) -> Result<Option<usize>, ClientError> {
        const LIMITS: [&str; 2] = ["max.message.bytes", "segment.bytes"];
        let (kind, name) = ConfigResource::Topic(topic).encode();
        let resource = DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_configuration_keys(Some(LIMITS.map(codec::text).to_vec()));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        self.on(Route::Any, async |client| {
            let response = match client.connection.call(&request, DESCRIBE_CONFIGS_VERSION).await {
                Err(ClientError::Unsupported { .. }) => return Ok(None),
                response => response?,
            };
            let configs = response.results.iter().flat_map(|result| &result.configs);
            let limits = configs.filter(|config| LIMITS.contains(&config.name.as_str()));
            Ok(limits.filter_map(|config| config.value.as_ref()?.parse().ok()).min())
        })
        .await
    }
}

impl Client {
    /// Returns what `convert` makes of the configs of each resource, which are sorted by name.
    /// Takes one round trip.
    pub async fn describe_resources<T>(
        &mut self,
        resources: &[ConfigResource<'_>],
        include_synonyms: bool,
        convert: impl Fn(ConfigResource<'_>, Result<Vec<ConfigEntry>, ClientError>) -> T,
    ) -> Result<Vec<T>, ClientError> {
        let version = self
            .connection
            .negotiate_version::<DescribeConfigsRequest>(DESCRIBE_CONFIGS_VERSION)?;
        let requests = resources
            .chunks(RESOURCES_MAX)
            .map(|resources| describe_request(resources).with_include_synonyms(include_synonyms));
        self.connection.pipeline(requests, version).await?;
        let mut converted = Vec::new();
        for resources in resources.chunks(RESOURCES_MAX) {
            let response = self.connection.receive::<DescribeConfigsRequest>(version).await?;
            for resource in resources {
                converted.push(convert(*resource, self.entries_of(*resource, &response)));
            }
        }
        Ok(converted)
    }

    /// The groups that have dynamic configs (KIP-1142); none if the broker cannot list them.
    pub async fn configured_groups(&mut self) -> Result<Vec<String>, ClientError> {
        self.config_resources(GROUP_RESOURCE).await
    }

    /// True for Kafka 4.0, whose groups have configs that it cannot list.
    pub fn has_unlisted_group_configs(&self) -> bool {
        let connection = &self.connection;
        let describe = connection
            .negotiate_version::<ConsumerGroupDescribeRequest>(CONSUMER_GROUP_DESCRIBE_VERSION);
        let list = connection
            .negotiate_version::<ListConfigResourcesRequest>(LIST_CONFIG_RESOURCES_VERSION);
        matches!(describe, Ok(CONSUMER_GROUP_DESCRIBE_VERSION))
            && !matches!(list, Ok(LIST_CONFIG_RESOURCES_VERSION))
    }

    /// The names of the client metrics subscriptions; none if the broker cannot list by type.
    pub async fn client_metrics_subscriptions(&mut self) -> Result<Vec<String>, ClientError> {
        self.config_resources(CLIENT_METRICS_RESOURCE).await
    }

    async fn config_resources(&mut self, resource_type: i8) -> Result<Vec<String>, ClientError> {
        let version = self
            .connection
            .negotiate_version::<ListConfigResourcesRequest>(LIST_CONFIG_RESOURCES_VERSION);
        let Ok(version @ LIST_CONFIG_RESOURCES_VERSION) = version else { return Ok(Vec::new()) };
        let request =
            ListConfigResourcesRequest::default().with_resource_types(vec![resource_type]);
        let response = self.connection.call(&request, version).await?;
        ClientError::check(response.error_code, None, || "listing config resources".to_owned())?;
        Ok(response.config_resources.iter().map(|one| one.resource_name.to_string()).collect())
    }

    fn entries_of(
        &self,
        resource: ConfigResource<'_>,
        response: &DescribeConfigsResponse,
    ) -> Result<Vec<ConfigEntry>, ClientError> {
        let (kind, name) = resource.encode();
        let mut results = response.results.iter();
        let result =
            results.find(|result| result.resource_type == kind && result.resource_name == name);
        let result =
            result.ok_or_else(|| self.connection.malformed("the response lacks a resource"))?;
        let message = result.error_message.as_deref();
        ClientError::check(result.error_code, message, || resource.to_string())?;
        let mut entries: Vec<ConfigEntry> = result.configs.iter().map(entry).collect();
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }
}

fn describe_request(resources: &[ConfigResource<'_>]) -> DescribeConfigsRequest {
    let requested = resources.iter().map(|resource| {
        let (kind, name) = resource.encode();
        DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_configuration_keys(None)
    });
    DescribeConfigsRequest::default().with_resources(requested.collect())
}

fn entry(config: &DescribeConfigsResourceResult) -> ConfigEntry {
    let text = |value: &Option<StrBytes>| value.as_ref().map(ToString::to_string);
    let synonyms = config.synonyms.iter();
    ConfigEntry {
        name: config.name.to_string(),
        value: text(&config.value),
        source: ConfigSource::decode(config.config_source),
        read_only: config.read_only,
        sensitive: config.is_sensitive,
        synonyms: synonyms
            .map(|one| (one.name.to_string(), text(&one.value), ConfigSource::decode(one.source)))
            .collect(),
    }
}
