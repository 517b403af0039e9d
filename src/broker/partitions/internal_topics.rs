//! The names of the internal topics (Kafka's `Topic`). Their configs are in `admin::topics`.

use highwater_config::{Durability, Layers, Overrides, TopicSettings};
pub use highwater_coordinator::transactions::GATEWAY_TRANSACTIONS;
use highwater_metadata::leaders::SCHEMAS_TOPIC;
use highwater_types::TopicName;

pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";

pub const TRANSACTION_STATE: &str = "__transaction_state";

pub const SHARE_GROUP_STATE: &str = "__share_group_state";

/// The metadata log. Clients never see it as a topic, and cannot create a topic of this name.
pub const CLUSTER_METADATA: &str = "__cluster_metadata";

/// Returns true for the topics of the group, transaction and share coordinators, and of the
/// gateway's transactions.
pub fn is_internal(name: &str) -> bool {
    matches!(name, CONSUMER_OFFSETS | TRANSACTION_STATE | SHARE_GROUP_STATE | GATEWAY_TRANSACTIONS)
}

/// Resolves the configs of a topic. `_schemas` is always synced, because the id in a record that
/// recovery truncates would be issued again.
pub fn topic_settings(
    name: &TopicName,
    layers: Layers<'_>,
    overrides: &Overrides,
) -> TopicSettings {
    let mut settings = TopicSettings::resolve(layers, overrides);
    if name.as_str() == SCHEMAS_TOPIC {
        settings.durability = Durability::Fsync;
    }
    settings
}
