//! Keeps files readable after another process has deleted or replaced them, also when there are
//! more of them than the process may have descriptors.
//!
//! A file is pinned by a descriptor while the limit allows, then by a memory mapping, which needs
//! none. Beyond the limit of mappings it is not pinned, and is opened by name for each read.
//! A mapping is never dereferenced: the kernel copies from it, so a truncated file or a bad sector
//! is an error and not SIGBUS. Nothing is written to the directories that are read.

#![allow(unsafe_code, reason = "system calls")]

use std::fs;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};

use super::mapped::max_map_count;
use super::platform::platform;
use super::{File, descriptor_limit};

const DESCRIPTORS_RESERVED: usize = 32;

const MAPPINGS_RESERVED: usize = 4096;

/// A quarter of the address space of x86-64.
const MAPPED_BYTES_MAX: u64 = 1 << 45;

/// Bytes copied out of a mapping at a time.
const COPY_BYTES_MAX: usize = 1 << 20;

/// The remaining capacity for pinning files. Dropping a file does not replenish it.
#[derive(Debug)]
pub struct PinBudget {
    descriptors: usize,
    mappings: usize,
    mapped_bytes: u64,
    /// The anonymous file through which mappings are read.
    transfer: Option<Arc<Mutex<fs::File>>>,
}

/// A read-only file, limited to the length that it had when it was opened.
#[derive(Debug)]
pub struct PinnedFile {
    len: u64,
    handle: Handle,
}

#[derive(Debug)]
enum Handle {
    Empty,
    Descriptor(fs::File),
    Mapping(Mapping),
    Name { path: PathBuf, inode: u64 },
}

#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
impl PinBudget {
    /// Uses as many pins as the limits of this process allow.
    pub fn within_limits() -> Self {
        Self::new(
            descriptor_limit().unwrap_or(usize::MAX / 2).saturating_sub(DESCRIPTORS_RESERVED),
            max_map_count().saturating_sub(MAPPINGS_RESERVED),
        )
    }

    pub fn new(descriptors: usize, mappings: usize) -> Self {
        let address_space = getrlimit(Resource::As).current.unwrap_or(u64::MAX);
        let transfer = platform().anonymous_file().ok();
        Self {
            descriptors,
            mappings,
            mapped_bytes: (address_space / 4).min(MAPPED_BYTES_MAX),
            transfer: transfer.map(|file| Arc::new(Mutex::new(file))),
        }
    }

    /// Opens a file, and pins it unless only `reserved` pins are left.
    pub fn open(&mut self, path: &Path, reserved: usize) -> io::Result<PinnedFile> {
        let file = fs::File::open(path)?;
        let metadata = file.metadata()?;
        let len = metadata.len();
        let by_name = || Handle::Name { path: path.to_owned(), inode: metadata.ino() };
        let handle = if len == 0 {
            Handle::Empty
        } else if self.descriptors + self.mappings <= reserved {
            by_name()
        } else if self.descriptors > 0 {
            self.descriptors -= 1;
            Handle::Descriptor(file)
        } else {
            self.map(&file, len).map_or_else(by_name, Handle::Mapping)
        };
        Ok(PinnedFile { len, handle })
    }

    fn map(&mut self, file: &fs::File, len: u64) -> Option<Mapping> {
        let mapped_bytes = self.mapped_bytes.checked_sub(len)?;
        let transfer = Arc::clone(self.transfer.as_ref()?);
        let len = usize::try_from(len).ok()?;
        let anywhere = std::ptr::null_mut();
        let descriptor = file.as_raw_fd();
        // SAFETY: the kernel chooses the address, so no memory of ours is replaced.
        let address =
            unsafe { libc::mmap(anywhere, len, libc::PROT_READ, libc::MAP_PRIVATE, descriptor, 0) };
        if address == libc::MAP_FAILED {
            return None;
        }
        self.mappings -= 1;
        self.mapped_bytes = mapped_bytes;
        Some(Mapping { address: address.expose_provenance(), len, transfer })
    }
}

impl PinnedFile {
    /// Its length when it was opened.
    pub fn bytes(&self) -> u64 {
        self.len
    }

