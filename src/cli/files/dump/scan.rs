//! Scans a `.log` file batch by batch, and resynchronizes after corruption. Files are read through
//! a fixed-size buffer, so that memory use does not depend on their length.

use std::io;
use std::sync::Arc;

use highwater_env::File;
use highwater_records::scan::{BatchDamage, Framing, MAGIC_END, StoredBatch, frame};
use highwater_types::Offset;

/// A larger batch is not read into memory; only its position and size are reported.
const BATCH_BYTES_MAX: usize = 128 * 1024 * 1024;

/// The largest batch that is considered when resynchronizing. Random bytes often look like the
/// header of a larger one.
const RESYNC_BATCH_BYTES_MAX: usize = 32 * 1024 * 1024;

/// How many bytes resynchronization may read to verify candidate batches, per byte of the file.
const RESYNC_READ_FACTOR: u64 = 4;

/// The number of bytes needed to determine the size of a batch.
const PREFIX_LEN: usize = MAGIC_END + 1;

pub(crate) enum ScanItem<'a> {
    /// A correctly framed batch, with its validation error if any.
    Batch { position: u64, batch: StoredBatch<'a>, damage: Option<BatchDamage> },
    /// A batch that is too large to read. The scan continues after it.
    TooLarge { position: u64, bytes: u64 },
    /// Bytes that are not a batch.
    Gap { from: u64, to: u64, reason: String },
    /// The last batch is incomplete and the file has grown since it was opened, so a write is in
    /// progress.
    Growing { from: u64 },
}

pub(crate) struct SegmentScanner {
    window: Window,
    position: u64,
    resync_bytes_read: u64,
    verifies: bool,
    next_offset_min: Offset,
}

impl SegmentScanner {
    /// Scans the first `limit` bytes, or the whole file, and verifies each batch.
    pub fn new(file: Arc<dyn File>, limit: Option<u64>) -> io::Result<Self> {
        let window = Window::new(file, limit)?;
        Ok(Self {
            window,
            position: 0,
            resync_bytes_read: 0,
            verifies: true,
            next_offset_min: Offset::ZERO,
        })
    }

    /// Turns off verification, so that only the framing is checked.
    pub fn unverified(self) -> Self {
        Self { verifies: false, ..self }
    }

    pub fn end(&self) -> u64 {
        self.window.end
    }

    /// Returns `None` at the end.
    pub fn next(&mut self) -> io::Result<Option<ScanItem<'_>>> {
        let from = self.position;
        let left = self.window.end - from;
        let prefix = self.window.at(from, PREFIX_LEN)?;
        if prefix.is_empty() {
            return Ok(None);
        }
        let reason = match frame(prefix) {
            Framing::Whole(size) => return self.batch(size).map(Some),
            Framing::Partial(size) if size as u64 <= left => return self.batch(size).map(Some),
            Framing::Partial(_) => {
                if self.window.file.len()? > self.window.end {
                    self.position = self.window.end;
                    return Ok(Some(ScanItem::Growing { from }));
                }
                format!("truncated batch: only {left} bytes remain")
            }
            Framing::Corrupt(error) => format!("invalid batch header: {error}"),
        };
        let to = self.resync(from + 1)?;
        self.position = to;
        let reason = if self.is_zero(from, to)? {
            "only zeros, as in a preallocated file".to_owned()
        } else {
            reason
        };
        Ok(Some(ScanItem::Gap { from, to, reason }))
    }

    fn batch(&mut self, size: usize) -> io::Result<ScanItem<'_>> {
        let position = self.position;
        self.position += size as u64;
        if size > BATCH_BYTES_MAX {
            return Ok(ScanItem::TooLarge { position, bytes: size as u64 });
        }
        let verifies = self.verifies;
        let damage = match StoredBatch::first(self.window.at(position, size)?) {
            Some(batch) if verifies => batch.verify().err(),
            Some(_) => None,
            None => return Err(io::ErrorKind::UnexpectedEof.into()),
        };
        if damage.is_some() && !self.is_at_batch_or_end()? {
            // The length field itself may be corrupt.
            self.position = self.resync(position + 1)?.min(self.position);
        }
        let bytes = self.window.at(position, size)?;
        let batch = StoredBatch::first(bytes).ok_or(io::ErrorKind::UnexpectedEof)?;
        if damage.is_none() {
            self.next_offset_min = batch.last_offset().plus(1);
        }
        Ok(ScanItem::Batch { position, batch, damage })
    }

    /// Whether the current position is the end of the file or looks like the start of a batch.
    fn is_at_batch_or_end(&mut self) -> io::Result<bool> {
        let left = self.window.end - self.position;
        let prefix = self.window.at(self.position, PREFIX_LEN)?;
        Ok(match frame(prefix) {
            _ if left == 0 => true,
            Framing::Whole(_) => true,
            Framing::Partial(size) => size as u64 <= left,
            Framing::Corrupt(_) => false,
        })
    }

    /// The position of the first valid batch at or after `from`, or the end if there is none.
    fn resync(&mut self, from: u64) -> io::Result<u64> {
        let end = self.window.end;
        let budget =
            end.saturating_mul(RESYNC_READ_FACTOR).saturating_add(RESYNC_BATCH_BYTES_MAX as u64);
        let mut at = from;
        while at + PREFIX_LEN as u64 <= end {
            let left = usize::try_from(end - at).unwrap_or(usize::MAX);
            let window = self.window.at(at, PREFIX_LEN)?;
            let candidate =
                window.windows(PREFIX_LEN).position(|prefix| could_start_batch(prefix, left));
            let Some(skipped) = candidate else {
                // The window is shorter than a prefix only if the file was truncated concurrently.
                let Some(beyond) = window.len().checked_sub(PREFIX_LEN - 1) else { break };
                at += beyond as u64;
                continue;
            };
            at += skipped as u64;
            if self.is_batch(at)? {
                return Ok(at);
            }
            if self.resync_bytes_read > budget {
                break;
            }
            at += 1;
        }
        Ok(end)
    }

    fn is_batch(&mut self, at: u64) -> io::Result<bool> {
        let left = self.window.end - at;
        let (Framing::Whole(size) | Framing::Partial(size)) =
            frame(self.window.at(at, PREFIX_LEN)?)
        else {
            return Ok(false);
        };
        if size as u64 > left {
            return Ok(false);
        }
        self.resync_bytes_read += size as u64;
        let expected = self.next_offset_min;
        let batch = StoredBatch::first(self.window.at(at, size)?);
        Ok(batch.is_some_and(|batch| batch.last_offset() >= expected && batch.verify().is_ok()))
    }

    fn is_zero(&mut self, from: u64, to: u64) -> io::Result<bool> {
        let mut at = from;
        while at < to {
            let bytes = self.window.at(at, 1)?;
            let len = bytes.len().min(usize::try_from(to - at).unwrap_or(usize::MAX));
            if len == 0 || bytes[..len].iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
            at += len as u64;
        }
        Ok(true)
    }
}

