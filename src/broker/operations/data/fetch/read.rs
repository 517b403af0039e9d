//! One read pass over the partitions of a fetch.

use std::io;
use std::sync::Arc;

use highwater_broker_partitions::log_dir::open_logs::FILES_PER_RESPONSE_MAX;
use highwater_broker_partitions::partition::{OffsetSnapshot, Partition};
use highwater_broker_partitions::registry::{ClosedPartition, Lookup, Readable};
use highwater_log::{AbortedTransaction, Isolation, ReadError, ReadLimit, Slice, is_corrupt_batch};
use highwater_records::batch::HEADER_LEN;
use highwater_storage::remote::is_cache_miss;
use highwater_types::{LeaderEpoch, Offset};

use super::plan::{
    FetchBudget, FetchError, check_divergence, check_reader, end_of_epoch, end_of_epoch_without_log,
};
use super::{Fetch, FetchPartition, Fetched, FetchedPartitions, Reader};

/// The most partitions that one pass on an async thread reads from the page cache. Each takes about
/// ten system calls.
const CACHED_READS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadSource {
    /// The tail cache only. Never blocks.
    Memory,
    /// The tail cache and the page cache. Never blocks.
    Cached,
    /// Also the disk. Blocks.
    Files,
}

#[derive(Debug)]
pub(super) struct ReadAttempt {
    /// The results in request order, up to the first partition that needs files.
    pub(super) results: FetchedPartitions,
    pub(super) bytes: usize,
    /// The fetch must not be delayed, because of an error, a diverging epoch, records from a sealed
    /// segment, or the limit on open files.
    immediate: bool,
    /// False if some partition must first be read from files.
    pub(super) complete: bool,
    withheld: Withheld,
    /// The positions of the results that are empty because their records are being downloaded.
    downloading: Vec<usize>,
}

/// The partitions in which a delay kept the pass from reading further, each with the offset at
/// which it stopped.
type Withheld = Vec<(Arc<Partition>, Offset)>;

enum PartitionRead {
    Fetched(Fetched),
    Failed(FetchError),
    /// The read would block on files, which this attempt may not do.
    NeedsFiles,
    /// The records are not in the block cache yet. The result has none.
    Downloading(Fetched),
}

/// Reads the partitions in order.
pub(super) fn attempt(request: &Fetch, source: ReadSource) -> ReadAttempt {
    let mut budget = FetchBudget::new(request.bytes_max);
    let results = Vec::with_capacity(request.partitions.len());
    let mut attempt = ReadAttempt {
        results,
        bytes: 0,
        immediate: false,
        complete: true,
        withheld: Vec::new(),
        downloading: Vec::new(),
    };
    let mut from_files = 0;
    for requested in &request.partitions {
        let is_long = source == ReadSource::Cached && from_files == CACHED_READS_MAX;
        let source = if is_long { ReadSource::Memory } else { source };
        let result =
            match read_partition(request, requested, &budget, source, &mut attempt.withheld) {
                PartitionRead::Fetched(fetched) => Ok(fetched),
                PartitionRead::Failed(error) => Err(error),
                PartitionRead::Downloading(fetched) => {
                    attempt.downloading.push(attempt.results.len());
                    Ok(fetched)
                }
                PartitionRead::NeedsFiles => {
                    attempt.complete = false;
                    return attempt;
                }
            };
        if let Ok(fetched) = &result {
            budget.consume(fetched.records.len);
            attempt.bytes += fetched.records.len;
            attempt.immediate |= request.bytes_min > attempt.bytes
                && fetched.records.len > 0
                && is_in_older_segment(requested, request.isolation);
            from_files += usize::from(fetched.records.is_in_file());
            if from_files == *FILES_PER_RESPONSE_MAX {
                budget.consume(usize::MAX);
                attempt.immediate = true;
            }
        }
        attempt.immediate |= result.as_ref().map_or(true, |fetched| fetched.diverging.is_some());
        attempt.results.push(result);
    }
    attempt
}

