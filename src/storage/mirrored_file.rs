//! A small file that can be replaced atomically on a full disk.
//!
//! It has two copies, `NAME.0` and `NAME.1`. A write overwrites and syncs one after the other, so
//! one is always intact, and either can be lost. Each copy has space reserved to grow into. A
//! rename would need a new file, and these files must change before disk space can be freed.
//!
//! | bytes | field |
//! |---|---|
//! | 4 | CRC-32C of the rest |
//! | 8 | sequence number; the valid copy with the higher one counts |
//! | 4 | length of the content |
//! | any | content; bytes after it are ignored |

use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{FileSystem, OpenMode};

use super::checksum::crc32c;

const HEADER_LEN: usize = 16;
/// The space that is reserved after the content.
const HEADROOM_BYTES: u64 = 8 << 10;
/// A reader in another process can find both copies in the middle of their writes.
const READ_ATTEMPTS: usize = 3;

/// The writer's state. All methods block.
#[derive(Clone, Copy, Debug)]
pub struct MirroredFile {
    name: &'static str,
    sequence: u64,
    /// The copy that may be invalid or outdated, and so must be overwritten first.
    first: usize,
    /// Both copies were found or written with the current content.
    is_mirrored: bool,
}

impl MirroredFile {
    /// For a file that does not exist yet.
    pub fn new(name: &'static str) -> Self {
        Self { name, sequence: 0, first: 0, is_mirrored: false }
    }

    /// Returns the content, or `None` if the file was never written completely.
    pub fn read(
        files: &dyn FileSystem,
        directory: &Path,
        name: &'static str,
    ) -> io::Result<Option<(Self, Vec<u8>)>> {
        let paths = Self::new(name).paths(directory);
        for _ in 0..READ_ATTEMPTS {
            let copies = [files.read(&paths[0])?, files.read(&paths[1])?];
            let decoded = copies.each_ref().map(|copy| decode(copy.as_ref()?));
            let valid = (0..2).filter_map(|copy| Some((copy, decoded[copy]?)));
            match valid.max_by_key(|(_, (sequence, _))| *sequence) {
                Some((copy, (sequence, content))) => {
                    let is_mirrored = decoded[0] == decoded[1];
                    let file = Self { name, sequence, first: 1 - copy, is_mirrored };
                    return Ok(Some((file, content.to_vec())));
                }
                // The second copy is created after the first has been synced.
                None if copies[1].is_none() => return Ok(None),
                None => {}
            }
        }
        let text = format!("{} and its other copy are both damaged", paths[1].display());
        Err(io::Error::new(io::ErrorKind::InvalidData, text))
    }

    /// Makes the next [`Self::read`] return what is durable. A killed process may not have synced
    /// its write, and after a failed sync the page cache has bytes that the disk does not.
    pub fn bypass_cache(
        files: &dyn FileSystem,
        directory: &Path,
        name: &'static str,
    ) -> io::Result<()> {
        for path in Self::new(name).paths(directory) {
            match files.open(&path, OpenMode::Existing) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
                Ok(file) => file.sync().and(file.drop_cache())?,
            }
        }
        files.sync_dir(directory)
    }

    /// Replaces the content durably. After an error, a reader finds the old or the new content.
    pub fn write(
        &mut self,
        files: &dyn FileSystem,
        directory: &Path,
        content: &[u8],
    ) -> io::Result<()> {
        self.sequence = self.sequence.saturating_add(1);
        self.is_mirrored = false;
        let bytes = encode(self.sequence, content)?;
        for _ in 0..2 {
            let file = files.open(&self.paths(directory)[self.first], OpenMode::CreateOrKeep)?;
            let is_new = file.len()? == 0;
            if is_new {
                files.sync_dir(directory)?;
            }
            file.write_all_at(&bytes, 0)?;
            // On a full disk, the space reserved earlier must do.
            let _ = file.reserve(0, bytes.len() as u64 + HEADROOM_BYTES);
            file.sync()?;
            self.first = 1 - self.first;
        }
        self.is_mirrored = true;
        Ok(())
    }

    /// False if a copy is missing, damaged or outdated, or the last write has failed.
    pub fn is_mirrored(&self) -> bool {
        self.is_mirrored
    }

    /// Deletes both copies. The content must be the same in both.
    pub fn remove(&self, files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
        self.paths(directory).iter().try_for_each(|path| files.remove_if_there(path))?;
        files.sync_dir(directory)
    }

    fn paths(&self, directory: &Path) -> [PathBuf; 2] {
        [0, 1].map(|copy| directory.join(format!("{}.{copy}", self.name)))
    }
}

