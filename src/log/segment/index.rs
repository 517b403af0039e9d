//! The sparse offset index and time index of one segment.
//!
//! The entries that existed when the index was created are on disk; those added since follow in
//! memory. One appender adds entries while readers search concurrently. A sealed segment normally
//! has no entries in memory, and the active one gets a new index whenever it has accumulated many.

use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use highwater_env::File;
use highwater_records::format::offset_index::{self, OffsetEntry, OffsetIndex};
use highwater_records::format::time_index::{self, TimeEntry, TimeIndex};
use highwater_types::{Offset, Timestamp};

use super::Access;
use super::index_file::{IndexFile, read_entry};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EntryCounts {
    pub(crate) offsets: usize,
    pub(crate) times: usize,
}

/// Both indexes of a segment.
#[derive(Debug)]
pub(crate) struct SegmentIndex {
    base_offset: Offset,
    on_disk: EntryCounts,
    /// Each word has the relative offset in its upper half and the position in its lower half.
    offsets: AppendOnlyVec,
    /// Two words per entry.
    times: AppendOnlyVec,
}

impl SegmentIndex {
    /// Creates an index whose existing entries are all on disk.
    pub(crate) fn new(base_offset: Offset, on_disk: EntryCounts) -> Self {
        Self {
            base_offset,
            on_disk,
            offsets: AppendOnlyVec::default(),
            times: AppendOnlyVec::default(),
        }
    }

    /// The number of entries on disk and in memory.
    pub(crate) fn counts(&self) -> EntryCounts {
        EntryCounts {
            offsets: self.on_disk.offsets + self.offsets.len(),
            times: self.on_disk.times + self.times.len() / 2,
        }
    }

    /// The number of offset entries in memory, which also bounds the time entries, apart from final
    /// ones.
    pub(crate) fn len_in_memory(&self) -> usize {
        self.offsets.len()
    }

    pub(crate) fn push_offset(&self, entry: OffsetEntry) {
        self.offsets.push([self.relative(entry.offset) << 32 | u64::from(entry.position)]);
    }

    pub(crate) fn push_time(&self, entry: TimeEntry) {
        self.times.push([entry.timestamp.get().cast_unsigned(), self.relative(entry.offset)]);
    }

    /// The last entry at or below `offset` among those in memory.
    pub(crate) fn offset_floor_in_memory(&self, offset: Offset) -> Option<OffsetEntry> {
        let at_or_below = |at| Ok(self.offset_in_memory(at).offset <= offset);
        let after = partition_point(self.offsets.len(), at_or_below).ok()?;
        after.checked_sub(1).map(|at| self.offset_in_memory(at))
    }

    /// Returns the last entry at or below `offset` in a segment of `len` bytes. `file` opens the
    /// `.index` if it is needed. An impossible entry is an error of kind `InvalidData`.
    pub(super) fn offset_floor(
        &self,
        offset: Offset,
        len: u64,
        file: impl FnOnce() -> io::Result<IndexFile>,
    ) -> io::Result<Option<OffsetEntry>> {
        let in_memory = self.offset_floor_in_memory(offset);
        if in_memory.is_some() || self.on_disk.offsets == 0 {
            return Ok(in_memory);
        }
        let file = file()?;
        let read = |at| {
            let entry = decode_offset_entry(file.entry(at)?, self.base_offset)?;
            let is_inside =
                entry.offset >= self.base_offset && (1..len).contains(&entry.position.into());
            if is_inside { Ok(entry) } else { Err(io::Error::from(io::ErrorKind::InvalidData)) }
        };
        let after = partition_point(self.on_disk.offsets, |at| Ok(read(at)?.offset <= offset))?;
        after.checked_sub(1).map(read).transpose()
    }

