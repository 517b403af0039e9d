//! The configs of topics and brokers, and the dynamic defaults of the cluster. The three share
//! their handlers, which tell them apart by the parameters in the path.

use axum::http::StatusCode;
use highwater_broker::topics::Mode;
use highwater_config::{DescribedConfig, Source, table};
use highwater_gateway_rest::v3::resource::{Cluster, Resource, ResourceList, one};
use highwater_gateway_rest::v3::{Body, Failure, Reply, not_found};
use highwater_gateway_service::admin::configs::{self, ConfigOwner, source_name};
use highwater_gateway_service::admin::topics::TopicSummary;
use highwater_gateway_service::admin::{describe_cluster, mode};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::Routes;
use highwater_gateway_service::http::description::operations;
use highwater_gateway_service::http::extract::Path;
use highwater_gateway_service::http::reply::Encoded;
use highwater_security::acl::{self, Operation};
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_json::Value;
use utoipa::ToSchema;
use utoipa_axum::routes;

pub(super) fn routes() -> Routes {
    let mut all = Routes::new()
        .routes(routes!(v3_list_all_topic_configs))
        .routes(routes!(v3_list_all_broker_configs));
    for (owner, prefix) in [
        ("cluster", "/broker-configs"),
        ("broker", "/brokers/{broker_id}/configs"),
        ("topic", "/topics/{topic}/configs"),
    ] {
        let shared = [
            routes!(list_configs),
            routes!(alter_configs),
            routes!(get_config, set_config, reset_config),
        ];
        for (schemas, mut paths, handlers) in shared {
            let described = std::mem::take(&mut paths.paths).into_iter().map(|(path, mut item)| {
                for id in operations(&mut item).flat_map(|operation| &mut operation.operation_id) {
                    *id = format!("v3_{}", id.replace("config", &format!("{owner}_config")));
                }
                (path.replacen("/configs", prefix, 1), item)
            });
            paths.paths = described.collect();
            all = all.routes((schemas, paths, handlers));
        }
    }
    all
}

#[derive(Debug, Deserialize)]
struct OwnerPath {
    topic: Option<String>,
    broker_id: Option<i32>,
}

#[derive(Debug, Deserialize)]
struct NamePath {
    name: String,
}

/// It has one of `topic_name`, `broker_id` and `config_type`.
#[derive(Debug, Serialize, ToSchema)]
struct ConfigData {
    #[serde(flatten)]
    resource: Resource,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    broker_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    config_type: Option<&'static str>,
    name: String,
    /// Null if it is sensitive.
    value: Option<String>,
    is_default: bool,
    is_read_only: bool,
    is_sensitive: bool,
    source: &'static str,
    synonyms: Vec<ConfigSynonymData>,
    /// Not in Confluent's API.
    documentation: Option<&'static str>,
}

#[derive(Debug, Serialize, ToSchema)]
struct ConfigSynonymData {
    name: String,
    value: Option<String>,
    source: &'static str,
}

/// Text, for which a number or a boolean may stand.
// Not `Debug`, and not quoted in errors: it may be a password.
#[derive(ToSchema)]
pub(super) struct ConfigValue(pub(super) String);

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct UpdateConfigRequestData {
    value: ConfigValue,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct AlterConfigBatchRequestData {
    data: Vec<ConfigAlteration>,
    validate_only: Option<bool>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ConfigAlteration {
    name: String,
    value: Option<ConfigValue>,
    /// `SET` by default.
    #[schema(inline)]
    operation: Option<ConfigOperation>,
}

#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
enum ConfigOperation {
    Set,
    Delete,
}

/// List configs
#[utoipa::path(get, path = "/configs",
    responses((status = 200, description = "The configs", body = ResourceList<ConfigData>)))]
async fn list_configs(cluster: Cluster, Path(path): Path<OwnerPath>) -> Reply {
    let owner = path.owner();
    let configs = configs::describe_any(&cluster.session, &owner).await?;
    let Location { list_kind, path, .. } = Location::of(&owner);
    let entry = move |cluster: &Cluster, config: &_| ConfigData::of(cluster, &owner, config);
    cluster.list(list_kind, &path, configs, entry).await
}

