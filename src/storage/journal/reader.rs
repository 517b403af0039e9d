//! Reads the journal that an unclean shutdown has left in a log directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode, is_path_error};

use super::format::{self, ALIGNMENT, BLOCK_HEADER_LEN, BatchLocation, BlockHeader, Generation};

const LEN_INFIX: &str = ".bytes-";

/// The files that have not been retired, oldest first.
#[derive(Debug)]
pub struct JournalReader {
    generations: Vec<StoredGeneration>,
    /// A file that has lost its start or its end.
    unreadable: Option<JournalDamage>,
    files: Vec<FoundFile>,
}

#[derive(Debug)]
struct FoundFile {
    path: PathBuf,
    has_header: bool,
    len_bytes: u64,
}

/// A part of a journal is lost, or of what its batches follow, and no crash explains that.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JournalDamage {
    #[error("{} is damaged from byte {from} to {to}", path.display())]
    Blocks { path: PathBuf, from: u64, to: u64 },
    #[error("the first header of {} is destroyed", path.display())]
    Header { path: PathBuf },
    #[error("{} is missing", path.display())]
    Missing { path: PathBuf },
    #[error("{} is truncated to {found} of at least {recorded} bytes", path.display())]
    Truncated { path: PathBuf, found: u64, recorded: u64 },
    #[error("a segment of {partition} has lost batches that precede its journaled ones")]
    Gap { partition: String },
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
            let named = |error| naming_file(&path, error);
            let file = files.open(&path, OpenMode::ReadOnly).map_err(named)?;
            let start = read_start(file.as_ref()).map_err(named)?;
            let has_header = !matches!(start, FileStart::Zeros);
            let len_bytes = file.len()?;
            found.push(FoundFile { path: path.clone(), has_header, len_bytes });
            unreadable = check_named_len(&path, &start, len_bytes).or(unreadable);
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

    /// Checks a file that is known to have had a header, and at least `recorded` bytes.
    pub fn check_file(&self, path: PathBuf, recorded: u64) -> Option<JournalDamage> {
        match self.files.iter().find(|file| file.path == path) {
            None => Some(JournalDamage::Missing { path }),
            Some(file) if !file.has_header => Some(JournalDamage::Header { path }),
            Some(file) if file.len_bytes < recorded => {
                Some(JournalDamage::Truncated { path, found: file.len_bytes, recorded })
            }
            Some(_) => None,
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
        // A held file was complete before it got its name, so its last block cannot be torn.
        if let Some(to) = recorded_len(&self.path).filter(|to| is_held(&self.path) && from < *to) {
            damage.get_or_insert(JournalDamage::Blocks { path: self.path.clone(), from, to });
        }
        Ok(damage)
    }
}

impl JournalDamage {
    /// Returns the damage that `error` reports, if it reports any.
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref::<DamagedJournal>().map(|damaged| &damaged.0)
    }

    fn consequence(&self) -> &'static str {
        match self {
            Self::Gap { .. } => "",
            _ => {
                ", and a power failure may have taken acknowledged records that only the journal \
                 had"
            }
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0}{consequence}; run `highwater repair`, or restore a backup", consequence = .0.consequence())]
struct DamagedJournal(JournalDamage);

impl From<JournalDamage> for io::Error {
    fn from(damage: JournalDamage) -> Self {
        Self::new(io::ErrorKind::InvalidData, DamagedJournal(damage))
    }
}

/// Records the length of a file that no longer changes in its name.
pub(super) fn name_with_len(name: &str, len_bytes: u64) -> String {
    format!("{name}{LEN_INFIX}{len_bytes}")
}

/// Returns the length to record for a file: 0 if it has no header, and so nothing to lose. Blocks.
pub(super) fn len_to_record(files: &dyn FileSystem, path: &Path) -> io::Result<u64> {
    let file = files.open(path, OpenMode::ReadOnly)?;
    if matches!(read_start(file.as_ref())?, FileStart::Zeros) { Ok(0) } else { file.len() }
}

fn check_named_len(path: &Path, start: &FileStart, found: u64) -> Option<JournalDamage> {
    let recorded = recorded_len(path).filter(|recorded| *recorded > 0)?;
    let path = path.to_owned();
    match start {
        _ if found < recorded => Some(JournalDamage::Truncated { path, found, recorded }),
        FileStart::Zeros => Some(JournalDamage::Header { path }),
        FileStart::Empty if is_held(&path) => {
            Some(JournalDamage::Blocks { path, from: 0, to: recorded })
        }
        FileStart::Empty | FileStart::Of(_) | FileStart::Destroyed => None,
    }
}

fn is_held(path: &Path) -> bool {
    super::held::log_of(path).is_some()
}

/// The caller's error names only the log directory.
fn naming_file(path: &Path, error: io::Error) -> io::Error {
    match is_path_error(&error) {
        true => io::Error::new(error.kind(), format!("{}: {error}", path.display())),
        false => error,
    }
}

fn recorded_len(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.rsplit_once(LEN_INFIX)?.1.parse().ok()
}

fn read_start(file: &dyn File) -> io::Result<FileStart> {
    let bytes = read_header(file, 0)?;
    if bytes == [0; BLOCK_HEADER_LEN] {
        return Ok(FileStart::Zeros);
    }
    let has_salt = |generation| format::has_salt_of(&bytes, generation);
    let mut block = Vec::new();
    if let Some((_, generation)) = next_block(file, 0, has_salt, &mut block)? {
        let is_retired =
            block.len() == BLOCK_HEADER_LEN || format::begins_retirement(&bytes, generation);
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
