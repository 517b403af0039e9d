//! Validates topic config overrides (Kafka's `LogConfig.validate` and
//! `ControllerConfigurationValidator`).

use crate::effective::delivery::validate_delivery;
use crate::effective::schema_registry::require_registry;
use crate::effective::tiering::{STORE, is_tiered, validate_tiered};
use crate::effective::topic::TopicSettings;
use crate::layers::{Layers, Overrides};
use crate::setting::value::InvalidValue;
use crate::table;

/// Invalid topic overrides, reported as INVALID_CONFIG with Kafka's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidOverride {
    #[error("Unknown topic config name: {0}")]
    Unknown(String),
    #[error(transparent)]
    Value(#[from] InvalidValue),
    #[error(
        "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
    )]
    CompactionLags { min: i64, max: i64 },
    /// The topic is tiered, and the broker has no object store.
    #[error(
        "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage."
    )]
    TieredStorage,
}

/// Validates the complete set of overrides that a topic would have after a change.
pub fn validate_topic_overrides(
    layers: Layers<'_>,
    overrides: &Overrides,
) -> Result<(), InvalidOverride> {
    for name in overrides.keys() {
        table::topic(name).ok_or_else(|| InvalidOverride::Unknown(name.clone()))?;
    }
    for (name, text) in overrides {
        let setting = table::topic(name).expect("looked up above");
        setting.parse(text)?;
    }
    validate_delivery(overrides)?;
    require_registry(layers, overrides)?;
    if is_tiered(overrides) {
        layers.text(STORE).ok_or(InvalidOverride::TieredStorage)?;
        validate_tiered(layers, overrides)?;
    }
    let TopicSettings { min_compaction_lag_ms: min, max_compaction_lag_ms: max, .. } =
        TopicSettings::resolve(layers, overrides);
    if min > max {
        return Err(InvalidOverride::CompactionLags { min, max });
    }
    Ok(())
}
