//! One read pass over the partitions of a fetch.

use std::io;
use std::sync::Arc;

use super::plan::{
    Allowance, FetchError, check_divergence, check_reader, end_of_epoch, end_of_epoch_unwritten,
};
use super::{Fetch, FetchPartition, Fetched, FetchedPartitions, Reader};
use crate::broker::log_dir::open_logs::FILES_PER_RESPONSE_MAX;
use crate::broker::partition::{Ends, Partition};
use crate::broker::registry::{Lookup, Readable};
use crate::log::{AbortedTransaction, Isolation, ReadError, ReadLimit, Slice};
use crate::types::{LeaderEpoch, Offset};

/// The most partitions that one pass on an async thread reads from the page cache. Each takes about
/// ten system calls.
const CACHED_READS_MAX: usize = 16;

/// The sources that a pass may read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    /// The tail cache only. Never blocks.
    Memory,
    /// The tail cache and the page cache. Never blocks.
    Cached,
    /// Also the disk. Blocks.
    Files,
}

/// The result of one pass.
#[derive(Debug)]
pub(super) struct Attempt {
    /// The results in request order, up to the first partition that needs files.
    pub(super) answers: FetchedPartitions,
    /// The total size of the records.
    pub(super) bytes: usize,
    /// The fetch must not be delayed, because of an error, a diverging epoch, records from a sealed
    /// segment, or the limit on open files.
    immediate: bool,
    whole: bool,
}

/// The outcome of reading one partition.
enum PartitionRead {
    Fetched(Fetched),
    Failed(FetchError),
    /// The read would block on files, which this attempt may not do.
    NeedsFiles,
}

/// Reads the partitions in order.
pub(super) fn attempt(request: &Fetch, depth: Depth) -> Attempt {
    let mut allowance = Allowance::new(request.bytes_max);
    let answers = Vec::with_capacity(request.partitions.len());
    let mut attempt = Attempt { answers, bytes: 0, immediate: false, whole: true };
    let mut from_files = 0;
    for asked in &request.partitions {
        let is_long = depth == Depth::Cached && from_files == CACHED_READS_MAX;
        let depth = if is_long { Depth::Memory } else { depth };
        let answer = match read_partition(request, asked, &allowance, depth) {
            PartitionRead::Fetched(fetched) => Ok(fetched),
            PartitionRead::Failed(error) => Err(error),
            PartitionRead::NeedsFiles => {
                attempt.whole = false;
                return attempt;
            }
        };
        if let Ok(fetched) = &answer {
            allowance.took(fetched.records.len);
            attempt.bytes += fetched.records.len;
            attempt.immediate |= request.bytes_min > attempt.bytes
                && fetched.records.len > 0
                && is_behind(asked, request.isolation);
            from_files += usize::from(fetched.records.is_in_file());
            if from_files == *FILES_PER_RESPONSE_MAX {
                allowance.took(usize::MAX);
                attempt.immediate = true;
            }
        }
        attempt.immediate |= answer.as_ref().map_or(true, |fetched| fetched.diverging.is_some());
        attempt.answers.push(answer);
    }
    attempt
}

/// Returns true if the fetch offset is in an earlier segment than the partition's readable end. A
/// read stops at the end of a segment, so waiting would add nothing (Kafka's `DelayedFetch`).
fn is_behind(asked: &FetchPartition, isolation: Isolation) -> bool {
    let ends = match &asked.partition {
        Lookup::Open(partition) => partition.ends(),
        Lookup::Closed(closed) => match closed.readable() {
            Readable::Open(partition) => partition.ends(),
            _ => return false,
        },
        Lookup::Unknown => return false,
    };
    ends.view.is_in_older_segment(asked.offset, ends.visible(isolation))
}

impl Attempt {
    /// Returns true if this attempt can be sent as the response.
    pub(super) fn is_final(&self, request: &Fetch) -> bool {
        self.whole && self.satisfies(request)
    }

    /// Returns false if some partition must first be read from files.
    pub(super) fn is_whole(&self) -> bool {
        self.whole
    }

