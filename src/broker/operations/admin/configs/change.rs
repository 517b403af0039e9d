//! The requests that alter configs, and their results.

use highwater_config::{
    InvalidBrokerOverride, InvalidGroupOverride, InvalidOverride, ListChangeError,
};
use highwater_metadata::ChangeError;
use highwater_types::{BrokerId, InvalidTopicName, TopicName};

use super::ResourceName;
use crate::admin::Mode;

#[derive(Clone, Debug)]
pub struct AlterConfigs {
    /// The changes, in request order.
    pub resources: Vec<ResourceChange>,
    pub mode: Mode,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceChange {
    pub resource: ResourceName,
    pub change: KeyChange,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyChange {
    /// Changes these keys and keeps the others (IncrementalAlterConfigs).
    Incremental(Vec<(String, ConfigOperation)>),
    /// Replaces all overrides with these (AlterConfigs). A null value is rejected.
    Replace(Vec<(String, Option<String>)>),
}

impl KeyChange {
    pub fn keys(&self) -> impl Iterator<Item = &String> {
        let (changed, replaced): (&[_], &[_]) = match self {
            Self::Incremental(operations) => (operations, &[]),
            Self::Replace(values) => (&[], values),
        };
        changed.iter().map(|(key, _)| key).chain(replaced.iter().map(|(key, _)| key))
    }
}

/// An operation on one key. A null value is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigOperation {
    Set(Option<String>),
    Delete,
    /// Adds these entries to a list.
    Append(Option<String>),
    /// Removes these entries from a list.
    Subtract(Option<String>),
    Unknown(i8),
}

#[derive(Debug)]
pub struct AlterConfigOutcome {
    pub resource: ResourceName,
    pub result: Result<(), ChangeError<AlterConfigError>>,
}

/// Why the configs of a resource were not changed. The messages are Kafka's.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AlterConfigError {
    /// INVALID_REQUEST.
    #[error("Each resource must appear at most once.")]
    DuplicateResource,
    /// INVALID_REQUEST.
    #[error("Error due to duplicate config keys")]
    DuplicateKeys,
    /// INVALID_REQUEST.
    #[error("Null value not supported for : {0}")]
    NullValue(String),
    /// INVALID_REQUEST.
    #[error("Unknown config operation {0}")]
    UnknownOperation(i8),
    /// INVALID_REQUEST.
    #[error("Default topic resources are not allowed.")]
    TopicWithoutName,
    /// INVALID_TOPIC_EXCEPTION.
    #[error("Topic name is invalid: {0}")]
    InvalidTopicName(#[from] InvalidTopicName),
    /// UNKNOWN_TOPIC_OR_PARTITION.
    #[error("The topic '{0}' does not exist.")]
    UnknownTopic(TopicName),
    /// INVALID_CONFIG.
    #[error(transparent)]
    Topic(#[from] InvalidOverride),
    /// INVALID_CONFIG.
    #[error(transparent)]
    List(#[from] ListChangeError),
    /// INVALID_CONFIG.
    #[error(
        "The configuration value cannot be added because it exceeds the maximum value size of {VALUE_BYTES_MAX} bytes."
    )]
    ValueTooLong,
    /// INVALID_REQUEST.
    #[error(transparent)]
    Broker(#[from] InvalidBrokerOverride),
    /// INVALID_REQUEST.
    #[error("Node id must be an integer, but it is: {0}")]
    BrokerNotANumber(String),
    /// INVALID_REQUEST.
    #[error("Unexpected broker id, expected {node}, but received {received}")]
    AnotherBroker { node: BrokerId, received: String },
    /// INVALID_CONFIG.
    #[error("Logger {0} does not exist!")]
    UnknownLogger(String),
    /// INVALID_REQUEST.
    #[error("Default group resources are not allowed.")]
    GroupWithoutName,
    /// INVALID_CONFIG.
    #[error(transparent)]
    Group(#[from] InvalidGroupOverride),
    /// INVALID_REQUEST.
    #[error("Subscription name can't be empty")]
    SubscriptionWithoutName,
    /// INVALID_REQUEST.
    #[error("Unknown client metrics configuration: {0}")]
    UnknownSubscriptionConfig(String),
    /// KAFKA_STORAGE_ERROR.
    #[error("The change was not applied: {0}")]
    Storage(String),
}

/// The maximum size of a value in bytes. Kafka stores the length in 15 bits.
pub const VALUE_BYTES_MAX: usize = 32_767;
