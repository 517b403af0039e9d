//! The transaction index (`.txnindex`) of one segment, which lists its aborted transactions
//! (Kafka's `TransactionIndex`), and its in-memory state, including how far the file is trusted.
//!
//! The appender adds entries. Readers and the cleaner verify the file (`read::txn_index_check`) or
//! rebuild it (`read::txn_index_rebuild`), which spans several segments. The state's lock is never
//! held during I/O.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use highwater_env::File;
use highwater_records::format::aborted_index::{self, AbortedEntry, ENTRY_LEN};
use highwater_storage::checksum::{crc32c, crc32c_append};
use highwater_types::{Offset, ProducerId};
use parking_lot::{Mutex, MutexGuard};

use super::checked_scan::CorruptBatch;
use super::{FileKind, Segment, SegmentFiles};
use crate::error::invalid_data;

#[derive(Debug)]
pub(crate) struct TxnIndex {
    /// No marker above this offset aborts a transaction.
    last_possible_marker: AtomicI64,
    state: Mutex<TxnIndexState>,
    /// Held during a scan of the segment, so that concurrent readers share one scan.
    pub(crate) scan_lock: Mutex<()>,
}

#[derive(Debug, Default)]
pub(crate) struct TxnIndexState {
    /// The summary of the file.
    pub(crate) blocks: Blocks,
    pub(crate) trust: Trust,
    /// The last abort marker appended since the log was opened.
    pub(crate) last_appended: Option<Offset>,
    /// The transactions open at the end of the sealed segment, once a scan has passed all of it.
    pub(crate) open_at_end: Option<Box<OpenTransactions>>,
}

/// Whether the file may be used for queries.
#[derive(Clone, Debug, Default)]
pub(crate) enum Trust {
    /// Every entry was written since the log was opened.
    #[default]
    Written,
    /// The file predates this run, and has no checksum.
    Preexisting(Verified),
    /// The file is missing or wrong; queries use an index that is rebuilt from the batches.
    Unusable {
        rebuilt: Option<Arc<RebuiltTxnIndex>>,
        /// The appender has yet to write the rebuilt index.
        is_unsaved: bool,
    },
}

/// How much of a preexisting file has been compared with the batches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verified {
    /// The entries for markers at or above this offset are correct for reads that start there or
    /// later.
    pub(crate) from: Offset,
    /// Markers at or above this offset were appended or recovered in this run.
    pub(crate) end: Offset,
    /// No transaction with batches in `from..stable_to` ends in a later segment.
    pub(crate) stable_to: Offset,
}

impl Default for TxnIndex {
    fn default() -> Self {
        Self {
            last_possible_marker: AtomicI64::new(i64::MIN),
            state: Mutex::default(),
            scan_lock: Mutex::default(),
        }
    }
}

impl TxnIndex {
    pub(crate) fn state(&self) -> MutexGuard<'_, TxnIndexState> {
        self.state.lock()
    }

    pub(crate) fn may_have_marker_at(&self, offset: Offset) {
        self.last_possible_marker.fetch_max(offset.get(), Ordering::AcqRel);
    }
}

impl Segment {
    /// False if no transaction was aborted by a marker at or above `from`.
    pub(crate) fn may_have_aborted(&self, from: Offset) -> bool {
        let index = self.verification.get().map(|verification| &verification.txn_index);
        index.is_some_and(|index| index.last_possible_marker.load(Ordering::Acquire) >= from.get())
    }

    /// Loads the entries of the transaction index file.
    pub(crate) fn set_aborted(&self, entries: &[AbortedEntry]) {
        self.txn_index().state().blocks = Blocks::of(entries);
        if let Some(last) = entries.last() {
            self.txn_index().may_have_marker_at(last.last_offset);
        }
    }

    /// Adds an entry that is in the file and whose marker is in the log.
    pub(crate) fn add_aborted(&self, entry: &AbortedEntry) {
        let mut state = self.txn_index().state();
        state.blocks.push(entry);
        state.last_appended = Some(entry.last_offset);
        self.txn_index().may_have_marker_at(entry.last_offset);
    }

    /// Marks the transaction index as missing: any marker below `end` may be an abort.
    pub(crate) fn set_txn_index_missing(&self, end: Offset) {
        self.txn_index().state().trust = Trust::Unusable { rebuilt: None, is_unsaved: false };
        self.txn_index().may_have_marker_at(end.plus(-1));
    }

    /// Marks the entries for markers below `end` as loaded from disk and unverified.
    pub(crate) fn set_txn_index_unverified(&self, end: Offset) {
        let verified = Verified { from: end, end, stable_to: self.base_offset };
        self.txn_index().state().trust = Trust::Preexisting(verified);
        self.txn_index().may_have_marker_at(end.plus(-1));
    }

    pub(crate) fn is_txn_index_unusable(&self) -> bool {
        matches!(self.txn_index().state().trust, Trust::Unusable { .. })
    }

    /// Stops using the file, and reports `problem`.
    pub(crate) fn distrust_transaction_index(&self, problem: &str) {
        let mut state = self.txn_index().state();
        if !matches!(state.trust, Trust::Unusable { .. }) {
            state.trust = Trust::Unusable { rebuilt: None, is_unsaved: false };
            drop(state);
            self.files.report_index(FileKind::TransactionIndex, problem);
        }
    }
}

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

/// Writes the index of the active segment. Opens the file on first use and keeps it open, since
/// some logs abort frequently.
///
/// An entry is written before its abort marker. Without the entry, readers would treat aborted
/// records as committed, so if the disk is too full for the entry, the marker must not be appended
/// either. The entry is committed once the marker is in the log.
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

