//! Reads by offset, from the tail cache or through the offset index and the segment files. A
//! segment that is only in the object store is read from the files of its cached blocks.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_env::{Cached, File};
use highwater_storage::remote::BLOCK_BYTES;
use highwater_types::Offset;
use smallvec::{SmallVec, smallvec};

use super::view::{LogView, ReadError, ReadLimit};
use crate::loss::covers_loss;
use crate::segment::checked_scan::{CheckedScan, CorruptBatch, Gaps};
use crate::segment::remote::RemoteFiles;
use crate::segment::scan::{HeaderScan, LocatedBatch};
use crate::segment::{Access, FileKind};
use crate::slice::{Part, Slice};

/// The step in which a range is prefetched into the page cache.
const PREFETCH_STEP_BYTES: usize = 64 << 10;

impl LogView {
    /// Reads from the tail cache. Returns `Ok(None)` on a cache miss. Never blocks.
    pub fn read_tail(&self, from: Offset, limit: ReadLimit) -> Result<Option<Slice>, ReadError> {
        self.check_range(from)?;
        let end = limit.end.min(self.log_end);
        if from >= end {
            return Ok(Some(Slice::default()));
        }
        self.tail.mark_read();
        let Some(first) = self.find_in_tail(from) else { return Ok(None) };
        let Some(end) = self.end_in_tail(end) else { return Ok(None) };
        let (start, end) = limit_range(&first, end, &limit);
        let mut parts = SmallVec::new();
        let is_cached = self.tail.share(start, end, &mut parts);
        Ok(is_cached.then(|| Slice { parts, len: (end - start) as usize }))
    }

    /// Reads from the segment files, and prefetches the result into the page cache. Blocks.
    pub fn read_files(&self, from: Offset, limit: ReadLimit) -> Result<Slice, ReadError> {
        self.read_with(Access::Blocking, from, limit)
    }

    /// Reads from the segment files if everything needed is in the page cache. Returns `Ok(None)`
    /// if it is not, or if the kernel cannot tell. Never blocks.
    pub fn read_cached(&self, from: Offset, limit: ReadLimit) -> Result<Option<Slice>, ReadError> {
        match self.read_with(Access::Cached, from, limit) {
            Err(ReadError::Io(error)) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            read => read.map(Some),
        }
    }

    /// If a read from `from` begins with a batch that covers lost offsets, returns the offset after
    /// it. Blocks.
    pub fn end_of_loss(&self, from: Offset) -> io::Result<Option<Offset>> {
        let header = self.first_batch(from, Access::Blocking)?.and_then(|(_, first)| first.header);
        Ok(header.filter(covers_loss).map(|header| header.last_offset().plus(1)))
    }

    /// Closes the descriptors and memory maps that readers have opened; they are reopened on
    /// demand. Blocks.
    pub fn close_files(&self) {
        for segment in self.segments.local().iter().chain([&self.segments.active]) {
            segment.files.close();
        }
    }

    fn read_with(
        &self,
        access: Access,
        from: Offset,
        limit: ReadLimit,
    ) -> Result<Slice, ReadError> {
        self.check_range(from)?;
        let end = limit.end.min(self.log_end);
        if from >= end {
            return Ok(Slice::default());
        }
        let Some((number, first)) = self.first_batch(from, access)? else {
            return Ok(Slice::default());
        };
        let mut end = self.end_in_file(number, end, access)?;
        if number < self.segments.remote_count {
            // The response needs no further download, and keeps few blocks open.
            end = end.min(first.end().next_multiple_of(BLOCK_BYTES));
        }
        let (start, end) = limit_range(&first, end, &limit);
        Ok(self.read_segment(number, start, end, access)?)
    }

    /// Finds the batch with which a read from `from` begins, and the number of its segment.
    pub(super) fn first_batch(
        &self,
        from: Offset,
        access: Access,
    ) -> io::Result<Option<(usize, LocatedBatch)>> {
        for (number, segment) in self.segments.iter_from(from) {
            if let Some(first) = self.locate(number, from, access)? {
                let first = first?;
                self.close_previous_segment(number, access)?;
                return Ok(Some((number, first)));
            }
            self.check_gap(number, from.max(segment.base_offset), access)?;
        }
        Ok(None)
    }

