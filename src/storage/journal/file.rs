//! A journal file that is open for writing.
//!
//! It uses direct I/O where the system has it. The journal is read only after a crash, so caching
//! it would cost a copy and the memory for nothing.

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode};

use super::block::padding_before;
use super::format::{self, ALIGNMENT, BLOCK_HEADER_LEN, Generation};

/// A file of at least this length grows by this much at a time if its blocks are small. Only that
/// commit has to sync the file's metadata, which doubles the time of a sync.
const GROWTH_BYTES: usize = 256 << 10;

/// The smallest unit that a disk writes whole.
const SECTOR_BYTES: usize = 512;

#[derive(Clone, Debug)]
pub(super) struct JournalFile {
    file: Arc<dyn File>,
    len: u64,
    len_max: u64,
    /// The first [`ALIGNMENT`] bytes, once they have been written.
    start: Vec<u8>,
}

impl JournalFile {
    /// Creates an empty file and makes its name durable.
    pub(super) fn create(files: &dyn FileSystem, path: &Path, len_max: u64) -> io::Result<Self> {
        let file = files.open(path, OpenMode::CreateOrTruncate)?;
        path.parent().map_or(Ok(()), |directory| files.sync_dir(directory))?;
        file.set_direct_io(true);
        Ok(Self { file, len: 0, len_max, start: Vec::new() })
    }

    /// The address, length and position of `block` must be multiples of [`ALIGNMENT`].
    pub(super) fn write_block(&mut self, block: &[u8], position: u64) -> io::Result<()> {
        if position == 0 {
            self.start = block[..ALIGNMENT].to_vec();
        }
        self.write(block, position)?;
        let end = position + block.len() as u64;
        if end <= self.len {
            return Ok(());
        }
        self.len = end;
        let growth = GROWTH_BYTES as u64;
        if block.len() <= GROWTH_BYTES / 8
            && (growth..self.len_max.saturating_sub(growth)).contains(&end)
        {
            self.write_zeros(GROWTH_BYTES, end)?;
            self.len += growth;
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
        let mut buffer = vec![0; 2 * ALIGNMENT];
        let padding = padding_before(&buffer);
        let start = &mut buffer[padding..][..ALIGNMENT];
        start[..self.start.len()].copy_from_slice(&self.start);
        start[..SECTOR_BYTES].fill(0);
        // No other block may share the salt, or damage to this one would revive them.
        let unused = Generation { salt: !current.salt, ..current };
        format::seal_block(&mut start[..BLOCK_HEADER_LEN], unused);
        self.write(start, 0)?;
        // Not to be mistaken for a write that may be retried.
        self.sync().map_err(io::Error::other)
    }

    fn write_zeros(&self, len: usize, position: u64) -> io::Result<()> {
        let zeros = vec![0; len + ALIGNMENT];
        self.write(&zeros[padding_before(&zeros)..][..len], position)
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