    /// False if reads fail with `NotFound` once the file is deleted or replaced.
    pub fn is_pinned(&self) -> bool {
        !matches!(self.handle, Handle::Name { .. })
    }
}

#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
impl File for PinnedFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let left = usize::try_from(self.len.saturating_sub(position)).unwrap_or(usize::MAX);
        let len = left.min(buffer.len());
        let buffer = &mut buffer[..len];
        match &self.handle {
            Handle::Empty => {}
            Handle::Descriptor(file) => file.read_exact_at(buffer, position)?,
            Handle::Mapping(mapping) => mapping.read_exact_at(buffer, position)?,
            Handle::Name { path, inode } => {
                let file = fs::File::open(path)?;
                if file.metadata()?.ino() != *inode {
                    return Err(io::ErrorKind::NotFound.into());
                }
                file.read_exact_at(buffer, position)?;
            }
        }
        Ok(len)
    }

    fn read_resident_at(&self, _: &mut [u8], _: u64) -> io::Result<Option<usize>> {
        Ok(None)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.len)
    }
}

#[derive(Debug)]
struct Mapping {
    address: usize,
    len: usize,
    transfer: Arc<Mutex<fs::File>>,
}

impl Mapping {
    fn read_exact_at(&self, mut buffer: &mut [u8], position: u64) -> io::Result<()> {
        let mut position = usize::try_from(position).unwrap_or(usize::MAX);
        let transfer = self.transfer.lock();
        while !buffer.is_empty() {
            let wanted = buffer.len().min(COPY_BYTES_MAX);
            assert!(position.saturating_add(wanted) <= self.len, "a read stays in the mapping");
            // SAFETY: the range is within the mapping, and only the kernel reads it.
            let copied =
                unsafe { libc::pwrite(transfer.as_raw_fd(), self.at(position), wanted, 0) };
            let Ok(copied @ 1..) = usize::try_from(copied) else {
                let cause = io::Error::last_os_error();
                return Err(io::Error::other(format!("truncated or unreadable: {cause}")));
            };
            let (filled, rest) = buffer.split_at_mut(copied);
            transfer.read_exact_at(filled, 0)?;
            buffer = rest;
            position += copied;
        }
        // Pages that were read would otherwise count as resident memory of this process.
        // SAFETY: the range is the mapping, and nothing refers to its pages.
        unsafe { libc::madvise(self.at(0), self.len, libc::MADV_DONTNEED) };
        Ok(())
    }

    fn at(&self, position: usize) -> *mut libc::c_void {
        std::ptr::with_exposed_provenance_mut(self.address + position)
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: the range is the mapping, and nothing refers to its pages.
        unsafe { libc::munmap(self.at(0), self.len) };
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "real files")]
mod tests {
    use super::*;

    #[test]
    fn pinned_files_survive_deletion_and_unpinned_ones_report_not_found() {
        let directory = tempfile::TempDir::new().unwrap();
        let content: Vec<u8> = (0..COPY_BYTES_MAX + 5000).map(|at| (at % 251) as u8).collect();
        let mut pins = PinBudget::new(1, 1);
        let [descriptor, mapping, name] = ["a", "b", "c"].map(|name| {
            let path = directory.path().join(name);
            fs::write(&path, &content).unwrap();
            let file = pins.open(&path, 0).unwrap();
            assert!(file.read_all().unwrap() == content);
            fs::remove_file(&path).unwrap();
            file
        });
        for file in [descriptor, mapping] {
            let mut end = [0; 10];
            assert_eq!(file.read_at(&mut end, content.len() as u64 - 3).unwrap(), 3);
            assert_eq!(end[..3], content[content.len() - 3..]);
        }
        assert!(!name.is_pinned());
        assert_eq!(name.read_all().unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_mapped_file_that_was_truncated_gives_an_error() {
        let directory = tempfile::TempDir::new().unwrap();
        let path = directory.path().join("a");
        fs::write(&path, vec![1; 200_000]).unwrap();
        let file = PinBudget::new(0, 1).open(&path, 0).unwrap();
        fs::write(&path, b"short").unwrap();
        assert!(file.read_all().unwrap_err().to_string().contains("truncated"));
    }
}
