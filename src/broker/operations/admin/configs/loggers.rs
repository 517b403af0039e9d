//! Log levels as a config resource (KIP-412). A change lasts until the process ends, as in Kafka.

use highwater_config::{
    DescribedConfig, InvalidBrokerOverride, InvalidOverride, InvalidValue, Source,
};
use highwater_observe::{self as observe, ROOT_LOGGER};
use tracing::level_filters::LevelFilter;

use super::change::{AlterConfigError, ConfigOperation, KeyChange};

/// Kafka's names of the levels.
const LEVELS: [(&str, LevelFilter); 6] = [
    ("DEBUG", LevelFilter::DEBUG),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::OFF),
    ("INFO", LevelFilter::INFO),
    ("TRACE", LevelFilter::TRACE),
    ("WARN", LevelFilter::WARN),
];

/// A logger and its new level; with `None` it inherits the level of its parent.
pub(super) type LevelChange = (String, Option<LevelFilter>);

pub(super) fn describe() -> Vec<DescribedConfig> {
    let described = observe::logger_levels().into_iter().map(|(logger, level)| DescribedConfig {
        name: logger.into(),
        value: LEVELS.iter().find(|(_, known)| *known == level).map(|(name, _)| (*name).to_owned()),
        source: Source::DynamicBroker,
        read_only: false,
        sensitive: false,
        synonyms: Vec::new(),
        kind: None,
        doc: None,
    });
    described.collect()
}

/// Returns the levels that `change` requests. One invalid entry fails them all.
pub(super) fn requested_levels(change: &KeyChange) -> Result<Vec<LevelChange>, AlterConfigError> {
    let operations = match change {
        KeyChange::Incremental(operations) => operations,
        KeyChange::Replace(values) if values.is_empty() => return Ok(Vec::new()),
        KeyChange::Replace(_) => {
            return Err(invalid_request("use IncrementalAlterConfigs for log levels"));
        }
    };
    let known = observe::logger_levels();
    let requested = operations.iter().map(|(logger, operation)| match operation {
        ConfigOperation::Unknown(code) => Err(AlterConfigError::UnknownOperation(*code)),
        ConfigOperation::Append(_) | ConfigOperation::Subtract(_) => {
            Err(invalid_request("APPEND and SUBTRACT are not allowed for log levels"))
        }
        _ if !known.contains_key(logger) => Err(AlterConfigError::UnknownLogger(logger.clone())),
        ConfigOperation::Delete if logger == ROOT_LOGGER => {
            Err(invalid_request("the log level of the root logger cannot be removed"))
        }
        ConfigOperation::Delete => Ok((logger.clone(), None)),
        ConfigOperation::Set(value) => {
            Ok((logger.clone(), Some(level(logger, value.as_deref().unwrap_or_default())?)))
        }
    });
    requested.collect()
}

fn level(logger: &str, value: &str) -> Result<LevelFilter, AlterConfigError> {
    let found = LEVELS.iter().find(|(name, _)| *name == value);
    found.map(|(_, level)| *level).ok_or_else(|| {
        let reason = format!("Valid log levels are {}", LEVELS.map(|(name, _)| name).join(", "));
        InvalidOverride::from(InvalidValue::Value {
            name: logger.to_owned(),
            value: value.chars().take(32).collect(),
            reason,
        })
        .into()
    })
}

fn invalid_request(reason: &str) -> AlterConfigError {
    InvalidBrokerOverride::Unusable { key: "broker-loggers", reason: reason.to_owned() }.into()
}
