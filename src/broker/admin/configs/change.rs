//! The requests that alter configs, and their results.

use super::resource::ResourceName;
use crate::broker::admin::Mode;
use crate::config::{
    InvalidBrokerOverride, InvalidGroupOverride, InvalidOverride, ListChangeError,
};
use crate::types::{BrokerId, InvalidTopicName, TopicName};

/// Resources to change.
#[derive(Clone, Debug)]
pub struct AlterConfigs {
    /// In the order of the request.
    pub resources: Vec<ResourceChange>,
    /// Whether they are changed or only checked.
    pub mode: Mode,
}

/// What shall become of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceChange {
    /// Which resource.
    pub resource: ResourceName,
    /// How.
    pub change: KeyChange,
}

/// How the keys of a resource change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyChange {
    /// These keys change, the others stay.
    Incremental(Vec<(String, ConfigOperation)>),
    /// These become all overrides that there are. `None` is no value and refused.
    Replace(Vec<(String, Option<String>)>),
}

/// How one key changes. `None` is no value and refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigOperation {
    /// Gets this value.
    Set(Option<String>),
    /// Goes back to its default.
    Delete,
    /// A list gets these entries too.
    Append(Option<String>),
    /// A list loses these entries.
    Subtract(Option<String>),
    /// A number that is no operation.
    Unknown(i8),
}

/// What became of one resource.
#[derive(Debug)]
pub struct AlterConfigOutcome {
    /// As in the request.
    pub resource: ResourceName,
    /// Changed, or why not.
    pub result: Result<(), AlterConfigError>,
}

/// Why the configs of a resource do not change; the texts are Kafka's.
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
    AnotherBroker {
        /// This node.
        node: BrokerId,
        /// What was asked for.
        received: String,
    },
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
    #[error("The metadata log cannot be written: {0}")]
    Storage(String),
}

/// Longest value, in bytes (Kafka writes its length in 15 bits).
pub(super) const VALUE_BYTES_MAX: usize = 32_767;