fn encode(sequence: u64, content: &[u8]) -> io::Result<Vec<u8>> {
    let len = u32::try_from(content.len()).map_err(|_| io::ErrorKind::FileTooLarge)?;
    let mut bytes = [&[0; 4][..], &sequence.to_be_bytes(), &len.to_be_bytes(), content].concat();
    let checksum = crc32c(&bytes[4..]);
    bytes[..4].copy_from_slice(&checksum.to_be_bytes());
    Ok(bytes)
}

fn decode(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (checksum, rest) = bytes.split_first_chunk()?;
    let (sequence, rest) = rest.split_first_chunk()?;
    let (len, rest) = rest.split_first_chunk()?;
    let content = rest.get(..usize::try_from(u32::from_be_bytes(*len)).ok()?)?;
    let is_valid = crc32c(&bytes[4..HEADER_LEN + content.len()]) == u32::from_be_bytes(*checksum);
    is_valid.then_some((u64::from_be_bytes(*sequence), content))
}

#[cfg(test)]
mod tests {
    use highwater_env::{Disk, Overlay};

    use super::*;

    const DIRECTORY: &str = "/in-memory";

    fn written(contents: &[&str]) -> Overlay {
        let files = Overlay::new(std::sync::Arc::new(Disk));
        let mut file = MirroredFile::new("f");
        files.create_dir_all(DIRECTORY.as_ref()).unwrap();
        for content in contents {
            file.write(&files, DIRECTORY.as_ref(), content.as_bytes()).unwrap();
        }
        files
    }

    fn read(files: &Overlay) -> io::Result<Option<String>> {
        let found = MirroredFile::read(files, DIRECTORY.as_ref(), "f")?;
        Ok(found.map(|(_, content)| String::from_utf8(content).unwrap()))
    }

    fn overwrite(files: &Overlay, copy: usize, bytes: &[u8], at: u64) {
        let path = Path::new(DIRECTORY).join(format!("f.{copy}"));
        files.open(&path, OpenMode::CreateOrKeep).unwrap().write_all_at(bytes, at).unwrap();
    }

    #[test]
    fn any_damage_to_one_copy_is_harmless_and_damage_to_both_is_an_error() {
        for (copy, at) in (0..2).flat_map(|copy| (0..19).map(move |at| (copy, at))) {
            let files = written(&["a longer content", "new"]);
            overwrite(&files, copy, &[0xff], at);
            assert_eq!(read(&files).unwrap().as_deref(), Some("new"), "copy {copy}, byte {at}");
            overwrite(&files, 1 - copy, &[0xff], at);
            assert_eq!(read(&files).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }

    #[test]
    fn the_newer_copy_counts_and_is_overwritten_last() {
        for newer in 0..2 {
            let files = written(&["old"]);
            overwrite(&files, newer, &encode(2, b"new").unwrap(), 0);
            let (file, content) =
                MirroredFile::read(&files, DIRECTORY.as_ref(), "f").unwrap().unwrap();
            assert_eq!((&content[..], file.first), (&b"new"[..], 1 - newer));
        }
    }

    #[test]
    fn an_interrupted_first_write_leaves_no_content() {
        let files = written(&[]);
        overwrite(&files, 0, &encode(1, b"content").unwrap()[..18], 0);
        assert_eq!(read(&files).unwrap(), None);
    }
}