/// Get a config
#[utoipa::path(get, path = "/configs/{name}",
    responses((status = 200, description = "The config", body = ConfigData)))]
async fn get_config(
    cluster: Cluster,
    Path(path): Path<OwnerPath>,
    Path(config): Path<NamePath>,
) -> Reply {
    let owner = path.owner();
    let name = config.name;
    let configs = configs::describe_any(&cluster.session, &owner).await?;
    let found = configs.iter().find(|config| config.name == name);
    let config = found.ok_or_else(|| not_found(format_args!("Config {name}")))?;
    Ok(one(&ConfigData::of(&cluster, &owner, config)))
}

/// Set a config
#[utoipa::path(put, path = "/configs/{name}", request_body = UpdateConfigRequestData,
    responses((status = 204, description = "The value is in force")))]
async fn set_config(
    cluster: Cluster,
    Path(path): Path<OwnerPath>,
    Path(config): Path<NamePath>,
    Body(request): Body<UpdateConfigRequestData>,
) -> Result<StatusCode, Failure> {
    alter(&cluster, path, vec![(config.name, Some(request.value.0))], Mode::Apply).await
}

/// Reset a config to its default
#[utoipa::path(delete, path = "/configs/{name}",
    responses((status = 204, description = "The default is in force")))]
async fn reset_config(
    cluster: Cluster,
    Path(path): Path<OwnerPath>,
    Path(config): Path<NamePath>,
) -> Result<StatusCode, Failure> {
    alter(&cluster, path, vec![(config.name, None)], Mode::Apply).await
}

/// Set and reset several configs atomically
#[utoipa::path(post, path = "/configs:alter", request_body = AlterConfigBatchRequestData,
    responses((status = 204, description = "The changes are in force, or valid")))]
async fn alter_configs(
    cluster: Cluster,
    Path(path): Path<OwnerPath>,
    Body(request): Body<AlterConfigBatchRequestData>,
) -> Result<StatusCode, Failure> {
    let change = |ConfigAlteration { name, value, operation }| match (operation, value) {
        (Some(ConfigOperation::Delete), _) => Ok((name, None)),
        (_, Some(ConfigValue(value))) => Ok((name, Some(value))),
        (_, None) => Err(ApiError::new(400, format_args!("{name} needs a value or DELETE"))),
    };
    let changes = request.data.into_iter().map(change).collect::<Result<_, _>>()?;
    alter(&cluster, path, changes, mode(request.validate_only == Some(true))).await
}

/// Unlike the Kafka protocol, this API rejects every unknown name.
async fn alter(
    cluster: &Cluster,
    path: OwnerPath,
    changes: Vec<(String, Option<String>)>,
    mode: Mode,
) -> Result<StatusCode, Failure> {
    let is_known = |name: &str| match path.topic {
        Some(_) => table::topic(name).is_some(),
        None => table::broker(name).is_some() || name.starts_with("listener.name."),
    };
    if let Some((name, _)) = changes.iter().find(|(name, _)| !is_known(name)) {
        return Err(not_found(format_args!("Config {name}")));
    }
    configs::alter(&cluster.session, &path.owner(), changes, mode).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List the configs of all topics for which the caller has `DescribeConfigs`
#[utoipa::path(get, path = "/topics/-/configs",
    responses((status = 200, description = "The configs", body = ResourceList<ConfigData>)))]
async fn v3_list_all_topic_configs(cluster: Cluster) -> Reply {
    let entries = |cluster: &Cluster, topic: &TopicSummary| {
        let resource = acl::Resource::topic(&topic.name);
        if !cluster.session.allows(Operation::DescribeConfigs, resource) {
            return Vec::new();
        }
        let owner = ConfigOwner::Topic(topic.name.clone());
        // The topic may have been deleted since it was listed.
        let configs = configs::describe(&cluster.session, &owner).unwrap_or_default();
        configs.iter().map(|config| ConfigData::of(cluster, &owner, config)).collect()
    };
    let topics = super::topics::listed(&cluster).await;
    cluster.flat_list("KafkaTopicConfigList", "/topics/-/configs", topics, entries).await
}

