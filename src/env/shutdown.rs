//! The broker's shutdown signal.

use std::sync::Arc;

use tokio::sync::watch;

/// Notifies tasks of a shutdown. Cheap to clone; every clone can request and observe it.
#[derive(Clone, Debug)]
pub struct Shutdown(Arc<watch::Sender<bool>>);

impl Default for Shutdown {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(false)))
    }
}

impl Shutdown {
    /// Requests the shutdown. Idempotent.
    pub fn request(&self) {
        self.0.send_replace(true);
    }

    pub fn is_requested(&self) -> bool {
        *self.0.borrow()
    }

    /// Completes once shutdown has been requested. Cancel safe.
    pub async fn requested(&self) {
        let mut receiver = self.0.subscribe();
        // `self` keeps the sender alive, so this cannot fail.
        let _ = receiver.wait_for(|&requested| requested).await;
    }
}
