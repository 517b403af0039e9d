//! The four compression codecs of record batches, in the framings that Kafka's clients use
//! (`org.apache.kafka.common.compress`).
//!
//! gzip is RFC 1952, snappy is xerial's block framing (a raw block is accepted too), lz4 is the LZ4
//! frame with independent blocks, and zstd is RFC 8878. Decompression is incremental, into a buffer
//! whose size the caller controls: no declared size is trusted for an allocation.

mod gzip;
mod lz4;
mod snappy;
#[cfg(test)]
mod tests;
mod zstandard;

use std::io;

use highwater_config::Codec;

pub use lz4::HeaderChecksum;

/// The minimum output space that a streaming codec gets per call. A zstd frame that fits is
/// decompressed in one pass, without a copy.
const CHUNK_LEN: usize = 128 * 1024;

/// A codec and its level (`compression.<codec>.level`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compression {
    pub codec: Codec,
    /// gzip: −1 or 1 to 9. zstd: −131072 to 22. Ignored for lz4, which always uses the equivalent
    /// of Kafka's default level.
    pub level: i32,
}

impl Compression {
    /// A codec at Kafka's default level.
    pub const fn default_of(codec: Codec) -> Self {
        let level = match codec {
            Codec::Zstd => 3,
            Codec::Lz4 => 9,
            Codec::None | Codec::Gzip | Codec::Snappy => -1,
        };
        Self { codec, level }
    }

