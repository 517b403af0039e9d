//! Decides which configs of the source become local overrides, and when.
//!
//! A fetcher tells from a topic's configs whether the source may have removed a tombstone that the
//! log lacks. The source may have changed those configs after the removal, so such changes wait.

use std::collections::HashMap;

use highwater_config::mirror::is_copied_config;
use highwater_config::{Layers, Overrides, TopicSettings, table, validate_group_overrides};
use highwater_kafka_client::{ConfigEntry, ConfigSource};
use highwater_metadata::ConfigResource;
use highwater_types::TopicName;

use super::Refresher;
use crate::context::{Context, Failure};
use crate::patterns::Patterns;
use crate::problem::Problem;
use crate::status::{CatchUp, indexes};

/// Without these, records would be deleted that the source keeps.
const ESSENTIAL: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];
const RETENTION: &str = "delete.retention.ms";

/// Before Kafka 3.6 it is the only limit for timestamps, and until 3.9 the default of these two
/// (`LogConfig.getMessageTimestampAfterMaxMs`).
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMITS: [&str; 2] =
    ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"];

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
    mut entries: Vec<ConfigEntry>,
    layers: Layers<'_>,
    excluded: &Patterns,
) -> Result<CopiedConfigs, String> {
    translate_timestamp_difference(&mut entries, excluded);
    let mut copied = CopiedConfigs::default();
    for ConfigEntry { name, value, source, .. } in &entries {
        let Some(value) = value else { continue };
        if !is_copied(name, excluded) {
            continue;
        }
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

pub fn translate_timestamp_difference(entries: &mut Vec<ConfigEntry>, excluded: &Patterns) {
    let Some(index) = entries.iter().position(|entry| entry.name == TIMESTAMP_DIFFERENCE) else {
        return;
    };
    let difference = entries.remove(index);
    if excluded.matches(TIMESTAMP_DIFFERENCE) {
        return;
    }
    let unlimited = Some(i64::MAX.to_string());
    for limit in TIMESTAMP_LIMITS {
        if !entries.iter().any(|entry| entry.name == limit && entry.value != unlimited) {
            entries.retain(|entry| entry.name != limit);
            entries.push(ConfigEntry { name: limit.to_owned(), ..difference.clone() });
        }
    }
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

impl Refresher<'_> {
    /// Precedes the copying of the source's overrides. While a log is behind, a longer retention of
    /// tombstones has to wait. The end of compaction cannot, since the local cleaner would go on
    /// after a failover, so it fails a topic that is too far behind.
    pub(super) async fn guard_tombstones(
        &mut self,
        described: &mut HashMap<TopicName, Overrides>,
    ) -> Result<(), Problem> {
        let context = self.context;
        let excluded = &context.source_config().excluded_configs;
        let defaults = context.destination.configs();
        for (name, new) in described {
            let old = context.destination.image().overrides(&ConfigResource::Topic(name.clone()));
            let [before, after] =
                [&*old, &*new].map(|all| TopicSettings::resolve(defaults.layers(), all));
            if !before.cleanup_policy.compact {
                continue;
            }
            let retention_ms = before.delete_retention_ms;
            if !after.cleanup_policy.compact && is_copied("cleanup.policy", excluded) {
                self.fail_if_too_far_behind(name, retention_ms).await?;
            } else if after.delete_retention_ms > retention_ms
                && furthest_behind(context, name).is_some()
            {
                new.insert(RETENTION.to_owned(), retention_ms.to_string());
            }
        }
        Ok(())
    }

    async fn fail_if_too_far_behind(
        &mut self,
        name: &TopicName,
        retention_ms: i64,
    ) -> Result<(), Problem> {
        let context = self.context;
        let is_too_far_behind = || {
            furthest_behind(context, name)
                .is_some_and(|behind| behind.is_too_far_behind(context.wall(), retention_ms))
        };
        if is_too_far_behind() {
            // Without a high watermark, even a complete log counts as behind.
            self.source.read_watermarks(std::slice::from_ref(name)).await?;
        }
        if !is_too_far_behind() {
            return Ok(());
        }
        let reason = format!(
            "the source has stopped compacting the topic while it was further behind than \
             {RETENTION}, so tombstones may be missing; `highwater mirror start --truncate \
             --topics {name}` copies it anew"
        );
        context.fail_topic(name, &Failure { reason, needs_new_copy: true })
    }
}

/// Of the logs that have records, and may lack some of the source's.
fn furthest_behind(context: &Context, name: &TopicName) -> Option<CatchUp> {
    let image = context.destination.image();
    let status = context.status.borrow();
    let (local, stored) = image.topic(name.as_str()).zip(image.mirror_state(name))?;
    let partitions = indexes(local.partitions.len()).zip(&status.topics.get(name)?.partitions);
    let behind = partitions.filter(|(index, source)| {
        let Ok(log) = context.destination.log(local.id, *index) else { return true };
        let source_end = if source.is_current { source.high_watermark } else { None };
        !log.offsets().is_empty() && source_end.is_none_or(|end| log.offsets().end < end)
    });
    behind.map(|(_, source)| source.catch_up.at.max(stored.caught_up_at)).min().map(CatchUp::as_of)
}
