//! Lets a request wait for blocks of remote segments without holding a thread.

use tokio::sync::watch;

use super::PartitionRegistry;

/// Reports the end of any download that comes after its creation or its last use.
#[derive(Debug)]
pub struct Downloads(Option<watch::Receiver<()>>);

impl PartitionRegistry {
    /// Call it before the read whose cache miss is to be waited for.
    pub fn watch_downloads(&self) -> Downloads {
        Downloads(self.remote_storage().map(|storage| storage.cache.watch_downloads()))
    }
}

impl Downloads {
    /// Cancel safe.
    pub async fn ended(&mut self) {
        let Some(receiver) = &mut self.0 else { return std::future::pending().await };
        if receiver.changed().await.is_err() {
            std::future::pending().await
        }
    }
}