    /// Finds the first batch of segment `number` whose last offset is at or above `offset`. A
    /// corrupt batch that may contain the offset is reported and returned as the inner error.
    pub(crate) fn locate(
        &self,
        number: usize,
        offset: Offset,
        access: Access,
    ) -> io::Result<Option<Result<LocatedBatch, CorruptBatch>>> {
        let segment = &self.segments[number];
        let mut scan = segment.scan_from(offset, self.segment_len(number), access)?;
        scan.skip_large_batches();
        let scan_start = scan.position();
        let found = self.checked_scan(number, scan)?.find(offset)?;
        if let Some(Ok(batch)) = &found
            && batch.position - scan_start > self.index_gap_bytes_max
        {
            // The index has lost entries, and every read would scan this far.
            segment.fall_back_to_scan(FileKind::OffsetIndex, self.segment_len(number), access)?;
        }
        if let Some(Err(corrupt)) = &found {
            if access == Access::Cached {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            segment.files.report_corruption(&corrupt.to_string());
        }
        Ok(found)
    }

    /// Wraps a scan of segment `number` so that it detects corrupt batch headers.
    pub(crate) fn checked_scan(&self, number: usize, scan: HeaderScan) -> io::Result<CheckedScan> {
        let offsets = self.segments[number].base_offset..self.segment_end_offset(number);
        let gaps = if offsets.end <= self.gaps_below { Gaps::Expected } else { Gaps::Unusual };
        CheckedScan::new(scan, offsets, gaps)
    }

    /// The exclusive end offset of segment `number`.
    pub(crate) fn segment_end_offset(&self, number: usize) -> Offset {
        self.segments.get(number + 1).map_or(self.log_end, |next| next.base_offset)
    }

    /// Returns the bytes from `start` to `end`, or to the first corrupt batch after `start`.
    pub(super) fn read_segment(
        &self,
        number: usize,
        start: u64,
        end: u64,
        access: Access,
    ) -> io::Result<Slice> {
        if start == end {
            return Ok(Slice::default());
        }
        let segment = &self.segments[number];
        let file = segment.open_log(access)?;
        if let Some(remote) = segment.files.remote() {
            // This starts all downloads together, so it comes first.
            let slice = self.read_remote(number, remote, start..end)?;
            let valid_end = self.valid_end(number, &file, start..end, access)?;
            if valid_end == end {
                return Ok(slice);
            }
            return self.read_remote(number, remote, start..valid_end);
        }
        let cached = file.cached(start, (end - start) as usize)?;
        if cached != Cached::All && access == Access::Cached {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        if cached == Cached::Part && segment.checks().verified.covers(&(start..end)) {
            // The disk may return other bytes than the evicted pages had.
            segment.checks().verified.clear();
        }
        let end = self.valid_end(number, &file, start..end, access)?;
        if cached != Cached::All {
            prefetch(&file, start, end)?;
        }
        let len = (end - start) as usize;
        Ok(Slice { parts: smallvec![Part::File { file, position: start, len }], len })
    }

    /// Closes the segment before `number`, so that a reader that passes through many segments does
    /// not accumulate descriptors. Other readers reopen it on demand.
    fn close_previous_segment(&self, number: usize, access: Access) -> io::Result<()> {
        let before = number.checked_sub(1).and_then(|before| self.segments.sealed.get(before));
        match (before, access) {
            (Some(before), Access::Blocking) => before.files.close(),
            // Closing can block if the file has been deleted.
            (Some(before), Access::Cached) if !before.files.are_closed() => {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            (_, Access::Cached) | (None, Access::Blocking) => {}
        }
        Ok(())
    }

    fn check_range(&self, offset: Offset) -> Result<(), ReadError> {
        let Self { log_start, log_end, .. } = *self;
        if offset < log_start || offset > log_end {
            return Err(ReadError::OutOfRange { offset, log_start, log_end });
        }
        Ok(())
    }

    /// Finds the first batch whose last offset is at or above `offset`, if the tail cache has it.
    pub(super) fn find_in_tail(&self, offset: Offset) -> Option<LocatedBatch> {
        if offset < self.segments.active.base_offset {
            return None;
        }
        let chunk = self.tail.chunk_of(offset)?;
        let entry = self.segments.active.index.offset_floor_in_memory(offset);
        let mut position = entry.map_or(0, |entry| u64::from(entry.position)).max(chunk.position);
        let mut rest = chunk.bytes().get((position - chunk.position) as usize..)?;
        loop {
            let start = LocatedBatch::parse(rest, position)?;
            if start.last_offset >= offset {
                return Some(start);
            }
            position = start.end();
            rest = rest.get(start.size as usize..)?;
        }
    }

    /// Position of the batch that holds `end`, or the end of the segment.
    fn end_in_tail(&self, end: Offset) -> Option<u64> {
        if end >= self.log_end {
            return Some(self.active_len);
        }
        self.find_in_tail(end).map(|start| start.position)
    }

    /// The position in segment `number` at which a read that excludes the batch containing `end`
    /// stops.
    fn end_in_file(&self, number: usize, end: Offset, access: Access) -> io::Result<u64> {
        if end >= self.segment_end_offset(number) {
            return Ok(self.segment_len(number));
        }
        Ok(match self.locate(number, end, access)? {
            Some(Ok(batch)) => batch.position,
            Some(Err(corrupt)) => corrupt.position,
            None => self.segment_len(number),
        })
    }
}

/// Returns the byte range to send, starting at `first`. Only the first batch may exceed the limit,
/// and only if `first_batch_whole` is set.
fn limit_range(first: &LocatedBatch, end: u64, limit: &ReadLimit) -> (u64, u64) {
    let start = first.position;
    if first.end() > end {
        return (start, start);
    }
    if first.size > limit.bytes_max as u64 {
        let end = if limit.first_batch_whole { first.end() } else { start };
        return (start, end);
    }
    (start, end.min(start + limit.bytes_max as u64))
}

/// Prefetches a range into the page cache, so that sending it does not block. Cached pages come in
/// runs, so one probe per step suffices, and only missing steps are read.
fn prefetch(file: &Arc<dyn File>, start: u64, end: u64) -> io::Result<()> {
    // The header at `start` has just been read. If the probe misses it, the system does not
    // support probes, and every step would be read twice.
    if file.read_resident_at(&mut [0], start)?.is_none() {
        return Ok(());
    }
    let mut buffer = Vec::new();
    let mut position = start;
    while position < end {
        let len = PREFETCH_STEP_BYTES.min((end - position) as usize);
        if file.read_resident_at(&mut [0], position + len as u64 - 1)?.is_none() {
            buffer.resize(PREFETCH_STEP_BYTES, 0);
            file.read_at(&mut buffer[..len], position)?;
        }
        position += len as u64;
    }
    Ok(())
}

impl LogView {
    /// Returns a range of the `.log` of segment `number`, and reads ahead. Blocks.
    fn read_remote(
        &self,
        number: usize,
        remote: &RemoteFiles,
        range: Range<u64>,
    ) -> io::Result<Slice> {
        let object = remote.object()?;
        let opened = object.open_range(range.clone());
        let mut blocks = object.read_ahead(range.end, object.read_ahead_blocks(range.start));
        let mut later = self.segments.sealed[number + 1..].iter();
        while blocks > 0
            && let Some(segment) = later.next()
            && let Some(next) = segment.files.remote()
        {
            let next = next.object()?;
            // Every read begins with the offset index, which follows the batches.
            next.read_ahead(segment.sealed_len, 1);
            blocks = next.read_ahead(0, blocks).min(blocks - 1);
        }
        let mut slice = Slice::default();
        for (file, Range { start, end }) in opened? {
            prefetch(&file, start, end)?;
            let len = (end - start) as usize;
            slice.parts.push(Part::File { file, position: start, len });
            slice.len += len;
        }
        Ok(slice)
    }
}
