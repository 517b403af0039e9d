//! The transaction index of the active segment as the appender writes it.
//!
//! An entry is written before the marker that it tells of: without it readers would take aborted records for committed ones, so a
//! disk that has no room for the entry must not take the marker either. It counts once the marker is in the log.

use std::io;
use std::sync::Arc;

use crate::env::File;
use crate::log::format::aborted_index::{AbortedEntry, ENTRY_LEN};
use crate::log::segment::{FileKind, Segment, SegmentFiles};

/// The file, opened when it is first needed and kept: a log in which much is aborted must not open it each time.
#[derive(Debug, Default)]
pub(in crate::log) struct AbortedWriter {
    opened: Option<Opened>,
    /// Its name may not be on disk yet.
    is_new: bool,
    /// An entry was added since the last sync.
    is_unsynced: bool,
}

#[derive(Debug)]
struct Opened {
    file: Arc<dyn File>,
    /// Bytes of the entries that count.
    len: u64,
}

/// What is to be synced.
#[derive(Debug)]
pub(in crate::log) struct UnsyncedAborted {
    pub(in crate::log) file: Arc<dyn File>,
    /// The directory too.
    pub(in crate::log) is_new: bool,
}

impl AbortedWriter {
    /// Writes the next entry, creating the file with the first one. It is to be kept or cut off.
    pub(in crate::log) fn write(
        &mut self,
        files: &SegmentFiles,
        entry: &AbortedEntry,
    ) -> io::Result<()> {
        let opened = self.open(files)?;
        opened.file.write_all_at(&entry.encode(), opened.len)
    }

    fn open(&mut self, files: &SegmentFiles) -> io::Result<&Opened> {
        if self.opened.is_none() {
            let file = files.open_or_create(FileKind::TransactionIndex)?;
            let len = file.len()?;
            self.is_new |= len == 0;
            self.opened = Some(Opened { file, len });
        }
        Ok(self.opened.as_ref().expect("just opened"))
    }

    /// Closes the file; a sync that it is owed is not forgotten.
    pub(in crate::log) fn rest(&mut self) {
        self.opened = None;
    }

    /// Opens the file again if it is owed a sync.
    pub(in crate::log) fn wake(&mut self, files: &SegmentFiles) -> io::Result<()> {
        if self.is_unsynced { self.open(files).map(drop) } else { Ok(()) }
    }

    /// The marker of the entry that was written last is in the log.
    pub(in crate::log) fn keep(&mut self) {
        if let Some(opened) = &mut self.opened {
            opened.len += ENTRY_LEN as u64;
            self.is_unsynced = true;
        }
    }

    /// Cuts off an entry, or a part of one, whose marker is not in the log.
    pub(in crate::log) fn cut(&mut self) -> io::Result<()> {
        self.opened.as_ref().map_or(Ok(()), |opened| opened.file.set_len(opened.len))
    }

    /// What must be synced for the entries since the last call.
    pub(in crate::log) fn take_unsynced(&mut self) -> Option<UnsyncedAborted> {
        let opened = self.opened.as_ref().filter(|_| self.is_unsynced)?;
        self.is_unsynced = false;
        let is_new = std::mem::take(&mut self.is_new);
        Some(UnsyncedAborted { file: Arc::clone(&opened.file), is_new })
    }
}

/// Gives a segment an index that says that nothing was aborted, unless it has one. Not synced: without it the segment is searched.
pub(in crate::log) fn put_empty_index(segment: &Segment) -> io::Result<()> {
    segment.files.open_or_create(FileKind::TransactionIndex).map(drop)
}
