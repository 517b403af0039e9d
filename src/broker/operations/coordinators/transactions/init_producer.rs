//! Sends InitProducerId to its shard, and again if the shard had no producer id for it.
//!
//! A request is not sent again once a later one for the same transactional id has arrived. Its
//! client may have timed out and sent that one, whose producer the old request would fence.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_coordinator::TransactionalId;
use highwater_coordinator::transactions::{
    TransactionCommand, TransactionError, TransactionReply, TransactionShard,
};
use highwater_env::BoxFuture;
use parking_lot::Mutex;

use crate::coordinators::Coordinators;
use crate::coordinators::shards::CoordinatorError;

/// How often a request waits for a new block of producer ids before the client must retry.
const RETRIES_MAX: usize = 8;

/// The latest request of each transactional id, until it is answered or dropped.
#[derive(Debug, Default)]
pub(crate) struct LatestInits(Mutex<HashMap<TransactionalId, Arc<TransactionCommand>>>);

struct PendingInit {
    coordinators: Arc<Coordinators>,
    id: TransactionalId,
    /// Its address tells this request from an equal one.
    request: Arc<TransactionCommand>,
}

type Response = BoxFuture<Result<TransactionReply, CoordinatorError>>;

impl Coordinators {
    pub(super) fn init_producer(
        self: &Arc<Self>,
        id: &str,
        request: TransactionCommand,
    ) -> Response {
        let pending = PendingInit {
            coordinators: Arc::clone(self),
            id: TransactionalId::new(id),
            request: Arc::new(request),
        };
        let first = pending.send_first();
        Box::pin(async move {
            let mut reply = first.await?;
            for _ in 0..RETRIES_MAX {
                let lacked_id = matches!(
                    reply,
                    TransactionReply::InitProducer(Err(TransactionError::NotAvailable))
                );
                if !lacked_id || pending.coordinators.ensure_producer_ids().finish().await.is_err()
                {
                    break;
                }
                let Some(next) = pending.send_if_latest() else { break };
                reply = next.await?;
            }
            Ok(reply)
        })
    }
}

impl PendingInit {
    fn send_first(&self) -> Response {
        let mut latest = self.coordinators.latest_inits.0.lock();
        latest.insert(self.id.clone(), Arc::clone(&self.request));
        self.send()
    }

    fn send_if_latest(&self) -> Option<Response> {
        let latest = self.coordinators.latest_inits.0.lock();
        self.is(latest.get(&self.id)).then(|| self.send())
    }

    /// The caller holds the lock, so that a later request is queued later.
    fn send(&self) -> Response {
        let request = TransactionCommand::clone(&self.request);
        self.coordinators.call_shard_of::<TransactionShard>(self.id.as_str(), request)
    }

    fn is(&self, request: Option<&Arc<TransactionCommand>>) -> bool {
        request.is_some_and(|request| Arc::ptr_eq(request, &self.request))
    }
}

impl Drop for PendingInit {
    fn drop(&mut self) {
        let mut latest = self.coordinators.latest_inits.0.lock();
        if self.is(latest.get(&self.id)) {
            latest.remove(&self.id);
        }
    }
}
