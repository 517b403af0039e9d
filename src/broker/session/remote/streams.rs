//! The byte streams on which the other brokers forward gateway connections to the controller.

use highwater_types::BrokerId;

use crate::peers::{PeerError, PeerStream};
use crate::session::SessionFactory;

impl SessionFactory {
    /// True if the coordinators run on this broker, which then never changes. Always true on a
    /// single node.
    pub fn is_coordinator(&self) -> bool {
        self.broker.partitions.is_coordinator()
    }

    /// Completes once [`Self::is_coordinator`] holds. Cancel safe.
    pub async fn until_coordinator(&self) {
        self.broker.partitions.until_coordinator().await;
    }

    /// Fails if the controller is this broker, or does not accept streams yet.
    pub async fn open_stream_to_controller(&self) -> Result<PeerStream, PeerError> {
        let controller = self.broker.metadata.image().controller().ok_or(PeerError::NotLive)?;
        self.broker.router.open_stream(controller).await
    }

    /// The broker owns `acceptor`, which therefore must not own a session. It must not block.
    pub fn accept_streams(&self, acceptor: impl Fn(BrokerId, PeerStream) + Send + Sync + 'static) {
        self.broker.router.accept_streams(acceptor);
    }
}
