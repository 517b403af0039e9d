//! Reads the journal that an unclean shutdown has left in a log directory.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode};

use super::format::{self, ALIGNMENT, BLOCK_HEADER_LEN, BatchLocation, BlockHeader, Generation};

/// The files that have not been retired, oldest first.
#[derive(Debug)]
pub struct JournalReader {
    generations: Vec<StoredGeneration>,
    /// A file of which nothing can be read.
    unreadable: Option<JournalDamage>,
    /// Every file, and whether it begins with a header.
    files: Vec<(PathBuf, bool)>,
}

/// A part of a journal is lost, and no crash explains that.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JournalDamage {
    #[error("{} is damaged from byte {from} to {to}", path.display())]
    Blocks { path: PathBuf, from: u64, to: u64 },
    #[error("the first header of {} is destroyed", path.display())]
    Header { path: PathBuf },
    #[error("{} is missing", path.display())]
    Missing { path: PathBuf },
}

/// What the start of a file says about it.
enum FileStart {
    /// Retired, or its first write was torn.
    Empty,
    /// Like `Empty`, unless the file is known to have had a header.
    Zeros,
    Of(Generation),
    Destroyed,
}

#[derive(Debug)]
struct StoredGeneration {
    generation: Generation,
    path: PathBuf,
    file: Arc<dyn File>,
}

/// The place of a batch in the journal.
#[derive(Clone, Copy, Debug)]
pub struct JournaledBatch {
    position: u64,
    len: u32,
    file: u8,
}

impl JournalReader {
    /// Blocks.
    pub fn open(files: &dyn FileSystem, paths: &[PathBuf]) -> io::Result<Self> {
        let mut generations = Vec::new();
        let mut unreadable = None;
        let mut found = Vec::new();
        for path in paths.iter().cloned() {
            let file = files.open(&path, OpenMode::ReadOnly)?;
            let start = read_start(file.as_ref())?;
            found.push((path.clone(), !matches!(start, FileStart::Zeros)));
            match start {
                FileStart::Empty | FileStart::Zeros => {}
                FileStart::Of(generation) => {
                    generations.push(StoredGeneration { generation, path, file })
                }
                FileStart::Destroyed => unreadable = Some(JournalDamage::Header { path }),
            }
        }
        generations.sort_by_key(|stored| stored.generation);
        Ok(Self { generations, unreadable, files: found })
    }

    /// Checks a file that is known to have had a header.
    pub fn check_has_header(&self, path: PathBuf) -> Option<JournalDamage> {
        match self.files.iter().find(|(found, _)| *found == path) {
            None => Some(JournalDamage::Missing { path }),
            Some((_, false)) => Some(JournalDamage::Header { path }),
            Some((_, true)) => None,
        }
    }

    /// The broker epoch of the run that wrote the journal; `None` if the journal is empty.
    pub fn broker_epoch(&self) -> Option<i64> {
        self.generations.last().map(|stored| stored.generation.broker_epoch)
    }

    /// Visits the batches in the order in which they were staged, also those that follow damage.
    /// Returns the first damage. Blocks.
    pub fn for_each(
        &self,
        mut visit: impl FnMut(&BatchLocation<'_>, JournaledBatch) -> io::Result<()>,
    ) -> io::Result<Option<JournalDamage>> {
        let mut damage = self.unreadable.clone();
        for (file, stored) in (0..).zip(&self.generations) {
            let found = stored.for_each_block(|start, block| {
                let mut rest = &block[BLOCK_HEADER_LEN..];
                while let Some((location, batch)) = format::take_entry(&mut rest) {
                    let position = start + (block.len() - rest.len() - batch.len()) as u64;
                    let len = u32::try_from(batch.len()).expect("it was read as 32 bits");
                    visit(&location, JournaledBatch { position, len, file })?;
                }
                Ok(())
            })?;
            damage = damage.or(found);
        }
        Ok(damage)
    }

    /// Replaces the content of `buffer` with a batch. Blocks.
    pub fn read(&self, batch: JournaledBatch, buffer: &mut Vec<u8>) -> io::Result<()> {
        buffer.resize(batch.len as usize, 0);
        let file = &self.generations[usize::from(batch.file)].file;
        let is_complete = file.read_at(buffer, batch.position)? == buffer.len();
        if is_complete { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

impl StoredGeneration {
    /// Searches the whole file, so that a damaged block does not hide the later ones.
    fn for_each_block(
        &self,
        mut visit: impl FnMut(u64, &[u8]) -> io::Result<()>,
    ) -> io::Result<Option<JournalDamage>> {
        let file = self.file.as_ref();
        let is_current = |generation| generation == self.generation;
        let mut damage = None;
        let mut from = 0;
        let mut block = Vec::new();
        while let Some((to, _)) = next_block(file, from, is_current, &mut block)? {
            // Each block was synced before the next was written, so no crash explains a gap.
            if to > from {
                damage.get_or_insert(JournalDamage::Blocks { path: self.path.clone(), from, to });
            }
            visit(to, &block)?;
            from = to + block.len().next_multiple_of(ALIGNMENT) as u64;
        }
        Ok(damage)
    }
}

impl JournalDamage {
    /// Returns the damage that `error` reports, if it reports any.
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref::<DamagedJournal>().map(|damaged| &damaged.0)
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "{0}, and a power failure may have taken acknowledged records that only the journal had; run \
     `highwater repair`, or restore a backup"
)]
struct DamagedJournal(JournalDamage);

impl From<JournalDamage> for io::Error {
    fn from(damage: JournalDamage) -> Self {
        Self::new(io::ErrorKind::InvalidData, DamagedJournal(damage))
    }
}

fn read_start(file: &dyn File) -> io::Result<FileStart> {
    let bytes = read_header(file, 0)?;
    if bytes == [0; BLOCK_HEADER_LEN] {
        return Ok(FileStart::Zeros);
    }
    let has_salt = |generation| format::has_salt_of(&bytes, generation);
    let mut block = Vec::new();
    if let Some((_, generation)) = next_block(file, 0, has_salt, &mut block)? {
        let is_retired = block.len() == BLOCK_HEADER_LEN;
        return Ok(if is_retired { FileStart::Empty } else { FileStart::Of(generation) });
    }
    BlockHeader::decode(&bytes).transpose().map_err(io::Error::other)?;
    Ok(if format::has_magic(&bytes) {
        FileStart::Empty
    } else if format::may_be_torn(&bytes) {
        FileStart::Zeros
    } else {
        FileStart::Destroyed
    })
}

/// Reads the first intact block of a wanted generation at or after `from` into `block`, and returns
/// its position and generation.
fn next_block(
    file: &dyn File,
    from: u64,
    is_wanted: impl Fn(Generation) -> bool,
    block: &mut Vec<u8>,
) -> io::Result<Option<(u64, Generation)>> {
    for position in (from..file.len()?).step_by(ALIGNMENT) {
        let header = BlockHeader::decode(&read_header(file, position)?).and_then(Result::ok);
        let Some(header) = header.filter(|header| is_wanted(header.generation)) else { continue };
        block.resize(header.len, 0);
        let read = file.read_at(block, position)?;
        if header.matches(&block[..read]) {
            return Ok(Some((position, header.generation)));
        }
    }
    Ok(None)
}

/// Bytes beyond the end of the file are zero.
fn read_header(file: &dyn File, position: u64) -> io::Result<[u8; BLOCK_HEADER_LEN]> {
    let mut bytes = [0; BLOCK_HEADER_LEN];
    file.read_at(&mut bytes, position)?;
    Ok(bytes)
}
