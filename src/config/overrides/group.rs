//! Validates group config overrides (Kafka's `GroupConfig.validate`).

use crate::effective::group_bounds::GROUP_TYPES;
use crate::effective::share::check_dead_letter_override;
use crate::layers::{Layers, Overrides, bound_keys};
use crate::setting::trim_value;
use crate::setting::value::{InvalidValue, Value};
use crate::table;

/// Invalid group overrides, reported as INVALID_CONFIG with Kafka's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidGroupOverride {
    #[error("Unknown group config name: {0}")]
    Unknown(String),
    #[error(transparent)]
    Value(#[from] InvalidValue),
    #[error("{key} must be in the range {min} to {max} inclusive.")]
    Range { key: &'static str, min: i64, max: i64 },
    #[error("{key} must be less than or equal to {max}")]
    TooLarge { key: &'static str, max: i64 },
    #[error("{key} must be greater than or equal to {min}")]
    TooSmall { key: &'static str, min: i64 },
    /// The session would expire before the first heartbeat.
    #[error("{kind}.session.timeout.ms must be greater than {kind}.heartbeat.interval.ms")]
    SessionTooShort { kind: &'static str },
    #[error("{RACK_TAGS} must not contain duplicate tag keys.")]
    DuplicateTags,
    #[error(
        "{ASSIGNOR} '{name}' is not a registered task assignor. Registered assignors are: [{known}]."
    )]
    UnknownAssignor { name: String, known: String },
}

const RACK_TAGS: &str = "streams.rack.aware.assignment.tags";
const ASSIGNOR: &str = "streams.assignor.name";

/// The group settings for which the broker has a minimum and a maximum.
const BOUNDED: &[&str] = &[
    "consumer.heartbeat.interval.ms",
    "consumer.session.timeout.ms",
    "consumer.assignment.interval.ms",
    "share.heartbeat.interval.ms",
    "share.session.timeout.ms",
    "share.record.lock.duration.ms",
    "share.delivery.count.limit",
    "share.partition.max.record.locks",
    "share.assignment.interval.ms",
    "streams.heartbeat.interval.ms",
    "streams.session.timeout.ms",
    "streams.assignment.interval.ms",
];

/// Kafka's `group.streams.max.warmup.replicas`, an internal setting.
const WARMUP_REPLICAS_MAX: i64 = 20;

/// Kafka's `group.streams.min.task.offset.interval.ms`, an internal setting.
const TASK_OFFSET_INTERVAL_MS_MIN: i64 = 15_000;

/// Validates the complete set of overrides that a group would have after a change.
pub fn validate_group_overrides(
    layers: Layers<'_>,
    overrides: &Overrides,
) -> Result<(), InvalidGroupOverride> {
    for name in overrides.keys() {
        table::group(name).ok_or_else(|| InvalidGroupOverride::Unknown(name.clone()))?;
    }
    for (name, text) in overrides {
        table::group(name).expect("looked up above").parse(text)?;
    }
    let config = GroupConfig { layers, overrides };
    BOUNDED.iter().try_for_each(|key| config.in_range(key))?;
    let standbys_max = layers.number("group.streams.max.standby.replicas");
    config.at_most("streams.num.standby.replicas", standbys_max)?;
    config.at_most("streams.num.warmup.replicas", WARMUP_REPLICAS_MAX)?;
    config.at_least("streams.task.offset.interval.ms", TASK_OFFSET_INTERVAL_MS_MIN)?;
    GROUP_TYPES.iter().try_for_each(|kind| config.session_outlasts_heartbeat(kind))?;
    config.check_unique_tags()?;
    check_dead_letter_override(layers, overrides)?;
    config.assignor_is_known()
}

/// For the message of an [`InvalidGroupOverride::Range`], names the broker settings that define the
/// range. The message itself is Kafka's, which does not.
pub fn advice_for_group_range(message: &str) -> Option<String> {
    let key =
        BOUNDED.iter().find(|key| message.contains(&format!("{key} must be in the range ")))?;
    let [min, max] = bound_keys(key);
    Some(format!("The broker settings {min} and {max} define that range."))
}

#[derive(Clone, Copy)]
struct GroupConfig<'a> {
    layers: Layers<'a>,
    overrides: &'a Overrides,
}

impl GroupConfig<'_> {
    /// `None` if the group does not set it.
    fn number(self, key: &str) -> Option<i64> {
        match table::group(key)?.value_in(self.overrides) {
            Some(Value::Number(number)) => Some(number),
            _ => None,
        }
    }

    fn in_range(self, key: &'static str) -> Result<(), InvalidGroupOverride> {
        let [min, max] = bound_keys(key).map(|bound| self.layers.number(&bound));
        match self.number(key) {
            Some(number) if number < min || number > max => {
                Err(InvalidGroupOverride::Range { key, min, max })
            }
            _ => Ok(()),
        }
    }

    fn at_most(self, key: &'static str, max: i64) -> Result<(), InvalidGroupOverride> {
        match self.number(key) {
            Some(number) if number > max => Err(InvalidGroupOverride::TooLarge { key, max }),
            _ => Ok(()),
        }
    }

    fn at_least(self, key: &'static str, min: i64) -> Result<(), InvalidGroupOverride> {
        match self.number(key) {
            Some(number) if number < min => Err(InvalidGroupOverride::TooSmall { key, min }),
            _ => Ok(()),
        }
    }

    fn session_outlasts_heartbeat(self, kind: &'static str) -> Result<(), InvalidGroupOverride> {
        let effective = |what: &str| {
            let key = format!("{kind}.{what}");
            self.number(&key).unwrap_or_else(|| self.layers.number(&format!("group.{key}")))
        };
        if effective("session.timeout.ms") > effective("heartbeat.interval.ms") {
            return Ok(());
        }
        Err(InvalidGroupOverride::SessionTooShort { kind })
    }

    fn check_unique_tags(self) -> Result<(), InvalidGroupOverride> {
        let text = self.overrides.get(RACK_TAGS).map(String::as_str).unwrap_or_default();
        let mut tags: Vec<&str> = text.split(',').map(trim_value).collect();
        tags.sort_unstable();
        if tags.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(InvalidGroupOverride::DuplicateTags);
        }
        Ok(())
    }

    fn assignor_is_known(self) -> Result<(), InvalidGroupOverride> {
        let Some(name) = self.overrides.get(ASSIGNOR).map(|name| trim_value(name)) else {
            return Ok(());
        };
        let known = self.layers.list("group.streams.assignors");
        if known.iter().any(|assignor| assignor == name) {
            return Ok(());
        }
        Err(InvalidGroupOverride::UnknownAssignor {
            name: name.to_owned(),
            known: known.join(", "),
        })
    }
}
