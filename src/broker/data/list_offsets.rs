//! ListOffsets and OffsetForLeaderEpoch.
//!
//! A response that depends on the end of the log waits for the sync of everything appended before
//! the request, so that clients always see their own writes.

use std::sync::Arc;

use super::DataPlane;
use super::fetch::{
    FetchError, check_leader_epoch, end_of_epoch, end_of_epoch_unwritten, read_failed,
};
use crate::broker::partition::{Partition, SyncWait};
use crate::broker::registry::{Lookup, Readable};
use crate::broker::step::{Step, off_thread};
use crate::log::{Isolation, TimeQuery};
use crate::types::{LeaderEpoch, Offset, Timestamp};

/// An offset lookup in one partition.
#[derive(Clone, Debug)]
pub struct OffsetQuestion {
    /// The partition.
    pub partition: Lookup,
    /// The leader epoch known to the client, or -1.
    pub current_leader_epoch: LeaderEpoch,
    /// The offset to find.
    pub query: OffsetQuery,
}

/// The kinds of offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    /// The log start offset (-2). Also the earliest local offset (-4), since there is no remote
    /// tier.
    Earliest,
    /// The high watermark or last stable offset, depending on the isolation level (-1).
    Latest,
    /// The record with the largest timestamp (-3).
    MaxTimestamp,
    /// The first record at or after a timestamp.
    At(Timestamp),
    /// The latest tiered offset or the earliest offset pending upload (-5, -6). Neither exists.
    Tiered,
    /// The end offset of the largest known epoch at or below this one (OffsetForLeaderEpoch).
    EndOfEpoch(LeaderEpoch),
}

/// The result of an offset lookup. Unknown fields are -1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset.
    pub offset: Offset,
    /// The record's timestamp, for lookups by time.
    pub timestamp: Timestamp,
    /// The leader epoch of the offset.
    pub leader_epoch: LeaderEpoch,
}

impl ListedOffset {
    /// No matching offset.
    pub const NONE: Self =
        Self { offset: Offset::NONE, timestamp: Timestamp::NONE, leader_epoch: LeaderEpoch::NONE };
}

/// The results, in request order. The errors are those of a fetch, except `OutOfRange`.
pub type ListedOffsets = Vec<Result<ListedOffset, FetchError>>;

impl DataPlane {
    pub(in crate::broker) fn list_offsets(
        self: &Arc<Self>,
        questions: Vec<OffsetQuestion>,
        isolation: Isolation,
    ) -> Step<ListedOffsets> {
        let quick = questions.iter().all(is_quick);
        let wait = quick.then(|| hold_for_ends(&questions));
        if let Some(wait) = &wait
            && wait.is_settled()
        {
            return Step::Now(answer_all(&questions, isolation));
        }
        let partitions = Arc::clone(&self.partitions);
        Step::later(async move {
            match wait {
                Some(wait) => {
                    wait.settled().await;
                    answer_all(&questions, isolation)
                }
                None => {
                    partitions.open_together(questions.iter().map(|asked| &asked.partition)).await;
                    answer_on_blocking_pool(questions, isolation).await
                }
            }
        })
    }
}

/// Returns true if the lookup needs neither to open a log nor to search files.
fn is_quick(question: &OffsetQuestion) -> bool {
    let searches = matches!(question.query, OffsetQuery::MaxTimestamp | OffsetQuery::At(_));
    match &question.partition {
        Lookup::Open(_) => !searches,
        Lookup::Closed(closed) => {
            matches!(closed.readable(), Readable::Unwritten(_) | Readable::Removed)
        }
        Lookup::Unknown => true,
    }
}

/// Returns a waiter for the syncs on which the results depend.
fn hold_for_ends(questions: &[OffsetQuestion]) -> Arc<SyncWait> {
    let wait = SyncWait::new();
    for question in questions {
        if let Lookup::Open(partition) = &question.partition
            && !matches!(question.query, OffsetQuery::Earliest | OffsetQuery::Tiered)
        {
            partition.hold_until_visible(&wait);
        }
    }
    wait
}

async fn answer_on_blocking_pool(
    mut questions: Vec<OffsetQuestion>,
    isolation: Isolation,
) -> ListedOffsets {
    let opened = off_thread(move || {
        for question in &mut questions {
            let Lookup::Closed(closed) = &question.partition else { continue };
            let opened = match closed.readable() {
                Readable::Open(partition) => Ok(partition),
                Readable::OnDisk => closed.open(),
                Readable::Unwritten(_) | Readable::Removed => continue,
            };
            if let Ok(partition) = opened {
                question.partition = Lookup::Open(partition);
            }
        }
        let wait = hold_for_ends(&questions);
        (questions, wait)
    });
    let (questions, wait) = opened.await;
    wait.settled().await;
    off_thread(move || answer_all(&questions, isolation)).await
}

