//! The configs of topics, brokers and groups. A sensitive value is never returned.

use highwater_broker::check_dead_letter_topic;
use highwater_broker::configs::{
    AlterConfigError, AlterConfigs, ConfigOperation, DescribeConfigError, KeyChange,
    ResourceChange, ResourceName, ResourceToDescribe, ResourceType,
};
use highwater_broker::session::{Denied, RemoteConfigError, Session};
use highwater_broker::topics::Mode;
use highwater_config::advice_for_group_range;
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_config::{DescribedConfig, Source};
use highwater_metadata::ChangeError::{Failed, OverLimit, ReadOnly};
use highwater_security::acl;
use highwater_types::BrokerId;

use super::{INVALID, blocking, check_length, topic_denied, topics};
use crate::error::ApiError;

/// What a set of configs belongs to.
#[derive(Clone, Debug)]
pub enum ConfigOwner {
    Topic(String),
    Broker(i32),
    /// The dynamic defaults of all brokers.
    Cluster,
    Group(String),
}

/// Like [`describe`], also for the other brokers of a cluster.
pub async fn describe_any(
    session: &Session,
    owner: &ConfigOwner,
) -> Result<Vec<DescribedConfig>, ApiError> {
    let Some(broker) = owner.other_broker(session) else { return describe(session, owner) };
    let mut configs = session.describe_configs_of(broker).await?;
    configs.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(configs)
}

/// All configs of `owner`, sorted by name.
pub fn describe(session: &Session, owner: &ConfigOwner) -> Result<Vec<DescribedConfig>, ApiError> {
    use DescribeConfigError::*;
    let resource = ResourceToDescribe { resource: owner.resource(), keys: None };
    let described = session.describe_configs(&session.metadata(), &resource);
    let described = described.map_err(|denied| owner.denied(session, denied))?;
    let mut configs = described.map_err(|error| match error {
        InvalidTopicName(_) | UnknownTopic => ApiError::unknown_topic(&resource.resource.name),
        AnotherBroker { received, .. } => unknown_broker(received),
        _ => ApiError::new(INVALID, error),
    })?;
    configs.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(configs)
}

/// Sets the configs that have a value, and removes the overrides of the others, atomically.
pub async fn alter(
    session: &Session,
    owner: &ConfigOwner,
    changes: Vec<(String, Option<String>)>,
    mode: Mode,
) -> Result<(), ApiError> {
    use AlterConfigError::*;
    let resource = owner.resource();
    let name = resource.name.clone();
    check_length("the name", &name)?;
    changes.iter().try_for_each(|(key, _)| check_length("a config name", key))?;
    if let ConfigOwner::Group(_) = owner {
        check_dead_letter_target(session, &changes)?;
    }
    if let Some(broker) = owner.other_broker(session) {
        return Ok(session.alter_configs_of(broker, changes, mode).await?);
    }
    let operation = |(key, value): (String, Option<String>)| match value {
        Some(_) => (key, ConfigOperation::Set(value)),
        None => (key, ConfigOperation::Delete),
    };
    let change = KeyChange::Incremental(changes.into_iter().map(operation).collect());
    let request = AlterConfigs { resources: vec![ResourceChange { resource, change }], mode };
    let outcome = blocking(session, |session| session.alter_configs(request)).await.remove(0);
    outcome.map_err(|denied| owner.denied(session, denied))?.result.map_err(|error| match error {
        Failed(InvalidTopicName(_) | UnknownTopic(_)) => ApiError::unknown_topic(&name),
        Failed(AnotherBroker { received, .. }) => unknown_broker(received),
        Failed(Storage(_)) => ApiError::new(503, error),
        ReadOnly(_) => ApiError::new(403, error),
        Failed(_) | OverLimit(_) => match advice_for_group_range(&error.to_string()) {
            Some(advice) => ApiError::new(INVALID, format_args!("{error} {advice}")),
            None => ApiError::new(INVALID, error),
        },
    })
}

/// Refuses an existing topic to which no dead letter could be written.
fn check_dead_letter_target(
    session: &Session,
    changes: &[(String, Option<String>)],
) -> Result<(), ApiError> {
    let metadata = session.metadata();
    if let Some((_, Some(name))) = changes.iter().find(|(key, _)| key == DEAD_LETTER_TOPIC)
        && let Ok(topic) = topics::find(&metadata, name)
        && let Some(overrides) = session.topic_overrides(&metadata, topic)
    {
        check_dead_letter_topic(name, &overrides).map_err(|cause| ApiError::new(INVALID, cause))?;
    }
    Ok(())
}

/// The name in Kafka's `ConfigEntry.ConfigSource`.
pub fn source_name(source: Source) -> &'static str {
    match source {
        Source::Topic => "DYNAMIC_TOPIC_CONFIG",
        Source::DynamicBroker => "DYNAMIC_BROKER_CONFIG",
        Source::DynamicDefault => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        Source::StaticBroker => "STATIC_BROKER_CONFIG",
        Source::Default => "DEFAULT_CONFIG",
        Source::Group => "DYNAMIC_GROUP_CONFIG",
    }
}

pub fn unknown_broker(id: impl std::fmt::Display) -> ApiError {
    ApiError::new(404, format_args!("Broker {id} cannot be found."))
}

impl From<RemoteConfigError> for ApiError {
    fn from(error: RemoteConfigError) -> Self {
        match error {
            RemoteConfigError::Denied(denied) => denied.into(),
            RemoteConfigError::Peer(_) | RemoteConfigError::Storage(_) => Self::new(503, error),
            RemoteConfigError::Invalid(_) => Self::new(INVALID, error),
        }
    }
}

impl ConfigOwner {
    fn other_broker(&self, session: &Session) -> Option<BrokerId> {
        let Self::Broker(id) = *self else { return None };
        Some(BrokerId::new(id)).filter(|id| session.is_other_broker(*id))
    }

    fn resource(&self) -> ResourceName {
        let (kind, name) = match self {
            Self::Topic(name) => (ResourceType::Topic, name.clone()),
            Self::Broker(id) => (ResourceType::Broker, id.to_string()),
            Self::Cluster => (ResourceType::Broker, String::new()),
            Self::Group(name) => (ResourceType::Group, name.clone()),
        };
        ResourceName { kind, name }
    }

    fn denied(&self, session: &Session, denied: Denied) -> ApiError {
        match self {
            Self::Topic(name) if denied == Denied(acl::ResourceType::Topic) => {
                topic_denied(session, name)
            }
            _ => denied.into(),
        }
    }
}
