//! Reads a file through a fixed-size buffer, so that memory use does not depend on the file's
//! length.

use std::io;
use std::sync::Arc;

use highwater_env::File;

/// The number of bytes read at a time.
const WINDOW_BYTES: usize = 1 << 20;

/// A file with a buffer of its most recently read part.
pub(super) struct Window {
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
        Ok(Self {
            file,
            end: limit.map_or(len, |limit| limit.min(len)),
            from: 0,
            bytes: Vec::new(),
        })
    }

    pub fn end(&self) -> u64 {
        self.end
    }

    pub fn file_len(&self) -> io::Result<u64> {
        self.file.len()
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

/// Reads a file as a sequence of fixed-size entries.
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
        self.window.end()
    }

    /// The number of bytes after the last complete entry.
    pub fn torn_bytes(&self) -> u64 {
        self.window.end() % LEN as u64
    }
}
