//! A run: an immutable file of sorted index entries (`schedule-index.<id>.run`).
//!
//! ```text
//! block ...   up to 128 entries (key u128, value u128) · CRC-32C u32; only the last is short
//! summary     the first key u128 of each block · the words u64 of a Bloom filter, possibly none
//! trailer     entries u64 · filter words u64 · version u32 (0) · CRC-32C u32 from the summary on
//! ```
//!
//! Everything is big-endian. The summary stays in memory, and blocks are verified when they are
//! read. The file can be closed, and is then opened again for the next read.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode};
use highwater_storage::checksum;
use parking_lot::Mutex;

use crate::error::invalid_data;

/// A key and its value.
pub(super) type Entry = (u128, u128);

const VERSION: u32 = 0;
const ENTRY_BYTES: usize = 32;
const BLOCK_ENTRIES: usize = 128;
const CRC_BYTES: usize = 4;
const BLOCK_BYTES: usize = BLOCK_ENTRIES * ENTRY_BYTES + CRC_BYTES;
const TRAILER_BYTES: usize = 24;
/// The size of sequential reads and writes, in blocks.
const IO_BLOCKS_MAX: usize = 16;
/// A long run is written back in pieces, so that its fsync does not delay those of the logs.
const WRITE_BACK_BYTES: u64 = 4 << 20;
/// Eight bits for each key, of which it sets four in one word, give about 3% false positives.
const KEYS_PER_FILTER_WORD: usize = 8;

pub(super) const FILE_PREFIX: &str = "schedule-index.";
pub(super) const RUN_SUFFIX: &str = ".run";

/// True for the runs and the checkpoint of an index.
pub(crate) fn is_index_file(name: &str) -> bool {
    name.starts_with(FILE_PREFIX)
}

#[derive(Debug)]
pub(super) struct Run {
    pub(super) id: u64,
    pub(super) len: usize,
    file: RunFile,
    first_keys: Vec<u128>,
    filter: Vec<u64>,
}

#[derive(Debug)]
struct RunFile {
    files: Arc<dyn FileSystem>,
    path: PathBuf,
    descriptor: Mutex<Descriptor>,
}

#[derive(Debug)]
enum Descriptor {
    Closed,
    Open(Arc<dyn File>),
    /// The file is about to be deleted, and could not be opened again.
    Pinned(Arc<dyn File>),
}

/// The index has invalid bytes, and must be rebuilt from the log.
#[derive(Debug, thiserror::Error)]
#[error("the schedule index cannot be used: {0}")]
struct IndexDamage(&'static str);

pub(super) fn damage(reason: &'static str) -> io::Error {
    invalid_data(IndexDamage(reason))
}

pub fn is_index_damage(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|source| source.is::<IndexDamage>())
}

pub(super) fn file_name(id: u64) -> String {
    format!("{FILE_PREFIX}{id:016x}{RUN_SUFFIX}")
}

impl Run {
    /// Writes and syncs a run of the ascending `entries`. It gets a filter for `filtered_keys`
    /// keys, which must be hashes. Blocks.
    pub(super) fn write(
        files: &Arc<dyn FileSystem>,
        directory: &Path,
        id: u64,
        filtered_keys: usize,
        entries: impl Iterator<Item = io::Result<Entry>>,
    ) -> io::Result<Self> {
        let file = RunFile::new(files, directory, id);
        let mut output = Output::new(files.open(&file.path, OpenMode::CreateOrTruncate)?);
        *file.descriptor.lock() = Descriptor::Open(Arc::clone(&output.file));
        let filter = vec![0; filtered_keys.div_ceil(KEYS_PER_FILTER_WORD)];
        let mut run = Self { id, len: 0, file, first_keys: Vec::new(), filter };
        for entry in entries {
            let (key, value) = entry?;
            if run.len.is_multiple_of(BLOCK_ENTRIES) {
                output.end_section();
                run.first_keys.push(key);
            }
            if let Some((word, bits)) = run.filter_bits(key) {
                run.filter[word] |= bits;
            }
            output.put(&key.to_be_bytes())?;
            output.put(&value.to_be_bytes())?;
            run.len += 1;
        }
        output.end_section();
        run.first_keys.iter().try_for_each(|key| output.put(&key.to_be_bytes()))?;
        let counts = [run.len as u64, run.filter.len() as u64];
        run.filter.iter().chain(&counts).try_for_each(|word| output.put(&word.to_be_bytes()))?;
        output.put(&VERSION.to_be_bytes())?;
        output.end_section();
        output.flush()?;
        output.file.sync()?;
        Ok(run)
    }

