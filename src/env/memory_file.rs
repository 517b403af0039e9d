//! A read-only file whose bytes are in memory.

use std::io;

use bytes::Bytes;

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
}
