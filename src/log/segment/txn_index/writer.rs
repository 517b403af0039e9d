//! Writes the transaction index of the active segment.
//!
//! An entry is written before its abort marker. Without the entry, readers would treat aborted
//! records as committed, so if the disk is too full for the entry, the marker must not be appended
//! either. The entry is committed once the marker is in the log.

use std::io;
use std::sync::Arc;

use highwater_env::File;
use highwater_records::format::aborted_index::{AbortedEntry, ENTRY_LEN};

use crate::segment::{FileKind, Segment, SegmentFiles};

/// Opens the file on first use and keeps it open, since some logs abort frequently.
#[derive(Debug, Default)]
pub(crate) struct TxnIndexWriter {
    opened: Option<OpenFile>,
    /// The file's directory entry may not have been synced.
    is_new: bool,
    /// An entry was added since the last sync.
    is_unsynced: bool,
}

#[derive(Debug)]
struct OpenFile {
    file: Arc<dyn File>,
    /// The length of the committed entries.
    len: u64,
}

/// A transaction index that needs an fsync.
#[derive(Debug)]
pub(crate) struct UnsyncedTxnIndex {
    pub(crate) file: Arc<dyn File>,
    /// The file is new, so its directory needs an fsync too.
    pub(crate) is_new: bool,
}

impl TxnIndexWriter {
    /// Writes the next entry, creating the file if necessary. The caller must then commit or
    /// truncate it.
    pub(crate) fn write(&mut self, files: &SegmentFiles, entry: &AbortedEntry) -> io::Result<()> {
        let opened = self.open(files)?;
        opened.file.write_all_at(&entry.encode(), opened.len)
    }

    fn open(&mut self, files: &SegmentFiles) -> io::Result<&OpenFile> {
        if self.opened.is_none() {
            let file = files.open_or_create(FileKind::TransactionIndex)?;
            let len = file.len()?;
            self.is_new |= len == 0;
            self.opened = Some(OpenFile { file, len });
        }
        Ok(self.opened.as_ref().expect("just opened"))
    }

    /// Closes the file, but remembers a pending fsync.
    pub(crate) fn close(&mut self) {
        self.opened = None;
    }

    /// Reopens the file if an fsync is pending.
    pub(crate) fn reopen_if_unsynced(&mut self, files: &SegmentFiles) -> io::Result<()> {
        if self.is_unsynced { self.open(files).map(drop) } else { Ok(()) }
    }

    /// Commits the last written entry, whose marker is now in the log.
    pub(crate) fn commit(&mut self) {
        if let Some(opened) = &mut self.opened {
            opened.len += ENTRY_LEN as u64;
            self.is_unsynced = true;
        }
    }

    /// Truncates a complete or partial entry whose marker was not appended.
    pub(crate) fn truncate_uncommitted(&mut self) -> io::Result<()> {
        self.opened.as_ref().map_or(Ok(()), |opened| opened.file.set_len(opened.len))
    }

    pub(crate) fn is_unsynced(&self) -> bool {
        self.is_unsynced
    }

    /// Takes the file if entries were committed since the last call.
    pub(crate) fn take_unsynced(&mut self) -> Option<UnsyncedTxnIndex> {
        if !self.is_unsynced {
            return None;
        }
        let opened = self.opened.as_ref()?;
        self.is_unsynced = false;
        let is_new = std::mem::take(&mut self.is_new);
        Some(UnsyncedTxnIndex { file: Arc::clone(&opened.file), is_new })
    }
}

/// Creates an empty transaction index unless the segment has one. It is not synced: if it is lost,
/// the segment is scanned.
pub(crate) fn create_empty_txn_index(segment: &Segment) -> io::Result<()> {
    segment.files.open_or_create(FileKind::TransactionIndex).map(drop)
}
