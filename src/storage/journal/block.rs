//! The buffer in which the entries of one commit are collected. It is aligned for direct I/O, and
//! grows within the memory budget.

use std::io;
use std::sync::Arc;

use highwater_env::{AlignedBuffer, ByteBudget, BytePermit};

use super::format::{self, ALIGNMENT, BLOCK_HEADER_LEN, BatchLocation, Generation};

const FIRST_CAPACITY: usize = 16 << 10;

/// After a block of this size the buffer moves to huge pages, from which such blocks are written
/// faster.
const HUGE_PAGES_FROM_BYTES: usize = 32 << 10;

#[derive(Debug)]
pub(super) struct Block {
    /// Space for the header, and the entries. Its length is a multiple of [`ALIGNMENT`].
    buffer: Option<AlignedBuffer>,
    /// The length of the header and the entries.
    len: usize,
    capacity_max: usize,
    is_in_huge_pages: bool,
    budget: Arc<ByteBudget>,
    permit: BytePermit,
}

impl Block {
    /// Allocates nothing before the first entry.
    pub(super) fn new(budget: &Arc<ByteBudget>, capacity_max: usize) -> Self {
        Self {
            buffer: None,
            len: BLOCK_HEADER_LEN,
            capacity_max: capacity_max / ALIGNMENT * ALIGNMENT,
            is_in_huge_pages: false,
            budget: Arc::clone(budget),
            permit: budget.empty_permit(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == BLOCK_HEADER_LEN
    }

    /// Adds an entry, or returns false if the block is full or the memory budget is exhausted.
    pub(super) fn push(&mut self, location: &BatchLocation<'_>, batch: [&[u8]; 2]) -> bool {
        let start = self.len;
        let end = start + format::entry_len(location, batch[0].len() + batch[1].len());
        if end > self.capacity() && !self.grow(end) {
            return false;
        }
        format::put_entry(&mut &mut self.bytes()[start..end], location, batch);
        self.len = end;
        true
    }

    /// Completes a block that is not empty, and returns the bytes to write.
    pub(super) fn seal(&mut self, generation: Generation) -> &[u8] {
        let len = self.len;
        let padded = &mut self.bytes()[..len.next_multiple_of(ALIGNMENT)];
        padded[len..].fill(0);
        format::seal_block(&mut padded[..len], generation);
        padded
    }

    /// Removes the entries and keeps the memory.
    pub(super) fn clear(&mut self) {
        self.len = BLOCK_HEADER_LEN;
    }

    /// As [`Self::clear`], and prepares for another block of the same size. Blocks.
    pub(super) fn recycle(&mut self) {
        let was_large = self.len >= HUGE_PAGES_FROM_BYTES;
        self.clear();
        let capacity = self.capacity().next_multiple_of(AlignedBuffer::HUGE_PAGE_BYTES);
        // The blocks of other log directories must still be able to grow.
        let is_affordable = || self.budget.used_bytes() + capacity <= self.budget.limit_bytes() / 2;
        if was_large && !self.is_in_huge_pages && is_affordable() {
            self.is_in_huge_pages = self.move_to(capacity, AlignedBuffer::in_huge_pages);
        }
    }

    /// Frees the memory of an empty block.
    pub(super) fn release_if_empty(&mut self) {
        if self.is_empty() {
            self.buffer = None;
            self.is_in_huge_pages = false;
            self.permit.resize(0);
        }
    }

    fn bytes(&mut self) -> &mut [u8] {
        self.buffer.as_deref_mut().unwrap_or_default()
    }

    fn capacity(&self) -> usize {
        self.buffer.as_deref().map_or(0, <[u8]>::len)
    }

    #[cold]
    fn grow(&mut self, needed: usize) -> bool {
        let capacity = needed.next_power_of_two().max(FIRST_CAPACITY).min(self.capacity_max);
        let has_grown = needed <= capacity && self.move_to(capacity, AlignedBuffer::new);
        self.is_in_huge_pages &= !has_grown;
        has_grown
    }

    /// Returns false, and keeps the old buffer, if the new one exceeds a limit.
    fn move_to(&mut self, capacity: usize, new: fn(usize) -> io::Result<AlignedBuffer>) -> bool {
        if capacity > self.capacity_max || !self.permit.try_grow(capacity) {
            return false;
        }
        let Ok(mut buffer) = new(capacity) else {
            self.permit.resize(self.capacity());
            return false;
        };
        if let Some(old) = &self.buffer {
            buffer[..self.len].copy_from_slice(&old[..self.len]);
        }
        self.buffer = Some(buffer);
        true
    }
}
