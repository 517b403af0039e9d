//! Ends transactions, and reads their outcome from the coordinator.
//!
//! A transaction has the first epoch of a new transactional id, and ending it bumps the epoch once,
//! whoever does so. A Kafka producer that takes over the id bumps it again. So a commit at the
//! second epoch is the commit of this transaction, and at any later epoch its outcome is unknown.

use highwater_broker::DescribeProducersError;
use highwater_broker::session::{LeaderError, Session, TransactionRequestError};
use highwater_coordinator::transactions::{
    End, TransactionDescription, TransactionError, TransactionState,
};
use highwater_observe::{debug, info};
use highwater_types::{
    PartitionIndex, ProducerEpoch, ProducerIdAndEpoch, TransactionResult, TransactionVersion,
};

use super::journal;
use super::{Integrity, Locked, OUTCOME_UNKNOWN, State, Status, Transactions, not_found};
use crate::error::ApiError;

pub(super) const FIRST_EPOCH: ProducerEpoch = ProducerEpoch::new(0);

impl Transactions {
    /// Brings an entry up to date. Rolls the transaction back if it must not commit, and closes the
    /// entry if it has ended.
    pub(super) async fn settle(&self, locked: &mut Locked) -> Result<Status, ApiError> {
        let Some(described) = self.describe_open(locked).await? else {
            return self.close(locked).await;
        };
        let now = self.now().get();
        let open = locked.open();
        if open.integrity == Integrity::Unverified {
            let is_intact = self.holds_exactly(&open.stored, described).await?;
            open.integrity = if is_intact { Integrity::Intact } else { Integrity::Broken };
        }
        let cause = match open.integrity {
            Integrity::Intact if now < open.stored.deadline => return Ok(locked.open_status()),
            Integrity::Intact => "it timed out",
            Integrity::Unverified | Integrity::Broken => "a send did not complete",
        };
        info!(transactional_id = locked.entry.id, cause, "rolling back transaction");
        self.decide(&self.internal, locked, TransactionResult::Abort).await
    }

    /// Ends the transaction unless it has ended already, and returns its true state.
    pub(super) async fn end(
        &self,
        session: &Session,
        locked: &mut Locked,
        outcome: TransactionResult,
    ) -> Result<Status, ApiError> {
        match self.settle(locked).await? {
            Status { state: State::Open, .. } => self.decide(session, locked, outcome).await,
            ended => Ok(ended),
        }
    }

    /// The status of a transaction that has no entry.
    pub(super) async fn ended_status(&self, id: &str) -> Result<Status, ApiError> {
        let described = describe(&self.internal, id).await?.ok_or_else(|| not_found(id))?;
        match state_of(&described) {
            // It belongs to a Kafka producer.
            Some(State::Open) => Err(not_found(id)),
            Some(state) => Ok(Status { id: id.to_owned(), state, progress: None }),
            None => {
                let message =
                    format!("the outcome is unknown: a Kafka producer has used the id {id}");
                Err(ApiError::new(OUTCOME_UNKNOWN, message))
            }
        }
    }

    async fn decide(
        &self,
        session: &Session,
        locked: &mut Locked,
        outcome: TransactionResult,
    ) -> Result<Status, ApiError> {
        // The entry's task closes the entry if this future is dropped.
        locked.entry.changed.notify_one();
        let producer = locked.open().stored.producer();
        let ended = end_and_wait(session, &locked.entry.id, producer, outcome).await;
        match self.describe_open(locked).await? {
            Some(_) => Ok(ended.map(|_| locked.open_status())?),
            None => self.close(locked).await,
        }
    }

    /// Returns `None` if the transaction has ended.
    async fn describe_open(
        &self,
        locked: &mut Locked,
    ) -> Result<Option<TransactionDescription>, ApiError> {
        let producer = locked.open().stored.producer();
        let described = describe(&self.internal, &locked.entry.id).await?;
        Ok(described.filter(|transaction| {
            transaction.producer == producer && state_of(transaction) == Some(State::Open)
        }))
    }

    async fn close(&self, locked: &mut Locked) -> Result<Status, ApiError> {
        let id = &locked.entry.id;
        // A record that is left behind is deleted after the next start.
        if let Err(error) = journal::delete(&self.internal, id).await {
            debug!(transactional_id = id, %error, "failed to delete transaction state");
        }
        *locked.open = None;
        self.remove(&locked.entry);
        locked.entry.changed.notify_one();
        self.ended_status(id).await
    }

    /// Compares the stored sequence numbers with the producer state of the partitions. They differ
    /// if a crash interrupted a send, or if a backup caught the logs at different times.
    async fn holds_exactly(
        &self,
        stored: &journal::Stored,
        described: TransactionDescription,
    ) -> Result<bool, ApiError> {
        let mut expected = stored.next_sequences();
        for partition in described.partitions {
            expected.entry((partition.topic.to_string(), partition.partition)).or_insert(0);
        }
        for ((topic, partition), sequence) in expected {
            let found = next_sequence(&self.internal, &topic, partition, stored.producer()).await?;
            if found != sequence {
                return Ok(false);
            }
        }
        Ok(described.state == TransactionState::Ongoing)
    }
}

/// Returns `None` if the coordinator does not know `id`.
pub(super) async fn describe(
    session: &Session,
    id: &str,
) -> Result<Option<TransactionDescription>, ApiError> {
    use TransactionRequestError::{NotCoordinator, Rejected};
    match session.describe_transaction(id).await {
        Ok(described) => Ok(Some(described)),
        Err(NotCoordinator | Rejected(TransactionError::NotFound)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Ends a transaction, and waits for its markers. Returns the producer for the next one.
pub(crate) async fn end_and_wait(
    session: &Session,
    id: &str,
    producer: ProducerIdAndEpoch,
    outcome: TransactionResult,
) -> Result<ProducerIdAndEpoch, TransactionRequestError> {
    let end = End { id: id.into(), producer, outcome, version: TransactionVersion::V2 };
    let next = session.end_txn(end.clone()).await?;
    // The coordinator delays a retry until the transaction is complete. The outcome stands anyway.
    let _ = session.end_txn(end).await;
    Ok(next)
}

fn state_of(described: &TransactionDescription) -> Option<State> {
    use TransactionState::*;
    match (described.producer.epoch.get() - FIRST_EPOCH.get(), described.state) {
        (0, Empty | Ongoing) => Some(State::Open),
        (1, PrepareCommit | CompleteCommit) => Some(State::Committed),
        (1, PrepareAbort | CompleteAbort) => Some(State::RolledBack),
        _ => None,
    }
}

/// 0 if the producer has not written to the partition.
async fn next_sequence(
    session: &Session,
    topic: &str,
    partition: PartitionIndex,
    producer: ProducerIdAndEpoch,
) -> Result<i32, ApiError> {
    match session.last_sequence(topic, partition, producer).await {
        Ok(last) => Ok(last.map_or(0, |last| last.wrapping_add(1) & i32::MAX)),
        Err(LeaderError::Failed(DescribeProducersError::UnknownPartition)) => Ok(0),
        Err(_) => Err(ApiError::new(503, format!("partition {partition} of {topic} is offline"))),
    }
}
