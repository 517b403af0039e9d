//! Finds the superseded records of a log whose keys do not fit the key map, in linear time.
//!
//! Without this, each mapful of keys would cost a rewrite of the whole log. Instead the records are
//! numbered from the start of the log, and each key's hash and record number go into one of 512
//! buckets of a temporary file. Equal keys land in the same bucket, which does fit the map. The
//! result is one bit per record. The hash is the map's, so collisions are no more likely than
//! without the file.
//!
//! The file is unlinked as soon as it is open, and takes 24 bytes per record. It consists of
//! equally sized chunks: position of the bucket's next chunk u64, entries (hash 16 bytes, number
//! u64), CRC-32C u32 of both. It never outlives a round, so the layout needs no version.

use std::io;
use std::sync::Arc;

use highwater_env::{ByteBudget, BytePermit, File, OpenMode};
use highwater_records::batch::crc32c;
use highwater_types::Offset;

use super::key_map::{InsertError, KeyHash, KeyMap, KeyMapLimits, PREFETCH_KEYS};
use super::source::CleaningSource;
use super::{CleanError, Throttler};

/// With less memory for the map than this, the buckets' buffers would be too small to be of use.
pub(super) const SPILL_MEMORY_BYTES_MIN: usize = 1 << 20;

/// Ends with `.deleted`, so that after a crash both Highwater and Kafka delete it at startup.
const FILE_NAME: &str = "cleaner-keys.deleted";
const BUCKETS: usize = 512;
const CHUNK_BYTES_MAX: usize = 16 << 10;
const LINK_BYTES: usize = 8;
const ENTRY_BYTES: usize = 24;
const CHECKSUM_BYTES: usize = 4;

/// A spill file that is being written.
#[derive(Debug)]
pub(super) struct Spill {
    file: Arc<dyn File>,
    limits: KeyMapLimits,
    budget: Arc<ByteBudget>,
    buckets: Vec<Bucket>,
    chunk_entries: usize,
    /// The end of the chunks that are written or reserved.
    allocated: u64,
    /// Records numbered so far.
    records: u64,
    buffers: BytePermit,
}

/// Bucket `n` begins with chunk `n` of the file.
#[derive(Debug)]
struct Bucket {
    /// The chunk being filled, with space for the link.
    chunk: Vec<u8>,
    position: u64,
    entries: usize,
}

/// A bitmap of superseded records, by record number.
#[derive(Debug)]
pub(super) struct NumberedRecords {
    superseded: Vec<u64>,
    /// The number of the next record to be filtered.
    next: u64,
    /// Distinct keys.
    pub(super) keys: usize,
    _permit: BytePermit,
}

impl Spill {
    /// Takes half of `limits.bytes_max` for buffers now, and all of it to resolve the buckets.
    pub(super) fn create(
        source: &CleaningSource,
        limits: KeyMapLimits,
        budget: &Arc<ByteBudget>,
    ) -> Result<Self, CleanError> {
        let buffer_bytes = (limits.bytes_max / 2 / BUCKETS).min(CHUNK_BYTES_MAX);
        let buffers = budget.try_take(BUCKETS * buffer_bytes).ok_or(CleanError::NoMemory)?;
        let chunk_entries = (buffer_bytes - LINK_BYTES - CHECKSUM_BYTES) / ENTRY_BYTES;
        let files = &source.env.files;
        let path = source.directory.join(FILE_NAME);
        let file = files.open(&path, OpenMode::CreateOrTruncate).map_err(CleanError::from_write)?;
        files.remove_file(&path).map_err(CleanError::from_write)?;
        let size = chunk_bytes(chunk_entries);
        let bucket = |number| {
            let mut chunk = Vec::with_capacity(size);
            chunk.resize(LINK_BYTES, 0);
            Bucket { chunk, position: (number * size) as u64, entries: 0 }
        };
        Ok(Self {
            file,
            limits,
            budget: Arc::clone(budget),
            buckets: (0..BUCKETS).map(bucket).collect(),
            chunk_entries,
            allocated: (BUCKETS * size) as u64,
            records: 0,
            buffers,
        })
    }

    /// Assigns numbers to the `count` records of the next batch, and returns the first. The bitmap
    /// may take half of the memory. A bucket then holds at most 1/128 as many keys as there are
    /// bytes, and its map has slots for 1/72.
    pub(super) fn number(&mut self, count: u64) -> Result<u64, InsertError> {
        let first = self.records;
        if first + count > self.limits.bytes_max as u64 / 2 * 8 {
            return Err(InsertError::Limit);
        }
        self.records += count;
        Ok(first)
    }

    /// Adds the key of record `number`. Blocks when a chunk is flushed.
    pub(super) fn put(&mut self, hash: KeyHash, number: u64) -> io::Result<()> {
        let at = hash.bucket(BUCKETS);
        let bucket = &mut self.buckets[at];
        bucket.chunk.extend_from_slice(&hash.to_bytes());
        bucket.chunk.extend_from_slice(&number.to_le_bytes());
        bucket.entries += 1;
        if bucket.entries.is_multiple_of(self.chunk_entries) { self.flush(at) } else { Ok(()) }
    }

