//! Config resources, as requests identify them.

use highwater_metadata::ConfigResource;
use highwater_types::{BrokerId, TopicName};

/// The type of a resource (Kafka's `ConfigResource.Type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ResourceType {
    Topic,
    /// One broker, or the cluster default if the name is empty.
    Broker,
    /// The log levels of a broker.
    BrokerLogger,
    /// A client metrics subscription.
    ClientMetrics,
    Group,
}

impl ResourceType {
    /// Returns the protocol code.
    pub fn code(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::BrokerLogger => 8,
            Self::ClientMetrics => 16,
            Self::Group => 32,
        }
    }

    /// Parses a protocol code.
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            2 => Some(Self::Topic),
            4 => Some(Self::Broker),
            8 => Some(Self::BrokerLogger),
            16 => Some(Self::ClientMetrics),
            32 => Some(Self::Group),
            _ => None,
        }
    }
}

/// A resource as a request identifies it. The name has not been validated.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ResourceName {
    pub kind: ResourceType,
    /// The resource name.
    pub name: String,
}

/// Why a resource name does not identify this broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NotThisBroker {
    NotANumber,
    AnotherBroker,
}

/// Resolves a broker resource name to this broker, or to the cluster default if it is empty.
pub(super) fn broker_resource(node: BrokerId, name: &str) -> Result<ConfigResource, NotThisBroker> {
    if name.is_empty() {
        return Ok(ConfigResource::ClusterDefault);
    }
    match name.parse::<i32>() {
        Ok(id) if id == node.get() => Ok(ConfigResource::Broker(node)),
        Ok(_) => Err(NotThisBroker::AnotherBroker),
        Err(_) => Err(NotThisBroker::NotANumber),
    }
}

pub(super) fn topic_resource(name: &TopicName) -> ConfigResource {
    ConfigResource::Topic(name.clone())
}