/// Returns true if the fetch offset is in an earlier segment than the partition's readable end. A
/// read stops at the end of a segment, so waiting would add nothing (Kafka's `DelayedFetch`).
fn is_in_older_segment(requested: &FetchPartition, isolation: Isolation) -> bool {
    let is_older = |partition: &Partition| {
        let offsets = partition.offsets();
        let end = partition.readable_end(&offsets, isolation);
        offsets.view.is_in_older_segment(requested.offset, end)
    };
    match &requested.partition {
        Lookup::Open(partition) => is_older(partition),
        Lookup::Closed(closed) => {
            matches!(closed.readable(), Readable::Open(partition) if is_older(&partition))
        }
        Lookup::Unknown => false,
    }
}

impl ReadAttempt {
    /// Returns true if this attempt can be sent as the response.
    pub(super) fn is_final(&self, request: &Fetch) -> bool {
        self.complete && self.satisfies(request)
    }

    pub(super) fn is_downloading(&self) -> bool {
        !self.downloading.is_empty()
    }

    /// Returns true if the response would be empty only because of downloads. A reader could take
    /// that for the end of the log, so the fetch waits beyond its deadline.
    pub(super) fn is_starved(&self) -> bool {
        self.is_downloading() && self.bytes == 0 && !self.immediate
    }

    pub(super) fn fail_downloads(&mut self) {
        for position in self.downloading.drain(..) {
            self.results[position] = Err(FetchError::Storage);
        }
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
        for (requested, result) in request.partitions.iter().zip(&self.results) {
            let Ok(fetched) = result else { return true };
            if has_changed(requested, fetched) {
                return true;
            }
        }
        self.withheld.iter().any(|(partition, end)| partition.delivery_watermark() != Some(*end))
    }
}

/// Returns true if reading the partition again would not return `since`.
pub(super) fn has_changed(requested: &FetchPartition, since: &Fetched) -> bool {
    match &requested.partition {
        Lookup::Open(partition) => offsets_changed(partition, since),
        // The lookup stays `Closed` even if another request has opened the log since.
        Lookup::Closed(closed) => match closed.readable() {
            Readable::Open(partition) => offsets_changed(&partition, since),
            Readable::NoLog(_) => false,
            Readable::OnDisk | Readable::Removed => true,
        },
        Lookup::Unknown => true,
    }
}

fn offsets_changed(partition: &Partition, since: &Fetched) -> bool {
    let offsets = partition.offsets();
    offsets.high_watermark != since.high_watermark
        || offsets.last_stable_offset != since.last_stable_offset
        || offsets.view.log_start != since.log_start
        || check_served(partition).is_err()
        || partition.directory().is_offline()
}

fn read_partition(
    request: &Fetch,
    requested: &FetchPartition,
    budget: &FetchBudget,
    source: ReadSource,
    withheld: &mut Withheld,
) -> PartitionRead {
    let readable = match &requested.partition {
        Lookup::Open(partition) => {
            return read_open(partition, request, requested, budget, source, withheld);
        }
        Lookup::Closed(closed) if closed.lacks_leader() => {
            return PartitionRead::Failed(not_leader(closed, requested.current_leader_epoch));
        }
        Lookup::Closed(closed) => closed.readable(),
        Lookup::Unknown => Readable::Removed,
    };
    match (readable, source) {
        (Readable::Open(partition), _) => {
            read_open(&partition, request, requested, budget, source, withheld)
        }
        (Readable::NoLog(epoch), _) => read_without_log(request, requested, epoch)
            .map_or_else(PartitionRead::Failed, PartitionRead::Fetched),
        (Readable::OnDisk, _) if requested.partition.lacks_leader() => {
            PartitionRead::Failed(FetchError::NotLeader)
        }
        (Readable::OnDisk, ReadSource::Memory | ReadSource::Cached) => PartitionRead::NeedsFiles,
        // Opening the log has just failed.
        (Readable::OnDisk, ReadSource::Files) => PartitionRead::Failed(FetchError::Storage),
        (Readable::Removed, _) => PartitionRead::Failed(FetchError::UnknownPartition),
    }
}

