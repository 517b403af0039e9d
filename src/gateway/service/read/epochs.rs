//! The leader epochs by which a reader finds out that the log has been truncated (KIP-320).

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::Session;
use highwater_broker::{EpochEnd, FetchError, Fetched, OffsetQuery};
use highwater_log::{Isolation, LeaderEpochs};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex};

use super::corruption::{base_offset, probe};
use super::{OFFSET_OUT_OF_RANGE, Position, ReadOptions, fetch_stored};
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
    let options = ReadOptions::immediate(1, 1, Isolation::ReadUncommitted);
    let fetched =
        fetch_stored(session, positions, &options, Duration::ZERO).await.unwrap_or_default();
    for (position, fetched) in positions.iter_mut().zip(fetched) {
        if let Ok(Fetched { epochs: Some(epochs), .. }) = fetched
            && position.epoch == LeaderEpoch::NONE
        {
            position.epoch = epochs.before(position.offset);
        }
    }
}

/// Returns the position, or the lower offset at which the log has been truncated since.
pub(crate) async fn check_epoch(session: &Session, at: &Position) -> NextOffset {
    if at.epoch == LeaderEpoch::NONE {
        return at.next();
    }
    match end_of_epoch(session, at).await {
        Ok(common) if common.end < at.offset => common.end.into(),
        _ => at.next(),
    }
}

/// Checks an epoch that the fetch has not: in a cluster, none reaches the partition's leader.
pub(super) async fn check_unverified(
    session: &Session,
    at: &Position,
    result: Result<Fetched, FetchError>,
) -> Result<Fetched, FetchError> {
    let is_unverified = matches!(
        result,
        Ok(Fetched { epochs: None, diverging: None, .. }) | Err(FetchError::OutOfRange)
    );
    if at.epoch == LeaderEpoch::NONE || !is_unverified {
        return result;
    }
    match end_of_epoch(session, at).await? {
        common if common.end < at.offset => {
            Ok(Fetched { diverging: Some(common), ..result.unwrap_or_default() })
        }
        common if common.epoch < at.epoch => Ok(Fetched { diverging: Some(common), ..result? }),
        _ => result,
    }
}

async fn end_of_epoch(session: &Session, at: &Position) -> Result<EpochEnd, FetchError> {
    let topic = session.topic_for_offsets(&at.topic).map_err(|_| FetchError::UnknownPartition)?;
    let query = OffsetQuery::EndOfEpoch(at.epoch);
    let lookups = vec![topic.offset_lookup(at.partition, LeaderEpoch::NONE, query)];
    let listed =
        session.list_offsets(lookups, Isolation::ReadUncommitted).finish().await.remove(0)?;
    let common = EpochEnd { epoch: listed.leader_epoch, end: listed.offset };
    (common.end != Offset::NONE).then_some(common).ok_or(FetchError::OutOfRange)
}

/// Handles the positions that the log reaches, but whose epoch it lacks. One that follows a batch
/// of another epoch is from another copy of the partition. Any other gets the epoch that the log
/// has there, since compaction can remove a whole epoch. Returns true if it needs a new fetch.
pub(super) async fn resolve_missing_epochs(
    session: &Session,
    positions: &mut [Position],
    fetched: &mut [Result<Fetched, ApiError>],
) -> bool {
    let mut has_changed = false;
    for (position, result) in positions.iter_mut().zip(fetched) {
        let Ok(Fetched { diverging: Some(common), .. }) = *result else { continue };
        if position.offset > common.end {
            continue;
        }
        // A position that was taken at the start of a log can have the epoch of the next record.
        if position.offset < common.end && follows_a_batch(session, position).await {
            *result = Err(of_another_copy(position.partition));
        } else {
            position.epoch = common.epoch;
            has_changed = true;
        }
    }
    has_changed
}

async fn follows_a_batch(session: &Session, at: &Position) -> bool {
    let session = &open_unmetered_session(session, session.caller().principal.clone());
    let before = Position::new(Arc::clone(&at.topic), at.partition, at.offset.plus(-1));
    let Ok(Some(Ok(fetched))) = probe(session, before, Isolation::ReadUncommitted).await else {
        return false;
    };
    matches!(base_offset(session, &fetched).await, Ok(Some(base)) if base < at.offset)
}

pub(crate) fn of_another_copy(partition: PartitionIndex) -> ApiError {
    let message = format!(
        "the position follows a record that only another copy of partition {partition} has"
    );
    ApiError::new(OFFSET_OUT_OF_RANGE, message)
}
