//! The local transactions that write to topics which become read-only.

use std::collections::HashSet;
use std::sync::Arc;

use highwater_coordinator::TransactionalId;
use highwater_coordinator::forwarding::listings::{ListTransactions, ListedTransaction};
use highwater_coordinator::group_shard::MirrorCommand;
use highwater_coordinator::transactions::{InitProducer, TransactionError};
use highwater_types::TopicName;

use super::{Destination, DestinationError};
use crate::session::TransactionRequestError;
use crate::{CONSUMER_OFFSETS, CoordinatorError};

impl Destination {
    /// The sorted ids of the undecided transactions with records or offsets in one of `topics`.
    pub async fn open_transactions(
        &self,
        topics: &[TopicName],
    ) -> Result<Vec<String>, DestinationError> {
        let topics = Arc::new(HashSet::from_iter(topics.iter().cloned()));
        let ongoing =
            ListTransactions { states: vec!["Ongoing".to_owned()], prefix: String::new() };
        let listed = self.session().fold_transactions(ongoing, Vec::new(), Vec::push).await;
        let mut ids = Vec::new();
        for ListedTransaction { id, description } in listed.map_err(CoordinatorError::from)? {
            let mut written = description.partitions.iter().map(|name| &name.topic);
            let has_offsets = written.clone().any(|topic| topic.as_str() == CONSUMER_OFFSETS);
            let producer = description.producer.id;
            let check = MirrorCommand::CheckPending { producer, topics: Arc::clone(&topics) };
            if written.any(|topic| topics.contains(topic))
                || (has_offsets && !self.0.coordinators.mirror_call_each(check).await?)
            {
                ids.push(id);
            }
        }
        ids.sort_unstable();
        Ok(ids)
    }

    /// Aborts the transaction of `id`, as a new instance of its producer would.
    pub async fn fence_producer(&self, id: &str) -> Result<(), DestinationError> {
        let init =
            InitProducer { id: TransactionalId::new(id), timeout_ms: 1, current: None, version: 0 };
        match self.session().init_transactional_producer(init).finish().await {
            // The abort is decided, and its markers are being written.
            Ok(_)
            | Err(TransactionRequestError::Rejected(TransactionError::ConcurrentTransactions)) => {
                Ok(())
            }
            Err(TransactionRequestError::Unavailable(error)) => Err(error.into()),
            Err(_) => Err(DestinationError::Transaction(id.to_owned())),
        }
    }
}