    /// Returns true if the fetch has no reason to wait.
    pub(super) fn satisfies(&self, request: &Fetch) -> bool {
        self.immediate
            || request.wait.is_zero()
            || self.bytes >= request.bytes_min.min(request.bytes_max)
    }

    /// Returns true if a partition has changed or failed, so that another pass would give a
    /// different result.
    pub(super) fn is_outdated(&self, request: &Fetch) -> bool {
        let changed = |(asked, answer): (&FetchPartition, &Result<Fetched, FetchError>)| {
            answer.as_ref().map_or(true, |fetched| has_changed(asked, fetched))
        };
        request.partitions.iter().zip(&self.answers).any(changed)
    }
}

/// Returns true if reading the partition again would not return `since`.
pub(super) fn has_changed(asked: &FetchPartition, since: &Fetched) -> bool {
    match &asked.partition {
        Lookup::Open(partition) => has_moved(partition, since),
        // The lookup stays `Closed` even if another request has opened the log since.
        Lookup::Closed(closed) => match closed.readable() {
            Readable::Open(partition) => has_moved(&partition, since),
            Readable::Unwritten(_) => false,
            Readable::OnDisk | Readable::Removed => true,
        },
        Lookup::Unknown => true,
    }
}

fn has_moved(partition: &Partition, since: &Fetched) -> bool {
    let ends = partition.ends();
    ends.high_watermark != since.high_watermark
        || ends.last_stable_offset != since.last_stable_offset
        || ends.view.log_start != since.log_start
        || partition.is_retired()
        || partition.directory().is_offline()
}

fn read_partition(
    request: &Fetch,
    asked: &FetchPartition,
    allowance: &Allowance,
    depth: Depth,
) -> PartitionRead {
    let readable = match &asked.partition {
        Lookup::Open(partition) => {
            return read_open(partition, request, asked, allowance, depth);
        }
        Lookup::Closed(closed) => closed.readable(),
        Lookup::Unknown => Readable::Removed,
    };
    match (readable, depth) {
        (Readable::Open(partition), _) => read_open(&partition, request, asked, allowance, depth),
        (Readable::Unwritten(epoch), _) => read_unwritten(request, asked, epoch)
            .map_or_else(PartitionRead::Failed, PartitionRead::Fetched),
        (Readable::OnDisk, _) if asked.partition.lacks_leader() => {
            PartitionRead::Failed(FetchError::NOT_LEADER)
        }
        (Readable::OnDisk, Depth::Memory | Depth::Cached) => PartitionRead::NeedsFiles,
        // Opening the log has just failed.
        (Readable::OnDisk, Depth::Files) => PartitionRead::Failed(FetchError::Storage),
        (Readable::Removed, _) => PartitionRead::Failed(FetchError::UnknownPartition),
    }
}

fn read_open(
    partition: &Arc<Partition>,
    request: &Fetch,
    asked: &FetchPartition,
    allowance: &Allowance,
    depth: Depth,
) -> PartitionRead {
    let ends = partition.ends();
    let mut fetched = match check(partition, request.reader, asked, &ends) {
        Ok(fetched) => fetched,
        Err(error) => return PartitionRead::Failed(error),
    };
    if request.isolation == Isolation::ReadCommitted {
        fetched.aborted = Some(Vec::new());
    }
    let end = ends.visible(request.isolation);
    let limit = allowance.limit(asked.bytes_max, end);
    let (Some(limit), None, true) = (limit, fetched.diverging, asked.offset < end) else {
        return PartitionRead::Fetched(fetched);
    };
    let read = read_records(&ends, asked.offset, limit, depth);
    if matches!(depth, Depth::Files) {
        partition.files_were_read();
    }
    match read {
        Ok(Some(records)) => fetched.records = records,
        Ok(None) => return PartitionRead::NeedsFiles,
        Err(error) => return PartitionRead::Failed(read_failed(partition, error)),
    }
    if fetched.aborted.is_some() && fetched.records.len > 0 {
        match list_aborted(&ends, asked.offset, fetched.records.len, end, depth) {
            Ok(Some(aborted)) => fetched.aborted = Some(aborted),
            Ok(None) => return PartitionRead::NeedsFiles,
            Err(error) => return PartitionRead::Failed(read_failed(partition, error.into())),
        }
    }
    PartitionRead::Fetched(fetched)
}

