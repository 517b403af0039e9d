//! Fences the producers of transactions that the coordinator has forgotten. Such a producer could
//! otherwise continue its transaction in other partitions, and commit only that part.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use highwater_coordinator::TransactionalId;
use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::transactions::{
    InitProducer, Transaction, TransactionCommand, TransactionError, TransactionReply,
    TransactionShard,
};
use highwater_types::{ProducerId, ProducerIdAndEpoch};

use crate::coordinators::Coordinators;

/// The first version of InitProducerId that knows PRODUCER_FENCED.
const INIT_PRODUCER_VERSION: i16 = 4;

/// The transactional id of each producer, with its current state.
type Holders = HashMap<ProducerId, (TransactionalId, Transaction)>;

impl Coordinators {
    /// Bumps the epoch of each producer that still has it, which aborts its ongoing transaction.
    /// Returns the producers that can write no more.
    pub(super) async fn fence_producers(
        self: &Arc<Self>,
        producers: Vec<ProducerIdAndEpoch>,
    ) -> HashSet<ProducerId> {
        let mut fenced = HashSet::new();
        if producers.is_empty() {
            return fenced;
        }
        let wanted: HashSet<_> = producers.iter().map(|producer| producer.id).collect();
        let visit = move |holders: &mut Holders, shard: &ShardView<'_, TransactionShard>| {
            let active = shard.hard.active().map(|(id, state)| (id.as_str(), state.clone()));
            for (id, state) in active.chain(shard.hard.idle()) {
                if wanted.contains(&state.producer.id) {
                    holders.insert(state.producer.id, (TransactionalId::new(id), state));
                }
            }
        };
        let (holders, visited) = self.fold_shards(Holders::new(), visit).await;
        for producer in producers {
            let is_fenced = match holders.get(&producer.id) {
                Some((id, state)) if state.producer == producer => self.bump_epoch(id, state).await,
                Some(_) => true,
                None => visited.iter().all(Result::is_ok),
            };
            fenced.extend(is_fenced.then_some(producer.id));
        }
        fenced
    }

    async fn bump_epoch(self: &Arc<Self>, id: &TransactionalId, state: &Transaction) -> bool {
        let timeout_max_ms = self.transaction_settings.transaction_max_timeout_ms;
        let request = TransactionCommand::InitProducer(InitProducer {
            id: id.clone(),
            timeout_ms: state.timeout_ms.min(timeout_max_ms),
            current: Some(state.producer),
            version: INIT_PRODUCER_VERSION,
            two_phase: Default::default(),
        });
        matches!(
            self.transaction_call(id.as_str(), request).await,
            Ok(TransactionReply::InitProducer(Ok(_) | Err(TransactionError::ProducerFenced)))
        )
    }
}
