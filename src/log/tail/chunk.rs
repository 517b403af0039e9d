//! A buffer that one appender fills while any number of readers access its published prefix.
//!
//! This is the only file of the log engine with `unsafe` code. Its safety rests on three
//! invariants:
//! * The memory belongs to one [`Chunk`] and lives as long. It is zeroed on allocation, so every
//!   byte is initialised.
//! * Bytes below `published` are never written again while the chunk lives. Bytes at or above it
//!   are reachable only through the single [`ChunkWriter`], which is not `Clone` and exposes them
//!   under `&mut self`.
//! * `published` only grows. It is stored with release ordering after the bytes below it were
//!   written, and loaded with acquire ordering before they are read, so a reader sees them complete
//!   however it obtained the chunk.

#![allow(unsafe_code, reason = "a buffer with one writer and lock-free readers")]

use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::fmt;
use std::ops::Range;
use std::ptr::NonNull;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use super::pool::Lease;

/// An owned, initialised allocation. It does not synchronize access.
pub(crate) struct Memory {
    start: NonNull<u8>,
    layout: Layout,
}

// SAFETY: the memory is owned, and accessed only through `Chunk` and `ChunkWriter` under the
// invariants in the module header.
unsafe impl Send for Memory {}
// SAFETY: as above.
unsafe impl Sync for Memory {}

impl Memory {
    /// The allocator's natural alignment. Chunk sizes are powers of two, and the allocator puts a
    /// small header before each, so page alignment would waste nearly a page per chunk: more than
    /// the smallest chunks hold.
    const ALIGN: usize = 16;

    pub(crate) fn zeroed(capacity: usize) -> Self {
        let layout = Layout::from_size_align(capacity.max(1), Self::ALIGN)
            .expect("chunks are far smaller than the address space");
        // SAFETY: the layout's size is at least 1.
        let start = unsafe { alloc_zeroed(layout) };
        let start = NonNull::new(start).unwrap_or_else(|| handle_alloc_error(layout));
        Self { start, layout }
    }

    pub(crate) fn capacity(&self) -> usize {
        self.layout.size()
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        // SAFETY: allocated in `zeroed` with this very layout and freed nowhere else.
        unsafe { dealloc(self.start.as_ptr(), self.layout) }
    }
}

/// Memory shared between its writer and its readers. Returns to its pool when the last reference is
/// dropped.
pub(crate) struct Chunk {
    lease: Lease,
    published: AtomicUsize,
}

impl fmt::Debug for Chunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let published = self.published.load(Ordering::Relaxed);
        write!(f, "Chunk({published} of {} bytes)", self.lease.memory().capacity())
    }
}

impl Chunk {
    pub(crate) fn published(&self) -> &[u8] {
        let len = self.published.load(Ordering::Acquire);
        // SAFETY: `len` never exceeds the capacity (`ChunkWriter::publish` checks), the bytes are
        // initialised and, being below `published`, not written while the chunk lives.
        unsafe { slice::from_raw_parts(self.lease.memory().start.as_ptr(), len) }
    }

    /// Returns published bytes as a [`Bytes`] that keeps the chunk alive.
    ///
    /// # Panics
    /// If `range` extends beyond the published bytes, which means that the view is wrong.
    pub(crate) fn share(self: &Arc<Self>, range: Range<usize>) -> Bytes {
        assert!(range.start <= range.end && range.end <= self.published.load(Ordering::Acquire));
        Bytes::from_owner(SharedRange { chunk: Arc::clone(self), range })
    }
}

struct SharedRange {
    chunk: Arc<Chunk>,
    range: Range<usize>,
}

impl AsRef<[u8]> for SharedRange {
    fn as_ref(&self) -> &[u8] {
        &self.chunk.published()[self.range.clone()]
    }
}

/// The one writer of a chunk.
#[derive(Debug)]
pub(crate) struct ChunkWriter {
    chunk: Arc<Chunk>,
}

impl ChunkWriter {
    pub(crate) fn new(lease: Lease) -> Self {
        Self { chunk: Arc::new(Chunk { lease, published: AtomicUsize::new(0) }) }
    }

    pub(crate) fn chunk(&self) -> &Arc<Chunk> {
        &self.chunk
    }

    /// Bytes that may still be written.
    pub(crate) fn free_len(&self) -> usize {
        self.chunk.lease.memory().capacity() - self.chunk.published.load(Ordering::Relaxed)
    }

    /// The unpublished rest of the chunk. Writes to it are invisible until
    /// [`ChunkWriter::publish`].
    pub(crate) fn free(&mut self) -> &mut [u8] {
        let memory = self.chunk.lease.memory();
        let published = self.chunk.published.load(Ordering::Relaxed);
        // SAFETY: `published` is at most the capacity, and the range after it is initialised and
        // not aliased: readers stop at `published`, and the slice borrows the only writer mutably.
        unsafe {
            let start = memory.start.as_ptr().add(published);
            slice::from_raw_parts_mut(start, memory.capacity() - published)
        }
    }

    /// Makes the next `len` bytes visible to readers, and immutable.
    ///
    /// # Panics
    /// If fewer bytes are free.
    pub(crate) fn publish(&mut self, len: usize) {
        assert!(len <= self.free_len());
        self.chunk.published.fetch_add(len, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use highwater_env::ByteBudget;

    use super::*;
    use crate::TailPool;

    fn writer(capacity: usize) -> ChunkWriter {
        let pool = TailPool::new(ByteBudget::new(64 << 20));
        ChunkWriter::new(pool.lease(capacity).expect("the budget suffices"))
    }

    #[test]
    fn readers_see_only_published_bytes() {
        let mut writer = writer(16 << 10);
        writer.free()[..3].copy_from_slice(b"abc");
        assert!(writer.chunk().published().is_empty());
        writer.publish(2);
        assert_eq!(writer.chunk().published(), b"ab");
        assert_eq!(writer.free()[0], b'c');
        assert_eq!(&writer.chunk().share(1..2)[..], b"b");
    }

    #[test]
    #[should_panic(expected = "assertion")]
    fn sharing_an_unpublished_range_panics() {
        let writer = writer(16 << 10);
        let _ = writer.chunk().share(0..1);
    }

    #[test]
    fn a_reader_in_another_thread_never_sees_half_a_publication() {
        let mut writer = writer(64 << 10);
        let chunk = Arc::clone(writer.chunk());
        thread::scope(|scope| {
            scope.spawn(move || {
                let mut seen = 0;
                while seen < 64 << 10 {
                    let published = chunk.published();
                    assert!(published.chunks(16).all(|run| run.iter().all(|&b| b == run[0])));
                    assert!(published.iter().all(|&b| b != 0));
                    seen = published.len();
                    std::hint::spin_loop();
                }
            });
            for round in 0..(64 << 10) / 16 {
                writer.free()[..16].fill((round % 255) as u8 + 1);
                writer.publish(16);
            }
        });
    }
}
