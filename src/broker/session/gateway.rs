//! What only the gateway needs. In a cluster, it forwards requests to the controller or to a
//! coordinator. Its schema registry follows the state of a topic, and has a place in the produce
//! path.

use std::sync::Arc;

use bytes::Bytes;
use highwater_broker_operations::admin::configs::BrokerConfigs;
use highwater_broker_operations::data::produce::{CallRegistry, SchemaIds};
use highwater_broker_peers::{PeerError, PeerStream};
use highwater_config::CleanupPolicy;
use highwater_config::schema_registry::RegistrySettings;
use highwater_coordinator::groups::GroupShard;
use highwater_security::acl::Operation;
use highwater_types::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use tokio::sync::{Notify, watch};

use crate::session::{Session, SessionFactory, TopicRef};

/// How far the first partition of a topic has been written.
#[derive(Clone, Copy, Debug)]
pub struct LogEnd {
    pub topic_id: TopicId,
    /// The last stable offset and the log end offset; `None` if the log is not open.
    pub offsets: Option<(Offset, Offset)>,
}

impl SessionFactory {
    /// True if this broker is the controller and serves its topics, which then never changes.
    /// Always true on a single node.
    pub fn is_controller(&self) -> bool {
        self.broker.partitions.is_controller()
    }

    /// Completes once [`Self::is_controller`] holds. Cancel safe.
    pub async fn until_controller(&self) {
        self.broker.partitions.until_controller().await;
    }

    /// The controller according to the metadata. It may not serve its topics yet.
    pub fn controller(&self) -> Option<BrokerId> {
        self.broker.metadata.image().controller()
    }

    /// Fails if `broker` is this one, or does not accept streams.
    pub async fn open_stream(&self, broker: BrokerId) -> Result<PeerStream, PeerError> {
        self.broker.router.open_stream(broker).await
    }

    /// Sends a request to the controller's [`SchemaIds::serve`].
    /// Returns `None` if there is no response, although it may have taken effect.
    pub async fn call_registry(&self, body: Bytes) -> Option<Bytes> {
        self.broker.router.call_controller(CallRegistry { body }).await.ok()?
    }

    /// The broker owns `acceptor`, which therefore must not own a session. It must not block.
    pub fn accept_streams(&self, acceptor: impl Fn(BrokerId, PeerStream) + Send + Sync + 'static) {
        self.broker.router.accept_streams(acceptor);
    }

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
    /// The leader epoch in which this broker coordinates `group`, if it does. On a single node it
    /// never changes.
    pub fn coordinator_epoch(&self, group: &str) -> Option<LeaderEpoch> {
        if !self.leaders_can_move() {
            return Some(LeaderEpoch::NONE);
        }
        let (broker, shard) = self.broker().coordinators.locate::<GroupShard>(group)?;
        (broker == self.node_id()).then_some(shard.epoch)
    }

    pub fn coordinates(&self, group: &str) -> bool {
        self.coordinator_epoch(group).is_some()
    }

    /// Is notified whenever a group may have moved to another broker.
    pub fn coordinator_changes(&self) -> watch::Receiver<()> {
        self.broker().router.metadata_changes()
    }

    /// Completes once this broker does not coordinate `group`. Cancel safe.
    pub async fn until_group_has_left(&self, group: &str) {
        if !self.leaders_can_move() {
            return std::future::pending().await;
        }
        let mut changes = self.coordinator_changes();
        while self.coordinates(group) && changes.changed().await.is_ok() {}
    }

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
        let lookup = self.find(TopicRef::Id(topic_id), PartitionIndex::new(0));
        let offsets = lookup.as_open().map(|partition| partition.offsets());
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
