//! A journal file that is open for writing.
//!
//! It uses direct I/O where the system has it. The journal is read only after a crash, so caching
//! it would cost a copy and the memory for nothing.
//!
//! No block is written beyond the length that the file's [`ExistenceMark`] records, so a shorter
//! file is damaged. The length doubles, which costs two more syncs each time. The new part is a
//! hole, and takes no disk space until it is written.
//!
//! [`Rotation`] decides when the active file is sealed before it is full.
//!
//! A sync after a write to new space must also write the file's metadata, so a small journal that
//! is overwritten often has the cheapest commits. A checkpoint costs a sync for each log, so many
//! logs need a large one. The length therefore follows the number of logs.

use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::{AlignedBuffer, File, FileSystem, OpenMode};
use highwater_types::{PartitionIndex, TopicId};

use super::format::{self, ALIGNMENT, BLOCK_HEADER_LEN, BlockHeader, Generation};
use super::{BatchLocation, ExistenceMark, guard};

/// A file of at least this length grows by this much at a time if its blocks are small. Only that
/// commit has to sync the file's metadata, which doubles the time of a sync.
const GROWTH_BYTES: usize = 256 << 10;

const FIRST_LEN_BYTES: u64 = 32 << 10;

/// The smallest unit that a disk writes whole.
const SECTOR_BYTES: usize = 512;

#[derive(Clone, Copy, Debug)]
pub(super) struct FileLimits {
    /// A file with this many bytes of blocks is full.
    pub(super) full_at: u64,
    /// This leaves space for the two blocks that may be under way when the file becomes full.
    pub(super) len_max: u64,
}

#[derive(Clone, Debug)]
pub(super) struct JournalFile {
    file: Arc<dyn File>,
    mark: ExistenceMark,
    /// The bytes that have been written, and so have disk space.
    allocated: u64,
    /// The end of the blocks that have been written since the file was last erased.
    used: u64,
    limits: FileLimits,
    /// The first [`ALIGNMENT`] bytes, once they have been written.
    start: Vec<u8>,
}

impl JournalFile {
    /// Creates a retired file and its mark, durably.
    pub(super) fn create(
        files: &dyn FileSystem,
        directory: &Path,
        slot: usize,
        generation: Generation,
        limits: FileLimits,
    ) -> io::Result<Self> {
        let mark = ExistenceMark::new(slot, generation.broker_epoch, FIRST_LEN_BYTES);
        let file = files.open(&mark.journal_path(directory), OpenMode::CreateOrTruncate)?;
        // Not before the file, whose creation fails if the log directory has been removed.
        guard::create(files, directory)?;
        files.sync_dir(directory)?;
        file.set_direct_io(true);
        let created = Self { file, mark, allocated: 0, used: 0, limits, start: Vec::new() };
        created.write_retirement(generation)?;
        created.set_len_durably(FIRST_LEN_BYTES)?;
        created.mark.write(files, directory)?;
        Ok(created)
    }

    /// Makes the recorded length at least `end`.
    pub(super) fn extend_to(
        &mut self,
        files: &dyn FileSystem,
        directory: &Path,
        end: u64,
    ) -> io::Result<()> {
        if end <= self.mark.len_bytes() {
            return Ok(());
        }
        let len = end.next_power_of_two().min(self.limits.len_max).max(end);
        self.set_len_durably(len)?;
        self.mark.extend(files, directory, len)
    }

