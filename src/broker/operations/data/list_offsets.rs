//! ListOffsets and OffsetForLeaderEpoch.
//!
//! A response that depends on the end of the log waits for the sync of everything appended before
//! the request, so that clients always see their own writes.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::partition::{Partition, SyncWaiter};
use highwater_broker_partitions::registry::{Lookup, Readable};
use highwater_config::Tiering;
use highwater_env::{Step, off_thread};
use highwater_log::{Isolation, TimeQuery};
use highwater_storage::remote::{is_cache_miss, without_waiting};
use highwater_types::{LeaderEpoch, Offset, Timestamp};

use super::DataPlane;
use super::fetch::{
    FetchError, check_leader_epoch, check_served, end_of_epoch, end_of_epoch_without_log,
    not_leader, read_failed,
};

#[derive(Clone, Debug)]
pub struct ListOffsetsPartition {
    pub partition: Lookup,
    /// The leader epoch known to the client, or -1.
    pub current_leader_epoch: LeaderEpoch,
    pub query: OffsetQuery,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    /// The log start offset (-2).
    Earliest,
    /// The high watermark or last stable offset, depending on the isolation level (-1).
    Latest,
    /// The record with the largest timestamp (-3).
    MaxTimestamp,
    /// The first record at or after a timestamp.
    At(Timestamp),
    /// The first offset on the local disk (-4).
    EarliestLocal,
    /// The last offset in the object store (-5).
    Tiered,
    /// The first offset of a tiered topic that is not in the object store (-6).
    EarliestPendingUpload,
    /// The end offset of the largest known epoch at or below this one (OffsetForLeaderEpoch).
    EndOfEpoch(LeaderEpoch),
}

impl OffsetQuery {
    fn concerns_tiers(self) -> bool {
        matches!(self, Self::EarliestLocal | Self::Tiered | Self::EarliestPendingUpload)
    }
}

/// A search that is still downloading blocks fails after this time. Clients allow 30 seconds.
const DOWNLOAD_WAIT_MAX: Duration = Duration::from_secs(20);

/// The result of an offset lookup. Unknown fields are -1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    pub offset: Offset,
    /// The record's timestamp, for lookups by time.
    pub timestamp: Timestamp,
    pub leader_epoch: LeaderEpoch,
}

impl ListedOffset {
    pub const NONE: Self =
        Self { offset: Offset::NONE, timestamp: Timestamp::NONE, leader_epoch: LeaderEpoch::NONE };
}

/// The results, in request order. The errors are those of a fetch, except `OutOfRange`.
pub type ListedOffsets = Vec<Result<ListedOffset, FetchError>>;

impl DataPlane {
    pub fn list_offsets(
        self: &Arc<Self>,
        lookups: Vec<ListOffsetsPartition>,
        isolation: Isolation,
    ) -> Step<ListedOffsets> {
        let is_inline = lookups.iter().all(can_resolve_inline);
        let waiter = is_inline.then(|| sync_waiter_for(&lookups));
        if let Some(waiter) = &waiter
            && waiter.is_complete()
        {
            return Step::Now(resolve_all(&lookups, isolation));
        }
        let this = Arc::clone(self);
        Step::later(async move {
            match waiter {
                Some(waiter) => {
                    waiter.completed().await;
                    resolve_all(&lookups, isolation)
                }
                None => {
                    let partitions = lookups.iter().map(|requested| &requested.partition);
                    this.partitions.open_parallel(partitions).await;
                    this.search(open_and_sync(lookups).await, isolation).await
                }
            }
        })
    }

