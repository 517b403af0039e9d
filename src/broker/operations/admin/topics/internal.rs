//! The partition counts and configs of the internal topics.
//!
//! They follow Kafka's `GroupCoordinatorService.groupMetadataTopicConfigs` and its counterparts for
//! transactions and share groups. Unlike in Kafka, the replication factor is capped at the number
//! of brokers.

use highwater_broker_partitions::internal_topics::{
    CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE,
};
use highwater_config::{BrokerSettings, Layers, Value, table};

use super::TopicSpec;

/// A topic that stores coordinator state (Kafka's `Topic.INTERNAL_TOPICS`).
struct InternalTopic {
    name: &'static str,
    /// The broker config that sets its number of partitions.
    partitions: &'static str,
    /// The broker config that sets its replication factor.
    replication_factor: &'static str,
    /// The broker config that sets its segment size.
    segment_bytes: &'static str,
    /// Its fixed configs.
    configs: &'static [(&'static str, &'static str)],
}

const INTERNAL_TOPICS: &[InternalTopic] = &[
    InternalTopic {
        name: CONSUMER_OFFSETS,
        partitions: "offsets.topic.num.partitions",
        replication_factor: "offsets.topic.replication.factor",
        segment_bytes: "offsets.topic.segment.bytes",
        configs: &[("cleanup.policy", "compact"), ("compression.type", "producer")],
    },
    InternalTopic {
        name: TRANSACTION_STATE,
        partitions: "transaction.state.log.num.partitions",
        replication_factor: "transaction.state.log.replication.factor",
        segment_bytes: "transaction.state.log.segment.bytes",
        configs: &[
            ("cleanup.policy", "compact"),
            ("compression.type", "uncompressed"),
            ("min.insync.replicas", "1"),
            ("unclean.leader.election.enable", "false"),
        ],
    },
    InternalTopic {
        name: SHARE_GROUP_STATE,
        partitions: "share.coordinator.state.topic.num.partitions",
        replication_factor: "share.coordinator.state.topic.replication.factor",
        segment_bytes: "share.coordinator.state.topic.segment.bytes",
        configs: &[
            ("cleanup.policy", "delete"),
            ("compression.type", "producer"),
            ("min.insync.replicas", "1"),
            ("retention.ms", "-1"),
        ],
    },
];

/// Returns how to create an internal topic, or `None` for any other name.
pub(super) fn spec(settings: &BrokerSettings, name: &str, brokers: usize) -> Option<TopicSpec> {
    let internal = INTERNAL_TOPICS.iter().find(|topic| topic.name == name)?;
    let owned = |&(key, value): &(&str, &str)| (key.to_owned(), Some(value.to_owned()));
    let segment_bytes = numeric_setting(settings, internal.segment_bytes).to_string();
    let mut configs: Vec<_> = internal.configs.iter().map(owned).collect();
    configs.push(("segment.bytes".to_owned(), Some(segment_bytes)));
    let factor = numeric_setting(settings, internal.replication_factor);
    let factor = factor.min(i64::try_from(brokers).unwrap_or(i64::MAX));
    Some(TopicSpec {
        partitions: i32::try_from(numeric_setting(settings, internal.partitions))
            .unwrap_or(i32::MAX),
        replication_factor: i16::try_from(factor).unwrap_or(i16::MAX),
        configs,
        ..TopicSpec::with_defaults(name)
    })
}

/// Returns the static value of a numeric broker config, or its default.
fn numeric_setting(settings: &BrokerSettings, key: &str) -> i64 {
    let setting =
        table::broker(key).expect("the configs of internal topics are in the config table");
    match Layers::from_statics(&settings.statics).value(setting) {
        Some(Value::Number(number)) => number,
        other => unreachable!("{key} must be a number with a default: {other:?}"),
    }
}
