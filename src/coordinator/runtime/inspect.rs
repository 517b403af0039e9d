//! Read-only access to the state of a shard, for listings and metrics.
//!
//! An inspection may walk millions of entries, so it runs on the blocking pool. The shard's
//! commands wait meanwhile; other shards and the async threads do not.

use highwater_types::PartitionIndex;
use tokio::sync::oneshot;

use super::{CallError, Coordinator, LogFuture, ShardLogError, Written, explain};
use crate::machine::{Machine, Now};

/// The state that an inspection can read.
pub struct ShardView<'a, M: Machine> {
    pub machine: &'a M,
    pub hard: &'a M::Hard,
    pub now: Now,
    pub(super) written: Option<Written>,
}

/// A queued inspection; it gets an error if the shard cannot be loaded.
pub(super) type Inspection<M> = Box<dyn FnOnce(Result<ShardView<'_, M>, CallError>) + Send>;

/// The result of an inspection, which may reflect records that are not yet synced.
pub struct Inspected<T> {
    value: T,
    durable: Option<LogFuture<Result<(), ShardLogError>>>,
}

impl<T> Inspected<T> {
    /// Returns the result once the records that it reflects are durable, as responses to clients
    /// require.
    pub async fn durable(self) -> Result<T, CallError> {
        if let Some(durable) = self.durable {
            durable.await.map_err(|_| CallError::NotAvailable)?;
        }
        Ok(self.value)
    }
}

impl<M: Machine> Coordinator<M> {
    /// Calls `read` with the state of a shard. It is queued before this returns, and skipped if the
    /// future has been dropped.
    pub fn inspect<T, F>(
        &self,
        shard: PartitionIndex,
        read: F,
    ) -> impl Future<Output = Result<Inspected<T>, CallError>> + Send + use<M, T, F>
    where
        T: Send + 'static,
        F: FnOnce(&ShardView<'_, M>) -> T + Send + 'static,
    {
        let shard = self.local_shard(shard);
        let (sender, receiver) = oneshot::channel();
        if let Some(shard) = &shard {
            shard.queue_inspection(Box::new(move |view| {
                if !sender.is_closed() {
                    drop(sender.send(view.map(|view| (read(&view), view.written))));
                }
            }));
        }
        async move {
            let shard = shard.ok_or(CallError::GivenUp)?;
            let (value, written) = match receiver.await.unwrap_or(Err(CallError::GivenUp)) {
                Ok(response) => response,
                Err(error) => return Err(explain(&**shard.log(), error).await),
            };
            let durable = written.and_then(|written| shard.log().durable(written));
            Ok(Inspected { value, durable })
        }
    }
}