/// List the configs of all brokers
#[utoipa::path(get, path = "/brokers/-/configs",
    responses((status = 200, description = "The configs", body = ResourceList<ConfigData>)))]
async fn v3_list_all_broker_configs(cluster: Cluster) -> Reply {
    let mut all = Vec::new();
    for broker in describe_cluster(&cluster.session).brokers {
        let owner = ConfigOwner::Broker(broker.id);
        let configs = configs::describe_any(&cluster.session, &owner).await?;
        all.extend(configs.into_iter().map(|config| (owner.clone(), config)));
    }
    let entry = |cluster: &Cluster, (owner, config): &_| ConfigData::of(cluster, owner, config);
    cluster.list("KafkaBrokerConfigList", "/brokers/-/configs", all, entry).await
}

impl OwnerPath {
    fn owner(self) -> ConfigOwner {
        let broker = self.broker_id.map(ConfigOwner::Broker);
        self.topic.map(ConfigOwner::Topic).or(broker).unwrap_or(ConfigOwner::Cluster)
    }
}

/// Where the configs of an owner are.
struct Location {
    kind: &'static str,
    list_kind: &'static str,
    path: String,
    /// The resource name, up to the name of a config.
    name: String,
}

impl Location {
    fn of(owner: &ConfigOwner) -> Self {
        match owner {
            ConfigOwner::Topic(topic) => Self {
                kind: "KafkaTopicConfig",
                list_kind: "KafkaTopicConfigList",
                path: format!("/topics/{topic}/configs"),
                name: format!("/topic={topic}/config"),
            },
            ConfigOwner::Broker(id) => Self {
                kind: "KafkaBrokerConfig",
                list_kind: "KafkaBrokerConfigList",
                path: format!("/brokers/{id}/configs"),
                name: format!("/broker={id}/config"),
            },
            ConfigOwner::Cluster | ConfigOwner::Group(_) => Self {
                kind: "KafkaClusterConfig",
                list_kind: "KafkaClusterConfigList",
                path: "/broker-configs".to_owned(),
                name: "/broker-config".to_owned(),
            },
        }
    }
}

impl ConfigData {
    fn of(cluster: &Cluster, owner: &ConfigOwner, config: &DescribedConfig) -> Self {
        let Location { kind, path, name, .. } = Location::of(owner);
        let key = Encoded(&config.name);
        let (topic_name, broker_id, config_type) = match owner {
            ConfigOwner::Topic(topic) => (Some(topic.clone()), None, None),
            ConfigOwner::Broker(id) => (None, Some(*id), None),
            ConfigOwner::Cluster | ConfigOwner::Group(_) => (None, None, Some("BROKER")),
        };
        let synonyms = config.synonyms.iter().map(|synonym| ConfigSynonymData {
            name: synonym.name.to_string(),
            value: synonym.value.clone(),
            source: source_name(synonym.source),
        });
        Self {
            resource: cluster.resource(kind, format!("{path}/{key}"), format!("{name}={key}")),
            topic_name,
            broker_id,
            config_type,
            name: config.name.to_string(),
            value: config.value.clone(),
            is_default: config.source == Source::Default,
            is_read_only: config.read_only,
            is_sensitive: config.sensitive,
            source: source_name(config.source),
            synonyms: synonyms.collect(),
            documentation: config.doc,
        }
    }
}

impl<'de> Deserialize<'de> for ConfigValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(text) => Ok(Self(text)),
            value @ (Value::Number(_) | Value::Bool(_)) => Ok(Self(value.to_string())),
            _ => Err(de::Error::custom("a config value must be a string")),
        }
    }
}
