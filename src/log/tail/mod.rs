//! The tail cache: the newest bytes of the active segment in memory, addressed by file position.
//!
//! The [`TailWriter`] belongs to the log's appender. Readers hold an [`Arc<Tail>`](Tail), an
//! immutable list of chunks that is replaced whenever a chunk is added or dropped; their view
//! determines how far they may read. A batch never spans two chunks, so a scan of batch headers
//! stays within one.
//!
//! The cache is filled only while the log has readers, because copying into memory that is not in
//! the CPU cache is expensive. `chunk` is the single-writer buffer, and `pool` the broker-wide
//! allocator for chunks.

pub(super) mod chunk;
pub(super) mod pool;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_types::{Offset, Timestamp};
use smallvec::SmallVec;

use self::chunk::{Chunk, ChunkWriter};
use self::pool::{CHUNK_BYTES_FIRST, CHUNK_BYTES_MAX, CHUNK_BYTES_MIN, TailPool};
use super::slice::Part;

/// Maximum cached bytes per log; older chunks are dropped.
const TAIL_BYTES_MAX: usize = 4 << 20;
/// After this many bytes are appended without a read, caching stops until the next read. A consumer
/// that keeps up fetches more often: this is the default `max.partition.fetch.bytes`.
const UNREAD_BYTES_MAX: usize = 1 << 20;
/// The same limit for a log that has never been read. With many partitions and no consumer, filling
/// a full cache for each would only evict the CPU's.
const UNREAD_BYTES_FIRST: usize = 16 << 10;
/// A chunk filled faster than this is followed by one of twice its size.
const FAST_FILL_MS: i64 = 1_000;
/// A chunk filled slower than this is followed by one of half its size.
const SLOW_FILL_MS: i64 = 10_000;

/// Contiguous chunks in order; the last one ends at the view's end of the active segment.
#[derive(Debug, Default)]
pub(super) struct Tail {
    chunks: SmallVec<[TailChunk; 4]>,
    /// Set by readers and cleared by the appender. Only a hint: a lost update costs a read from the
    /// page cache.
    has_reader: AtomicBool,
}

#[derive(Clone, Debug)]
pub(super) struct TailChunk {
    /// File position of its first byte.
    pub(super) position: u64,
    /// Offset of its first batch.
    pub(super) first_offset: Offset,
    chunk: Arc<Chunk>,
}

impl Tail {
    /// Records that the log has a reader, so that further appends are cached.
    pub(super) fn mark_read(&self) {
        self.has_reader.store(true, Ordering::Relaxed);
    }

    /// The chunk that contains `offset`, if it is cached.
    pub(super) fn chunk_of(&self, offset: Offset) -> Option<&TailChunk> {
        let after = self.chunks.partition_point(|chunk| chunk.first_offset <= offset);
        after.checked_sub(1).map(|index| &self.chunks[index])
    }

    /// Appends the bytes from `start` to `end` to `parts`; false if the tail does not hold them
    /// all.
    pub(super) fn share(&self, start: u64, end: u64, parts: &mut SmallVec<[Part; 2]>) -> bool {
        let after = self.chunks.partition_point(|chunk| chunk.position <= start);
        let Some(first) = after.checked_sub(1) else { return false };
        let mut at = start;
        for chunk in &self.chunks[first..] {
            if at >= end {
                break;
            }
            let from = (at - chunk.position) as usize;
            let to = chunk.bytes().len().min((end - chunk.position) as usize);
            parts.push(Part::Shared(chunk.chunk.share(from..to)));
            at = chunk.position + to as u64;
        }
        at == end
    }

    /// Returns a copy with `last` added and the chunks beyond the size limit removed.
    fn with(&self, last: TailChunk) -> Self {
        let keep_from = last.position.saturating_sub(TAIL_BYTES_MAX as u64);
        let kept = self.chunks.iter().filter(|chunk| chunk.position >= keep_from);
        Self { chunks: kept.cloned().chain([last.clone()]).collect(), ..Self::default() }
    }
}

impl TailChunk {
    /// The published bytes, which during an append can extend beyond the view.
    pub(super) fn bytes(&self) -> &[u8] {
        self.chunk.published()
    }
}

