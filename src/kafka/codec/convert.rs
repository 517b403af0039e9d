//! Conversions between the broker's types and those of the generated messages.

use highwater_types::BrokerId;
use kafka_protocol::messages;
use kafka_protocol::protocol::StrBytes;

use super::text;

pub fn optional_text(value: Option<&str>) -> Option<StrBytes> {
    value.map(text)
}

/// Truncates a topic name to the legal maximum, for error messages that are repeated per partition.
pub(crate) fn truncate_topic_name(name: &str) -> &str {
    const TOPIC_NAME_BYTES_MAX: usize = 249;
    &name[..name.floor_char_boundary(TOPIC_NAME_BYTES_MAX)]
}

pub fn topic_name(name: &str) -> messages::TopicName {
    messages::TopicName(text(name))
}

pub fn broker(id: BrokerId) -> messages::BrokerId {
    messages::BrokerId(id.get())
}

pub fn brokers(ids: &[BrokerId]) -> Vec<messages::BrokerId> {
    ids.iter().copied().map(broker).collect()
}

pub(crate) fn brokers_from_wire(ids: &[messages::BrokerId]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId::new(id.0)).collect()
}
