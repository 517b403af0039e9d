//! When the records of a topic are delivered: the `highwater.delivery.*` topic configs.

use highwater_types::{Timestamp, TopicName};

use super::topic::{TimestampType, TopicSettings};
use crate::layers::{Overrides, is_true};
use crate::setting::value::{InvalidValue, Value};
use crate::table;

/// The prefix of all these configs. They have no broker defaults.
pub(crate) const DELIVERY_PREFIX: &str = "highwater.delivery.";
pub const DELIVERY_MODE: &str = "highwater.delivery.mode";
pub const DELIVERY_TARGET: &str = "highwater.delivery.target.topic";
const DELAY: &str = "highwater.delivery.delay.ms";
const LOWERED_AT: &str = "highwater.delivery.delay.lowered.at";
const LOWERED_FROM: &str = "highwater.delivery.delay.lowered.from.ms";
const WAS_SCHEDULE: &str = "highwater.delivery.was.schedule";
/// The broker sets these, so replacing all configs of a topic keeps them.
pub const DELIVERY_STATE: [&str; 3] = [LOWERED_AT, LOWERED_FROM, WAS_SCHEDULE];
const DELAY_MAX: &str = "highwater.delivery.max.delay.ms";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Delivery {
    /// As in Kafka.
    #[default]
    Immediate,
    /// Consumers see each record this long after its append.
    Delayed { delay_ms: i64 },
    /// Each record is copied to a target topic at the time that its headers give.
    Scheduled(ScheduleSettings),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleSettings {
    /// The target of records without `x-deliver-topic`.
    pub target: Option<TopicName>,
    /// How far ahead a record may be due.
    pub delay_ms_max: i64,
}

impl Delivery {
    /// Resolves a topic's overrides. One that does not parse is ignored.
    pub fn of(overrides: &Overrides) -> Self {
        if !overrides.keys().any(|name| name.starts_with(DELIVERY_PREFIX)) {
            return Self::Immediate;
        }
        if text(overrides, DELIVERY_MODE) == "schedule" {
            let target = TopicName::new(&text(overrides, DELIVERY_TARGET)).ok();
            let delay_ms_max = millis(overrides, DELAY_MAX);
            return Self::Scheduled(ScheduleSettings { target, delay_ms_max });
        }
        match millis(overrides, DELAY) {
            0 => Self::Immediate,
            delay_ms => Self::Delayed { delay_ms },
        }
    }

    /// The delay of a delay topic; otherwise 0.
    pub fn delay_ms(&self) -> i64 {
        match self {
            Self::Delayed { delay_ms } => *delay_ms,
            Self::Immediate | Self::Scheduled(_) => 0,
        }
    }

    pub fn schedule(&self) -> Option<&ScheduleSettings> {
        match self {
            Self::Scheduled(settings) => Some(settings),
            Self::Immediate | Self::Delayed { .. } => None,
        }
    }

    /// Applies what this kind of delivery implies for the other settings of the topic. Both kinds
    /// count from the append, so the log must store its time.
    pub fn adjust(&self, settings: &mut TopicSettings) {
        match self {
            Self::Immediate => return,
            Self::Delayed { delay_ms } => {
                // A record ages from the moment that it becomes visible.
                for age_ms in ages(settings) {
                    *age_ms = age_ms.saturating_add(*delay_ms);
                }
            }
            // Pending records may share a key.
            Self::Scheduled(_) => settings.cleanup_policy.compact = false,
        }
        settings.message_timestamp_type = TimestampType::LogAppendTime;
    }
}

/// The settings that count from a record's timestamp, except those that are unlimited.
fn ages(settings: &mut TopicSettings) -> impl Iterator<Item = &mut i64> {
    let ages = [
        &mut settings.retention_ms,
        &mut settings.min_compaction_lag_ms,
        &mut settings.max_compaction_lag_ms,
    ];
    ages.into_iter().filter(|age_ms| **age_ms >= 0)
}

/// Lengthens the ages in `settings` while records that a lower delay has released are younger than
/// those, counted from the change. Returns when the result changes. Must precede
/// [`Delivery::adjust`].
pub fn adjust_for_lowered_delay(
    overrides: &Overrides,
    settings: &mut TopicSettings,
    now: Timestamp,
) -> Option<Timestamp> {
    overrides.get(LOWERED_AT)?;
    let lowered_at = millis(overrides, LOWERED_AT);
    let lowered_by_ms = millis(overrides, LOWERED_FROM) - Delivery::of(overrides).delay_ms();
    let lengthen = |age_ms: &mut i64| {
        let end = Timestamp::new(lowered_at.checked_add(*age_ms)?);
        (now <= end && lowered_by_ms > 0).then(|| {
            *age_ms = age_ms.saturating_add(lowered_by_ms);
            end
        })
    };
    ages(settings).filter_map(lengthen).min()
}

/// Adds the overrides that record a lowering of the delay at `now`, if `after` has one.
pub fn record_lowered_delay(before: &Overrides, after: &mut Overrides, now: Timestamp) {
    let delay_ms = Delivery::of(before).delay_ms();
    if Delivery::of(after).delay_ms() < delay_ms {
        let longest_ms = delay_ms.max(millis(before, LOWERED_FROM));
        after.insert(LOWERED_FROM.to_owned(), longest_ms.to_string());
        after.insert(LOWERED_AT.to_owned(), now.get().to_string());
    }
}

/// True if the topic is a schedule topic, or may become one again with the records that it has.
pub fn may_have_schedules(overrides: &Overrides) -> bool {
    is_schedule(overrides) || is_true(overrides, WAS_SCHEDULE)
}

/// Marks a topic while its schedule mode is turned off.
pub fn record_former_schedule(before: &Overrides, after: &mut Overrides) {
    if is_schedule(after) {
        after.remove(WAS_SCHEDULE);
    } else if is_schedule(before) {
        after.insert(WAS_SCHEDULE.to_owned(), "true".to_owned());
    }
}

fn is_schedule(overrides: &Overrides) -> bool {
    Delivery::of(overrides).schedule().is_some()
}

/// Rejects a new delivery config on an internal topic, where it would have no effect.
pub fn reject_delivery_change(before: &Overrides, after: &Overrides) -> Result<(), InvalidValue> {
    let is_new = |(name, value): &(&String, &String)| {
        name.starts_with(DELIVERY_PREFIX) && before.get(*name) != Some(value)
    };
    let Some((name, value)) = after.iter().find(is_new) else { return Ok(()) };
    Err(InvalidValue::new(name, value, "Internal topics cannot be delay or schedule topics"))
}

/// Rejects a replacement of all configs that leaves out one on which stored records depend. A tool
/// that sets one config in this way would otherwise discard schedules, or deliver records early.
pub fn reject_omitted_delivery(before: &Overrides, after: &Overrides) -> Result<(), InvalidValue> {
    if Delivery::of(before) == Delivery::Immediate {
        return Ok(());
    }
    for name in [DELIVERY_MODE, DELIVERY_TARGET, DELAY] {
        if before.contains_key(name) && !after.contains_key(name) {
            let reason = "AlterConfigs unsets the configs that it leaves out, and pending records \
                          depend on this one. Include it, or use IncrementalAlterConfigs";
            return Err(InvalidValue::new(name, "null", reason));
        }
    }
    Ok(())
}

/// Rejects overrides that contradict the topic's kind of delivery. Each value must be valid by
/// itself.
pub(crate) fn validate_delivery(overrides: &Overrides) -> Result<(), InvalidValue> {
    let invalid = |name: &str, reason: &str| {
        let value = overrides.get(name).cloned().unwrap_or_default();
        Err(InvalidValue::new(name, value, reason))
    };
    let has =
        |name: &str, part: &str| overrides.get(name).is_some_and(|value| value.contains(part));
    let target = text(overrides, DELIVERY_TARGET);
    if !target.is_empty() && TopicName::new(&target).is_err() {
        return invalid(DELIVERY_TARGET, "Not a valid topic name");
    }
    let delivery = Delivery::of(overrides);
    if delivery != Delivery::Immediate && has("message.timestamp.type", "CreateTime") {
        return invalid("message.timestamp.type", "Delay and schedule topics use LogAppendTime");
    }
    if delivery.schedule().is_some() && millis(overrides, DELAY) > 0 {
        return invalid(DELAY, "A schedule topic cannot also be a delay topic");
    }
    if delivery.schedule().is_some() && has("cleanup.policy", "compact") {
        let reason =
            "A schedule topic cannot be compacted, because pending records may share a key";
        return invalid("cleanup.policy", reason);
    }
    Ok(())
}

fn value(overrides: &Overrides, name: &str) -> Option<Value> {
    let setting = table::topic(name).expect("the delivery settings are rows of the table");
    setting.value_in(overrides).or_else(|| setting.default_value())
}

fn text(overrides: &Overrides, name: &str) -> String {
    value(overrides, name).map(|value| value.to_string()).unwrap_or_default()
}

fn millis(overrides: &Overrides, name: &str) -> i64 {
    match value(overrides, name) {
        Some(Value::Number(number)) => number,
        other => unreachable!("{name} is not a number with a default: {other:?}"),
    }
}
