//! Reads and acquires the records of one partition.
//!
//! The log is read without the share-partition's lock, so another member may acquire the records
//! first. Each read covers about as many offsets as the fetch may still acquire, and only the
//! batches with acquired records are sent. Scattered redeliveries therefore take several reads, and
//! do not drag along the batches between them.

use std::sync::Arc;

use highwater_broker_operations::data::fetch::read_failed;
use highwater_broker_partitions::log_dir::open_logs::FILES_PER_RESPONSE_MAX;
use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::{Lookup, Readable};
use highwater_log::{BatchQuery, BatchRead, ReadError, ReadLimit, Slice};
use highwater_storage::remote::{is_cache_miss, without_waiting};
use highwater_types::Offset;

use super::ShareFetchLimits;
use crate::share::acquisition::{Acquired, Claim, len};
use crate::share::group::GroupSettings;
use crate::share::partition::{Inactive, SharePartition, WriteNumber};
use crate::share::sessions::ShareSession;
use crate::share::{AcquiredRange, SharePartitionError};

/// The most reads of one partition in one pass.
const READS_MAX: usize = 8;

/// The most reads of files in one pass. Each takes about ten system calls.
const FILE_READS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The tail cache and the page cache. Never blocks.
    Cached,
    /// Also the disk. Blocks.
    Files,
}

/// What all reads of one pass share.
#[derive(Clone, Copy)]
pub(super) struct Reading<'a> {
    pub(super) session: &'a ShareSession,
    pub(super) settings: &'a GroupSettings,
    pub(super) limits: ShareFetchLimits,
    pub(super) source: Source,
}

/// What one pass may still add to the response.
pub(super) struct Allowance {
    records: i64,
    bytes: usize,
    file_reads: usize,
    pub(super) has_delivered: bool,
}

impl Allowance {
    pub(super) fn new(limits: ShareFetchLimits) -> Self {
        let file_reads = FILE_READS_MAX.min(*FILES_PER_RESPONSE_MAX);
        let ShareFetchLimits { records_max: records, bytes_max: bytes, .. } = limits;
        Self { records, bytes, file_reads, has_delivered: false }
    }
}

/// How the turn of a partition ended.
pub(super) enum Outcome {
    /// It has nothing more for this response, or has failed.
    Finished,
    /// It may have more, but the pass has made enough reads.
    Unfinished,
    Loading,
    NeedsFiles,
    Downloading,
}

/// Why a partition cannot be read now.
enum Interruption {
    Loading,
    NeedsFiles,
    /// Its records are in a remote segment, and not in the block cache yet.
    Downloading,
    Failed(SharePartitionError),
}

/// One partition of a fetch, with its result.
pub(super) struct Target {
    pub(super) share: Arc<SharePartition>,
    pub(super) log: Lookup,
    pub(super) error: Option<SharePartitionError>,
    pub(super) records: Slice,
    pub(super) acquired: Vec<AcquiredRange>,
    /// The write that must be durable before the records are sent.
    pub(super) start_write: Option<WriteNumber>,
    /// The result of [`Self::check_for_records`].
    pub(super) has_records: bool,
    /// That check found room in the window, so only an append or a release brings records.
    pub(super) awaits_records: bool,
    /// The last read found no offset to acquire.
    found_nothing: bool,
}

impl Target {
    pub(super) fn new(share: Arc<SharePartition>, log: Lookup) -> Self {
        Self {
            share,
            log,
            error: None,
            records: Slice::default(),
            acquired: Vec::new(),
            start_write: None,
            has_records: false,
            awaits_records: false,
            found_nothing: false,
        }
    }

    pub(super) fn is_drained(&self) -> bool {
        self.found_nothing && self.error.is_none() && self.acquired.is_empty()
    }

    /// Returns false if no record could be acquired, whatever the log has.
    pub(super) fn has_room(&self, settings: &GroupSettings) -> bool {
        self.next_offset(settings, Offset::ZERO, Offset::ZERO).is_ok_and(|next| next.is_some())
    }

