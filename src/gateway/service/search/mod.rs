//! Searches a topic, one page per call.
//!
//! Each partition is a `Lane` with a range of offsets that remain to be searched; the ranges are
//! the cursor. The lane that is furthest behind in time scans next, and its matches compete for a
//! place on the `Page`. A match that loses its place returns to the range of its lane. So every
//! match is on exactly one page, and memory does not grow with the number of partitions.

mod lane;

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::Session;
use highwater_broker::{OffsetQuery, poll_off_thread};
use highwater_env::{BytePermit, Pool, Shutdown};
use highwater_log::{Isolation, OwnedRecord};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::lane::{Lane, Rank, Scan, Stretch};
use super::cursor::{Cursor, Selection};
use super::error::ApiError;
use super::filter::RecordFilter;
use super::read::scan::Scanner;
use super::read::{OFFSET_OUT_OF_RANGE, OVER_QUOTA, Skipped, find_offset, find_offsets};

/// Larger values of a [`Search`] are lowered to these.
const RECORDS_MAX: usize = 10_000;
const TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// The memory of the records of a page, and the fraction (1/n) of its pool that it may be at most.
const PAGE_BYTES_MAX: usize = 8 << 20;
const POOL_SHARE: usize = 16;

/// A page ends once it has passed this many unreadable batches.
const SKIPPED_MAX: usize = 100;

/// A search yields its thread after this much work, so that it can be cancelled.
const YIELD_WORK_BYTES: usize = 1 << 20;