    /// Opens a run and loads its summary. Blocks.
    pub(super) fn open(files: &Arc<dyn FileSystem>, directory: &Path, id: u64) -> io::Result<Self> {
        let run_file = RunFile::new(files, directory, id);
        let file = run_file.get()?;
        let file_bytes = usize::try_from(file.len()?).unwrap_or(usize::MAX);
        let trailer_at =
            file_bytes.checked_sub(TRAILER_BYTES).ok_or(damage("a run is too short"))?;
        let trailer = read_exactly(file.as_ref(), trailer_at, TRAILER_BYTES)?;
        let (counts, _) = trailer.as_chunks();
        let [len, words] =
            [counts[0], counts[1]].map(u64::from_be_bytes).map(|count| count as usize);
        if trailer[16..20] != VERSION.to_be_bytes() || len.max(words) > file_bytes {
            return Err(damage("a run has an invalid trailer or a newer version"));
        }
        let blocks = len.div_ceil(BLOCK_ENTRIES);
        let summary_at = len * ENTRY_BYTES + blocks * CRC_BYTES;
        let keys_bytes = blocks * 16;
        if summary_at + keys_bytes + words * 8 != trailer_at {
            return Err(damage("a run has the wrong length"));
        }
        let summary = read_exactly(file.as_ref(), summary_at, file_bytes - summary_at)?;
        let (keys, rest) = verified(&summary)?.split_at(keys_bytes);
        let first_keys = keys.as_chunks().0.iter().copied().map(u128::from_be_bytes).collect();
        let filter = rest.as_chunks().0[..words].iter().copied().map(u64::from_be_bytes).collect();
        Ok(Self { id, len, file: run_file, first_keys, filter })
    }

    /// Returns the value of `key`. Blocks, unless the filter rules the key out.
    pub(super) fn get(&self, key: u128) -> io::Result<Option<u128>> {
        if self.filter_bits(key).is_some_and(|(word, bits)| self.filter[word] & bits != bits) {
            return Ok(None);
        }
        let first = self.iter_from(key).next().transpose()?;
        Ok(first.filter(|entry| entry.0 == key).map(|entry| entry.1))
    }

    /// Iterates over the entries from `key` on. Blocks.
    pub(super) fn iter_from(&self, key: u128) -> impl Iterator<Item = io::Result<Entry>> + '_ {
        let mut block = self.first_keys.partition_point(|first| *first <= key).saturating_sub(1);
        let mut buffered = Vec::new().into_iter();
        let mut blocks_per_read = 1;
        std::iter::from_fn(move || {
            loop {
                if let Some(entry) = buffered.find(|entry: &Entry| entry.0 >= key) {
                    return Some(Ok(entry));
                }
                if block >= self.first_keys.len() {
                    return None;
                }
                let read = self.read_blocks(block, blocks_per_read);
                block += blocks_per_read;
                blocks_per_read = IO_BLOCKS_MAX.min(2 * blocks_per_read);
                match read {
                    Ok(entries) => buffered = entries.into_iter(),
                    Err(error) => return Some(Err(error)),
                }
            }
        })
    }

    pub(super) fn is_open(&self) -> bool {
        !matches!(*self.file.descriptor.lock(), Descriptor::Closed)
    }

    /// Closes the file, unless it is pinned.
    pub(super) fn close(&self) {
        let mut descriptor = self.file.descriptor.lock();
        if matches!(*descriptor, Descriptor::Open(_)) {
            *descriptor = Descriptor::Closed;
        }
    }

    /// Keeps the run readable after its file has been deleted. Blocks.
    pub(super) fn pin(&self) -> io::Result<()> {
        let file = self.file.get()?;
        *self.file.descriptor.lock() = Descriptor::Pinned(file);
        Ok(())
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.first_keys) + size_of_val(&*self.filter)
    }

    fn read_blocks(&self, first: usize, count: usize) -> io::Result<Vec<Entry>> {
        let len = (self.len - first * BLOCK_ENTRIES).min(count * BLOCK_ENTRIES);
        let bytes = len * ENTRY_BYTES + len.div_ceil(BLOCK_ENTRIES) * CRC_BYTES;
        let mut entries = Vec::with_capacity(len);
        let blocks = read_exactly(self.file.get()?.as_ref(), first * BLOCK_BYTES, bytes)?;
        for block in blocks.chunks(BLOCK_BYTES) {
            let (pairs, _) = verified(block)?.as_chunks::<16>().0.as_chunks::<2>();
            for [key, value] in pairs {
                entries.push((u128::from_be_bytes(*key), u128::from_be_bytes(*value)));
            }
        }
        Ok(entries)
    }

    /// The word of the filter that `key` belongs to, and its bits there.
    fn filter_bits(&self, key: u128) -> Option<(usize, u64)> {
        let word = ((key >> 64) as u64).checked_rem(self.filter.len() as u64)?;
        let bits =
            [0, 6, 12, 18].into_iter().fold(0, |bits, shift| bits | 1 << (key >> shift & 63));
        Some((word as usize, bits))
    }
}

