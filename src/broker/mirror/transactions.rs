//! The local transactions that write to topics which become read-only.

use std::collections::HashSet;

use highwater_coordinator::TransactionalId;
use highwater_coordinator::forwarding::listings::{ListTransactions, ListedTransaction};
use highwater_coordinator::transactions::{InitProducer, TransactionError};
use highwater_types::TopicName;

use super::{Destination, DestinationError};
use crate::CoordinatorError;
use crate::session::TransactionRequestError;

impl Destination {
    /// The sorted ids of the undecided transactions that include one of `topics`.
    pub async fn open_transactions(
        &self,
        topics: &[TopicName],
    ) -> Result<Vec<String>, DestinationError> {
        let topics: HashSet<_> = topics.iter().cloned().collect();
        let add = move |ids: &mut Vec<_>, listed: ListedTransaction| {
            if listed.description.partitions.iter().any(|name| topics.contains(&name.topic)) {
                ids.push(listed.id);
            }
        };
        let ongoing =
            ListTransactions { states: vec!["Ongoing".to_owned()], prefix: String::new() };
        let listed = self.session().fold_transactions(ongoing, Vec::new(), add).await;
        let mut ids = listed.map_err(CoordinatorError::from)?;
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
