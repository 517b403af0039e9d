//! Group coordinator settings (Kafka's `GroupCoordinatorConfig` and `GroupConfig`).

use std::str::FromStr;

use highwater_config::{Layers, trim_value};
use highwater_metadata::{ConfigResource, Image};
use highwater_types::BrokerId;

/// The setting that keeps groups from skipping records for want of a committed offset.
pub const PROTECT_POSITIONS: &str = "highwater.group.protect.positions";

/// Broker-level settings. Per-group overrides (resource type GROUP) come from the metadata image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// Selects the per-broker dynamic config in the metadata image.
    pub node_id: BrokerId,
    pub group_initial_rebalance_delay_ms: i32,
    pub group_min_session_timeout_ms: i32,
    pub group_max_session_timeout_ms: i32,
    pub group_max_size: usize,
    pub offset_metadata_max_bytes: usize,
    pub offsets_retention_ms: i64,
    pub offsets_retention_check_interval_ms: i64,
    /// Offsets outlast `offsets_retention_ms` while their records exist.
    pub keeps_idle_offsets: bool,
    /// A partition that is newer than a group's interest in it starts at offset 0.
    pub starts_new_partitions: bool,
    pub producer_id_expiration_ms: i64,
    pub consumer_assignors: Vec<String>,
    pub consumer_heartbeat_interval_ms: i32,
    pub consumer_min_heartbeat_interval_ms: i32,
    pub consumer_max_heartbeat_interval_ms: i32,
    pub consumer_session_timeout_ms: i32,
    pub consumer_min_session_timeout_ms: i32,
    pub consumer_max_session_timeout_ms: i32,
    pub consumer_max_size: usize,
    pub consumer_assignment_interval_ms: i32,
    pub consumer_min_assignment_interval_ms: i32,
    pub consumer_max_assignment_interval_ms: i32,
    pub consumer_migration: Migration,
}

/// `group.consumer.migration.policy`: the directions in which a non-empty group may change its
/// protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Migration {
    Disabled,
    Upgrade,
    Downgrade,
    Bidirectional,
}

impl GroupSettings {
    /// Reads the static settings. Only those with an accessor that takes an [`Image`], such as
    /// [`GroupSettings::assignment_interval_ms`], can change at runtime.
    pub fn of(node_id: BrokerId, layers: Layers<'_>) -> Self {
        let consumer = |name: &str| layers.int(&format!("group.consumer.{name}"));
        Self {
            node_id,
            group_initial_rebalance_delay_ms: layers.int("group.initial.rebalance.delay.ms"),
            group_min_session_timeout_ms: layers.int("group.min.session.timeout.ms"),
            group_max_session_timeout_ms: layers.int("group.max.session.timeout.ms"),
            group_max_size: layers.size("group.max.size"),
            offset_metadata_max_bytes: layers.size("offset.metadata.max.bytes"),
            offsets_retention_ms: layers.number("offsets.retention.minutes") * 60_000,
            offsets_retention_check_interval_ms: layers
                .number("offsets.retention.check.interval.ms"),
            keeps_idle_offsets: layers.flag(PROTECT_POSITIONS)
                && !layers.is_set("offsets.retention.minutes"),
            starts_new_partitions: layers.flag(PROTECT_POSITIONS),
            producer_id_expiration_ms: layers.number("producer.id.expiration.ms"),
            consumer_assignors: layers.list("group.consumer.assignors"),
            consumer_heartbeat_interval_ms: consumer("heartbeat.interval.ms"),
            consumer_min_heartbeat_interval_ms: consumer("min.heartbeat.interval.ms"),
            consumer_max_heartbeat_interval_ms: consumer("max.heartbeat.interval.ms"),
            consumer_session_timeout_ms: consumer("session.timeout.ms"),
            consumer_min_session_timeout_ms: consumer("min.session.timeout.ms"),
            consumer_max_session_timeout_ms: consumer("max.session.timeout.ms"),
            consumer_max_size: layers.size("group.consumer.max.size"),
            consumer_assignment_interval_ms: consumer("assignment.interval.ms"),
            consumer_min_assignment_interval_ms: consumer("min.assignment.interval.ms"),
            consumer_max_assignment_interval_ms: consumer("max.assignment.interval.ms"),
            consumer_migration: migration(layers),
        }
    }

    /// The effective `group.consumer.assignment.interval.ms`, which is a dynamic config.
    pub fn assignment_interval_ms(&self, image: &Image) -> i32 {
        self.dynamic_value(image, "group.consumer.assignment.interval.ms")
            .unwrap_or(self.consumer_assignment_interval_ms)
    }

