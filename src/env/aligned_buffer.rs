//! Zeroed memory that starts at a page boundary, as direct I/O requires.

use std::io;
use std::ops::{Deref, DerefMut, Range};

use memmap2::MmapMut;

use super::platform::platform;

/// A buffer of a fixed length in a mapping of its own.
#[derive(Debug)]
pub struct AlignedBuffer {
    map: MmapMut,
    range: Range<usize>,
}

impl AlignedBuffer {
    /// The size of a huge page on x86-64, and on AArch64 with pages of 4 KiB.
    pub const HUGE_PAGE_BYTES: usize = 2 << 20;

    /// Allocates `len` bytes, which become resident when they are written.
    pub fn new(len: usize) -> io::Result<Self> {
        Ok(Self { map: MmapMut::map_anon(len)?, range: 0..len })
    }

    /// Allocates a multiple of [`Self::HUGE_PAGE_BYTES`], in huge pages if the system has them. A
    /// device then reads a large write from one range of memory, and not from one for each page.
    /// Blocks, because the kernel may have to compact memory.
    pub fn in_huge_pages(len: usize) -> io::Result<Self> {
        // The part outside the aligned range is never touched.
        let map = MmapMut::map_anon(len + Self::HUGE_PAGE_BYTES)?;
        let start = map.as_ptr().addr().wrapping_neg() % Self::HUGE_PAGE_BYTES;
        platform().prefer_huge_pages(&map);
        let mut buffer = Self { map, range: start..start + len };
        for page in buffer.chunks_mut(Self::HUGE_PAGE_BYTES) {
            page[0] = 0;
        }
        Ok(buffer)
    }
}

impl Deref for AlignedBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.map[self.range.clone()]
    }
}

impl DerefMut for AlignedBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.map[self.range.clone()]
    }
}