    /// Compresses `records`. Fails only if memory runs out.
    pub fn compress(self, records: &[u8]) -> io::Result<Vec<u8>> {
        match self.codec {
            Codec::None => Ok(records.to_vec()),
            Codec::Gzip => gzip::compress(records, self.level),
            Codec::Snappy => snappy::compress(records),
            Codec::Lz4 => lz4::compress(records),
            Codec::Zstd => zstd::bulk::compress(records, self.level),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecompressError {
    #[error("{codec:?} data is corrupt: {reason}")]
    Corrupt { codec: Codec, reason: String },
    #[error("the records decompress to more than {limit} bytes")]
    TooLarge { limit: usize },
}

pub struct Decompressor<'a>(Stream<'a>);

enum Stream<'a> {
    Uncompressed(&'a [u8]),
    Gzip(gzip::Stream<'a>),
    Snappy(snappy::Stream<'a>),
    Lz4(lz4::Stream<'a>),
    Zstd(Box<zstandard::Stream<'a>>),
}

impl<'a> Decompressor<'a> {
    pub fn new(codec: Codec, input: &'a [u8]) -> Result<Self, DecompressError> {
        Ok(Self(match codec {
            Codec::None => Stream::Uncompressed(input),
            Codec::Gzip => Stream::Gzip(gzip::Stream::new(input)),
            Codec::Snappy => Stream::Snappy(snappy::Stream::new(input)),
            Codec::Lz4 => Stream::Lz4(lz4::Stream::new(input, HeaderChecksum::Right)?),
            Codec::Zstd => Stream::Zstd(Box::new(zstandard::Stream::new(input)?)),
        }))
    }

    /// As `new` for lz4, with a choice of header checksum.
    pub fn lz4(input: &'a [u8], checksum: HeaderChecksum) -> Result<Self, DecompressError> {
        Ok(Self(Stream::Lz4(lz4::Stream::new(input, checksum)?)))
    }

    /// Appends the next output to `to`: depending on the codec, as much as fits its spare capacity
    /// or `CHUNK_LEN`, or one block. Returns false at the end.
    pub fn read_more(&mut self, to: &mut Vec<u8>) -> Result<bool, DecompressError> {
        let mut window = Window::from(std::mem::take(to));
        let has_more = self.fill(&mut window);
        *to = window.into();
        has_more
    }

    /// As [`Decompressor::read_more`], for a window that is reused.
    pub(crate) fn fill(&mut self, to: &mut Window) -> Result<bool, DecompressError> {
        match &mut self.0 {
            Stream::Uncompressed(bytes) => {
                to.append(|to| to.extend_from_slice(bytes));
                Ok(!std::mem::take(bytes).is_empty())
            }
            Stream::Gzip(stream) => to.append(|to| stream.read_more(to)),
            Stream::Snappy(stream) => stream.read_more(to),
            Stream::Lz4(stream) => stream.read_more(to),
            Stream::Zstd(stream) => to.append(|to| stream.read_more(to)),
        }
    }

    /// An approximate upper bound for the memory that `to` and the codec use after the next
    /// [`Decompressor::read_more`].
    pub fn held_bytes_max(&self, to: &Vec<u8>) -> usize {
        self.held_bytes_max_with(to.len(), to.capacity())
    }

    /// As [`Decompressor::held_bytes_max`], for a buffer of this length and capacity.
    pub(crate) fn held_bytes_max_with(&self, len: usize, capacity: usize) -> usize {
        let chunk = chunk_capacity(len, capacity);
        let more = match &self.0 {
            Stream::Uncompressed(bytes) => bytes.len(),
            Stream::Gzip(_) => chunk,
            Stream::Snappy(stream) => stream.next_len(),
            Stream::Lz4(stream) => stream.next_len_max(),
            Stream::Zstd(stream) => chunk + stream.history_bytes(chunk),
        };
        len + more
    }

    /// Decompresses the rest; fails if it exceeds `limit` bytes.
    pub fn read_all(mut self, limit: usize) -> Result<Vec<u8>, DecompressError> {
        let mut out = Vec::new();
        while self.read_more(&mut out)? {
            if out.len() > limit {
                return Err(DecompressError::TooLarge { limit });
            }
        }
        Ok(out)
    }
}

/// Reserves capacity for one more chunk.
fn reserve_chunk(to: &mut Vec<u8>) {
    to.reserve_exact(chunk_capacity(to.len(), to.capacity()));
}

/// The spare capacity that a buffer has when it is passed to a codec. It grows by only a quarter,
/// because a codec fills all of it.
fn chunk_capacity(len: usize, capacity: usize) -> usize {
    let spare = capacity - len;
    if spare >= CHUNK_LEN { spare } else { CHUNK_LEN.max(len / 4) }
}

/// The buffer that a codec decompresses into: its output, followed by initialized space.
///
/// The block codecs write into a slice, and lz4 needs one of its maximum block size. Keeping the
/// space initialized saves zeroing it for each batch.
#[derive(Default)]
pub(crate) struct Window {
    buffer: Vec<u8>,
    len: usize,
}

impl Window {
    pub(crate) const EMPTY: Self = Self { buffer: Vec::new(), len: 0 };

    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.buffer[..self.len]
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn capacity(&self) -> usize {
        self.buffer.capacity()
    }

    pub(crate) fn consume(&mut self, count: usize) {
        self.buffer.copy_within(count..self.len, 0);
        self.len -= count;
    }

    pub(crate) fn clear(&mut self) {
        self.len = 0;
    }

    /// Passes `len_max` bytes of space to `write`, and appends as many as it returns.
    fn append_block<E>(
        &mut self,
        len_max: usize,
        write: impl FnOnce(&mut [u8]) -> Result<usize, E>,
    ) -> Result<(), E> {
        let end = self.len + len_max;
        if self.buffer.len() < end {
            self.buffer.resize(end, 0);
        }
        self.len += write(&mut self.buffer[self.len..end])?;
        Ok(())
    }

    /// Passes the bytes to `write`, which appends to them.
    fn append<T>(&mut self, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        self.buffer.truncate(self.len);
        let result = write(&mut self.buffer);
        self.len = self.buffer.len();
        result
    }
}

impl From<Vec<u8>> for Window {
    fn from(buffer: Vec<u8>) -> Self {
        Self { len: buffer.len(), buffer }
    }
}

impl From<Window> for Vec<u8> {
    fn from(mut window: Window) -> Self {
        window.buffer.truncate(window.len);
        window.buffer
    }
}