    /// The effective `producer.id.expiration.ms`, which is a dynamic config.
    pub fn producer_id_expiration_ms(&self, image: &Image) -> i64 {
        self.dynamic_value(image, "producer.id.expiration.ms")
            .unwrap_or(self.producer_id_expiration_ms)
    }

    pub(super) fn allows_session_timeout(&self, timeout_ms: i32) -> bool {
        (self.group_min_session_timeout_ms..=self.group_max_session_timeout_ms)
            .contains(&timeout_ms)
    }

    /// The dynamic value of a broker config: per broker if set, else the cluster default.
    fn dynamic_value<T: FromStr>(&self, image: &Image, key: &str) -> Option<T> {
        let changed = |resource| trim_value(image.overrides(&resource).get(key)?).parse().ok();
        changed(ConfigResource::Broker(self.node_id))
            .or_else(|| changed(ConfigResource::ClusterDefault))
    }
}

fn migration(layers: Layers<'_>) -> Migration {
    let policy = layers.text("group.consumer.migration.policy").unwrap_or_default();
    match policy.to_ascii_lowercase().as_str() {
        "disabled" => Migration::Disabled,
        "upgrade" => Migration::Upgrade,
        "downgrade" => Migration::Downgrade,
        _ => Migration::Bidirectional,
    }
}

impl Migration {
    pub fn upgrades(self) -> bool {
        matches!(self, Self::Upgrade | Self::Bidirectional)
    }

    pub fn downgrades(self) -> bool {
        matches!(self, Self::Downgrade | Self::Bidirectional)
    }
}

impl Default for GroupSettings {
    /// The defaults of Kafka 4.4, except that the initial rebalance delay is 0, and that positions
    /// are protected.
    fn default() -> Self {
        Self {
            node_id: BrokerId::new(1),
            group_initial_rebalance_delay_ms: 0,
            group_min_session_timeout_ms: 6_000,
            group_max_session_timeout_ms: 1_800_000,
            group_max_size: i32::MAX as usize,
            offset_metadata_max_bytes: 4_096,
            offsets_retention_ms: 10_080 * 60_000,
            offsets_retention_check_interval_ms: 600_000,
            keeps_idle_offsets: true,
            starts_new_partitions: true,
            producer_id_expiration_ms: 86_400_000,
            consumer_assignors: vec!["uniform".to_owned(), "range".to_owned()],
            consumer_heartbeat_interval_ms: 5_000,
            consumer_min_heartbeat_interval_ms: 5_000,
            consumer_max_heartbeat_interval_ms: 15_000,
            consumer_session_timeout_ms: 45_000,
            consumer_min_session_timeout_ms: 45_000,
            consumer_max_session_timeout_ms: 60_000,
            consumer_max_size: i32::MAX as usize,
            consumer_assignment_interval_ms: 1_000,
            consumer_min_assignment_interval_ms: 0,
            consumer_max_assignment_interval_ms: 15_000,
            consumer_migration: Migration::Bidirectional,
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_config::{BrokerSettings, Overrides, PropertiesFile, Sources, load};

    use super::*;

    fn of(settings: &BrokerSettings) -> GroupSettings {
        let none = Overrides::new();
        GroupSettings::of(settings.node_id, settings.layers(&none, &none))
    }

    fn of_file(text: &str) -> GroupSettings {
        let file = PropertiesFile { path: "server.properties".into(), bytes: text.into() };
        of(&load(Sources { file: Some(file), ..Sources::default() }).expect("accepted").settings)
    }

    #[test]
    fn initial_rebalance_delay_is_zero_without_a_config_file_and_kafkas_default_with_one() {
        assert_eq!(of(&BrokerSettings::default()), GroupSettings::default());
        let with_file =
            GroupSettings { group_initial_rebalance_delay_ms: 3_000, ..GroupSettings::default() };
        assert_eq!(of_file("node.id=1\n"), with_file);
    }

    #[test]
    fn config_file_overrides_the_defaults() {
        let settings = of_file(
            "group.initial.rebalance.delay.ms=7\noffsets.retention.minutes=2\n\
             group.consumer.migration.policy=Upgrade\ngroup.consumer.assignors=range\n\
             group.consumer.session.timeout.ms=50000\ngroup.max.size=3\n",
        );
        assert_eq!(settings.group_initial_rebalance_delay_ms, 7);
        assert_eq!(settings.offsets_retention_ms, 120_000);
        assert_eq!(settings.consumer_migration, Migration::Upgrade);
        assert_eq!(settings.consumer_assignors, ["range"]);
        assert_eq!((settings.consumer_session_timeout_ms, settings.group_max_size), (50_000, 3));
    }
}