    /// Returns the first entry at or after `position`. `file` opens the `.index` if it is needed.
    /// Blocks.
    pub(super) fn offset_ceiling(
        &self,
        position: u64,
        file: impl FnOnce() -> io::Result<IndexFile>,
    ) -> io::Result<Option<OffsetEntry>> {
        let is_before = |entry: OffsetEntry| u64::from(entry.position) < position;
        let in_memory = self.offsets.len();
        let at = partition_point(in_memory, |at| Ok(is_before(self.offset_in_memory(at))))?;
        let ceiling_in_memory = (at < in_memory).then(|| self.offset_in_memory(at));
        if at > 0 || self.on_disk.offsets == 0 {
            return Ok(ceiling_in_memory);
        }
        let file = file()?;
        let read = |at| decode_offset_entry(file.entry(at)?, self.base_offset);
        let on_disk = partition_point(self.on_disk.offsets, |at| Ok(is_before(read(at)?)))?;
        if on_disk < self.on_disk.offsets { read(on_disk).map(Some) } else { Ok(ceiling_in_memory) }
    }

    /// Returns up to the last two entries at or below `timestamp`, oldest first. `file` opens the
    /// `.timeindex` if it is needed. Blocks.
    pub(super) fn time_floors(
        &self,
        timestamp: Timestamp,
        file: impl FnOnce() -> io::Result<IndexFile>,
    ) -> io::Result<Vec<TimeEntry>> {
        let file = (self.on_disk.times > 0).then(file).transpose()?;
        let entry = |at: usize| match &file {
            Some(file) if at < self.on_disk.times => {
                decode_time_entry(file.entry(at)?, self.base_offset)
            }
            _ => Ok(self.time_in_memory(at - self.on_disk.times)),
        };
        let after =
            partition_point(self.counts().times, |at| Ok(entry(at)?.timestamp <= timestamp))?;
        (after.saturating_sub(2)..after).map(entry).collect()
    }

    /// True if `entry` was added since the segment was opened.
    pub(crate) fn has_time_in_memory(&self, entry: TimeEntry) -> bool {
        (0..self.times.len() / 2).rev().any(|at| self.time_in_memory(at) == entry)
    }

    /// Encodes the offset entries from number `from` on, for position `from` × 8 of the `.index`.
    ///
    /// # Panics
    /// If entry `from` is not in memory.
    pub(crate) fn encode_offsets_from(&self, from: usize) -> Vec<u8> {
        let first = from - self.on_disk.offsets;
        let entries = (first..self.offsets.len()).map(|at| self.offset_in_memory(at));
        entries.flat_map(|entry| entry.encode(self.base_offset)).collect()
    }

    /// Encodes the time entries from number `from` on, for position `from` × 12 of the
    /// `.timeindex`.
    ///
    /// # Panics
    /// If entry `from` is not in memory.
    pub(crate) fn encode_times_from(&self, from: usize) -> Vec<u8> {
        let first = from - self.on_disk.times;
        let entries = (first..self.times.len() / 2).map(|at| self.time_in_memory(at));
        entries.flat_map(|entry| entry.encode(self.base_offset)).collect()
    }

    fn offset_in_memory(&self, at: usize) -> OffsetEntry {
        let word = self.offsets.get(at);
        OffsetEntry { offset: self.base_offset.plus((word >> 32) as i64), position: word as u32 }
    }

    fn time_in_memory(&self, at: usize) -> TimeEntry {
        TimeEntry {
            timestamp: Timestamp::new(self.times.get(2 * at).cast_signed()),
            offset: self.base_offset.plus(self.times.get(2 * at + 1).cast_signed()),
        }
    }

    /// A segment is rolled before an offset exceeds its base offset by more than 2³¹−1.
    fn relative(&self, offset: Offset) -> u64 {
        let relative = offset.get() - self.base_offset.get();
        debug_assert!((0..=i64::from(i32::MAX)).contains(&relative));
        relative.cast_unsigned()
    }
}

/// Reads the first `bytes_max` bytes of an index file, or all of a shorter one. Blocks.
pub(crate) fn read_index_prefix(file: &dyn File, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; file.len()?.min(bytes_max as u64) as usize];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    Ok(bytes)
}

pub(crate) fn read_offset_entry(
    file: &dyn File,
    access: Access,
    base_offset: Offset,
    at: usize,
) -> io::Result<OffsetEntry> {
    decode_offset_entry(read_entry(file, access, at)?, base_offset)
}