    /// Returns the size of what could be acquired, or `wanted` if more cannot be expected by
    /// waiting. Returns `None` if that needs the disk.
    pub(super) fn available_bytes(&mut self, reading: Reading<'_>, wanted: usize) -> Option<usize> {
        let allowance = Allowance { bytes: wanted, ..Allowance::new(reading.limits) };
        match self.read(reading, Offset::ZERO, &allowance) {
            Ok(Some((read, end))) if read.offsets.end < end => Some(wanted),
            Ok(Some((read, _))) => Some(read.bytes()),
            Ok(None) | Err(Interruption::Loading) => Some(0),
            Err(Interruption::Downloading) => Some(wanted),
            Err(Interruption::NeedsFiles) => None,
            Err(Interruption::Failed(error)) => {
                self.fail(error);
                Some(0)
            }
        }
    }

    /// Finds out whether an offset could be acquired, without reading it.
    pub(super) fn check_for_records(&mut self, reading: Reading<'_>) -> Outcome {
        let found = self.open_log(reading.source).and_then(|log| {
            let Some(log) = log else {
                let next = self.next_offset(reading.settings, Offset::ZERO, Offset::ZERO)?;
                return Ok(next.map(|_| false));
            };
            let offsets = log.offsets();
            let end = log.readable_end(&offsets, reading.settings.isolation());
            let start = offsets.view.log_start;
            Ok(self.next_offset(reading.settings, start, start)?.map(|next| next < end))
        });
        self.has_records = matches!(found, Ok(Some(true)));
        self.awaits_records = matches!(found, Ok(Some(false)));
        found.map_or_else(|interruption| self.interrupt(interruption), |_| Outcome::Finished)
    }

    /// Acquires as many records as `allowance` permits.
    pub(super) fn acquire(&mut self, reading: Reading<'_>, allowance: &mut Allowance) -> Outcome {
        if self.error.is_some() {
            return Outcome::Finished;
        }
        let outcome = self.try_acquire(reading, allowance);
        outcome.unwrap_or_else(|interruption| self.interrupt(interruption))
    }

    fn interrupt(&mut self, interruption: Interruption) -> Outcome {
        match interruption {
            Interruption::Loading => Outcome::Loading,
            Interruption::NeedsFiles => Outcome::NeedsFiles,
            Interruption::Downloading => Outcome::Downloading,
            Interruption::Failed(error) => {
                self.fail(error);
                Outcome::Finished
            }
        }
    }

    /// Records that are locked already are sent; the next fetch gets the error.
    fn fail(&mut self, error: SharePartitionError) {
        let error = self.share.group.delivery.explain(self.share.id, error);
        self.error = self.acquired.is_empty().then_some(error);
    }

    fn try_acquire(
        &mut self,
        reading: Reading<'_>,
        allowance: &mut Allowance,
    ) -> Result<Outcome, Interruption> {
        // A response has each batch once, and in ascending order.
        let mut from = Offset::ZERO;
        for _ in 0..READS_MAX {
            if allowance.records <= 0 || allowance.bytes == 0 {
                return Ok(Outcome::Finished);
            }
            if allowance.file_reads == 0 {
                break;
            }
            let read = self.read(reading, from, allowance)?;
            self.found_nothing = read.is_none();
            let Some((read, _)) = read.filter(|(read, _)| !read.offsets.is_empty()) else {
                // An idle group has chosen its start offset too. Only a stored one is described,
                // and holds after a crash. The response has no records, so it need not wait.
                self.share.store_start_offset()?;
                return Ok(Outcome::Finished);
            };
            allowance.file_reads -= usize::from(read.is_in_file());
            let Acquired { ranges, is_final } = self.lock_records(reading, &read, allowance)?;
            if !ranges.is_empty() {
                from = read.offsets.end;
                self.start_write = Some(self.share.store_start_offset()?);
                self.deliver(&read, ranges, allowance);
            }
            if is_final && !self.acquired.is_empty() {
                return Ok(Outcome::Finished);
            }
        }
        Ok(Outcome::Unfinished)
    }

    fn lock_records(
        &self,
        Reading { session, settings, limits, .. }: Reading<'_>,
        read: &BatchRead,
        allowance: &Allowance,
    ) -> Result<Acquired, Inactive> {
        let claim = Claim {
            member: &session.member,
            mode: limits.mode,
            records_max: allowance.records,
            batch_size: limits.batch_size,
            has_records: !self.acquired.is_empty(),
        };
        let changed = self.share.change(&settings.policy, |records, policy, now| {
            if session.has_ended() {
                return Acquired::default();
            }
            records.skip_missing(read.offsets.clone(), &read.batches);
            records.acquire(claim, &read.batches, policy, now)
        });
        Ok(changed?.0)
    }

