//! Reads the entries of a `.txnindex` file.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_env::File;
use highwater_records::batch::crc32c;
use highwater_records::format::aborted_index::{self, AbortedEntry, ENTRY_LEN};
use highwater_types::Offset;

use super::blocks::{Block, Blocks};
use crate::error::invalid_data;
use crate::segment::checked_scan::CorruptBatch;
use crate::segment::{FileKind, Segment};

/// True if the transaction has a batch or its marker in `range`, or begins before and ends after
/// it.
pub(crate) fn overlaps(entry: &AbortedEntry, range: &Range<Offset>) -> bool {
    entry.last_offset >= range.start && entry.first_offset < range.end
}

/// Reads all entries of a segment's transaction index, which must exist. Blocks.
pub(crate) fn read(segment: &Segment) -> io::Result<Vec<AbortedEntry>> {
    let bytes = segment.files.open(FileKind::TransactionIndex)?.read_all()?;
    aborted_index::decode(&bytes, segment.base_offset).map_err(invalid_data)
}

/// Loads the summary of a remote segment's index, unless that has been done. Blocks.
pub(crate) fn load_if_remote(segment: &Segment) -> io::Result<()> {
    let Some(remote) = segment.files.remote() else { return Ok(()) };
    if segment.txn_index().state().blocks.last_marker().is_some() {
        return Ok(());
    }
    let bytes = segment.files.open(FileKind::TransactionIndex)?.read_all()?;
    if crc32c(&bytes) != remote.entry.txn_index_checksum {
        let name = remote.folder.name_of(&remote.entry);
        return Err(invalid_data(format!("the transaction index in {name} has a wrong checksum")));
    }
    segment.set_aborted(&aborted_index::decode(&bytes, segment.base_offset).map_err(invalid_data)?);
    Ok(())
}

/// Reads the entries of a segment's file that overlap a range, a block at a time.
pub(crate) struct EntryReader<'a> {
    segment: &'a Segment,
    range: Range<Offset>,
    file: Option<Arc<dyn File>>,
    blocks: std::vec::IntoIter<Block>,
    entries: std::vec::IntoIter<AbortedEntry>,
}

impl<'a> EntryReader<'a> {
    pub(crate) fn overlapping(segment: &'a Segment, range: Range<Offset>) -> Self {
        let blocks = segment.txn_index().state().blocks.overlapping(&range).into_iter();
        Self { segment, range, file: None, blocks, entries: Vec::new().into_iter() }
    }

    /// Returns the next entry in marker order. Blocks.
    pub(crate) fn next(&mut self) -> io::Result<Option<AbortedEntry>> {
        loop {
            if let Some(entry) = self.entries.find(|entry| overlaps(entry, &self.range)) {
                return Ok(Some(entry));
            }
            let Some(block) = self.blocks.next() else { return Ok(None) };
            self.entries = self.read(&block)?.into_iter();
        }
    }

    fn read(&mut self, block: &Block) -> io::Result<Vec<AbortedEntry>> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(self.segment.files.open(FileKind::TransactionIndex)?),
        };
        let mut bytes = vec![0; block.entries().len() * ENTRY_LEN];
        let len = file.read_at(&mut bytes, (block.entries().start * ENTRY_LEN) as u64)?;
        if len < bytes.len() || crc32c(&bytes) != block.checksum {
            return Err(io::ErrorKind::InvalidData.into());
        }
        aborted_index::decode(&bytes, self.segment.base_offset).map_err(invalid_data)
    }
}

/// The result of scanning the batches of a segment for aborted transactions.
#[derive(Debug)]
pub(crate) struct RebuiltTxnIndex {
    /// In marker order. Empty unless the file was lost, and then as large as the file was.
    pub(crate) aborted: Vec<AbortedEntry>,
    pub(crate) blocks: Blocks,
    /// No transaction that began below it ends in a later segment.
    pub(crate) stable_to: Offset,
    /// The offset after the last scanned batch.
    pub(crate) end_offset: Offset,
    /// The length of the segment at the time of the scan.
    pub(crate) len: u64,
    /// The corrupt batch that ended the scan early, if any.
    pub(crate) corrupt: Option<CorruptBatch>,
}

impl RebuiltTxnIndex {
    /// Returns the entries that overlap `range`. Fails if a corrupt batch hides the outcome of a
    /// transaction in it.
    pub(crate) fn overlapping(&self, range: &Range<Offset>) -> io::Result<Vec<AbortedEntry>> {
        if let Some(corrupt) = self.corrupt
            && self.stable_to < range.end
        {
            return Err(corrupt.into());
        }
        let blocks = self.blocks.overlapping(range).into_iter();
        let entries = blocks.flat_map(|block| &self.aborted[block.entries()]);
        Ok(entries.filter(|entry| overlaps(entry, range)).copied().collect())
    }
}
