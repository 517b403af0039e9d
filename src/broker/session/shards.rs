//! Listing the contents of all shards of a coordinator: every group, or every transaction.

use highwater_coordinator::runtime::{CallError, Inspected, ShardView};

use super::Session;
use crate::Coordinated;

impl Session {
    /// Folds `visit` over this broker's shards of the coordinator `M`, on the blocking pool. Also
    /// returns one result per shard, through which the caller can wait until the visited state is
    /// durable.
    pub async fn fold_shards<M: Coordinated, A: Default + Send + 'static>(
        &self,
        initial: A,
        visit: impl Fn(&mut A, &ShardView<'_, M>) + Send + Sync + 'static,
    ) -> (A, Vec<Result<Inspected<()>, CallError>>) {
        let coordinators = &self.broker().coordinators;
        let shards = coordinators.own_shards::<M>();
        let (folded, visited) = coordinators.fold_each_of(&shards, initial, visit).await;
        // Its next coordinator may have been asked before it had the shard.
        let visited = visited.into_iter().map(|shard| match shard {
            Err(CallError::GivenUp) if self.leaders_can_move() => Err(CallError::NotAvailable),
            shard => shard,
        });
        (folded, visited.collect())
    }
}
