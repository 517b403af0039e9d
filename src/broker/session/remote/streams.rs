//! What the gateway of a cluster needs to forward requests to the controller or to a coordinator.

use bytes::Bytes;
use highwater_broker_operations::data::produce::CallRegistry;
use highwater_broker_peers::{PeerError, PeerStream};
use highwater_coordinator::groups::GroupShard;
use highwater_types::{BrokerId, LeaderEpoch};
use tokio::sync::watch;

use crate::session::{Session, SessionFactory};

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

    /// Sends a request to the controller's [`SchemaIds::serve`](crate::session::SchemaIds::serve).
    /// Returns `None` if there is no response, although it may have taken effect.
    pub async fn call_registry(&self, body: Bytes) -> Option<Bytes> {
        self.broker.router.call_controller(CallRegistry { body }).await.ok()?
    }

    /// The broker owns `acceptor`, which therefore must not own a session. It must not block.
    pub fn accept_streams(&self, acceptor: impl Fn(BrokerId, PeerStream) + Send + Sync + 'static) {
        self.broker.router.accept_streams(acceptor);
    }
}

impl Session {
    /// Returns `None` until `__consumer_offsets` exists, and while no broker is live.
    pub fn coordinator_of_group(&self, group: &str) -> Option<BrokerId> {
        self.group_coordinator(group)
    }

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
}
