//! Reads the stored batches of a partition, for a caller that also needs its control batches.

use std::slice;
use std::time::Duration;

use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_env::{BytePermit, Pool, Shutdown};
use highwater_log::Isolation;

use super::{POOL_SHARE, Position, ReadOptions, await_quota, fetch};
use crate::error::ApiError;
use crate::{open_session, reserve};

/// The size of one read, unless its first batch is larger.
const READ_BYTES: usize = 1 << 20;

/// Returns the batches at `position` with their memory; the last may be partial. It waits for the
/// caller's quota for up to `wait`, but not for records.
pub(crate) async fn read_batches(
    session: &Session,
    position: &Position,
    wait: Duration,
    stopping: &Shutdown,
) -> Result<(Vec<u8>, BytePermit), ApiError> {
    let pool_bytes = session.memory_pool(Pool::DecodedRequests).limit_bytes();
    let bytes_max = READ_BYTES.min(pool_bytes / POOL_SHARE);
    let options = ReadOptions::immediate(usize::MAX, bytes_max, Isolation::ReadUncommitted);
    let session = &open_session(session, session.caller().principal.clone());
    let fetched = loop {
        match fetch(session, slice::from_ref(position), &options, Duration::ZERO).await? {
            Some(mut fetched) => break fetched.remove(0)?,
            None => await_quota(session, wait, stopping).await?,
        }
    };
    let memory = reserve(session, Pool::DecodedRequests, fetched.records.len).await?;
    let batches = off_thread(move || fetched.records.load()).await;
    let failure = |error| ApiError::new(503, format!("cannot read {}: {error}", position.topic));
    Ok((batches.map_err(failure)?, memory))
}
