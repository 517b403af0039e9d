//! Finds the way past a batch whose header is corrupt.
//!
//! The log cannot tell where such a batch ends. It finds a later batch only through an index entry,
//! and that names the batch's last offset, so fetches also fail at the other offsets of an intact
//! batch. This probes for the first offset that can be fetched, and looks where its batch starts.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::Session;
use highwater_broker::{FetchError, Fetched, off_thread};
use highwater_env::Pool;
use highwater_log::{Isolation, StoredBatch};
use highwater_types::Offset;

use super::{Position, ReadOptions, fetch_failure, fetch_stored};
use crate::error::ApiError;
use crate::{open_unmetered_session, reserve};

/// Returns the batch at `at` if it is intact after all, or else an error with a `next_offset`.
pub(super) async fn fetch_past(
    session: &Session,
    at: &Position,
    isolation: Isolation,
) -> Result<Fetched, ApiError> {
    // A quota could refuse one of the probes each time.
    let session = &open_unmetered_session(session, session.caller().principal.clone());
    let (readable, fetched) = first_readable(session, at, isolation).await?;
    let next_offset = base_offset(session, &fetched).await?.unwrap_or(readable);
    if next_offset <= at.offset {
        return Ok(fetched);
    }
    let Position { topic, partition, offset, .. } = at;
    let message = format!("partition {partition} of {topic} is corrupt at offset {offset}");
    Err(ApiError::new(422, message).continuing_at(next_offset))
}

/// Doubles the distance from `at` until a fetch succeeds, and then bisects.
async fn first_readable(
    session: &Session,
    at: &Position,
    isolation: Isolation,
) -> Result<(Offset, Fetched), ApiError> {
    let position = |offset: Offset| Position::new(Arc::clone(&at.topic), at.partition, offset);
    let probe = |offset| probe(session, position(offset), isolation);
    let mut corrupt = at.offset;
    let mut distance = 1_i64;
    let (mut passed, mut result) = loop {
        let offset = at.offset.plus(distance);
        match probe(offset).await? {
            Some(result) => break (offset, result),
            None => {
                corrupt = offset;
                distance = distance.saturating_mul(2);
            }
        }
    };
    while corrupt.plus(1) < passed {
        let offset = corrupt.plus((passed.get() - corrupt.get()) / 2);
        match probe(offset).await? {
            Some(nearer) => {
                passed = offset;
                result = nearer;
            }
            None => corrupt = offset,
        }
    }
    Ok((passed, result.map_err(|error| fetch_failure(session, at, error))?))
}

/// Fetches one batch. Returns `None` if that fails because of corruption.
pub(super) async fn probe(
    session: &Session,
    at: Position,
    isolation: Isolation,
) -> Result<Option<Result<Fetched, FetchError>>, ApiError> {
    let options = ReadOptions::immediate(1, 1, isolation);
    let mut fetched = fetch_stored(session, slice::from_ref(&at), &options, Duration::ZERO).await?;
    let result = fetched.pop().unwrap_or(Err(FetchError::UnknownPartition));
    Ok(Some(result).filter(|result| !matches!(result, Err(FetchError::Corrupt))))
}

/// Returns `None` if there is no batch, or if it is older than magic 2.
pub(super) async fn base_offset(
    session: &Session,
    fetched: &Fetched,
) -> Result<Option<Offset>, ApiError> {
    let batch = fetched.records.clone();
    let pool = Pool::DecodedRequests;
    let bytes = batch.len.min(session.memory_pool(pool).limit_bytes());
    let _memory = reserve(session, pool, bytes).await?;
    let work = move || Some(StoredBatch::first(&batch.load().ok()?)?.header()?.base_offset);
    Ok(off_thread(work).await)
}
