//! The effective config of a consumer group: its own (resource type GROUP) or else the broker's
//! (Kafka's `GroupConfig`).

use std::collections::BTreeMap;

use highwater_config::trim_value;
use highwater_metadata::{ConfigResource, Image};

use crate::groups::GroupSettings;

/// The effective timeouts of a group, clamped to the broker's bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GroupTimeouts {
    pub(super) session_timeout_ms: i32,
    pub(super) heartbeat_interval_ms: i32,
}

impl GroupTimeouts {
    pub(super) fn of(settings: &GroupSettings, image: &Image, group: &str) -> Self {
        let overrides = image.overrides(&ConfigResource::Group(group.to_owned()));
        let session = number(&overrides, "consumer.session.timeout.ms");
        let heartbeat = number(&overrides, "consumer.heartbeat.interval.ms");
        Self {
            session_timeout_ms: clamp(
                session.unwrap_or(settings.consumer_session_timeout_ms),
                settings.consumer_min_session_timeout_ms,
                settings.consumer_max_session_timeout_ms,
            ),
            heartbeat_interval_ms: clamp(
                heartbeat.unwrap_or(settings.consumer_heartbeat_interval_ms),
                settings.consumer_min_heartbeat_interval_ms,
                settings.consumer_max_heartbeat_interval_ms,
            ),
        }
    }
}

/// The minimum time between two target assignments. Read only when a new one is needed, not on
/// every heartbeat.
pub(super) fn assignment_interval_ms(settings: &GroupSettings, image: &Image, group: &str) -> i32 {
    let overrides = image.overrides(&ConfigResource::Group(group.to_owned()));
    let overrides = number(&overrides, "consumer.assignment.interval.ms");
    clamp(
        overrides.unwrap_or_else(|| settings.assignment_interval_ms(image)),
        settings.consumer_min_assignment_interval_ms,
        settings.consumer_max_assignment_interval_ms,
    )
}

fn number(overrides: &BTreeMap<String, String>, name: &str) -> Option<i32> {
    trim_value(overrides.get(name)?).parse().ok()
}

/// The broker's bounds may have been narrowed since the group's value was set.
fn clamp(value: i32, min: i32, max: i32) -> i32 {
    value.max(min).min(max)
}
