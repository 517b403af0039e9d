//! Reads entries of an offset or time index file, through a memory map where there is one.
//!
//! A map only saves system calls. Whenever it cannot supply an entry the file is read instead, so a
//! lookup has the same result, or the same error, with and without a map. See
//! `docs/internals/decisions/19-mapped-indexes.md`.

use std::cell::OnceCell;
use std::io;
use std::sync::Arc;

use highwater_env::{File, MappedFile};

use super::files::{Access, FileKind};

#[cfg(test)]
mod tests;

/// A smaller index is searched with at most ten reads, which does not justify a map.
const MAPPED_BYTES_MIN: u64 = 4 << 10;

/// An open index file, for the duration of one lookup.
#[derive(Debug)]
pub(super) struct IndexFile {
    file: Arc<dyn File>,
    access: Access,
    map: Option<Arc<MappedFile>>,
}

impl IndexFile {
    pub(super) fn unmapped(file: Arc<dyn File>, access: Access) -> Self {
        Self { file, access, map: None }
    }

    /// Returns the encoded entry number `at`.
    pub(super) fn entry<const LEN: usize>(&self, at: usize) -> io::Result<[u8; LEN]> {
        let mapped = self.map.as_ref().and_then(|map| map.read(at * LEN));
        // Past the end of a truncated file, the rest of the last page reads as zeros.
        match mapped.filter(|entry| *entry != [0; LEN]) {
            Some(entry) => Ok(entry),
            None => read_entry(self.file.as_ref(), self.access, at),
        }
    }
}

/// The memory maps of a sealed segment's indexes. One that was declined is `None`, and is not
/// retried until the segment has been closed.
#[derive(Debug, Default)]
pub(super) struct IndexMaps {
    offset_index: OnceCell<Option<Arc<MappedFile>>>,
    time_index: OnceCell<Option<Arc<MappedFile>>>,
}

impl IndexMaps {
    /// Pairs `file` with its map, which the first call creates. Blocks.
    pub(super) fn attach(&self, kind: FileKind, file: Arc<dyn File>) -> IndexFile {
        let slot = match kind {
            FileKind::OffsetIndex => &self.offset_index,
            FileKind::TimeIndex => &self.time_index,
            _ => return IndexFile::unmapped(file, Access::Blocking),
        };
        let map = slot.get_or_init(|| file.map(MAPPED_BYTES_MIN).map(Arc::new)).clone();
        IndexFile { file, access: Access::Blocking, map }
    }
}

/// Reads the encoded entry number `at` with a system call.
pub(super) fn read_entry<const LEN: usize>(
    file: &dyn File,
    access: Access,
    at: usize,
) -> io::Result<[u8; LEN]> {
    let mut entry = [0; LEN];
    let read = access.read(file, &mut entry, (at * LEN) as u64)?;
    if read == LEN { Ok(entry) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}
