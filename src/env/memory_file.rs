//! A read-only file whose bytes are in memory.

use std::io;

use bytes::Bytes;
use highwater_types::Timestamp;

use crate::File;

/// Lets the readers of files read bytes from elsewhere.
#[derive(Debug)]
pub struct MemoryFile(pub Bytes);

impl File for MemoryFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let rest = usize::try_from(position).ok().and_then(|start| self.0.get(start..));
        io::Read::read(&mut rest.unwrap_or_default(), buffer)
    }

    fn read_resident_at(&self, buffer: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        self.read_at(buffer, position).map(Some)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        read_only()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn sync(&self) -> io::Result<()> {
        read_only()
    }

    fn set_modified(&self, _: Timestamp) -> io::Result<()> {
        read_only()
    }

    fn reserve(&self, _: u64, _: u64) -> io::Result<()> {
        read_only()
    }
}

fn read_only() -> io::Result<()> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}
