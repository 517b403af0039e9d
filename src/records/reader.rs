//! Reads the records of a batch without holding all of it in decompressed form.
//!
//! A compressed batch passes through a window that holds the current record and whatever the codec
//! produced with it. The window grows to the largest record as its bytes arrive, and is reused by
//! the next reader on the same thread.

use std::cell::Cell;
use std::sync::Arc;

use highwater_config::Codec;
use highwater_env::{ByteBudget, GrowError, GrowingPermit};

use super::batch::{BatchHeader, UnknownCodec};
use super::compress::{DecompressError, Decompressor, Window};
use super::cursor::{Cursor, CursorError};
use super::record::{Record, RecordDamage, Records, end_of_records};

#[cfg(test)]
mod tests;

/// A larger window is not reused, so that one large record does not pin memory forever.
const WINDOW_KEPT_MAX: usize = 256 * 1024;

/// Window and codec memory that a thread may use outside the budget. It suffices for the 1 MB
/// batches that clients send, so these are validated even when the budget is exhausted. The number
/// of threads is bounded.
const UNCOUNTED_BYTES_MAX: usize = 1536 * 1024;

/// The maximum decompressed size of a stored batch, which was validated when it was appended.
/// Records pass through a window, so this bounds time, not memory.
pub const STORED_BYTES_MAX: usize = i32::MAX as usize;

