//! What the schema registry needs from the broker: the state of its topic, and a place in the
//! produce path.

use std::sync::Arc;

use highwater_broker_operations::admin::configs::BrokerConfigs;
use highwater_broker_operations::data::produce::SchemaIds;
use highwater_config::CleanupPolicy;
use highwater_config::schema_registry::RegistrySettings;
use highwater_security::acl::Operation;
use highwater_types::{Offset, PartitionIndex, TopicId};
use tokio::sync::Notify;

use crate::Lookup;
use crate::session::{Session, SessionFactory, TopicRef};

/// How far the first partition of a topic has been written.
#[derive(Clone, Copy, Debug)]
pub struct LogEnd {
    pub topic_id: TopicId,
    /// The last stable offset and the log end offset; `None` if the log is not open.
    pub offsets: Option<(Offset, Offset)>,
}

impl SessionFactory {
    /// Sets the registry that topics with schema validation consult. Only the first call counts.
    /// The broker owns `registry`, which therefore must not own a session.
    pub fn validate_schemas_with(&self, registry: Arc<dyn SchemaIds>) {
        let _ = self.broker.data_plane.schema_ids.set(registry);
    }

    /// Returns a signal that gets a permit after each change of the metadata, for as long as the
    /// broker runs.
    pub fn metadata_changes(&self) -> Arc<Notify> {
        let changes = Arc::new(Notify::new());
        let signal = Arc::clone(&changes);
        self.broker.metadata.subscribe(Box::new(move |_, _| signal.notify_one()));
        changes
    }
}

impl Session {
    /// Makes the brokers look their schema ids up again. Only the registry calls this.
    pub async fn forget_schema_ids(&self) {
        self.broker().data_plane.forget_schemas().await;
    }

    pub fn registry_settings(&self) -> RegistrySettings {
        let broker = self.broker();
        let configs = BrokerConfigs::at(&broker.settings, &broker.metadata.image());
        RegistrySettings::resolve(configs.layers())
    }

    /// Cheap enough for every request. `None` if the caller sees no such topic.
    pub fn log_end(&self, topic: &str) -> Option<LogEnd> {
        let topic_id = self.metadata().topic_for_describe(TopicRef::Name(topic))?.id;
        let offsets = match self.find(TopicRef::Id(topic_id), PartitionIndex::new(0)) {
            Lookup::Open(partition) => Some(partition.offsets()),
            Lookup::Closed(_) | Lookup::Unknown => None,
        };
        let offsets = offsets.map(|offsets| (offsets.last_stable_offset, offsets.view.log_end));
        Some(LogEnd { topic_id, offsets })
    }

    /// The effective `cleanup.policy`; `None` if the caller sees no such topic.
    pub fn cleanup_policy(&self, topic: &str) -> Option<CleanupPolicy> {
        let metadata = self.metadata();
        let topic =
            metadata.topic_for(Operation::DescribeConfigs, TopicRef::Name(topic)).ok()??;
        Some(self.broker().partitions.policy_of(&metadata.image, topic).settings.cleanup_policy)
    }
}