fn decode_offset_entry(
    entry: [u8; offset_index::ENTRY_LEN],
    base_offset: Offset,
) -> io::Result<OffsetEntry> {
    OffsetIndex::new(&entry, base_offset).last().ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

pub(crate) fn read_time_entry(
    file: &dyn File,
    base_offset: Offset,
    at: usize,
) -> io::Result<TimeEntry> {
    decode_time_entry(read_entry(file, Access::Blocking, at)?, base_offset)
}

fn decode_time_entry(
    entry: [u8; time_index::ENTRY_LEN],
    base_offset: Offset,
) -> io::Result<TimeEntry> {
    TimeIndex::new(&entry, base_offset).last().ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

/// A fallible binary search: returns the first index in `0..len` for which `predicate` is false. It
/// must be true for a prefix and false for the rest.
pub(crate) fn partition_point(
    len: usize,
    predicate: impl Fn(usize) -> io::Result<bool>,
) -> io::Result<usize> {
    let mut low = 0;
    let mut high = len;
    while low < high {
        let middle = low + (high - low) / 2;
        if predicate(middle)? {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}

/// Words in the first bucket.
const FIRST_BUCKET: usize = 16;
/// 16 × (2²⁸ − 1) words: more than an index file of 2 GiB has.
const BUCKETS: usize = 28;

type Bucket = Box<[AtomicU64]>;

/// A vector of 64-bit words with one appender and lock-free readers.
///
/// Its buckets double in size and never move, so reads stay valid while it grows. The length is
/// stored with release ordering after the words, and loaded with acquire ordering before them. An
/// empty vector allocates nothing.
///
/// Only one thread may push at a time. Concurrent pushes would lose words, but are memory-safe.
#[derive(Debug, Default)]
struct AppendOnlyVec {
    buckets: OnceLock<Box<[OnceLock<Bucket>; BUCKETS]>>,
    len: AtomicUsize,
}

impl AppendOnlyVec {
    fn len(&self) -> usize {
        self.len.load(Ordering::Acquire)
    }

    /// Appends words that become visible to readers atomically.
    fn push<const N: usize>(&self, words: [u64; N]) {
        let len = self.len.load(Ordering::Relaxed);
        for (at, word) in (len..).zip(words) {
            let (bucket, slot) = locate(at);
            let buckets = self.buckets.get_or_init(Box::default);
            let bucket = buckets[bucket].get_or_init(|| new_bucket(FIRST_BUCKET << bucket));
            bucket[slot].store(word, Ordering::Relaxed);
        }
        self.len.store(len + N, Ordering::Release);
    }

    /// # Panics
    /// If `at` is not below [`AppendOnlyVec::len`].
    fn get(&self, at: usize) -> u64 {
        assert!(at < self.len());
        let (bucket, slot) = locate(at);
        let buckets = self.buckets.get().expect("there is a word, so there are buckets");
        let bucket =
            buckets[bucket].get().expect("a bucket is allocated before the length covers it");
        bucket[slot].load(Ordering::Relaxed)
    }
}

fn new_bucket(len: usize) -> Bucket {
    std::iter::repeat_with(AtomicU64::default).take(len).collect()
}

/// Returns the bucket of index `at` and the slot within it.
fn locate(at: usize) -> (usize, usize) {
    let shifted = at + FIRST_BUCKET;
    let bucket = shifted.ilog2() - FIRST_BUCKET.ilog2();
    (bucket as usize, shifted - (FIRST_BUCKET << bucket))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_keep_their_indexes_across_buckets() {
        let words = AppendOnlyVec::default();
        for n in 0..1_000_u64 {
            words.push([n, n * n]);
        }
        assert_eq!(words.len(), 2_000);
        for n in 0..1_000_usize {
            assert_eq!(words.get(2 * n), n as u64);
            assert_eq!(words.get(2 * n + 1), (n * n) as u64);
        }
    }

    #[test]
    fn buckets_are_contiguous() {
        assert_eq!(locate(0), (0, 0));
        assert_eq!(locate(15), (0, 15));
        assert_eq!(locate(16), (1, 0));
        assert_eq!(locate(47), (1, 31));
        assert_eq!(locate(48), (2, 0));
    }
}