fn read_open(
    partition: &Arc<Partition>,
    request: &Fetch,
    requested: &FetchPartition,
    budget: &FetchBudget,
    source: ReadSource,
    withheld: &mut Withheld,
) -> PartitionRead {
    let offsets = partition.offsets();
    let mut fetched = match validate(partition, request.reader, requested, &offsets) {
        Ok(fetched) => fetched,
        Err(error) => return PartitionRead::Failed(error),
    };
    if request.isolation == Isolation::ReadCommitted {
        fetched.aborted = Some(Vec::new());
    }
    let upper_bound = match request.reader {
        Reader::Mirror => offsets.upper_bound(request.isolation),
        Reader::Consumer | Reader::Replica => partition.readable_end(&offsets, request.isolation),
    };
    if upper_bound < offsets.upper_bound(request.isolation) {
        withheld.push((Arc::clone(partition), upper_bound));
    }
    let limit = budget.limit(requested.bytes_max, upper_bound);
    let (Some(limit), None, true) = (limit, fetched.diverging, requested.offset < upper_bound)
    else {
        return PartitionRead::Fetched(fetched);
    };
    let read =
        read_with_aborted(&offsets, requested.offset, limit, fetched.aborted.is_some(), source);
    if matches!(source, ReadSource::Files) {
        partition.files_were_read();
    }
    match read {
        Ok(Some((records, aborted))) => {
            if let Some(ahead) = offsets.view.read_ahead(requested.offset, &records) {
                // Detached: it verifies a few reads' worth of cached bytes, and changes no file.
                drop(highwater_env::spawn_blocking(move || ahead.run()));
            }
            PartitionRead::Fetched(Fetched { records, aborted, ..fetched })
        }
        Ok(None) => PartitionRead::NeedsFiles,
        Err(ReadError::Io(error)) if is_cache_miss(&error) => PartitionRead::Downloading(fetched),
        Err(error) => PartitionRead::Failed(read_failed(partition, error)),
    }
}

type Records = (Slice, Option<Vec<AbortedTransaction>>);

/// Returns `None` if `source` does not suffice.
fn read_with_aborted(
    offsets: &OffsetSnapshot,
    mut from: Offset,
    limit: ReadLimit,
    lists_aborted: bool,
    source: ReadSource,
) -> Result<Option<Records>, ReadError> {
    let Some(mut records) = read_records(offsets, from, limit, source)? else { return Ok(None) };
    // librdkafka doubles its fetch size for each response with only an empty batch, and reports an
    // error from the eleventh on. So the response continues after lost offsets if it can.
    while records.len == HEADER_LEN {
        let ReadSource::Files = source else { return Ok(None) };
        let Some(next) = offsets.view.end_of_loss(from)? else { break };
        let later = read_records(offsets, next, limit, source)?;
        let Some(later) = later.filter(|later| later.len > 0) else { break };
        from = next;
        records = later;
    }
    if !lists_aborted || records.len == 0 {
        return Ok(Some((records, lists_aborted.then(Vec::new))));
    }
    let aborted = list_aborted(offsets, from, records.len, limit.end, source)?;
    Ok(aborted.map(|aborted| (records, Some(aborted))))
}

/// Reads a partition without a log, as if the log were empty.
fn read_without_log(
    request: &Fetch,
    requested: &FetchPartition,
    leader_epoch: LeaderEpoch,
) -> Result<Fetched, FetchError> {
    check_reader(request.reader, requested.current_leader_epoch, leader_epoch)?;
    let last_epoch = requested.last_fetched_epoch;
    if last_epoch != LeaderEpoch::NONE && is_ahead_of_mirror(requested, Offset::ZERO) {
        return Err(FetchError::NotLeader);
    }
    let known_end = end_of_epoch_without_log(last_epoch, leader_epoch);
    let diverging = check_divergence(requested.offset, last_epoch, Offset::ZERO, known_end)?;
    if diverging.is_none() && requested.offset != Offset::ZERO {
        return Err(FetchError::OutOfRange);
    }
    let reads = diverging.is_none() && request.isolation == Isolation::ReadCommitted;
    let aborted = reads.then(Vec::new);
    Ok(Fetched { aborted, diverging, ..Fetched::default() })
}

/// A reader may have its position from the source, and must then wait instead of going back.
fn is_ahead_of_mirror(requested: &FetchPartition, log_end: Offset) -> bool {
    let topic = requested.partition.topic();
    requested.offset > log_end && topic.is_some_and(|topic| topic.policy().is_read_only)
}

