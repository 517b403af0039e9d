//! Scans a segment file. A [`HeaderScan`] reads the batch headers, and the records only for a
//! checksum. A [`BatchReader`] buffers whole batches, for recovery, compaction and full scans.

use std::io;
use std::sync::Arc;

use highwater_env::File;
use highwater_records::batch::{BatchHeader, HEADER_LEN, MAGIC_V2};
use highwater_records::marker::{EndMarker, read_marker};
use highwater_records::scan::resync::is_valid_batch;
use highwater_records::scan::{Framing, MAGIC_END, StoredBatch, frame};
use highwater_storage::checksum;
use highwater_types::{LeaderEpoch, Offset, Timestamp};

use super::Access;

/// An upper bound for a transaction marker; Kafka's have 78 bytes. It keeps a corrupt length from
/// causing a read of a whole segment.
const MARKER_BYTES_MAX: u64 = 4 * 1024;

/// The size of the first read, within which most scans end.
const BLOCK_BYTES_MIN: usize = 4 << 10;
/// Reads double up to this size.
const BLOCK_BYTES_MAX: usize = 64 << 10;

/// The size of a read after a large batch, where only the next header is needed.
const HEADER_READ_BYTES: usize = 128;

/// The position and header fields of a stored batch of any magic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LocatedBatch {
    /// The position in its file, or in the bytes it was parsed from.
    pub(crate) position: u64,
    /// Bytes of the whole batch.
    pub(crate) size: u64,
    /// For a compressed wrapper of magic 0 or 1 this is the *last* offset; the first requires
    /// decompression.
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    /// −1 for magic 0.
    pub(crate) max_timestamp: Timestamp,
    /// −1 before magic 2.
    pub(crate) leader_epoch: LeaderEpoch,
    /// `None` before magic 2.
    pub(crate) header: Option<BatchHeader>,
}

impl LocatedBatch {
    /// The position of the next batch.
    pub(crate) fn end(&self) -> u64 {
        self.position + self.size
    }

    /// Reads the whole batch from its file. Blocks.
    pub(crate) fn read_batch(&self, file: &dyn File) -> io::Result<Vec<u8>> {
        let mut batch = vec![0; usize::try_from(self.size).map_err(io::Error::other)?];
        file.read_at(&mut batch, self.position)?;
        Ok(batch)
    }

    /// Reads the transaction marker from its file, if the batch is one. Blocks.
    pub(crate) fn read_marker(&self, file: &dyn File) -> io::Result<Option<EndMarker>> {
        match &self.header {
            Some(header) if header.is_control() && self.size <= MARKER_BYTES_MAX => {
                Ok(read_marker(header, &self.read_batch(file)?))
            }
            _ => Ok(None),
        }
    }

    /// Parses the header at the start of `bytes`; [`HEADER_LEN`] bytes suffice. Returns `None` if
    /// it is malformed or incomplete.
    pub(crate) fn parse(bytes: &[u8], position: u64) -> Option<Self> {
        let size = match frame(bytes) {
            Framing::Whole(size) => size,
            Framing::Partial(size) if size > MAGIC_END + 1 => size,
            Framing::Partial(_) | Framing::Corrupt(_) => return None,
        };
        let size = size as u64;
        if bytes[16] as i8 == MAGIC_V2 {
            let header = BatchHeader::parse(bytes)?;
            return Some(Self {
                position,
                size,
                base_offset: header.base_offset,
                last_offset: header.last_offset(),
                max_timestamp: header.max_timestamp,
                leader_epoch: header.partition_leader_epoch,
                header: Some(header),
            });
        }
        let offset = Offset::new(i64_at(bytes, 0)?);
        let max_timestamp = if bytes[16] == 0 { -1 } else { i64_at(bytes, 18)? };
        Some(Self {
            position,
            size,
            base_offset: offset,
            last_offset: offset,
            max_timestamp: Timestamp::new(max_timestamp),
            leader_epoch: LeaderEpoch::NONE,
            header: None,
        })
    }
}

fn i64_at(bytes: &[u8], at: usize) -> Option<i64> {
    bytes.get(at..)?.first_chunk().map(|raw| i64::from_be_bytes(*raw))
}