    /// Resolves the lookups on the blocking pool, and repeats those that wait for downloads.
    async fn search(
        &self,
        lookups: Vec<ListOffsetsPartition>,
        isolation: Isolation,
    ) -> ListedOffsets {
        let mut deadline = std::pin::pin!(self.env.clock.sleep(DOWNLOAD_WAIT_MAX));
        let mut searches: Vec<_> = lookups.into_iter().map(|lookup| (lookup, None)).collect();
        loop {
            let mut downloads = self.partitions.watch_downloads();
            searches = off_thread(move || {
                for (lookup, result) in searches.iter_mut().filter(|(_, result)| result.is_none()) {
                    *result = without_waiting(|| resolve(lookup, isolation)).transpose();
                }
                searches
            })
            .await;
            if searches.iter().all(|(_, result)| result.is_some()) {
                break;
            }
            tokio::select! {
                biased;
                () = &mut deadline => break,
                () = downloads.ended() => {}
            }
        }
        searches.into_iter().map(|(_, result)| result.unwrap_or(Err(FetchError::Storage))).collect()
    }
}

/// Returns true if the lookup needs neither to open a log nor to search files.
fn can_resolve_inline(lookup: &ListOffsetsPartition) -> bool {
    let searches = matches!(lookup.query, OffsetQuery::MaxTimestamp | OffsetQuery::At(_));
    match &lookup.partition {
        Lookup::Open(_) => !searches,
        Lookup::Closed(closed) => {
            closed.lacks_leader()
                || matches!(closed.readable(), Readable::NoLog(_) | Readable::Removed)
        }
        Lookup::Unknown => true,
    }
}

fn sync_waiter_for(lookups: &[ListOffsetsPartition]) -> Arc<SyncWaiter> {
    let waiter = SyncWaiter::new();
    for lookup in lookups {
        if let Lookup::Open(partition) = &lookup.partition
            && lookup.query != OffsetQuery::Earliest
            && !lookup.query.concerns_tiers()
        {
            partition.add_visibility_waiter(&waiter);
        }
    }
    waiter
}

async fn open_and_sync(mut lookups: Vec<ListOffsetsPartition>) -> Vec<ListOffsetsPartition> {
    let opened = off_thread(move || {
        for lookup in &mut lookups {
            let Lookup::Closed(closed) = &lookup.partition else { continue };
            let opened = match closed.readable() {
                Readable::Open(partition) => Ok(partition),
                Readable::OnDisk => closed.ensure_open(),
                Readable::NoLog(_) | Readable::Removed => continue,
            };
            if let Ok(partition) = opened {
                lookup.partition = Lookup::Open(partition);
            }
        }
        let waiter = sync_waiter_for(&lookups);
        (lookups, waiter)
    });
    let (lookups, waiter) = opened.await;
    waiter.completed().await;
    lookups
}

fn resolve_all(lookups: &[ListOffsetsPartition], isolation: Isolation) -> ListedOffsets {
    lookups.iter().map(|lookup| resolve(lookup, isolation)?.ok_or(FetchError::Storage)).collect()
}

/// `None` if a block of a remote segment is being downloaded.
type Resolved = Result<Option<ListedOffset>, FetchError>;

fn resolve(lookup: &ListOffsetsPartition, isolation: Isolation) -> Resolved {
    let closed = match &lookup.partition {
        Lookup::Open(partition) => return resolve_open(partition, lookup, isolation),
        Lookup::Closed(closed) => closed,
        Lookup::Unknown => return Err(FetchError::UnknownPartition),
    };
    match closed.readable() {
        // The log was opened a moment ago, so its records are still in memory.
        Readable::Open(partition) => resolve_open(&partition, lookup, isolation),
        Readable::NoLog(leader_epoch) => resolve_without_log(lookup, leader_epoch).map(Some),
        Readable::OnDisk if closed.lacks_leader() => {
            Err(not_leader(closed, lookup.current_leader_epoch))
        }
        // Opening the log has just failed.
        Readable::OnDisk => Err(FetchError::Storage),
        Readable::Removed => Err(FetchError::UnknownPartition),
    }
}