fn answer_all(questions: &[OffsetQuestion], isolation: Isolation) -> ListedOffsets {
    questions.iter().map(|question| answer(question, isolation)).collect()
}

fn answer(question: &OffsetQuestion, isolation: Isolation) -> Result<ListedOffset, FetchError> {
    let closed = match &question.partition {
        Lookup::Open(partition) => return answer_open(partition, question, isolation),
        Lookup::Closed(closed) => closed,
        Lookup::Unknown => return Err(FetchError::UnknownPartition),
    };
    match closed.readable() {
        // The log was opened a moment ago, so its records are still in memory.
        Readable::Open(partition) => answer_open(&partition, question, isolation),
        Readable::Unwritten(leader_epoch) => answer_unwritten(question, leader_epoch),
        Readable::OnDisk if closed.lacks_leader() => Err(FetchError::NOT_LEADER),
        // Opening the log has just failed.
        Readable::OnDisk => Err(FetchError::Storage),
        Readable::Removed => Err(FetchError::UnknownPartition),
    }
}

fn answer_open(
    partition: &Partition,
    question: &OffsetQuestion,
    isolation: Isolation,
) -> Result<ListedOffset, FetchError> {
    if partition.is_retired() {
        return Err(FetchError::UnknownPartition);
    }
    if partition.directory().is_offline() {
        return Err(FetchError::Storage);
    }
    check_leader_epoch(question.current_leader_epoch, partition.leader_epoch())?;
    let ends = partition.ends();
    let untimed =
        |offset, leader_epoch| ListedOffset { offset, timestamp: Timestamp::NONE, leader_epoch };
    match question.query {
        OffsetQuery::Earliest => {
            let start = ends.view.log_start;
            // In an empty log, the next record will have the current epoch. Kafka records the same
            // when it becomes the leader.
            let epoch = if start == ends.view.log_end {
                partition.leader_epoch()
            } else {
                ends.view.epoch_at(start).unwrap_or(LeaderEpoch::NONE)
            };
            Ok(untimed(start, epoch))
        }
        OffsetQuery::Latest => Ok(untimed(ends.visible(isolation), partition.leader_epoch())),
        OffsetQuery::Tiered => Ok(ListedOffset::NONE),
        OffsetQuery::MaxTimestamp => search(partition, TimeQuery::Max, isolation),
        OffsetQuery::At(time) => search(partition, TimeQuery::At(time), isolation),
        OffsetQuery::EndOfEpoch(epoch) => {
            let known = ends.view.end_of_epoch(epoch);
            let end = end_of_epoch(epoch, known, partition.leader_epoch(), ends.view.log_end);
            Ok(end.map_or(ListedOffset::NONE, |known| untimed(known.end, known.epoch)))
        }
    }
}

/// Resolves a lookup in a partition without a log, as if the log were empty.
fn answer_unwritten(
    question: &OffsetQuestion,
    leader_epoch: LeaderEpoch,
) -> Result<ListedOffset, FetchError> {
    check_leader_epoch(question.current_leader_epoch, leader_epoch)?;
    let zero_in =
        |leader_epoch| ListedOffset { offset: Offset::ZERO, leader_epoch, ..ListedOffset::NONE };
    let end_of = |epoch| end_of_epoch_unwritten(epoch, leader_epoch);
    Ok(match question.query {
        OffsetQuery::Earliest | OffsetQuery::Latest => zero_in(leader_epoch),
        OffsetQuery::EndOfEpoch(epoch) => {
            end_of(epoch).map_or(ListedOffset::NONE, |known| zero_in(known.epoch))
        }
        OffsetQuery::MaxTimestamp | OffsetQuery::At(_) | OffsetQuery::Tiered => ListedOffset::NONE,
    })
}

fn search(
    partition: &Partition,
    query: TimeQuery,
    isolation: Isolation,
) -> Result<ListedOffset, FetchError> {
    let ends = partition.ends();
    let end = ends.visible(isolation);
    let found = ends.view.offset_at(query, end);
    partition.files_were_read();
    let found = found.map_err(|e| read_failed(partition, e.into()))?;
    // Ignore a record that the consumer may not see yet.
    let found = found.filter(|found| found.offset < end);
    Ok(found.map_or(ListedOffset::NONE, |found| ListedOffset {
        offset: found.offset,
        timestamp: found.timestamp,
        leader_epoch: found.leader_epoch,
    }))
}