/// Iterates over the batch headers in a range of a file. Ends at the first incomplete or malformed
/// batch.
#[derive(Debug)]
pub(crate) struct HeaderScan {
    file: Arc<dyn File>,
    access: Access,
    position: u64,
    end: u64,
    block: Vec<u8>,
    block_position: u64,
    block_len: usize,
    block_len_max: usize,
    skips_large_batches: bool,
    /// Beyond this position, only what is needed is read.
    read_ahead_end: u64,
}

impl HeaderScan {
    /// Scans from `position`, which must be a batch boundary, to `end`.
    pub(crate) fn new(file: Arc<dyn File>, position: u64, end: u64) -> Self {
        Self::with_access(Access::Blocking, file, position, end)
    }

    pub(crate) fn with_access(
        access: Access,
        file: Arc<dyn File>,
        position: u64,
        end: u64,
    ) -> Self {
        Self {
            file,
            access,
            position,
            end,
            block: Vec::new(),
            block_position: 0,
            block_len: BLOCK_BYTES_MIN,
            block_len_max: BLOCK_BYTES_MAX,
            skips_large_batches: false,
            read_ahead_end: end,
        }
    }

    /// As [`HeaderScan::new`], for data that is probably in the page cache: uses small reads, which
    /// skip most of a large batch.
    pub(crate) fn with_small_reads(file: Arc<dyn File>, position: u64, end: u64) -> Self {
        Self { block_len_max: BLOCK_BYTES_MIN, ..Self::new(file, position, end) }
    }

    pub(crate) fn file(&self) -> &Arc<dyn File> {
        &self.file
    }

    /// The position of the next batch.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    pub(crate) fn access(&self) -> Access {
        self.access
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.position >= self.end
    }

    /// Returns to an earlier batch boundary.
    pub(crate) fn rewind(&mut self, position: u64) {
        self.position = position;
    }

    /// Makes the scan read only a header after a large batch. Intended for data in the page cache.
    pub(crate) fn skip_large_batches(&mut self) {
        self.skips_large_batches = true;
    }

    /// Makes the scan read nothing ahead beyond `end`, where it might need another download.
    pub(crate) fn read_ahead_to(&mut self, end: u64) {
        self.read_ahead_end = end;
    }

    /// True if the next batch ends after `position`, or its header does.
    pub(crate) fn is_next_beyond(&mut self, position: u64) -> io::Result<bool> {
        if self.position + MAGIC_END as u64 >= position {
            return Ok(true);
        }
        Ok(self.peek()?.is_some_and(|next| next.end() > position))
    }

    /// Verifies the checksum of a batch of this file. It passes through the scan's buffer, so that
    /// it stays in the processor's cache, and a corrupt length determines no allocation.
    pub(crate) fn has_valid_checksum(&mut self, batch: &LocatedBatch) -> io::Result<bool> {
        // In both formats the checksum covers everything after its own field.
        let covered = batch.position + if batch.header.is_some() { 21 } else { 16 };
        let Some(stored) = self.bytes_at(covered - 4, 4)?.first_chunk().copied() else {
            return Ok(false);
        };
        let mut computed = 0;
        let mut position = covered;
        while position < batch.end() {
            let bytes = self.bytes_at(position, 1)?;
            if bytes.is_empty() {
                return Ok(false);
            }
            let bytes = &bytes[..bytes.len().min((batch.end() - position) as usize)];
            computed = match batch.header {
                Some(_) if position == covered => checksum::crc32c(bytes),
                Some(_) => checksum::crc32c_append(computed, bytes),
                None => crc32_append(computed, bytes),
            };
            position += bytes.len() as u64;
            if position < batch.end() {
                self.block_len = self.block_len_max;
                self.read_ahead_end = self.read_ahead_end.max(batch.end());
            }
        }
        Ok(computed == u32::from_be_bytes(stored))
    }

    /// Returns the next header and advances past its batch.
    pub(crate) fn next(&mut self) -> io::Result<Option<LocatedBatch>> {
        let batch = self.peek()?;
        if let Some(batch) = &batch {
            self.position = batch.end();
            if self.skips_large_batches && batch.size >= BLOCK_BYTES_MIN as u64 {
                self.block_len = HEADER_READ_BYTES;
            }
        }
        Ok(batch)
    }

    /// Returns the next header without advancing.
    pub(crate) fn peek(&mut self) -> io::Result<Option<LocatedBatch>> {
        if self.is_at_end() {
            return Ok(None);
        }
        let position = self.position;
        let end = self.end;
        let bytes = self.bytes_at(position, (HEADER_LEN as u64).min(end - position))?;
        Ok(LocatedBatch::parse(bytes, position).filter(|batch| batch.end() <= end))
    }

    /// Returns the buffered bytes from `position` on, of which there are at least `wanted` unless
    /// the file has ended.
    fn bytes_at(&mut self, position: u64, wanted: u64) -> io::Result<&[u8]> {
        let block_end = self.block_position + self.block.len() as u64;
        if position < self.block_position || position + wanted > block_end {
            let ahead = self.read_ahead_end.saturating_sub(position).max(HEADER_LEN as u64);
            let len = ahead.min(self.end.saturating_sub(position)).min(self.block_len as u64);
            self.block.resize(len as usize, 0);
            self.block_position = position;
            let read = self.access.read(self.file.as_ref(), &mut self.block, position);
            self.block.truncate(read.as_ref().map_or(0, |read| *read));
            read?;
            self.block_len = (self.block_len * 2).min(self.block_len_max);
        }
        Ok(&self.block[(position - self.block_position) as usize..])
    }
}

