//! The effective settings of a streams group (Kafka's `GroupConfig`).

use crate::layers::{Layers, Lookup, Overrides};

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
        let group = Lookup::group(layers, overrides);
        let standbys = usize::try_from(group.number("streams.num.standby.replicas")).unwrap_or(0);
        let tags = group.text("streams.rack.aware.assignment.tags");
        let tags = tags.split(',').map(str::trim).filter(|tag| !tag.is_empty());
        Self {
            session_timeout_ms: group.bounded("streams.session.timeout.ms"),
            heartbeat_interval_ms: group.bounded("streams.heartbeat.interval.ms"),
            assignment_interval_ms: group.bounded("streams.assignment.interval.ms"),
            initial_rebalance_delay_ms: group.int("streams.initial.rebalance.delay.ms"),
            task_offset_interval_ms: group.int("streams.task.offset.interval.ms"),
            acceptable_recovery_lag: group.number("streams.acceptable.recovery.lag"),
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