/// Reads a partition without a log, as if the log were empty.
fn read_unwritten(
    request: &Fetch,
    asked: &FetchPartition,
    leader_epoch: LeaderEpoch,
) -> Result<Fetched, FetchError> {
    check_reader(request.reader, asked.current_leader_epoch, leader_epoch)?;
    let last_epoch = asked.last_fetched_epoch;
    let known_end = end_of_epoch_unwritten(last_epoch, leader_epoch);
    let diverging = check_divergence(asked.offset, last_epoch, Offset::ZERO, known_end)?;
    if diverging.is_none() && asked.offset != Offset::ZERO {
        return Err(FetchError::OutOfRange);
    }
    let reads = diverging.is_none() && request.isolation == Isolation::ReadCommitted;
    let aborted = reads.then(Vec::new);
    Ok(Fetched { aborted, diverging, ..Fetched::default() })
}

/// Validates the request, and returns the parts of the response that need no read.
fn check(
    partition: &Partition,
    reader: Reader,
    asked: &FetchPartition,
    ends: &Ends,
) -> Result<Fetched, FetchError> {
    if partition.is_retired() {
        return Err(FetchError::UnknownPartition);
    }
    if partition.directory().is_offline() {
        return Err(FetchError::Storage);
    }
    check_reader(reader, asked.current_leader_epoch, partition.leader_epoch())?;
    let (view, last_epoch) = (&ends.view, asked.last_fetched_epoch);
    let known_end = view.end_of_epoch(last_epoch);
    let known_end = end_of_epoch(last_epoch, known_end, partition.leader_epoch(), view.log_end);
    let diverging = check_divergence(asked.offset, last_epoch, view.log_start, known_end)?;
    if diverging.is_none() && (asked.offset < view.log_start || asked.offset > view.log_end) {
        return Err(FetchError::OutOfRange);
    }
    Ok(Fetched {
        high_watermark: ends.high_watermark,
        last_stable_offset: ends.last_stable_offset,
        log_start: view.log_start,
        diverging,
        ..Fetched::default()
    })
}

fn read_records(
    ends: &Ends,
    from: Offset,
    limit: ReadLimit,
    depth: Depth,
) -> Result<Option<Slice>, ReadError> {
    let view = &ends.view;
    match view.read_tail(from, limit) {
        Ok(None) => match depth {
            Depth::Memory => Ok(None),
            Depth::Cached => view.read_cached(from, limit),
            Depth::Files => view.read_files(from, limit).map(Some),
        },
        read => read,
    }
}

/// Returns the aborted transactions that overlap the `len` bytes starting at `from`, or `None` if
/// that requires reading files.
fn list_aborted(
    ends: &Ends,
    from: Offset,
    len: usize,
    to: Offset,
    depth: Depth,
) -> io::Result<Option<Vec<AbortedTransaction>>> {
    if !ends.view.may_have_aborted(from) {
        return Ok(Some(Vec::new()));
    }
    match depth {
        Depth::Files => ends.view.aborted_in(from, len, to).map(Some),
        Depth::Memory | Depth::Cached => Ok(None),
    }
}

/// Reports a failed read, and converts it to the error for the client.
pub(in crate::broker) fn read_failed(partition: &Partition, error: ReadError) -> FetchError {
    match error {
        ReadError::OutOfRange { .. } => FetchError::OutOfRange,
        // Topic deletion renamed the files during the read.
        ReadError::Io(_) if partition.is_retired() => FetchError::UnknownPartition,
        ReadError::Io(error) => {
            partition.free_descriptors_after(&error);
            partition.note_failed_read(&error);
            FetchError::Storage
        }
    }
}