/// Validates the request, and returns the parts of the response that need no read.
fn validate(
    partition: &Partition,
    reader: Reader,
    requested: &FetchPartition,
    offsets: &OffsetSnapshot,
) -> Result<Fetched, FetchError> {
    check_served(partition)?;
    if partition.directory().is_offline() {
        return Err(FetchError::Storage);
    }
    check_reader(reader, requested.current_leader_epoch, partition.leader_epoch())?;
    let view = &offsets.view;
    let last_epoch = requested.last_fetched_epoch;
    let known_end = end_of_epoch(view, last_epoch, partition.leader_epoch());
    let is_in_range = (view.log_start..=view.log_end).contains(&requested.offset);
    let is_behind = || {
        known_end.is_none_or(|known| known.end == view.log_end)
            && is_ahead_of_mirror(requested, view.log_end)
            && !view.has_lost_records_of(last_epoch)
    };
    let diverging = match check_divergence(requested.offset, last_epoch, view.log_start, known_end)
    {
        Ok(None) if is_in_range => None,
        _ if partition.is_refilling(view) => return Err(FetchError::NotLeader),
        Ok(Some(_)) | Err(_) if is_behind() => return Err(FetchError::NotLeader),
        checked => Some(checked?.ok_or(FetchError::OutOfRange)?),
    };
    Ok(Fetched {
        high_watermark: offsets.high_watermark,
        last_stable_offset: offsets.last_stable_offset,
        log_start: view.log_start,
        diverging,
        epochs: Some(view.leader_epochs()),
        ..Fetched::default()
    })
}

fn read_records(
    offsets: &OffsetSnapshot,
    from: Offset,
    limit: ReadLimit,
    source: ReadSource,
) -> Result<Option<Slice>, ReadError> {
    let view = &offsets.view;
    match view.read_tail(from, limit) {
        Ok(None) => match source {
            ReadSource::Memory => Ok(None),
            ReadSource::Cached => view.read_cached(from, limit),
            ReadSource::Files => view.read_files(from, limit).map(Some),
        },
        read => read,
    }
}

/// Returns the aborted transactions that overlap the `len` bytes starting at `from`, or `None` if
/// that requires reading files.
fn list_aborted(
    offsets: &OffsetSnapshot,
    from: Offset,
    len: usize,
    to: Offset,
    source: ReadSource,
) -> io::Result<Option<Vec<AbortedTransaction>>> {
    if !offsets.view.may_have_aborted(from) {
        return Ok(Some(Vec::new()));
    }
    match source {
        ReadSource::Files => offsets.view.aborted_in(from, len, to).map(Some),
        ReadSource::Memory | ReadSource::Cached => Ok(None),
    }
}

/// Fails if the partition has been deleted, or is being handed to another broker.
pub(crate) fn check_served(partition: &Partition) -> Result<(), FetchError> {
    // A partition is released before it is retired, so the flags are read in the opposite order.
    match (partition.is_retired(), partition.is_released()) {
        (_, true) => Err(FetchError::NotLeader),
        (true, false) => Err(FetchError::UnknownPartition),
        (false, false) => Ok(()),
    }
}

/// The error for a partition that this broker does not lead. A client with a newer leader epoch
/// may be right that it does, and need not refresh its metadata (KIP-320).
pub(crate) fn not_leader(partition: &ClosedPartition, claimed: LeaderEpoch) -> FetchError {
    if partition.lags_behind(claimed) {
        FetchError::UnknownLeaderEpoch
    } else {
        FetchError::NotLeader
    }
}

/// Reports a failed read, and converts it to the error for the client.
pub fn read_failed(partition: &Partition, error: ReadError) -> FetchError {
    match (error, check_served(partition)) {
        (ReadError::OutOfRange { .. }, _) => FetchError::OutOfRange,
        // A deletion or a release renamed the files during the read.
        (ReadError::Io(_), Err(gone)) => gone,
        (ReadError::Io(error), Ok(())) => {
            partition.free_descriptors_after(&error);
            partition.report_failed_read(&error);
            let is_corrupt = is_corrupt_batch(&error) && !partition.is_offline();
            if is_corrupt { FetchError::Corrupt } else { FetchError::Storage }
        }
    }
}