impl RunFile {
    fn new(files: &Arc<dyn FileSystem>, directory: &Path, id: u64) -> Self {
        let path = directory.join(file_name(id));
        Self { files: Arc::clone(files), path, descriptor: Mutex::new(Descriptor::Closed) }
    }

    /// Blocks.
    fn get(&self) -> io::Result<Arc<dyn File>> {
        let mut descriptor = self.descriptor.lock();
        if let Descriptor::Open(file) | Descriptor::Pinned(file) = &*descriptor {
            return Ok(Arc::clone(file));
        }
        let file = match self.files.open(&self.path, OpenMode::ReadOnly) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(damage("a run is missing"))
            }
            opened => opened,
        }?;
        *descriptor = Descriptor::Open(Arc::clone(&file));
        Ok(file)
    }
}

/// Writes a file as sections that each end with their checksum.
struct Output {
    file: Arc<dyn File>,
    buffer: Vec<u8>,
    /// The file position of the buffer.
    position: u64,
    written_back: u64,
    /// The checksum of the open section, except for its last `unsummed` bytes.
    crc: Option<u32>,
    unsummed: usize,
}

impl Output {
    fn new(file: Arc<dyn File>) -> Self {
        Self { file, buffer: Vec::new(), position: 0, written_back: 0, crc: None, unsummed: 0 }
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.buffer.extend_from_slice(bytes);
        self.unsummed += bytes.len();
        if self.buffer.len() >= IO_BLOCKS_MAX * BLOCK_BYTES { self.flush() } else { Ok(()) }
    }

    /// Does nothing if the section is empty.
    fn end_section(&mut self) {
        self.update_crc();
        self.buffer.extend(self.crc.take().map(u32::to_be_bytes).into_iter().flatten());
    }

    fn update_crc(&mut self) {
        let unsummed = &self.buffer[self.buffer.len() - std::mem::take(&mut self.unsummed)..];
        if !unsummed.is_empty() {
            self.crc = Some(checksum::crc32c_append(self.crc.unwrap_or(0), unsummed));
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.update_crc();
        self.file.write_all_at(&self.buffer, self.position)?;
        self.position += self.buffer.len() as u64;
        self.buffer.clear();
        if self.position - self.written_back >= WRITE_BACK_BYTES {
            self.file.write_back(self.written_back, self.position - self.written_back)?;
            self.written_back = self.position;
        }
        Ok(())
    }
}

fn read_exactly(file: &dyn File, position: usize, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; len];
    let read = file.read_at(&mut bytes, position as u64)?;
    if read == len { Ok(bytes) } else { Err(damage("a run was truncated")) }
}

/// Returns a section without the checksum at its end.
pub(super) fn verified(section: &[u8]) -> io::Result<&[u8]> {
    match section.split_last_chunk() {
        Some((content, crc)) if checksum::crc32c(content) == u32::from_be_bytes(*crc) => {
            Ok(content)
        }
        _ => Err(damage("a checksum does not match")),
    }
}