    fn flush(&mut self, at: usize) -> io::Result<()> {
        let Bucket { chunk, position, .. } = &mut self.buckets[at];
        chunk[..LINK_BYTES].copy_from_slice(&self.allocated.to_le_bytes());
        let checksum = crc32c(chunk);
        chunk.extend_from_slice(&checksum.to_le_bytes());
        self.file.write_all_at(chunk, *position)?;
        chunk.truncate(LINK_BYTES);
        *position = self.allocated;
        self.allocated += chunk_bytes(self.chunk_entries) as u64;
        Ok(())
    }

    /// Finds the superseded records by loading each bucket into a key map. Blocks.
    pub(super) fn resolve(
        mut self,
        throttler: &dyn Throttler,
    ) -> Result<NumberedRecords, CleanError> {
        for at in 0..BUCKETS {
            if self.buckets[at].chunk.len() > LINK_BYTES {
                self.flush(at).map_err(CleanError::from_write)?;
            }
            self.buckets[at].chunk = Vec::new();
        }
        self.buffers.resize(0);
        let words = self.records.div_ceil(64) as usize;
        let permit = self.budget.try_take(words * size_of::<u64>()).ok_or(CleanError::NoMemory)?;
        let mut records =
            NumberedRecords { superseded: vec![0; words], next: 0, keys: 0, _permit: permit };
        let limits = KeyMapLimits { bytes_max: self.limits.bytes_max / 3, load_factor: 0.9 };
        let mut keys = KeyMap::new(limits, Arc::clone(&self.budget), 0);
        for at in 0..BUCKETS {
            keys.clear();
            self.resolve_bucket(at, &mut keys, &mut records)?;
            records.keys += keys.len();
            let written_and_read = 2 * self.buckets[at].entries * ENTRY_BYTES;
            throttler.go_on(written_and_read as u64).map_err(|_| CleanError::Stopped)?;
        }
        Ok(records)
    }

    fn resolve_bucket(
        &self,
        at: usize,
        keys: &mut KeyMap,
        records: &mut NumberedRecords,
    ) -> Result<(), CleanError> {
        let mut position = (at * chunk_bytes(self.chunk_entries)) as u64;
        let mut left = self.buckets[at].entries;
        let mut chunk = Vec::new();
        while left > 0 {
            let count = left.min(self.chunk_entries);
            chunk.resize(chunk_bytes(count), 0);
            let entries =
                self.read_chunk(&mut chunk, &mut position).map_err(CleanError::from_read)?;
            for group in entries.chunks(PREFETCH_KEYS) {
                keys.prefetch(group.iter().map(|entry| decode(entry).0));
                for (hash, number) in group.iter().map(decode) {
                    // Record numbers increase like offsets, which is all that the map requires.
                    let older = keys.put(hash, Offset::new(number.cast_signed()));
                    if let Some(older) = older.map_err(|_| CleanError::NoMemory)? {
                        records.mark(older.get().cast_unsigned());
                    }
                }
            }
            left -= count;
        }
        Ok(())
    }

    /// Fills `chunk` from `position`, which moves to the bucket's next chunk. A flipped bit in a
    /// number would remove a live record, hence the checksum.
    fn read_chunk<'c>(
        &self,
        chunk: &'c mut [u8],
        position: &mut u64,
    ) -> io::Result<&'c [[u8; ENTRY_BYTES]]> {
        let is_whole = self.file.read_at(chunk, *position)? == chunk.len();
        let (covered, checksum) = chunk.split_last_chunk().expect("a chunk has a checksum");
        if !is_whole || crc32c(covered) != u32::from_le_bytes(*checksum) {
            let problem = "the cleaner's temporary file does not hold what was written";
            return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
        }
        let (link, entries) = covered.split_first_chunk().expect("a chunk has a link");
        *position = u64::from_le_bytes(*link);
        Ok(entries.as_chunks().0)
    }
}

fn chunk_bytes(entries: usize) -> usize {
    LINK_BYTES + entries * ENTRY_BYTES + CHECKSUM_BYTES
}

fn decode(entry: &[u8; ENTRY_BYTES]) -> (KeyHash, u64) {
    let [first, second, number] =
        std::array::from_fn(|at| u64::from_le_bytes(entry.as_chunks().0[at]));
    (KeyHash::from_words([first, second]), number)
}

impl NumberedRecords {
    /// Advances over the `count` records of the next batch, and returns the first number.
    pub(super) fn advance(&mut self, count: u64) -> u64 {
        self.next += count;
        self.next - count
    }

    /// False for records after the last that was numbered.
    pub(super) fn is_superseded(&self, number: u64) -> bool {
        self.superseded
            .get((number / 64) as usize)
            .is_some_and(|word| word >> (number % 64) & 1 != 0)
    }

    pub(super) fn bytes(&self) -> usize {
        size_of_val(self.superseded.as_slice())
    }

    fn mark(&mut self, number: u64) {
        self.superseded[(number / 64) as usize] |= 1 << (number % 64);
    }
}
