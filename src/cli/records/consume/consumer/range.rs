//! The range of offsets to read in each partition, a reader of one such range, and the decoding of
//! the fetched records.

use std::ops::Range;

use highwater_cli_base::output::format_count;
use highwater_cli_base::{CommandError, failed, usage};
use highwater_kafka_client::{
    ClientError, Cluster, ClusterDescription, FetchFrom, FetchedPartition, OffsetAt,
};
use highwater_log::{AbortedFilter, Isolation};
use highwater_records::scan::scan;
use highwater_types::{Offset, PartitionIndex};

use super::StartPosition;
use crate::record::{self, Record};

const FETCH_BYTES: i32 = 1 << 20;

/// Decoding stops at the first batch boundary after this much memory, which bounds what a response
/// of highly compressed batches expands to. The rest is fetched again.
const DECODED_BYTES_MAX: usize = 64 * 1024 * 1024;

#[derive(Clone, Copy, Debug)]
pub struct OffsetRange {
    pub partition: PartitionIndex,
    pub log_start_offset: Offset,
    /// The start position, limited to the log.
    pub start: Offset,
    /// The end offset at the requested isolation level: the last stable offset for
    /// `read_committed`.
    pub end: Offset,
    /// The high watermark, which includes open transactions.
    pub high_watermark: Offset,
}

/// The `requested` partitions of a described topic, or all of them if none is requested.
pub fn select_partitions(
    described: &ClusterDescription,
    topic: &str,
    requested: &[i32],
) -> Result<Vec<PartitionIndex>, CommandError> {
    let existing: Vec<i32> = described.partitions().map(|partition| partition.index).collect();
    if let Some(unknown) = requested.iter().find(|index| !existing.contains(index)) {
        let count = format_count(existing.len() as u64, "partition");
        return Err(usage(format!(
            "partition {unknown} does not exist: {topic} has {count}, numbered from 0"
        )));
    }
    if existing.is_empty() {
        return Err(failed(format!("{topic} has no partitions")));
    }
    let chosen = if requested.is_empty() { &existing } else { requested };
    Ok(chosen.iter().copied().map(PartitionIndex::new).collect())
}

/// The range of each of `partitions`, in the same order.
pub async fn offset_ranges(
    cluster: &mut Cluster,
    topic: &str,
    partitions: &[PartitionIndex],
    from: StartPosition,
    isolation: Isolation,
) -> Result<Vec<OffsetRange>, ClientError> {
    // The high watermark is read first, so that a record appended in between is not mistaken for an
    // open transaction.
    let high_watermarks =
        cluster.offsets(topic, partitions, OffsetAt::Latest, Isolation::ReadUncommitted).await?;
    let ends = cluster.offsets(topic, partitions, OffsetAt::Latest, isolation).await?;
    let log_starts = cluster.offsets(topic, partitions, OffsetAt::Earliest, isolation).await?;
    let by_time = match from.time() {
        Some(time) => cluster.offsets(topic, partitions, OffsetAt::Time(time), isolation).await?,
        None => Default::default(),
    };
    let range = |partition: &PartitionIndex| {
        let log_start_offset = log_starts[partition];
        let end = ends[partition];
        let high_watermark = high_watermarks[partition].max(end);
        let start = match from {
            StartPosition::Beginning => log_start_offset,
            StartPosition::End => end,
            StartPosition::Offset(offset) => Offset::new(offset).min(high_watermark),
            StartPosition::Last(count) => Offset::new(end.get().saturating_sub(count)),
            // Without a record that late, start at the end.
            StartPosition::Time(_) | StartPosition::Age(_) => {
                Some(by_time[partition]).filter(|offset| *offset > Offset::NONE).unwrap_or(end)
            }
        };
        let start = start.max(log_start_offset);
        OffsetRange { partition: *partition, log_start_offset, start, end, high_watermark }
    };
    Ok(partitions.iter().map(range).collect())
}

/// By default it returns records of open and aborted transactions too.
#[derive(Debug)]
pub(crate) struct RangeReader<'a> {
    topic: &'a str,
    partition: PartitionIndex,
    /// The offsets that have not been read yet.
    pub remaining: Range<Offset>,
    pub isolation: Isolation,
}

impl<'a> RangeReader<'a> {
    /// Covers the partition as it is now.
    pub async fn open(
        cluster: &mut Cluster,
        topic: &'a str,
        partition: PartitionIndex,
    ) -> Result<Self, CommandError> {
        let mut offset = async |at| {
            let offsets =
                cluster.offsets(topic, &[partition], at, Isolation::ReadUncommitted).await;
            offsets.map(|offsets| offsets[&partition])
        };
        let remaining = offset(OffsetAt::Earliest).await?..offset(OffsetAt::Latest).await?;
        Ok(Self { topic, partition, remaining, isolation: Isolation::ReadUncommitted })
    }

    pub fn skip_to(&mut self, offset: Offset) {
        self.remaining.start = self.remaining.start.max(offset);
    }

    /// Returns `None` at the end of the range, or before records that a delay still hides.
    pub async fn next(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<Option<DecodedFetch>, CommandError> {
        while !self.remaining.is_empty() {
            let offset = self.remaining.start;
            let isolation = self.isolation;
            let Self { topic, partition, .. } = *self;
            let from = FetchFrom { topic, partition, offset, bytes_max: FETCH_BYTES, isolation };
            let response = cluster.fetch(from).await?;
            // The broker delays the next request of a client that it has throttled.
            let is_throttled = response.fetched.high_watermark == Offset::NONE;
            let decoded = decode(response, self.remaining.end).map_err(CommandError::Failed)?;
            if decoded.next_offset > offset {
                self.remaining.start = decoded.next_offset;
                return Ok(Some(decoded));
            }
            if !is_throttled {
                break;
            }
        }
        Ok(None)
    }
}

/// The records at and after the fetch offset, without markers and aborted transactions.
#[derive(Debug)]
pub(crate) struct DecodedFetch {
    pub records: Vec<Record>,
    /// The size of the batches as they were fetched.
    pub bytes: u64,
    pub next_offset: Offset,
}

/// Decodes the records below `end`. The error is a message for the user.
pub(crate) fn decode(partition: FetchedPartition, end: Offset) -> Result<DecodedFetch, String> {
    let FetchedPartition { offset, fetched, aborted } = partition;
    let mut aborted = AbortedFilter::new(aborted);
    let mut decoded_bytes = 0;
    let mut decoded = DecodedFetch { records: Vec::new(), bytes: 0, next_offset: offset };
    for (_, stored) in scan(&fetched.records) {
        let records = record::read(&stored)?;
        if !stored.header().is_some_and(|header| aborted.is_aborted(&header)) {
            decoded_bytes += records.iter().map(Record::memory_bytes).sum::<usize>();
            let wanted =
                records.into_iter().filter(|record| (offset..end).contains(&record.offset));
            decoded.records.extend(wanted);
        }
        decoded.bytes += stored.bytes().len() as u64;
        decoded.next_offset = stored.last_offset().plus(1).min(end).max(decoded.next_offset);
        if decoded_bytes >= DECODED_BYTES_MAX {
            break;
        }
    }
    Ok(decoded)
}