    /// Never shortens the file, whose length a failed attempt may have recorded.
    fn set_len_durably(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len.max(self.file.len()?))?;
        // Not to be mistaken for a write that may be retried.
        self.sync().map_err(io::Error::other)
    }

    /// The address, length and position of `block` must be multiples of [`ALIGNMENT`].
    pub(super) fn write_block(&mut self, block: &[u8], position: u64) -> io::Result<()> {
        if position == 0 {
            self.start = block[..ALIGNMENT].to_vec();
        }
        let end = position + block.len() as u64;
        self.used = self.used.max(end);
        self.write(block, position)?;
        if end <= self.allocated {
            return Ok(());
        }
        self.allocated = end;
        let growth = GROWTH_BYTES as u64;
        if block.len() <= GROWTH_BYTES / 8
            && (growth..self.limits.full_at.saturating_sub(growth)).contains(&end)
        {
            self.write(&AlignedBuffer::new(GROWTH_BYTES)?, end)?;
            self.allocated += growth;
        }
        Ok(())
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    /// Empties the file durably by replacing its first sector with a block without entries. A
    /// longer write could be torn, and would then look like damage. The disk space stays allocated,
    /// because a sync after an overwrite need not write the file's metadata.
    pub(super) fn retire(&self, current: Generation) -> io::Result<()> {
        self.write_retirement(current)?;
        // Not to be mistaken for a write that may be retried.
        self.sync().map_err(io::Error::other)
    }

    pub(super) fn is_erased(&self) -> bool {
        self.used == 0
    }

    /// Overwrites the batches of a retired file with zeros, durably.
    pub(super) fn erase(&mut self, current: Generation) -> io::Result<()> {
        if self.is_erased() {
            return Ok(());
        }
        self.start.get_mut(BLOCK_HEADER_LEN..).unwrap_or_default().fill(0);
        let zeros = AlignedBuffer::new(GROWTH_BYTES)?;
        for position in (ALIGNMENT as u64..self.used).step_by(GROWTH_BYTES) {
            let len = (self.used - position).min(GROWTH_BYTES as u64);
            self.write(&zeros[..len as usize], position)?;
        }
        self.retire(current)?;
        self.used = 0;
        Ok(())
    }

    fn write_retirement(&self, current: Generation) -> io::Result<()> {
        let mut start = AlignedBuffer::new(ALIGNMENT)?;
        start[..self.start.len()].copy_from_slice(&self.start);
        start[..SECTOR_BYTES].fill(0);
        let first_block = BlockHeader::decode(&self.start).and_then(Result::ok);
        let generation = first_block.map_or(current, |header| header.generation);
        start[..BLOCK_HEADER_LEN].copy_from_slice(&format::retirement(generation));
        self.write(&start, 0)
    }

    fn write(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        match self.file.write_all_at(bytes, position) {
            // The device needs a larger alignment, or a short write has lost it.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                self.file.set_direct_io(false);
                self.file.write_all_at(bytes, position)
            }
            written => written,
        }
    }
}

const FILE_BYTES_MIN: u64 = 8 << 20;
const BYTES_PER_LOG: u64 = 512 << 10;

/// The logs with batches in the active file, as long as they affect its length.
#[derive(Debug)]
pub(super) struct Rotation {
    logs: HashSet<(TopicId, PartitionIndex)>,
    full_at: u64,
}

impl Rotation {
    pub(super) fn new(full_at: u64) -> Self {
        Self { logs: HashSet::new(), full_at }
    }

    pub(super) fn add(&mut self, location: &BatchLocation<'_>) {
        if self.due_at() < self.full_at {
            self.logs.insert((location.topic_id, location.partition));
        }
    }

    /// The position at which the file is sealed, provided that the other one has been retired.
    pub(super) fn due_at(&self) -> u64 {
        (self.logs.len() as u64 * BYTES_PER_LOG).max(FILE_BYTES_MIN).min(self.full_at)
    }

    pub(super) fn reset(&mut self) {
        self.logs.clear();
    }
}

/// The totals of a journal since startup.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct JournalStats {
    pub written_bytes: u64,
    pub commits: u64,
    /// The time of the commits up to their sync.
    pub write_time: Duration,
    pub sync_time: Duration,
    /// On the monotonic clock.
    pub last_commit_at: Duration,
    pub checkpoints: u64,
    pub checkpoint_time: Duration,
}
