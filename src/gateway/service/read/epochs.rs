//! The leader epochs by which a reader finds out that the log has been truncated (KIP-320).

use std::time::Duration;

use highwater_broker::session::Session;
use highwater_broker::{Fetched, OffsetQuery};
use highwater_log::{Isolation, LeaderEpochs};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex};

use super::{OFFSET_OUT_OF_RANGE, Position, ReadOptions, fetch_stored, find_offset};
use crate::error::ApiError;
use crate::open_unmetered_session;

/// Where a reader continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NextOffset {
    pub offset: Offset,
    /// The leader epoch of the record before `offset`, if it is known.
    pub epoch: LeaderEpoch,
}

impl NextOffset {
    pub(crate) fn within(epochs: Option<&LeaderEpochs>, offset: Offset) -> Self {
        Self { offset, epoch: epochs.map_or(LeaderEpoch::NONE, |epochs| epochs.before(offset)) }
    }
}

impl From<Offset> for NextOffset {
    fn from(offset: Offset) -> Self {
        Self { offset, epoch: LeaderEpoch::NONE }
    }
}

/// Gives epochs to the positions that have none, unless they cannot be read. The positions must be
/// in distinct partitions.
pub(crate) async fn add_epochs(session: &Session, positions: &mut [Position]) {
    let session = &open_unmetered_session(session, session.caller().principal.clone());
    let wait = Duration::ZERO;
    let isolation = Isolation::ReadUncommitted;
    let options = ReadOptions { records_max: 1, bytes_max: 1, wait, isolation, filter: None };
    let fetched = fetch_stored(session, positions, &options, wait).await.unwrap_or_default();
    for (position, fetched) in positions.iter_mut().zip(fetched) {
        if let Ok(Fetched { epochs: Some(epochs), .. }) = fetched
            && position.epoch == LeaderEpoch::NONE
        {
            position.epoch = epochs.before(position.offset);
        }
    }
}

/// Returns `next`, or the lower offset at which the log has been truncated since.
pub(crate) async fn check_epoch(
    session: &Session,
    topic: &str,
    partition: PartitionIndex,
    next: NextOffset,
) -> NextOffset {
    if next.epoch == LeaderEpoch::NONE {
        return next;
    }
    let query = OffsetQuery::EndOfEpoch(next.epoch);
    match find_offset(session, topic, partition, query, Isolation::ReadUncommitted).await {
        Ok(end) if end < next.offset => end.into(),
        _ => next,
    }
}

/// Handles the positions that the log reaches, but whose epoch it lacks. One at the start of the
/// log or at the point of divergence is valid, and gets the epoch that the log has there. Any other
/// follows a record that this log never had. Returns true if the fetch must be repeated.
pub(super) fn resolve_missing_epochs(
    positions: &mut [Position],
    fetched: &mut [Result<Fetched, ApiError>],
) -> bool {
    let mut has_changed = false;
    for (position, result) in positions.iter_mut().zip(fetched) {
        let Ok(Fetched { diverging: Some(common), log_start, .. }) = *result else { continue };
        if position.offset > common.end {
            continue;
        }
        if position.offset == common.end || position.offset == log_start {
            position.epoch = common.epoch;
            has_changed = true;
        } else {
            *result = Err(of_another_copy(position.partition));
        }
    }
    has_changed
}

pub(crate) fn of_another_copy(partition: PartitionIndex) -> ApiError {
    let message = format!(
        "the position follows a record that only another copy of partition {partition} has"
    );
    ApiError::new(OFFSET_OUT_OF_RANGE, message)
}
