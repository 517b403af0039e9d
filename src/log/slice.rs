//! The result of a read: references to log bytes that can be sent without copying (Kafka's
//! `FileRecords.slice` and `MemoryRecords`).

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use highwater_env::File;
use smallvec::SmallVec;

/// A contiguous range of one segment.
#[derive(Clone, Debug)]
pub enum Part {
    /// Bytes shared with the tail cache.
    Shared(Bytes),
    /// A range of a `.log` file, which is not truncated while the part exists.
    File { file: Arc<dyn File>, position: u64, len: usize },
}

/// Consecutive batches. As in Kafka's fetch responses, the last one may be partial.
#[derive(Clone, Debug, Default)]
pub struct Slice {
    pub parts: SmallVec<[Part; 2]>,
    /// Sum of the parts' lengths.
    pub len: usize,
}

impl Slice {
    /// True if any part must be read from a file.
    pub fn is_in_file(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::File { .. }))
    }

    /// Copies the batches into memory. Blocks on files.
    pub fn load(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(self.len);
        for part in &self.parts {
            match part {
                Part::Shared(shared) => bytes.extend_from_slice(shared),
                Part::File { file, position, len } => {
                    let start = bytes.len();
                    bytes.resize(start + len, 0);
                    if file.read_at(&mut bytes[start..], *position)? < *len {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
            }
        }
        Ok(bytes)
    }
}
