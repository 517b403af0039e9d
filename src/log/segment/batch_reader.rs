//! A buffered reader of whole batches from a segment file, for recovery, compaction and full scans.

use std::io;
use std::sync::Arc;

use highwater_env::File;
use highwater_records::scan::resync::is_valid_batch;
use highwater_records::scan::{Framing, StoredBatch, frame};

/// Bytes read at a time.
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
