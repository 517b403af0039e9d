//! Reads whole batches together with their offsets. A share fetch needs them, because the broker
//! and not the consumer decides which records are delivered. Only batch headers are copied.

use std::io;
use std::ops::Range;

use highwater_types::{Offset, ProducerId};

use super::view::{Isolation, LogView, ReadError, ReadLimit};
use crate::loss::covers_loss;
use crate::segment::Access;
use crate::segment::scan::{HeaderScan, LocatedBatch};
use crate::slice::{Part, Slice};

#[derive(Clone, Copy, Debug)]
pub struct BatchQuery {
    /// At or above the log start offset, and below the end of `limit`.
    pub from: Offset,
    /// The read ends with the batch that completes this many offsets.
    pub offsets_max: i64,
    pub limit: ReadLimit,
    pub isolation: Isolation,
}

#[derive(Clone, Debug)]
pub struct BatchSpan {
    pub offsets: Range<Offset>,
    pub bytes: usize,
    /// It has nothing for an application: it is a control batch, covers lost offsets or, for
    /// `read_committed`, is aborted.
    pub is_skipped: bool,
}

#[derive(Debug)]
pub struct BatchRead {
    /// The offsets that the read has covered. Those that no batch contains do not exist.
    pub offsets: Range<Offset>,
    pub batches: Vec<BatchSpan>,
    /// Begins with the batches.
    records: Slice,
}

impl BatchRead {
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(|batch| batch.bytes).sum()
    }

    pub fn is_in_file(&self) -> bool {
        self.records.is_in_file()
    }

    /// Appends the batches that are `wanted` to `out`, without copying them.
    pub fn append_to(&self, out: &mut Slice, mut wanted: impl FnMut(&BatchSpan) -> bool) {
        let mut run = 0..0;
        for batch in &self.batches {
            let end = run.end + batch.bytes;
            if !wanted(batch) {
                self.records.append_range(run.clone(), out);
                run.start = end;
            }
            run.end = end;
        }
        self.records.append_range(run, out);
    }
}

impl LogView {
    /// Reads batches from the tail cache or the page cache. Returns `Ok(None)` if that does not
    /// suffice. Never blocks.
    pub fn read_cached_batches(&self, query: BatchQuery) -> Result<Option<BatchRead>, ReadError> {
        match self.read_batches_with(Access::Cached, query) {
            Err(ReadError::Io(error)) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            read => read.map(Some),
        }
    }

    /// Reads batches from any source. Blocks.
    pub fn read_batches(&self, query: BatchQuery) -> Result<BatchRead, ReadError> {
        self.read_batches_with(Access::Blocking, query)
    }

    fn read_batches_with(&self, access: Access, query: BatchQuery) -> Result<BatchRead, ReadError> {
        let mut collector = Collector {
            query,
            batches: Vec::new(),
            transactional: Vec::new(),
            end: query.from,
            offsets: 0,
            bytes: 0,
        };
        let records = match self.collect_from_tail(&mut collector)? {
            Some(records) => records,
            None => self.collect_from_files(&mut collector, access)?,
        };
        if !collector.transactional.is_empty() && self.may_have_aborted(query.from) {
            if access == Access::Cached {
                return Err(io::Error::from(io::ErrorKind::WouldBlock).into());
            }
            self.mark_aborted(&mut collector)?;
        }
        Ok(BatchRead { offsets: query.from..collector.end, batches: collector.batches, records })
    }

