//! What the gateway of a cluster needs to forward requests to the controller.

use bytes::Bytes;
use highwater_metadata::cluster_version::{self, HAND_OVER};
use highwater_types::BrokerId;

use crate::data::produce::CallRegistry;
use crate::peers::{PeerError, PeerStream};
use crate::session::SessionFactory;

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

    /// False while the controller may be of a release that expects all requests.
    pub fn has_gateway_on_every_broker(&self) -> bool {
        cluster_version::of(&self.broker.metadata.image()) >= HAND_OVER
    }

    /// Fails if the controller is this broker, or does not accept streams yet.
    pub async fn open_stream_to_controller(&self) -> Result<PeerStream, PeerError> {
        let controller = self.broker.metadata.image().controller().ok_or(PeerError::NotLive)?;
        self.broker.router.open_stream(controller).await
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
