//! An in-memory summary of one transaction index: 32 bytes for each block of 120 entries.
//!
//! It identifies the blocks that can overlap an offset range. Under one long transaction every
//! entry has the same last stable offset, so without the summary each fetch would read all entries
//! up to the end of that transaction. The checksums detect changes to the file while the log is
//! open.

use std::ops::Range;

use highwater_records::format::aborted_index::AbortedEntry;
use highwater_storage::checksum;
use highwater_types::Offset;

/// Entries that are read at a time: 4 KiB.
const BLOCK_ENTRIES: usize = 120;
/// Blocks that a search can skip at once.
const GROUP_BLOCKS: usize = 128;

/// The blocks of an index, in order.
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
        block.checksum = checksum::crc32c_append(block.checksum, &entry.encode());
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