    /// Adds acquired records, and the batches that contain them, to the response.
    fn deliver(&mut self, read: &BatchRead, ranges: Vec<AcquiredRange>, allowance: &mut Allowance) {
        let bytes_before = self.records.len;
        let mut remaining = ranges.iter().map(|range| &range.offsets).peekable();
        read.append_to(&mut self.records, |batch| {
            while remaining.next_if(|range| range.end <= batch.offsets.start).is_some() {}
            remaining.peek().is_some_and(|range| range.start < batch.offsets.end)
        });
        allowance.records -= ranges.iter().map(|range| len(&range.offsets)).sum::<i64>();
        allowance.bytes = allowance.bytes.saturating_sub(self.records.len - bytes_before);
        allowance.has_delivered = true;
        self.acquired.extend(ranges);
    }

    /// Reads at the first offset from `from` on that can be acquired. Also returns the end of what
    /// consumers may read.
    fn read(
        &self,
        reading: Reading<'_>,
        from: Offset,
        allowance: &Allowance,
    ) -> Result<Option<(BatchRead, Offset)>, Interruption> {
        let Some(log) = self.open_log(reading.source)? else {
            self.next_offset(reading.settings, Offset::ZERO, from)?;
            return Ok(None);
        };
        let offsets = log.offsets();
        let isolation = reading.settings.isolation();
        let view = &offsets.view;
        let end = log.readable_end(&offsets, isolation);
        let next = self.next_offset(reading.settings, view.log_start, from.max(view.log_start))?;
        let Some(from) = next.filter(|next| *next < end) else { return Ok(None) };
        let first_batch_whole = !allowance.has_delivered;
        let query = BatchQuery {
            from,
            offsets_max: allowance.records.min(reading.settings.policy.record_locks_max),
            limit: ReadLimit { end, bytes_max: allowance.bytes, first_batch_whole },
            isolation,
        };
        let read = match reading.source {
            Source::Cached => view.read_cached_batches(query),
            Source::Files => {
                let read = without_waiting(|| view.read_batches(query)).map(Some);
                log.files_were_read();
                if matches!(&read, Err(ReadError::Io(error)) if is_cache_miss(error)) {
                    return Err(Interruption::Downloading);
                }
                read
            }
        };
        let read = read.map_err(|error| SharePartitionError::from(read_failed(&log, error)))?;
        Ok(Some((read.ok_or(Interruption::NeedsFiles)?, end)))
    }

    fn next_offset(
        &self,
        settings: &GroupSettings,
        log_start_offset: Offset,
        from: Offset,
    ) -> Result<Option<Offset>, Inactive> {
        let changed = self.share.change(&settings.policy, |records, policy, _| {
            records.advance_log_start(log_start_offset);
            records.next_offset(from, policy)
        });
        Ok(changed?.0)
    }

    /// Returns `None` if the partition has never been written to.
    fn open_log(&self, source: Source) -> Result<Option<Arc<Partition>>, Interruption> {
        let log = match &self.log {
            Lookup::Open(log) => Arc::clone(log),
            Lookup::Closed(closed) => match (closed.readable(), source) {
                (Readable::Open(log), _) => log,
                (Readable::NoLog(_), _) => return Ok(None),
                (Readable::OnDisk, Source::Cached) => return Err(Interruption::NeedsFiles),
                (Readable::OnDisk, Source::Files) => {
                    closed.ensure_open().map_err(|_| SharePartitionError::Storage)?
                }
                (Readable::Removed, _) => return Err(SharePartitionError::UnknownPartition.into()),
            },
            Lookup::Unknown => return Err(SharePartitionError::UnknownPartition.into()),
        };
        if log.is_released() {
            return Err(SharePartitionError::NotLeader.into());
        }
        if log.is_retired() {
            return Err(SharePartitionError::UnknownPartition.into());
        }
        if log.directory().is_offline() {
            return Err(SharePartitionError::Storage.into());
        }
        self.share.fence_before(log.leader_epoch());
        Ok(Some(log))
    }
}

impl From<SharePartitionError> for Interruption {
    fn from(error: SharePartitionError) -> Self {
        Self::Failed(error)
    }
}

impl From<Inactive> for Interruption {
    fn from(inactive: Inactive) -> Self {
        match inactive {
            Inactive::Loading => Self::Loading,
            Inactive::Closed(reason) => Self::Failed(reason),
        }
    }
}
