//! The result of a read: references to log bytes that can be sent without copying (Kafka's
//! `FileRecords.slice` and `MemoryRecords`).

use std::io;
use std::ops::Range;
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

    /// As [`Slice::load`], for a range that the slice must contain.
    pub(crate) fn load_range(&self, bytes: Range<usize>) -> io::Result<Vec<u8>> {
        let mut range = Self::default();
        self.append_range(bytes, &mut range);
        range.load()
    }

    /// Appends a range of the bytes to `out`, without copying them.
    pub(crate) fn append_range(&self, bytes: Range<usize>, out: &mut Slice) {
        let mut part_start = 0;
        for part in &self.parts {
            let part_len = match part {
                Part::Shared(shared) => shared.len(),
                Part::File { len, .. } => *len,
            };
            let within = |position: usize| position.saturating_sub(part_start).min(part_len);
            let from = within(bytes.start);
            let to = within(bytes.end);
            part_start += part_len;
            if from < to {
                out.len += to - from;
                out.parts.push(match part {
                    Part::Shared(shared) => Part::Shared(shared.slice(from..to)),
                    Part::File { file, position, .. } => Part::File {
                        file: file.clone(),
                        position: position + from as u64,
                        len: to - from,
                    },
                });
            }
        }
    }
}
