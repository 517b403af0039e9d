//! The log level as a config resource (KIP-412). There is one logger, `root`; a change lasts until
//! the process ends, as in Kafka.

use tracing::level_filters::LevelFilter;

use super::change::{AlterConfigError, ConfigOperation, KeyChange};
use crate::config::{
    DescribedConfig, InvalidBrokerOverride, InvalidOverride, InvalidValue, Source,
};
use crate::observe;

const ROOT: &str = "root";

/// Kafka's names of the levels.
const LEVELS: [(&str, LevelFilter); 6] = [
    ("DEBUG", LevelFilter::DEBUG),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::OFF),
    ("INFO", LevelFilter::INFO),
    ("TRACE", LevelFilter::TRACE),
    ("WARN", LevelFilter::WARN),
];

pub(super) fn describe() -> Vec<DescribedConfig> {
    let level = observe::root_log_level();
    let name = LEVELS.iter().find(|(_, known)| *known == level).map(|(name, _)| *name);
    vec![DescribedConfig {
        name: ROOT.into(),
        value: name.map(str::to_owned),
        source: Source::DynamicBroker,
        read_only: false,
        sensitive: false,
        synonyms: Vec::new(),
        kind: None,
        doc: None,
    }]
}

/// Returns the level that `change` requests, if any.
pub(super) fn requested_level(change: &KeyChange) -> Result<Option<LevelFilter>, AlterConfigError> {
    match change {
        KeyChange::Incremental(operations) => operations
            .iter()
            .try_fold(None, |_, (logger, operation)| level(logger, operation).map(Some)),
        KeyChange::Replace(values) if values.is_empty() => Ok(None),
        KeyChange::Replace(_) => Err(invalid_request("use IncrementalAlterConfigs for log levels")),
    }
}

fn level(logger: &str, operation: &ConfigOperation) -> Result<LevelFilter, AlterConfigError> {
    match operation {
        ConfigOperation::Unknown(code) => Err(AlterConfigError::UnknownOperation(*code)),
        ConfigOperation::Append(_) | ConfigOperation::Subtract(_) => {
            Err(invalid_request("APPEND and SUBTRACT are not allowed for log levels"))
        }
        _ if logger != ROOT => Err(AlterConfigError::UnknownLogger(logger.to_owned())),
        ConfigOperation::Delete => {
            Err(invalid_request("the log level of the root logger cannot be removed"))
        }
        ConfigOperation::Set(value) => {
            let value = value.as_deref().unwrap_or_default();
            let found = LEVELS.iter().find(|(name, _)| *name == value);
            found.map(|(_, level)| *level).ok_or_else(|| invalid_config(value))
        }
    }
}

fn invalid_request(reason: &str) -> AlterConfigError {
    InvalidBrokerOverride::Unusable { key: ROOT, reason: reason.to_owned() }.into()
}

fn invalid_config(value: &str) -> AlterConfigError {
    let reason = format!("Valid log levels are {}", LEVELS.map(|(name, _)| name).join(", "));
    let value = value.chars().take(32).collect();
    InvalidOverride::from(InvalidValue::Value { name: ROOT.to_owned(), value, reason }).into()
}