/// Whether the prefix could start a batch that resynchronization would accept.
fn could_start_batch(prefix: &[u8], left: usize) -> bool {
    match frame(prefix) {
        Framing::Whole(size) | Framing::Partial(size) => size <= RESYNC_BATCH_BYTES_MAX.min(left),
        Framing::Corrupt(_) => false,
    }
}

/// The number of bytes read at a time.
const WINDOW_BYTES: usize = 1 << 20;

/// A file with a buffer of its most recently read part.
struct Window {
    file: Arc<dyn File>,
    /// Reads stop at this position.
    end: u64,
    from: u64,
    bytes: Vec<u8>,
}

impl Window {
    /// Covers the file up to its current length, or up to `limit` bytes if that is less.
    pub fn new(file: Arc<dyn File>, limit: Option<u64>) -> io::Result<Self> {
        let len = file.len()?;
        let end = limit.map_or(len, |limit| limit.min(len));
        Ok(Self { file, end, from: 0, bytes: Vec::new() })
    }

    /// Returns the bytes from position `at`: at least `wanted` unless the file ends first, and
    /// usually more.
    pub fn at(&mut self, at: u64, wanted: usize) -> io::Result<&[u8]> {
        let left = usize::try_from(self.end.saturating_sub(at)).unwrap_or(usize::MAX);
        let wanted = wanted.min(left);
        if at < self.from || at + wanted as u64 > self.from + self.bytes.len() as u64 {
            self.bytes.resize(wanted.max(WINDOW_BYTES).min(left), 0);
            // Another process may have truncated the file, so the read can be short.
            let read = self.file.read_at(&mut self.bytes, at)?;
            self.bytes.truncate(read);
            self.bytes.shrink_to(WINDOW_BYTES.max(read));
            self.from = at;
        }
        let skipped = usize::try_from(at - self.from).unwrap_or(usize::MAX);
        Ok(self.bytes.get(skipped..).unwrap_or_default())
    }
}

pub(super) struct Entries<const LEN: usize> {
    window: Window,
    position: u64,
}

impl<const LEN: usize> Entries<LEN> {
    pub fn new(file: Arc<dyn File>) -> io::Result<Self> {
        Ok(Self { window: Window::new(file, None)?, position: 0 })
    }

    /// Returns the next complete entry and its position.
    pub fn next(&mut self) -> io::Result<Option<(u64, [u8; LEN])>> {
        let position = self.position;
        let entry = self.window.at(position, LEN)?.first_chunk().copied();
        self.position += if entry.is_some() { LEN as u64 } else { 0 };
        Ok(entry.map(|entry| (position, entry)))
    }

    pub fn file_bytes(&self) -> u64 {
        self.window.end
    }

    /// The number of bytes after the last complete entry.
    pub fn torn_bytes(&self) -> u64 {
        self.window.end % LEN as u64
    }
}