    fn collect_from_tail(&self, collector: &mut Collector) -> Result<Option<Slice>, ReadError> {
        let BatchQuery { from, offsets_max, mut limit, .. } = collector.query;
        let last = from.plus(offsets_max - 1);
        if let Some(batch) = (last < limit.end).then(|| self.find_in_tail(last)).flatten() {
            limit.end = limit.end.min(batch.last_offset.plus(1));
        }
        let Some(records) = self.read_tail(from, limit)? else { return Ok(None) };
        'parts: for part in &records.parts {
            let Part::Shared(chunk) = part else { unreachable!("the tail cache is in memory") };
            let mut rest = &chunk[..];
            while !rest.is_empty() {
                match LocatedBatch::parse(rest, 0) {
                    Some(batch) if collector.push(&batch) => rest = &rest[batch.size as usize..],
                    _ => break 'parts,
                }
            }
        }
        Ok(Some(records))
    }

    fn collect_from_files(&self, collector: &mut Collector, access: Access) -> io::Result<Slice> {
        let Some((number, first)) = self.first_batch(collector.query.from, access)? else {
            collector.end = collector.query.limit.end;
            return Ok(Slice::default());
        };
        if collector.push(&first) {
            let log = self.segments[number].open_log(access)?;
            let mut scan =
                HeaderScan::with_access(access, log, first.position, self.segment_len(number));
            scan.skip_large_batches();
            let mut scan = self.checked_scan(number, scan)?;
            scan.next()?;
            // A corrupt batch ends the read, and fails the one that begins with it.
            while scan.next()?.is_some_and(|next| next.is_ok_and(|next| collector.push(&next))) {}
        }
        let end_position = first.position + collector.bytes as u64;
        let records = self.read_segment(number, first.position, end_position, access)?;
        collector.truncate(records.len);
        Ok(records)
    }

    /// Blocks.
    fn mark_aborted(&self, collector: &mut Collector) -> io::Result<()> {
        let mut aborted = self.aborted_entries(collector.query.from, collector.end)?;
        aborted.sort_unstable_by_key(|entry| (entry.producer_id, entry.last_offset));
        for &(index, producer_id) in &collector.transactional {
            let batch = &mut collector.batches[index];
            let key = (producer_id, batch.offsets.start);
            let next = aborted.partition_point(|transaction| {
                (transaction.producer_id, transaction.last_offset) < key
            });
            batch.is_skipped = aborted.get(next).is_some_and(|entry| {
                entry.producer_id == producer_id && entry.first_offset < batch.offsets.end
            });
        }
        Ok(())
    }
}

/// Collects consecutive batches up to the limits of a query.
struct Collector {
    query: BatchQuery,
    batches: Vec<BatchSpan>,
    /// The index and producer of each batch that may turn out to be aborted.
    transactional: Vec<(usize, ProducerId)>,
    /// The end of the covered offsets.
    end: Offset,
    offsets: i64,
    bytes: usize,
}

impl Collector {
    /// Adds the next batch of the log if it fits. Returns true if another one may fit.
    fn push(&mut self, batch: &LocatedBatch) -> bool {
        let BatchQuery { limit, isolation, offsets_max, .. } = self.query;
        // Before magic 2, the header of a compressed batch has only its last offset.
        let first = batch.header.map_or(self.end, |header| header.base_offset);
        let offsets = first..batch.last_offset.plus(1);
        let bytes = batch.size as usize;
        self.end = self.end.max(first.min(limit.end));
        let is_exempt = self.batches.is_empty() && limit.first_batch_whole;
        if offsets.end > limit.end || (self.bytes + bytes > limit.bytes_max && !is_exempt) {
            return false;
        }
        if let Some(header) =
            batch.header.filter(|header| header.is_transactional() && !header.is_control())
            && isolation == Isolation::ReadCommitted
        {
            self.transactional.push((self.batches.len(), header.producer_id));
        }
        self.offsets += offsets.end.get() - self.end.get();
        self.end = offsets.end;
        self.bytes += bytes;
        let is_skipped =
            batch.header.is_some_and(|header| header.is_control() || covers_loss(&header));
        self.batches.push(BatchSpan { offsets, bytes, is_skipped });
        self.offsets < offsets_max && self.end < limit.end
    }

    /// Drops the batches after the first `bytes`, where a corrupt one begins.
    fn truncate(&mut self, bytes: usize) {
        while self.bytes > bytes {
            let dropped = self.batches.pop().expect("the bytes are those of the batches");
            self.bytes -= dropped.bytes;
            self.end = self.batches.last().map_or(self.query.from, |last| last.offsets.end);
        }
        self.transactional.retain(|(index, _)| *index < self.batches.len());
    }
}
