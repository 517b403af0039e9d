//! What the indexes of a log tell about lost batches.

use std::io;
use std::path::Path;

use highwater_env::{FileSystem, SEGMENT_FILE_BYTES_MAX};
use highwater_records::format::aborted_index::{self, AbortedEntry};
use highwater_records::format::offset_index::OffsetIndex;
use highwater_records::format::time_index::TimeIndex;
use highwater_types::Offset;

use crate::segment::{FileKind, file_name};

/// The index files in a partition directory. Its methods block.
pub(crate) struct IndexFiles<'a> {
    pub(crate) files: &'a dyn FileSystem,
    pub(crate) directory: &'a Path,
}

impl IndexFiles<'_> {
    /// Returns `None` if the transaction index of the segment is missing or invalid.
    pub(crate) fn aborted(&self, base: Offset) -> io::Result<Option<Vec<AbortedEntry>>> {
        let bytes = self.read(base, FileKind::TransactionIndex)?;
        Ok(bytes.and_then(|bytes| aborted_index::decode(&bytes, base).ok()))
    }

    /// The offsets that the last entry of each index of the segment names.
    pub(crate) fn last_offsets(&self, base: Offset) -> io::Result<Vec<Offset>> {
        let offsets = self.read(base, FileKind::OffsetIndex)?.unwrap_or_default();
        let times = self.read(base, FileKind::TimeIndex)?.unwrap_or_default();
        // Kafka preallocates both with zeros.
        let offset = OffsetIndex::new(&offsets, base).last().filter(|last| last.position > 0);
        let time = TimeIndex::new(&times, base).last().filter(|last| last.timestamp.get() > 0);
        let abort = self.aborted(base)?.unwrap_or_default().pop();
        let named = [
            offset.map(|last| last.offset),
            time.map(|last| last.offset),
            abort.map(|last| last.last_offset),
        ];
        Ok(named.into_iter().flatten().collect())
    }

    fn read(&self, base: Offset, kind: FileKind) -> io::Result<Option<Vec<u8>>> {
        self.files.read_up_to(&self.directory.join(file_name(base, kind)), SEGMENT_FILE_BYTES_MAX)
    }
}