pub struct Search {
    pub selection: Selection,
    pub filter: RecordFilter,
    pub isolation: Isolation,
    pub order: Order,
    /// The first offset in the direction of `order`.
    pub offset: Option<Offset>,
    /// A partition is searched up to its first record that is this much later than `filter.to`.
    /// Without it, the search continues to the end, since any record may be late.
    pub lateness_ms: Option<i64>,
    /// From the previous page. It replaces `offset`.
    pub cursor: Option<Cursor<2>>,
    pub records_max: usize,
    /// The limits on scanning. They apply once the page has made progress.
    pub timeout: Duration,
    pub scanned_bytes_max: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
pub enum Order {
    #[serde(rename = "oldest")]
    OldestFirst,
    #[serde(rename = "newest")]
    NewestFirst,
}

/// One page.
#[derive(Debug)]
pub struct Found {
    pub records: Vec<(PartitionIndex, OwnedRecord)>,
    /// Memory reserved for the records; drop it after them.
    pub memory: BytePermit,
    pub skipped: Vec<Skipped>,
    /// The start and the end of what remains of each partition; empty after the last page.
    pub cursor: Cursor<2>,
    pub stop: StoppedBy,
    pub scanned: Effort,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum StoppedBy {
    End,
    Limit,
    ResponseSize,
    Timeout,
    MaxScanBytes,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Effort {
    pub records: u64,
    /// As stored, so possibly compressed.
    pub bytes: u64,
}

/// Cancel safe.
pub async fn search(
    session: &Session,
    search: Search,
    stopping: &Shutdown,
) -> Result<Found, ApiError> {
    let session = session.clone();
    let stopping = stopping.clone();
    // One job for each fetch would cost more than a partition's share of a page.
    poll_off_thread(Box::pin(async move { find_page(&session, search, &stopping).await })).await
}

async fn find_page(
    session: &Session,
    mut search: Search,
    stopping: &Shutdown,
) -> Result<Found, ApiError> {
    search.records_max = search.records_max.clamp(1, RECORDS_MAX);
    let timeout = search.timeout.min(TIMEOUT_MAX);
    let scanner = Scanner::new(session, search.isolation, timeout, stopping);
    let ranges = search.ranges(session).await?;
    let open = ranges.iter().filter(|(_, range)| !range.is_empty()).count();
    let share = search.records_max.div_ceil(open.max(1));
    let lanes = ranges.into_iter();
    let lanes = lanes.map(|(partition, range)| Lane::new(partition, range, search.order, share));
    let pool = session.memory_pool(Pool::DecodedRequests);
    let bytes_max = PAGE_BYTES_MAX.min(pool.limit_bytes() / POOL_SHARE);
    let mut page = Page::new(lanes.collect(), search.records_max, bytes_max, pool.empty_permit());
    let mut scan = Scan {
        search: &search,
        scanner,
        clock: Arc::clone(session.clock()),
        pool,
        bytes_max,
        effort: Effort::default(),
        unyielded_bytes: 0,
    };
    let stop = fill(session, &mut page, &mut scan).await?;
    // The topic may have been recreated between two fetches.
    search.selection.clone().refresh(session)?;
    Ok(page.finish(search.selection.topic_id, stop, scan.effort))
}

async fn fill(
    session: &Session,
    page: &mut Page,
    scan: &mut Scan<'_>,
) -> Result<StoppedBy, ApiError> {
    let Search { selection, isolation, scanned_bytes_max, .. } = scan.search;
    let mut has_progress = false;
    loop {
        if scan.unyielded_bytes >= YIELD_WORK_BYTES {
            scan.unyielded_bytes = 0;
            tokio::task::yield_now().await;
        }
        let index = match page.next_lane() {
            Err(stop) => return Ok(stop),
            Ok(index) if !has_progress => index,
            Ok(_) if scan.scanner.is_out_of_time() => return Ok(StoppedBy::Timeout),
            Ok(_) if scan.effort.bytes >= *scanned_bytes_max => return Ok(StoppedBy::MaxScanBytes),
            Ok(_) if page.skipped.len() >= SKIPPED_MAX => return Ok(StoppedBy::ResponseSize),
            Ok(index) => index,
        };
        let lane = &mut page.lanes[index];
        match lane.advance(scan).await {
            Ok(Some(stretch)) => {
                page.add(index, stretch);
                has_progress = true;
            }
            Ok(None) => {}
            Err(error) if error.error_code == OVER_QUOTA && has_progress => {
                return Ok(StoppedBy::Timeout);
            }
            Err(error) if error.error_code == OFFSET_OUT_OF_RANGE => {
                let find = |position| {
                    find_offset(session, &selection.topic, lane.partition, position, *isolation)
                };
                let log = find(OffsetQuery::Earliest).await?..find(OffsetQuery::Latest).await?;
                if !lane.confine(log) {
                    return Err(error);
                }
            }
            Err(error) => return Err(error),
        }
    }
}

impl Search {
    /// The offsets to search in each partition. Records that arrive later are left out.
    async fn ranges(
        &self,
        session: &Session,
    ) -> Result<Vec<(PartitionIndex, Range<Offset>)>, ApiError> {
        let Selection { topic, partitions, .. } = &self.selection;
        if let Some(Cursor { offsets, .. }) = &self.cursor {
            let remaining = |partition| {
                offsets.get(partition).map(|([start, end], _)| (*partition, *start..*end))
            };
            return Ok(partitions.iter().filter_map(remaining).collect());
        }
        let find = |query| find_offsets(session, topic, partitions, query, self.isolation);
        self.filter.to.map_or(Ok(()), |to| to.check_unit(session.clock().wall()))?;
        let end = self.filter.to.zip(self.lateness_ms).map(|(to, lateness_ms)| {
            OffsetQuery::At(Timestamp::new(to.get().saturating_add(lateness_ms).saturating_add(1)))
        });
        let ends = find(end.unwrap_or(OffsetQuery::Latest)).await?;
        let starts = find(self.filter.from.map_or(OffsetQuery::Earliest, OffsetQuery::At)).await?;
        let ranges =
            starts.into_iter().zip(ends).map(|(start, end)| match (self.offset, self.order) {
                (None, _) => start..end,
                (Some(first), Order::OldestFirst) => start.max(first)..end,
                (Some(first), Order::NewestFirst) => start..end.min(first.min(end).plus(1)),
            });
        Ok(partitions.iter().copied().zip(ranges).collect())
    }
}

/// Merges the matches of all lanes, and keeps the first ones.
struct Page {
    lanes: Vec<Lane>,
    /// The lanes that may have more, each with the rank that it had when it was last looked at.
    queue: BinaryHeap<Reverse<(Rank, usize)>>,
    /// With the index of their lane, like `records`.
    skipped: Vec<(usize, Skipped)>,
    records: BTreeMap<Rank, (usize, OwnedRecord)>,
    records_max: usize,
    bytes: usize,
    /// A larger first record is alone on its page.
    bytes_max: usize,
    memory: BytePermit,
    /// No higher rank gets a place. It only falls.
    cutoff: Option<Rank>,
}

impl Page {
    fn new(lanes: Vec<Lane>, records_max: usize, bytes_max: usize, memory: BytePermit) -> Self {
        let ranks = lanes.iter().map(Lane::next_rank).zip(0..);
        Self {
            queue: ranks.map(Reverse).collect(),
            lanes,
            skipped: Vec::new(),
            records: BTreeMap::new(),
            records_max,
            bytes: 0,
            bytes_max,
            memory,
            cutoff: None,
        }
    }

    /// The index of the lane that is furthest behind, unless no lane can change the page.
    fn next_lane(&mut self) -> Result<usize, StoppedBy> {
        while let Some(mut first) = self.queue.peek_mut() {
            let Reverse((rank, index)) = *first;
            let lane = &self.lanes[index];
            if lane.remaining.is_empty() {
                // If it is rewound later, then to a rank beyond the cutoff.
                PeekMut::pop(first);
            } else if rank != lane.next_rank() {
                *first = Reverse((lane.next_rank(), index));
            } else if self.cutoff.is_none_or(|cutoff| rank <= cutoff) {
                return Ok(index);
            } else {
                break;
            }
        }
        if self.lanes.iter().all(|lane| lane.remaining.is_empty()) {
            Err(StoppedBy::End)
        } else if self.records.len() == self.records_max {
            Err(StoppedBy::Limit)
        } else {
            Err(StoppedBy::ResponseSize)
        }
    }

    fn add(&mut self, lane: usize, stretch: Stretch) {
        self.skipped.extend(stretch.skipped.into_iter().map(|skipped| (lane, skipped)));
        for (rank, record) in stretch.matches {
            self.bytes += record.memory_bytes();
            self.records.insert(rank, (lane, record));
        }
        while self.overflows()
            && let Some((rank, (lane, record))) = self.records.pop_last()
        {
            self.bytes -= record.memory_bytes();
            self.lanes[lane].rewind(record.offset);
            self.cutoff = Some(self.cutoff.map_or(rank, |cutoff| cutoff.min(rank)));
        }
        if self.records.len() == self.records_max {
            self.cutoff = self.last_rank();
        }
        self.memory.resize(self.bytes);
    }

    fn finish(self, topic_id: TopicId, stop: StoppedBy, scanned: Effort) -> Found {
        let Self { lanes, skipped, records, memory, .. } = self;
        let open = lanes.iter().filter(|lane| !lane.remaining.is_empty());
        let offsets = open.map(|lane| {
            (lane.partition, ([lane.remaining.start, lane.remaining.end], LeaderEpoch::NONE))
        });
        // A later page reports what a lane was rewound over.
        let passed = skipped.into_iter().filter_map(|(lane, skipped)| {
            (!lanes[lane].remaining.contains(&skipped.offsets.start)).then_some(skipped)
        });
        let records = records.into_values().map(|(lane, record)| (lanes[lane].partition, record));
        let cursor = Cursor { topic_id, offsets: offsets.collect() };
        Found {
            records: records.collect(),
            memory,
            skipped: passed.collect(),
            cursor,
            stop,
            scanned,
        }
    }

    fn overflows(&self) -> bool {
        self.records.len() > self.records_max
            || self.records.len() > 1 && self.bytes > self.bytes_max
            || self.cutoff.is_some_and(|cutoff| self.last_rank() > Some(cutoff))
    }

    fn last_rank(&self) -> Option<Rank> {
        self.records.last_key_value().map(|(rank, _)| *rank)
    }
}
