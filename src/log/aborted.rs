//! Aborted transactions of a log, from the `.txnindex` files of its segments, or from what stands in for them (`unindexed`).
//!
//! A log may have very many, so a question reads no more of the files than it must: where it begins is searched, and it ends
//! where nothing that matters was still open.

use std::io;

use super::access::Access;
use super::format::aborted_index::{self, AbortedEntry, ENTRY_LEN};
use super::index::partition_point;
use super::segment::{FileKind, Segment};
use super::view::{AbortedTransaction, LogView};
use crate::env::File;
use crate::types::Offset;

/// Entries that are read at a time.
const BLOCK_ENTRIES: usize = 120;

impl LogView {
    /// Aborted transactions that overlap `from..to`, in the order of their markers. Blocks on the disk only where a segment that
    /// matters may have any. Of an index that was lost nothing is listed for a range without a transactional batch.
    pub fn aborted_between(&self, from: Offset, to: Offset) -> io::Result<Vec<AbortedTransaction>> {
        let is_in_doubt = self.with_aborted(from).any(|(_, segment)| segment.unindexed().is_some());
        let needs_search = is_in_doubt && self.has_transactional(from, to)?;
        let segments = self
            .with_aborted(from)
            .filter(|(_, segment)| needs_search || segment.unindexed().is_none());
        let entries = self.entries_of(segments, from, to)?.into_iter();
        let found = entries.map(|entry| AbortedTransaction {
            producer_id: entry.producer_id,
            first_offset: entry.first_offset,
        });
        Ok(found.collect())
    }

    /// Those that overlap what a read from `from` on has returned, which was `len` bytes and nothing at or above `end`. It may
    /// list a few more: how far the bytes reach is looked up in the index (Kafka's `LocalLog.addAbortedTransactions`). Blocks.
    pub fn aborted_in(
        &self,
        from: Offset,
        len: usize,
        end: Offset,
    ) -> io::Result<Vec<AbortedTransaction>> {
        self.aborted_between(from, self.reach(from, len)?.min(end))
    }

    /// False if no transaction was aborted from `from` on, so that [`LogView::aborted_between`] finds nothing and does not block.
    pub fn may_have_aborted(&self, from: Offset) -> bool {
        self.with_aborted(from).next().is_some()
    }

    /// The entries of all that overlap `from..to`, for one who has met a transactional batch there. Blocks.
    pub(super) fn aborted_entries(
        &self,
        from: Offset,
        to: Offset,
    ) -> io::Result<Vec<AbortedEntry>> {
        self.entries_of(self.with_aborted(from), from, to)
    }

    fn with_aborted(&self, from: Offset) -> impl Iterator<Item = (usize, &Segment)> {
        self.segments.holding(from).filter(move |(_, segment)| segment.may_have_aborted(from))
    }

    /// In the order of their markers (Kafka's `TransactionIndex.collectAbortedTxns`).
    fn entries_of<'v>(
        &self,
        segments: impl Iterator<Item = (usize, &'v Segment)>,
        from: Offset,
        to: Offset,
    ) -> io::Result<Vec<AbortedEntry>> {
        let mut overlap = Overlap { from, to, found: Vec::new() };
        for (number, segment) in segments {
            let is_complete = match self.searched(number)? {
                Some(searched) => overlap.take(&searched.aborted) || searched.stable_to >= to,
                None => overlap.take_from_file(segment)?,
            };
            if is_complete {
                break;
            }
        }
        Ok(overlap.found)
    }

    /// An offset above all in the `len` bytes from the batch of `from` on.
    fn reach(&self, from: Offset, len: usize) -> io::Result<Offset> {
        let mut number = self.segments.number_of(from);
        while let Some(segment) = self.segments.get(number) {
            let next_base = self.segments.get(number + 1).map_or(self.log_end, |next| next.base);
            if let Some(first) = segment.find(from, self.len_of(number), Access::Blocking)? {
                let position = first.position + len as u64;
                let open = || segment.files.open(FileKind::OffsetIndex);
                return Ok(segment.index.offset_at(position, open)?.unwrap_or(next_base));
            }
            // Compaction may have left nothing at or above `from` in this one.
            number += 1;
        }
        Ok(self.log_end)
    }
}

/// Collects the entries that overlap `from..to`.
struct Overlap {
    from: Offset,
    to: Offset,
    found: Vec<AbortedEntry>,
}

impl Overlap {
    /// True once no later marker can concern the range: nothing that began below its end was still open.
    fn take(&mut self, entries: &[AbortedEntry]) -> bool {
        for entry in &entries[entries.partition_point(|entry| entry.last_offset < self.from)..] {
            if entry.first_offset < self.to {
                self.found.push(*entry);
            }
            if entry.last_stable_offset >= self.to {
                return true;
            }
        }
        false
    }

    fn take_from_file(&mut self, segment: &Segment) -> io::Result<bool> {
        let mut reader = EntryReader::open(segment, self.from)?;
        while let Some(entries) = reader.next_block()? {
            if self.take(&entries) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// All entries of a segment's transaction index, which must be there. Blocks.
pub(super) fn read(segment: &Segment) -> io::Result<Vec<AbortedEntry>> {
    let mut all = Vec::new();
    let mut reader = EntryReader::open(segment, segment.base)?;
    while let Some(entries) = reader.next_block()? {
        all.extend(entries);
    }
    Ok(all)
}

/// Reads the entries of a segment whose markers are at or above an offset.
struct EntryReader<'a> {
    segment: &'a Segment,
    file: std::sync::Arc<dyn File>,
    next: usize,
    count: usize,
    last: Option<Offset>,
}

impl<'a> EntryReader<'a> {
    fn open(segment: &'a Segment, from: Offset) -> io::Result<Self> {
        let file = segment.files.open(FileKind::TransactionIndex)?;
        let len = usize::try_from(file.len()?).unwrap_or(usize::MAX);
        if !len.is_multiple_of(ENTRY_LEN) {
            return Err(invalid(aborted_index::AbortedIndexDamage::Length(len)));
        }
        let mut reader = Self { segment, file, next: 0, count: len / ENTRY_LEN, last: None };
        reader.next =
            partition_point(reader.count, |at| Ok(reader.read(at, 1)?[0].last_offset < from))?;
        Ok(reader)
    }

    fn next_block(&mut self) -> io::Result<Option<Vec<AbortedEntry>>> {
        let entries = BLOCK_ENTRIES.min(self.count - self.next);
        if entries == 0 {
            return Ok(None);
        }
        let block = self.read(self.next, entries)?;
        let before = self.last.replace(block[entries - 1].last_offset);
        if let Some(before) = before.filter(|before| block[0].last_offset <= *before) {
            let (at, last_offset) = (self.next, block[0].last_offset);
            return Err(invalid(aborted_index::AbortedIndexDamage::Order {
                at,
                last_offset,
                before,
            }));
        }
        self.next += entries;
        Ok(Some(block))
    }

    /// So many entries from number `at` on.
    fn read(&self, at: usize, entries: usize) -> io::Result<Vec<AbortedEntry>> {
        let mut bytes = vec![0; entries * ENTRY_LEN];
        if self.file.read_at(&mut bytes, (at * ENTRY_LEN) as u64)? < bytes.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        aborted_index::decode(&bytes, self.segment.base).map_err(invalid)
    }
}

fn invalid(damage: aborted_index::AbortedIndexDamage) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, damage)
}
