//! Writes a metadata log from a snapshot and the batches after it. Nothing is synced.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::{SnapshotId, create_segment, write_snapshot_file};
use crate::env::{File, FileSystem};
use crate::types::Offset;

/// A metadata log that is being written. Its methods block.
#[derive(Debug)]
pub(crate) struct MetadataImport {
    segment: Arc<dyn File>,
    len: u64,
    end: Offset,
}

impl MetadataImport {
    pub(crate) fn create(
        files: &dyn FileSystem,
        directory: &Path,
        id: SnapshotId,
        snapshot: &[u8],
    ) -> io::Result<Self> {
        let segment = create_segment(files, directory, id.end)?.file;
        write_snapshot_file(files, directory, id, snapshot)?;
        Ok(Self { segment, len: 0, end: id.end })
    }

    /// Appends the batches of one change, unless the snapshot has it.
    pub(crate) fn append(&mut self, offsets: Range<Offset>, batches: &[u8]) -> io::Result<()> {
        if offsets.end <= self.end {
            return Ok(());
        }
        if offsets.start != self.end {
            let text = format!("the metadata has a gap from offset {}", self.end);
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        self.segment.write_all_at(batches, self.len)?;
        self.len += batches.len() as u64;
        self.end = offsets.end;
        Ok(())
    }
}