thread_local! {
    /// The window of the last reader of this thread.
    static WINDOW: Cell<Window> = const { Cell::new(Window::EMPTY) };
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadRecordError {
    /// The records are malformed or contradict the header.
    #[error(transparent)]
    Damage(#[from] RecordDamage),
    #[error(transparent)]
    Codec(#[from] UnknownCodec),
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    /// A record is larger than allowed once it is decompressed. The text is Kafka's.
    #[error("Invalid record size: {size} exceeds the configured maximum record size of {limit}.")]
    RecordTooLarge {
        size: usize,
        /// `max.decompressed.message.bytes`.
        limit: usize,
    },
    #[error("cannot decompress or recompress the batch: {0}")]
    Memory(#[from] GrowError),
}

/// Iterates over the records of one magic 2 batch. Ends after the first error.
pub struct RecordReader<'a> {
    source: Source<'a>,
    left: i32,
    ended: bool,
}

enum Source<'a> {
    Uncompressed(Cursor<'a>),
    Compressed(Box<Compressed<'a>>),
}

struct Compressed<'a> {
    stream: Decompressor<'a>,
    window: Window,
    /// The position of the next record in the window.
    at: usize,
    /// Bytes decompressed so far.
    decompressed: usize,
    limit: usize,
    record_limit: usize,
    at_end: bool,
    memory: GrowingPermit<'a>,
    /// See [`RecordReader::counting_copies`].
    copies: usize,
}

pub fn for_each_record(
    header: &BatchHeader,
    records: &[u8],
    decompressed_bytes_max: usize,
    visit: impl FnMut(&Record<'_>),
) -> Result<(), ReadRecordError> {
    RecordReader::new(header, records, decompressed_bytes_max)?.for_each(visit)
}

impl<'a> RecordReader<'a> {
    /// Reads `records`, the bytes after the header. Compressed records may expand to at most
    /// `decompressed_bytes_max`.
    pub fn new(
        header: &BatchHeader,
        records: &'a [u8],
        decompressed_bytes_max: usize,
    ) -> Result<Self, ReadRecordError> {
        let source = match header.codec()? {
            Codec::None => Source::Uncompressed(Cursor::new(records)),
            codec => Source::Compressed(Box::new(Compressed {
                stream: Decompressor::new(codec, records)?,
                window: WINDOW.take(),
                at: 0,
                decompressed: 0,
                limit: decompressed_bytes_max,
                record_limit: usize::MAX,
                at_end: false,
                memory: GrowingPermit::default(),
                copies: 0,
            })),
        };
        Ok(Self { source, left: header.records_count, ended: false })
    }

    /// Rejects larger records in a compressed batch before decompressing them
    /// (`max.decompressed.message.bytes`).
    pub fn with_record_bytes_max(mut self, record_bytes_max: usize) -> Self {
        if let Source::Compressed(compressed) = &mut self.source {
            compressed.record_limit = record_bytes_max;
        }
        self
    }

    /// Charges window and codec memory to `budget` before allocating it.
    pub fn with_budget(mut self, budget: Option<&'a Arc<ByteBudget>>) -> Self {
        if let Source::Compressed(compressed) = &mut self.source {
            compressed.memory = GrowingPermit::new(budget);
        }
        self
    }

    /// Also charges `copies` times the decompressed size, for a caller that keeps the records. One
    /// permit covers both, since two could each be within the limit and yet never be granted
    /// together.
    pub fn counting_copies(mut self, copies: usize) -> Self {
        if let Source::Compressed(compressed) = &mut self.source {
            compressed.copies = copies;
        }
        self
    }

    /// Calls `visit` for each record up to the first error. Faster than [`RecordReader::next`].
    pub fn for_each(mut self, mut visit: impl FnMut(&Record<'_>)) -> Result<(), ReadRecordError> {
        if let (Source::Uncompressed(from), false) = (&self.source, self.ended) {
            for record in Records::new(from.rest(), self.left) {
                visit(&record?);
            }
            return Ok(());
        }
        while let Some(record) = self.next() {
            visit(&record?);
            if let Source::Compressed(compressed) = &mut self.source {
                self.left -= compressed.each_in_window(self.left, &mut visit);
            }
        }
        Ok(())
    }

    /// Returns the next record, which is borrowed until the following call.
    #[expect(clippy::should_implement_trait, reason = "the record borrows from the reader")]
    pub fn next(&mut self) -> Option<Result<Record<'_>, ReadRecordError>> {
        if self.left <= 0 || self.ended {
            return self.end().map(Err);
        }
        self.left -= 1;
        let record = match &mut self.source {
            Source::Uncompressed(from) => Record::read(from).map_err(ReadRecordError::from),
            Source::Compressed(compressed) => compressed.next(),
        };
        self.ended = record.is_err();
        Some(record)
    }

    fn end(&mut self) -> Option<ReadRecordError> {
        let rest = match &mut self.source {
            Source::Uncompressed(from) => from.rest(),
            // This also verifies the trailing checksum of codecs that have one.
            Source::Compressed(compressed) if !self.ended => match compressed.rest() {
                Ok(rest) => rest,
                Err(error) => {
                    self.ended = true;
                    return Some(error);
                }
            },
            Source::Compressed(_) => &[],
        };
        end_of_records(&mut self.ended, self.left, rest).map(ReadRecordError::from)
    }
}

impl Compressed<'_> {
    fn next(&mut self) -> Result<Record<'_>, ReadRecordError> {
        while !self.has_complete_record()? && !self.at_end {
            self.refill()?;
        }
        let mut from = Cursor::new(&self.window.bytes()[self.at..]);
        let record = Record::read(&mut from)?;
        self.at = self.window.len() - from.rest().len();
        Ok(record)
    }

    /// Visits up to `max` records that are complete in the window, in place, and returns their
    /// number. An incomplete or malformed record is left to [`Compressed::next`].
    fn each_in_window(&mut self, max: i32, visit: &mut impl FnMut(&Record<'_>)) -> i32 {
        let mut rest = &self.window.bytes()[self.at..];
        let mut count = 0;
        while count < max {
            let mut from = Cursor::new(rest);
            match Record::read(&mut from) {
                Ok(record) if rest.len() - from.rest().len() <= self.record_limit => visit(&record),
                Ok(_) | Err(_) => break,
            }
            rest = from.rest();
            count += 1;
        }
        self.at = self.window.len() - rest.len();
        count
    }

    /// True if the window continues with a complete record, or with bytes that no further input can
    /// make valid.
    fn has_complete_record(&self) -> Result<bool, ReadRecordError> {
        let mut from = Cursor::new(&self.window.bytes()[self.at..]);
        match from.varint() {
            Ok(size) => match usize::try_from(size) {
                Ok(size) if size > self.record_limit => {
                    Err(ReadRecordError::RecordTooLarge { size, limit: self.record_limit })
                }
                Ok(size) if size > self.limit => {
                    Err(DecompressError::TooLarge { limit: self.limit }.into())
                }
                Ok(size) => Ok(from.rest().len() >= size),
                Err(_) => Ok(true),
            },
            Err(CursorError::Short) => Ok(false),
            Err(CursorError::Varint) => Ok(true),
        }
    }

    /// Returns the rest of the window, refilling it first if it is empty.
    fn rest(&mut self) -> Result<&[u8], ReadRecordError> {
        while !self.at_end && self.at == self.window.len() {
            self.refill()?;
        }
        Ok(&self.window.bytes()[self.at..])
    }

    fn refill(&mut self) -> Result<(), ReadRecordError> {
        self.window.consume(self.at);
        self.at = 0;
        let held = self.stream.held_bytes_max_with(self.window.len(), self.window.capacity());
        let held = held.saturating_sub(UNCOUNTED_BYTES_MAX);
        self.memory.grow_to(held + self.copies * self.decompressed)?;
        let before = self.window.len();
        self.at_end = !self.stream.fill(&mut self.window)?;
        self.decompressed += self.window.len() - before;
        if self.decompressed > self.limit {
            return Err(DecompressError::TooLarge { limit: self.limit }.into());
        }
        Ok(self.memory.grow_to(held + self.copies * self.decompressed)?)
    }
}

impl Drop for Compressed<'_> {
    fn drop(&mut self) {
        if self.window.capacity() <= WINDOW_KEPT_MAX {
            self.window.clear();
            WINDOW.set(std::mem::take(&mut self.window));
        }
    }
}
