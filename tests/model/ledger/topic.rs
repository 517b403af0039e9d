//! One incarnation of a topic, and what its config allows the broker to remove.

use uuid::Uuid;

use super::Partition;
use crate::client::admin::Configs;
use crate::mixed_durability::Durability;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CleanupPolicy {
    Delete,
    Compact,
    Both,
}

#[derive(Clone, Copy, Debug)]
pub struct TopicConfig {
    pub policy: CleanupPolicy,
    /// `None` for the default, which counts from the append and outlasts every case.
    pub retention_ms: Option<i64>,
    pub retention_bytes: i64,
    pub segment_bytes: i64,
    /// Set for a tiered topic.
    pub local_retention_bytes: Option<i64>,
    /// `None` for the broker's default.
    pub durability: Option<Durability>,
}

impl TopicConfig {
    pub fn entries(&self) -> Configs {
        let policy = match self.policy {
            CleanupPolicy::Delete => "delete",
            CleanupPolicy::Compact => "compact",
            CleanupPolicy::Both => "compact,delete",
        };
        let entries = [
            ("cleanup.policy", policy.to_owned()),
            ("retention.bytes", self.retention_bytes.to_string()),
            ("internal.segment.bytes", self.segment_bytes.to_string()),
        ];
        let tiering = self.local_retention_bytes.map(|bytes| {
            [
                ("remote.storage.enable", "true".to_owned()),
                ("local.retention.bytes", bytes.to_string()),
                // A backup reads a copy of the disk, and so cannot suspend the broker's deletions.
                ("file.delete.delay.ms", "1".to_owned()),
            ]
        });
        let durability = self.durability.map(|mode| ("highwater.durability", mode.name().into()));
        entries
            .into_iter()
            .chain(self.retention_ms.map(|time_ms| ("retention.ms", time_ms.to_string())))
            .chain(durability)
            .chain(tiering.into_iter().flatten())
            .map(|(key, value)| (key.to_owned(), value))
            .collect()
    }
}

/// Each `usize` is a partition count.
#[derive(Clone, Copy, Debug)]
pub enum TopicChange {
    Create(usize, TopicConfig),
    Delete,
    Grow(usize),
    Configure(TopicConfig),
}

#[derive(Clone, Debug)]
pub struct Topic {
    pub id: Uuid,
    pub config: TopicConfig,
    pub partitions: Vec<Partition>,
}

impl Topic {
    pub fn new(id: Uuid, config: TopicConfig, partitions: Vec<Partition>) -> Self {
        Self { id, config, partitions }
    }

    pub fn apply_retention(&mut self, config: TopicConfig, now_ms: i64) {
        let retention_ms = config.retention_ms.unwrap_or(-1);
        for partition in &mut self.partitions {
            let appended_bytes = partition.appended_bytes_max;
            for sent in partition.sent.values_mut() {
                let exceeds = |value, limit| limit >= 0 && value >= limit;
                let is_expired = exceeds(now_ms - sent.record.timestamp, retention_ms)
                    || exceeds(appended_bytes - sent.position_bytes, config.retention_bytes);
                sent.may_expire |= is_expired && config.policy != CleanupPolicy::Compact;
                sent.may_be_compacted |= config.policy != CleanupPolicy::Delete;
            }
        }
    }
}
