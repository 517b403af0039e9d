//! Shows the records of a partition to a visitor, one fetch at a time and without copying them.

use std::slice;
use std::time::Duration;

use highwater_broker::session::Session;
use highwater_env::{Pool, Shutdown};
use highwater_log::Isolation;
use highwater_types::Offset;

use super::walk::{Visitor, Walked, readable_end, walk};
use super::{POOL_SHARE, Position, ReadOptions, await_quota, fetch};
use crate::error::ApiError;
use crate::{open_session, reserve};

/// Scans on behalf of one request.
pub(crate) struct Scanner {
    session: Session,
    isolation: Isolation,
    /// When waiting for the caller's quota ends, on the monotonic clock.
    deadline: Duration,
    stopping: Shutdown,
}

impl Scanner {
    pub(crate) fn new(
        session: &Session,
        isolation: Isolation,
        timeout: Duration,
        stopping: &Shutdown,
    ) -> Self {
        let session = open_session(session, session.caller().principal.clone());
        let deadline = session.clock().monotonic() + timeout;
        Self { session, isolation, deadline, stopping: stopping.clone() }
    }

    pub(crate) fn is_out_of_time(&self) -> bool {
        self.time_left().is_zero() || self.stopping.is_requested()
    }

    /// Visits the records from `at` up to `end` in about `bytes_max` of batches. If no readable
    /// record is left, the walk gets to `end`. Must be polled on the blocking pool.
    pub(crate) async fn scan<V: Visitor>(
        &self,
        at: Position,
        end: Offset,
        bytes_max: usize,
        mut visitor: V,
    ) -> Result<(V, Walked), ApiError> {
        let Self { session, isolation, stopping, .. } = self;
        let pool = session.memory_pool(Pool::DecodedRequests);
        let bytes_max = bytes_max.min(pool.limit_bytes() / POOL_SHARE);
        let options = ReadOptions::immediate(usize::MAX, bytes_max, *isolation);
        let fetched = loop {
            match fetch(session, slice::from_ref(&at), &options, Duration::ZERO).await? {
                Some(mut fetched) => break fetched.remove(0),
                None => await_quota(session, self.time_left(), stopping).await?,
            }
        };
        let fetched = match fetched {
            Ok(fetched) => fetched,
            Err(error) => return Ok((visitor, Walked::without_batches(at.offset, Some(error)))),
        };
        let bytes = fetched.records.len.min(pool.limit_bytes());
        if bytes == 0 {
            return Ok((visitor, Walked::without_batches(end, None)));
        }
        let _memory = reserve(session, Pool::DecodedRequests, bytes).await?;
        let end = end.min(readable_end(&fetched, *isolation));
        let walked = walk(&at, end, &fetched, &pool, &mut visitor);
        Ok((visitor, walked))
    }

    fn time_left(&self) -> Duration {
        self.deadline.saturating_sub(self.session.clock().monotonic())
    }
}
