//! Decides which configs of the source become local overrides.

use highwater_config::mirror::is_copied_config;
use highwater_config::{Layers, Overrides, table, validate_group_overrides};
use highwater_kafka_client::{ConfigEntry, ConfigSource};

use crate::patterns::Patterns;

/// Without these, records would be deleted that the source keeps.
const ESSENTIAL: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

#[derive(Debug, Default)]
pub(super) struct CopiedConfigs {
    pub(super) overrides: Overrides,
    /// Each config that cannot be copied, with the reason.
    pub(super) skipped: Vec<(String, String)>,
}

pub(super) fn is_copied(name: &str, excluded: &Patterns) -> bool {
    is_copied_config(name) && !excluded.matches(name)
}

/// Takes the source's overrides, and each other effective value that is not the local default: a
/// default of the source's brokers can keep records for ever, too.
pub(super) fn of_topic(
    entries: &[ConfigEntry],
    layers: Layers<'_>,
    excluded: &Patterns,
) -> Result<CopiedConfigs, String> {
    let mut copied = CopiedConfigs::default();
    for ConfigEntry { name, value, source, .. } in entries {
        let Some(value) = value.as_ref().filter(|_| is_copied(name, excluded)) else { continue };
        let Some(setting) = table::topic(name) else {
            if *source != ConfigSource::Default {
                copied.skipped.push((name.clone(), "this broker does not know it".to_owned()));
            }
            continue;
        };
        match setting.parse(value) {
            Ok(parsed) => {
                let is_default = layers.topic_fallback(setting) == Some(parsed);
                if *source == ConfigSource::DynamicTopic || !is_default {
                    copied.overrides.insert(name.clone(), value.clone());
                }
            }
            Err(error) if ESSENTIAL.contains(&name.as_str()) => return Err(error.to_string()),
            Err(error) => copied.skipped.push((name.clone(), error.to_string())),
        }
    }
    Ok(copied)
}

/// Takes the dynamic configs of a group that are valid here.
pub(super) fn of_group(entries: &[ConfigEntry], layers: Layers<'_>) -> CopiedConfigs {
    let dynamic = entries.iter().filter(|entry| entry.source == ConfigSource::DynamicGroup);
    let all: Overrides =
        dynamic.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))).collect();
    if validate_group_overrides(layers, &all).is_ok() {
        return CopiedConfigs { overrides: all, skipped: Vec::new() };
    }
    let mut copied = CopiedConfigs::default();
    for (name, value) in all {
        copied.overrides.insert(name.clone(), value);
        if let Err(error) = validate_group_overrides(layers, &copied.overrides) {
            copied.overrides.remove(&name);
            copied.skipped.push((name, error.to_string()));
        }
    }
    copied
}
