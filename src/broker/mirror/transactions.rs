//! The local transactions that write to topics which become read-only.

use std::collections::HashSet;
use std::sync::Arc;

use highwater_coordinator::TransactionalId;
use highwater_coordinator::forwarding::listings::{ListTransactions, ListedTransaction};
use highwater_coordinator::groups::MirrorCommand;
use highwater_coordinator::transactions::End;
use highwater_types::{
    ProducerId, TopicName, TopicPartition, TransactionResult, TransactionVersion,
};

use super::{Destination, DestinationError};
use crate::session::TransactionRequestError;
use crate::{CONSUMER_OFFSETS, CoordinatorError};

impl Destination {
    /// The undecided transactions with records or offsets in one of `topics`, ordered by id.
    pub async fn open_transactions(
        &self,
        topics: &[TopicName],
    ) -> Result<Vec<ListedTransaction>, DestinationError> {
        let topics = Arc::new(HashSet::from_iter(topics.iter().cloned()));
        let ongoing =
            ListTransactions { states: vec!["Ongoing".to_owned()], prefix: String::new() };
        let listed = self.session().fold_transactions(ongoing, Vec::new(), Vec::push).await;
        let mut open = Vec::new();
        for transaction in listed.map_err(CoordinatorError::from)? {
            let description = &transaction.description;
            let mut written = description.partitions.iter().map(|name| &name.topic);
            let has_offsets = written.clone().any(|topic| topic.as_str() == CONSUMER_OFFSETS);
            let producer = description.producer.id;
            let check = MirrorCommand::CheckPending { producer, topics: Arc::clone(&topics) };
            if written.any(|topic| topics.contains(topic))
                || (has_offsets && !self.0.coordinators.mirror_call_each(check).await?)
            {
                open.push(transaction);
            }
        }
        open.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        Ok(open)
    }

    /// The markers that the local coordinator has yet to write in `topics`.
    pub async fn pending_markers(
        &self,
        topics: HashSet<TopicName>,
    ) -> Result<HashSet<(TopicPartition, ProducerId)>, DestinationError> {
        if topics.is_empty() {
            return Ok(HashSet::new());
        }
        let states = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(str::to_owned).to_vec();
        let unfinished = ListTransactions { states, prefix: String::new() };
        let add = move |markers: &mut HashSet<_>, ListedTransaction { description, .. }| {
            let partitions =
                description.partitions.iter().filter(|name| topics.contains(&name.topic));
            markers.extend(partitions.map(|name| (name.clone(), description.producer.id)));
        };
        let listed = self.session().fold_transactions(unfinished, HashSet::new(), add).await;
        Ok(listed.map_err(CoordinatorError::from)?)
    }

    /// Also raises the producer's epoch, so that it cannot add to the transaction or commit it.
    pub async fn abort_transaction(
        &self,
        ListedTransaction { id, description }: &ListedTransaction,
    ) -> Result<(), DestinationError> {
        let end = End {
            id: TransactionalId::new(id),
            producer: description.producer,
            outcome: TransactionResult::Abort,
            version: TransactionVersion::V2,
        };
        match self.session().end_txn(end).await {
            Ok(_) => Ok(()),
            Err(TransactionRequestError::Unavailable(error)) => Err(error.into()),
            Err(_) => Err(DestinationError::Transaction(id.clone())),
        }
    }
}