/// Continues the checksum of a message of magic 0 or 1.
fn crc32_append(checksum: u32, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(checksum);
    hasher.update(bytes);
    hasher.finalize()
}

const READ_BYTES: usize = 1 << 20;
/// A larger batch is verified in the file before it is buffered: its length may be what is damaged.
const UNVERIFIED_BYTES_MAX: usize = 16 << 20;

/// Reads batches up to an end position; stops at the first incomplete or malformed one.
#[derive(Debug)]
pub(crate) struct BatchReader {
    file: Arc<dyn File>,
    /// File position of `buffer[used]`.
    position: u64,
    end: u64,
    buffer: Vec<u8>,
    used: usize,
    read_bytes: usize,
}

impl BatchReader {
    /// Reads from `position`, which must be a batch boundary, to `end`.
    pub(crate) fn new(file: Arc<dyn File>, position: u64, end: u64) -> Self {
        Self { file, position, end, buffer: Vec::new(), used: 0, read_bytes: READ_BYTES }
    }

    /// Sets the read size. A larger batch is still read whole.
    pub(crate) fn with_read_bytes(self, read_bytes: usize) -> Self {
        Self { read_bytes, ..self }
    }

    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next batch and its position. Its checksum is not verified. Blocks.
    pub(crate) fn next(&mut self) -> io::Result<Option<(u64, StoredBatch<'_>)>> {
        let size = loop {
            match frame(&self.buffer[self.used..]) {
                Framing::Whole(size) => break size,
                Framing::Partial(needed) if self.position + needed as u64 <= self.end => {
                    if needed > UNVERIFIED_BYTES_MAX
                        && !is_valid_batch(self.file.as_ref(), self.position..self.end)?
                    {
                        return Ok(None);
                    }
                    self.fill(needed)?;
                }
                Framing::Partial(_) | Framing::Corrupt(_) => return Ok(None),
            }
        };
        let from = self.used;
        let position = self.position;
        self.used += size;
        self.position += size as u64;
        Ok(StoredBatch::first(&self.buffer[from..]).map(|batch| (position, batch)))
    }

    /// Fills the buffer with at least `needed` bytes of the next batch.
    fn fill(&mut self, needed: usize) -> io::Result<()> {
        self.buffer.drain(..self.used);
        self.used = 0;
        let have = self.buffer.len();
        let left = usize::try_from(self.end - self.position).unwrap_or(usize::MAX);
        let len = needed.max(self.read_bytes).min(left);
        self.buffer.resize(len, 0);
        let read = self.file.read_at(&mut self.buffer[have..], self.position + have as u64)?;
        self.buffer.truncate(have + read);
        // The end came from the file's length, so a short read means that the file was truncated
        // concurrently.
        if have + read < needed { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }
}
