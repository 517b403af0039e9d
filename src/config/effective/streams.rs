//! The effective settings of a streams group (Kafka's `GroupConfig`).

use crate::layers::{Layers, Overrides};
use crate::setting::value::Value;
use crate::table;

/// A streams group's overrides applied over the broker's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsSettings {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub assignment_interval_ms: i32,
    pub initial_rebalance_delay_ms: i32,
    pub task_offset_interval_ms: i32,
    pub acceptable_recovery_lag: i64,
    pub standby_replicas: usize,
    pub required_client_tags: Vec<String>,
    pub members_max: usize,
}

impl StreamsSettings {
    /// Values are kept within the broker's bounds, which may have changed since they were set. An
    /// override that does not parse is ignored.
    pub fn resolve(layers: Layers<'_>, overrides: &Overrides) -> Self {
        let value = |name: &str| {
            let row = table::group(&format!("streams.{name}")).expect("a row of the table");
            let set = overrides.get(row.name).and_then(|text| row.parse(text).ok());
            set.or_else(|| layers.topic_fallback(row)).expect("the setting has a default")
        };
        let number = |name: &str| match value(name) {
            Value::Number(number) => number,
            other => unreachable!("{name} is not a number: {other:?}"),
        };
        let int = |name: &str| i32::try_from(number(name)).expect("the setting has a 32-bit type");
        let bounded = |name: &str| {
            let bound = |which| layers.int(&format!("group.streams.{which}.{name}"));
            int(name).min(bound("max")).max(bound("min"))
        };
        let standbys = usize::try_from(number("num.standby.replicas")).unwrap_or(0);
        let tags = value("rack.aware.assignment.tags").to_string();
        let tags = tags.split(',').map(str::trim).filter(|tag| !tag.is_empty());
        Self {
            session_timeout_ms: bounded("session.timeout.ms"),
            heartbeat_interval_ms: bounded("heartbeat.interval.ms"),
            assignment_interval_ms: bounded("assignment.interval.ms"),
            initial_rebalance_delay_ms: int("initial.rebalance.delay.ms"),
            task_offset_interval_ms: int("task.offset.interval.ms"),
            acceptable_recovery_lag: number("acceptable.recovery.lag"),
            standby_replicas: standbys.min(layers.size("group.streams.max.standby.replicas")),
            required_client_tags: tags.map(str::to_owned).collect(),
            members_max: layers.size("group.streams.max.size"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StaticValues;

    #[test]
    fn stored_overrides_apply_within_the_brokers_bounds() {
        let overrides = [
            ("streams.session.timeout.ms", "1000"),
            ("streams.heartbeat.interval.ms", "6000"),
            ("streams.num.standby.replicas", "9"),
            ("streams.initial.rebalance.delay.ms", "soon"),
            ("streams.rack.aware.assignment.tags", "zone, cluster"),
        ];
        let overrides = overrides.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        let settings =
            StreamsSettings::resolve(Layers::from_statics(&StaticValues::default()), &overrides);
        assert_eq!((settings.session_timeout_ms, settings.heartbeat_interval_ms), (45_000, 6_000));
        assert_eq!((settings.standby_replicas, settings.initial_rebalance_delay_ms), (2, 3_000));
        assert_eq!(settings.required_client_tags, ["zone", "cluster"]);
    }
}
