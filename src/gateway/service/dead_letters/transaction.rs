//! The transactions of a redrive. They have version 2 (KIP-890), so each has an epoch of its own.

use std::collections::HashMap;

use highwater_broker::Acks;
use highwater_broker::redrive::{Chunk, Position, Refusal, TRANSACTION_TIMEOUT_MS};
use highwater_broker::session::{Session, TransactionRequestError};
use highwater_coordinator::groups::admin_requests;
use highwater_coordinator::transactions::TransactionError;
use highwater_env as env;
use highwater_env::Pool;
use highwater_log::OwnedRecord;
use highwater_types::TransactionResult;

use crate::admin::groups;
use crate::error::ApiError;
use crate::produce::{NewRecord, TransactionalProducer, produce};
use crate::transactions::{end_and_wait, init_request};
use crate::{group_client, reserve};

/// Each further attempt takes another open transaction of the id, which the previous one aborts.
const INIT_ATTEMPTS_MAX: usize = 5;

pub(super) async fn init(session: &Session, id: &str) -> Result<TransactionalProducer, ApiError> {
    let found = session.find_transaction_coordinator().finish().await;
    found.map_err(|error| ApiError::new(503, error))?;
    for _ in 0..INIT_ATTEMPTS_MAX {
        let producer = match session
            .init_transactional_producer(init_request(id, TRANSACTION_TIMEOUT_MS))
            .finish()
            .await
        {
            Err(TransactionRequestError::Rejected(TransactionError::ConcurrentTransactions)) => {
                continue;
            }
            result => result?,
        };
        return Ok(TransactionalProducer { id: id.into(), producer, sequences: HashMap::new() });
    }
    Err(TransactionError::ConcurrentTransactions.into())
}

/// Returns the producer for the next transaction.
pub(super) async fn commit(
    session: &Session,
    producer: TransactionalProducer,
    position: Position,
    chunk: Chunk,
) -> Result<TransactionalProducer, ApiError> {
    // A task, because a transaction that a cancelled request left open would hold back consumers.
    let task = env::spawn(run(session.clone(), producer, position, chunk));
    task.await.map_err(|error| ApiError::new(503, error))?
}

async fn run(
    session: Session,
    mut producer: TransactionalProducer,
    position: Position,
    chunk: Chunk,
) -> Result<TransactionalProducer, ApiError> {
    let written = write(&session, &mut producer, position, chunk).await;
    let outcome =
        if written.is_ok() { TransactionResult::Commit } else { TransactionResult::Abort };
    let ended = end_and_wait(&session, producer.id.as_str(), producer.producer, outcome).await;
    if matches!(ended, Err(TransactionRequestError::Rejected(TransactionError::ProducerFenced))) {
        return Err(Refusal::Fenced.into());
    }
    written?;
    Ok(TransactionalProducer { id: producer.id, producer: ended?, sequences: HashMap::new() })
}

async fn write(
    session: &Session,
    producer: &mut TransactionalProducer,
    Position { group_id, at }: Position,
    mut chunk: Chunk,
) -> Result<(), ApiError> {
    let client = group_client(session);
    let request = admin_requests::commit_in_transaction(
        &group_id,
        client,
        (producer.id.as_str(), producer.producer),
        (&at.topic, at.partition, at.offset),
    );
    groups::send(session, &group_id, request).await.map_err(|error| {
        ApiError::new(error.error_code, format!("cannot save the position in {group_id}: {error}"))
    })?;
    if chunk.letters.is_empty() {
        return Ok(());
    }
    let _memory = reserve(session, Pool::DecodedRequests, 2 * chunk.bytes).await?;
    let mut sources = Vec::new();
    let mut records = Vec::new();
    for letter in std::mem::take(&mut chunk.letters) {
        let partition = chunk.partition_for(&letter);
        let OwnedRecord { key, value, headers, .. } = letter.record;
        records.push(NewRecord { partition, timestamp: None, key, value, headers });
        sources.push(letter.source);
    }
    let results = produce(session, &chunk.topic, records, Acks::All, Some(producer)).await?;
    for (source, result) in sources.into_iter().zip(results) {
        result.map_err(|error| {
            ApiError::new(error.error_code, format_args!("cannot redrive {source}: {error}"))
        })?;
    }
    Ok(())
}