/// The appender's side of a tail.
#[derive(Debug)]
pub(super) struct TailWriter {
    pool: Arc<TailPool>,
    tail: Arc<Tail>,
    writer: Option<ChunkWriter>,
    next_chunk_bytes: usize,
    chunk_started_at: Timestamp,
    /// Bytes appended since the last read.
    unread_bytes: usize,
}

impl TailWriter {
    /// An empty tail; takes no memory before the first append.
    pub(super) fn new(pool: Arc<TailPool>) -> Self {
        Self {
            pool,
            tail: Arc::default(),
            writer: None,
            next_chunk_bytes: CHUNK_BYTES_FIRST,
            chunk_started_at: Timestamp::NONE,
            unread_bytes: UNREAD_BYTES_MAX - UNREAD_BYTES_FIRST,
        }
    }

    /// The chunks as readers see them.
    pub(super) fn tail(&self) -> &Arc<Tail> {
        &self.tail
    }

    pub(super) fn pool(&self) -> &TailPool {
        &self.pool
    }

    /// Returns a buffer for a batch of `len` bytes with this file position and base offset. It is
    /// invisible until [`TailWriter::publish`]. Without memory or readers, clears the cache and
    /// returns `None`.
    pub(super) fn reserve(
        &mut self,
        len: usize,
        position: u64,
        offset: Offset,
        now: Timestamp,
    ) -> Option<&mut [u8]> {
        if self.tail.has_reader.swap(false, Ordering::Relaxed) {
            self.unread_bytes = 0;
        }
        if self.unread_bytes >= UNREAD_BYTES_MAX {
            self.clear();
            return None;
        }
        self.unread_bytes += len;
        if self.writer.as_ref().is_none_or(|writer| writer.free_len() < len) {
            self.begin_chunk(len, position, offset, now);
        }
        self.writer.as_mut().map(|writer| &mut writer.free()[..len])
    }

    /// Makes the next `len` bytes of the buffer readable.
    pub(super) fn publish(&mut self, len: usize) {
        if let Some(writer) = &mut self.writer {
            writer.publish(len);
        }
    }

    /// Empties the cache. Chunks return to the pool once their readers have finished.
    pub(super) fn clear(&mut self) {
        if self.writer.take().is_some() {
            self.tail = Arc::default();
        }
    }

    /// As [`TailWriter::clear`], and also frees the pool's unused memory.
    pub(super) fn release_memory(&mut self) {
        self.clear();
        self.pool.trim();
    }

    fn begin_chunk(&mut self, len: usize, position: u64, offset: Offset, now: Timestamp) {
        self.adapt_chunk_size(now);
        let wanted = self.next_chunk_bytes.max(len);
        let lease = self.pool.lease(wanted).or_else(|| {
            // Dropping this log's own chunks may free enough memory. The append itself never fails
            // for lack of it.
            self.clear();
            self.pool.lease(len)
        });
        let Some(lease) = lease else { return self.clear() };
        let writer = ChunkWriter::new(lease);
        let chunk = Arc::clone(writer.chunk());
        self.tail = Arc::new(self.tail.with(TailChunk { position, first_offset: offset, chunk }));
        self.writer = Some(writer);
        self.chunk_started_at = now;
    }

    fn adapt_chunk_size(&mut self, now: Timestamp) {
        if self.writer.is_none() {
            self.next_chunk_bytes = CHUNK_BYTES_FIRST;
            return;
        }
        if self.next_chunk_bytes < CHUNK_BYTES_MIN {
            self.next_chunk_bytes = CHUNK_BYTES_MIN;
            return;
        }
        let filled_in_ms = now.get().saturating_sub(self.chunk_started_at.get());
        if filled_in_ms < FAST_FILL_MS {
            self.next_chunk_bytes = (self.next_chunk_bytes * 2).min(CHUNK_BYTES_MAX);
        } else if filled_in_ms > SLOW_FILL_MS {
            self.next_chunk_bytes = (self.next_chunk_bytes / 2).max(CHUNK_BYTES_MIN);
        }
    }
}