/// Entries that are read at a time: 4 KiB.
const BLOCK_ENTRIES: usize = 120;
/// Blocks that a search can skip at once.
const GROUP_BLOCKS: usize = 128;

/// An in-memory summary of one transaction index: 32 bytes for each block of 120 entries.
///
/// It identifies the blocks that can overlap an offset range. Under one long transaction every
/// entry has the same last stable offset, so without the summary each fetch would read all entries
/// up to the end of that transaction. The checksums detect changes to the file while the log is
/// open.
#[derive(Debug, Default)]
pub(crate) struct Blocks {
    blocks: Vec<Block>,
    /// The lowest first offset in each group of blocks.
    group_first_offsets: Vec<Offset>,
    last_stable_offset: Option<Offset>,
}

/// Consecutive entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Block {
    /// The number of its first entry.
    start: usize,
    len: u32,
    /// CRC-32C of the encoded entries.
    pub(crate) checksum: u32,
    /// The lowest first offset of its entries.
    first_offset: Offset,
    last_marker: Offset,
}

impl Block {
    /// The numbers of its entries.
    pub(crate) fn entries(&self) -> Range<usize> {
        self.start..self.start + self.len as usize
    }
}

impl Blocks {
    /// The summary of `entries`, which are in the order of their markers.
    pub(crate) fn of(entries: &[AbortedEntry]) -> Self {
        let mut blocks = Self::default();
        entries.iter().for_each(|entry| blocks.push(entry));
        blocks
    }

    pub(crate) fn push(&mut self, entry: &AbortedEntry) {
        let AbortedEntry { first_offset, last_offset: last_marker, .. } = *entry;
        if self.blocks.last().is_none_or(|last| last.entries().len() == BLOCK_ENTRIES) {
            if self.blocks.len().is_multiple_of(GROUP_BLOCKS) {
                self.group_first_offsets.push(first_offset);
            }
            let start = self.blocks.len() * BLOCK_ENTRIES;
            self.blocks.push(Block { start, len: 0, checksum: 0, first_offset, last_marker });
        }
        let block = self.blocks.last_mut().expect("a block was just added if there was none");
        block.len += 1;
        block.checksum = crc32c_append(block.checksum, &entry.encode());
        block.first_offset = block.first_offset.min(first_offset);
        block.last_marker = last_marker;
        let group = self.group_first_offsets.last_mut().expect("every block is in a group");
        *group = first_offset.min(*group);
        self.last_stable_offset = Some(entry.last_stable_offset);
    }

    pub(crate) fn last_marker(&self) -> Option<Offset> {
        self.blocks.last().map(|block| block.last_marker)
    }

    /// Every transaction that began below this offset had ended by the last abort.
    pub(crate) fn last_stable_offset(&self) -> Option<Offset> {
        self.last_stable_offset
    }

    /// Returns the blocks that may hold a transaction that overlaps `range`; all but the first
    /// certainly do.
    pub(crate) fn overlapping(&self, range: &Range<Offset>) -> Vec<Block> {
        let first = self.blocks.partition_point(|block| block.last_marker < range.start);
        let groups = self.group_first_offsets.iter().enumerate().skip(first / GROUP_BLOCKS);
        let blocks = groups.filter(|(_, lowest)| **lowest < range.end).flat_map(|(group, _)| {
            let end = ((group + 1) * GROUP_BLOCKS).min(self.blocks.len());
            &self.blocks[first.max(group * GROUP_BLOCKS)..end]
        });
        blocks.filter(|block| block.first_offset < range.end).copied().collect()
    }
}

/// The transactions that are open at one point of a log.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenTransactions {
    by_producer: HashMap<ProducerId, Offset>,
    first_offsets: BTreeSet<Offset>,
}

impl OpenTransactions {
    /// Opens a transaction at `offset`, unless the producer has one.
    pub(crate) fn add(&mut self, producer: ProducerId, offset: Offset) {
        if *self.by_producer.entry(producer).or_insert(offset) == offset {
            self.first_offsets.insert(offset);
        }
    }

    /// Closes the producer's transaction and returns its first offset.
    pub(crate) fn remove(&mut self, producer: ProducerId) -> Option<Offset> {
        let first_offset = self.by_producer.remove(&producer)?;
        self.first_offsets.remove(&first_offset);
        Some(first_offset)
    }

    pub(crate) fn first_offset(&self) -> Option<Offset> {
        self.first_offsets.first().copied()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ProducerId, Offset)> {
        self.by_producer.iter().map(|(producer, first_offset)| (*producer, *first_offset))
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::ProducerId;

    use super::*;

    #[test]
    fn under_a_long_transaction_only_the_blocks_of_the_range_and_of_its_marker_are_read() {
        let entry = |first, last| AbortedEntry {
            producer_id: ProducerId::new(1),
            first_offset: Offset::new(first),
            last_offset: Offset::new(last),
            last_stable_offset: Offset::ZERO,
        };
        let mut entries: Vec<_> = (0..50_000).map(|n| entry(2 * n + 1, 2 * n + 2)).collect();
        entries.push(entry(0, 100_001));
        let blocks = Blocks::of(&entries);
        for from in (0..100_002).step_by(997).chain([30_719, 30_720, 30_721, 100_001]) {
            let range = Offset::new(from)..Offset::new(from + 10);
            let overlaps =
                |e: &&AbortedEntry| e.last_offset >= range.start && e.first_offset < range.end;
            let read = blocks.overlapping(&range);
            assert!(read.len() <= 3, "{} blocks from {from}", read.len());
            let found = read.iter().flat_map(|block| &entries[block.entries()]).filter(overlaps);
            assert!(found.eq(entries.iter().filter(overlaps)), "from {from}");
        }
    }
}