fn resolve_open(
    partition: &Partition,
    lookup: &ListOffsetsPartition,
    isolation: Isolation,
) -> Resolved {
    check_served(partition)?;
    if partition.directory().is_offline() {
        return Err(FetchError::Storage);
    }
    check_leader_epoch(lookup.current_leader_epoch, partition.leader_epoch())?;
    let offsets = partition.offsets();
    let untimed =
        |offset, leader_epoch| ListedOffset { offset, timestamp: Timestamp::NONE, leader_epoch };
    let view = &offsets.view;
    // The next record will have the current epoch. Kafka records the same when it becomes the
    // leader.
    let with_epoch = |offset| match offset == view.log_end {
        true => untimed(offset, partition.leader_epoch()),
        false => untimed(offset, view.epoch_at(offset).unwrap_or(LeaderEpoch::NONE)),
    };
    let is_tiered =
        matches!(partition.topic().policy().tiering, Tiering::On(_) | Tiering::ReadOnly);
    let tiered_end = view.tiered_end().unwrap_or(Offset::ZERO);
    Ok(Some(match lookup.query {
        OffsetQuery::Earliest => with_epoch(view.log_start),
        OffsetQuery::Latest => untimed(offsets.upper_bound(isolation), partition.leader_epoch()),
        OffsetQuery::EarliestLocal => with_epoch(view.local_start()),
        OffsetQuery::Tiered if tiered_end > Offset::ZERO => with_epoch(tiered_end.plus(-1)),
        OffsetQuery::EarliestPendingUpload if is_tiered => {
            with_epoch(tiered_end.max(view.log_start))
        }
        OffsetQuery::Tiered | OffsetQuery::EarliestPendingUpload => ListedOffset::NONE,
        OffsetQuery::MaxTimestamp => return search_by_time(partition, TimeQuery::Max, isolation),
        OffsetQuery::At(time) => return search_by_time(partition, TimeQuery::At(time), isolation),
        OffsetQuery::EndOfEpoch(_) if partition.is_refilling(view) => {
            return Err(FetchError::NotLeader);
        }
        OffsetQuery::EndOfEpoch(epoch) => {
            let end = end_of_epoch(view, epoch, partition.leader_epoch());
            end.map_or(ListedOffset::NONE, |known| untimed(known.end, known.epoch))
        }
    }))
}

/// Resolves a lookup in a partition without a log, as if the log were empty.
fn resolve_without_log(
    lookup: &ListOffsetsPartition,
    leader_epoch: LeaderEpoch,
) -> Result<ListedOffset, FetchError> {
    check_leader_epoch(lookup.current_leader_epoch, leader_epoch)?;
    let zero_in =
        |leader_epoch| ListedOffset { offset: Offset::ZERO, leader_epoch, ..ListedOffset::NONE };
    Ok(match lookup.query {
        OffsetQuery::Earliest | OffsetQuery::EarliestLocal | OffsetQuery::Latest => {
            zero_in(leader_epoch)
        }
        OffsetQuery::EndOfEpoch(epoch) => {
            let end = end_of_epoch_without_log(epoch, leader_epoch);
            end.map_or(ListedOffset::NONE, |known| zero_in(known.epoch))
        }
        OffsetQuery::MaxTimestamp
        | OffsetQuery::At(_)
        | OffsetQuery::Tiered
        | OffsetQuery::EarliestPendingUpload => ListedOffset::NONE,
    })
}

fn search_by_time(partition: &Partition, query: TimeQuery, isolation: Isolation) -> Resolved {
    let offsets = partition.offsets();
    let end = offsets.upper_bound(isolation);
    let found = offsets.view.offset_at(query, end);
    partition.files_were_read();
    if found.as_ref().is_err_and(is_cache_miss) {
        return Ok(None);
    }
    let found = found.map_err(|e| read_failed(partition, e.into()))?;
    // Ignore a record that the consumer may not see yet.
    let found = found.filter(|found| found.offset < end);
    Ok(Some(found.map_or(ListedOffset::NONE, |found| ListedOffset {
        offset: found.offset,
        timestamp: found.timestamp,
        leader_epoch: found.leader_epoch,
    })))
}
