//! Iterates over stored batches of any magic, for recovery, reads and index lookups (Kafka's
//! `FileLogInputStream` and `ByteBufferLogInputStream`).
//!
//! Framing and verification are separate steps. A scan reads only lengths and magic, so that a
//! reader that trusts the log pays for nothing more; [`StoredBatch::verify`] checks the checksum.

use highwater_types::{LeaderEpoch, Offset, Timestamp};

use super::batch::{BatchHeader, HEADER_LEN, LENGTH_PREFIX, MAGIC_V2, compute_crc};
use super::cursor::field;

pub mod resync;
#[cfg(test)]
mod tests;

/// Bytes up to and including the magic, which has the same position in all three formats.
pub const MAGIC_END: usize = 17;

/// The minimum value of the length field for each magic.
const LENGTH_MIN: [i32; 3] = [14, 22, (HEADER_LEN - LENGTH_PREFIX) as i32];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// A complete batch of this many bytes, not yet verified.
    Whole(usize),
    /// An incomplete batch; this many bytes are needed to continue. At the end of a file this is a
    /// torn tail. The size is unverified, so compare it with the file's length.
    Partial(usize),
    /// The bytes cannot be the start of a batch.
    Corrupt(FramingError),
}

/// Why bytes cannot be the start of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FramingError {
    /// The length field is below the minimum for its magic. Zeros, as in a preallocated tail, give
    /// this error.
    #[error("found record size {size} smaller than minimum record overhead ({minimum})")]
    SizeTooSmall { size: i32, minimum: i32 },
    #[error("invalid magic {0}")]
    Magic(i8),
}

/// Determines the length of the batch at the start of `bytes`.
pub fn frame(bytes: &[u8]) -> Framing {
    // Kafka parses a stored batch only if more than 17 bytes remain; no complete batch is shorter.
    let prefix = match bytes.first_chunk::<MAGIC_END>() {
        Some(prefix) if bytes.len() > MAGIC_END => prefix,
        _ => return Framing::Partial(MAGIC_END + 1),
    };
    let size = i32::from_be_bytes(field(prefix, 8));
    if size < LENGTH_MIN[0] {
        return Framing::Corrupt(FramingError::SizeTooSmall { size, minimum: LENGTH_MIN[0] });
    }
    let magic = prefix[16] as i8;
    let Some(&minimum) = usize::try_from(magic).ok().and_then(|magic| LENGTH_MIN.get(magic)) else {
        return Framing::Corrupt(FramingError::Magic(magic));
    };
    if size < minimum {
        return Framing::Corrupt(FramingError::SizeTooSmall { size, minimum });
    }
    let whole = LENGTH_PREFIX + size as usize; // not negative: at least `minimum`
    if bytes.len() < whole { Framing::Partial(whole) } else { Framing::Whole(whole) }
}

/// One whole batch (magic 2) or message (magic 0 and 1; possibly a compressed wrapper of several),
/// as stored.
#[derive(Clone, Copy)]
pub struct StoredBatch<'a> {
    bytes: &'a [u8],
}

/// Why a correctly framed batch is corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchDamage {
    #[error("record is corrupt (stored crc = {stored}, computed crc = {computed})")]
    Checksum { stored: u32, computed: u32 },
    /// The checksum matches, but the record count or last offset delta is negative.
    #[error("invalid batch header: last offset delta {last_offset_delta}, {records_count} records")]
    Header { last_offset_delta: i32, records_count: i32 },
}

impl<'a> StoredBatch<'a> {
    /// The first batch in `bytes`; `None` unless [`frame`] finds it whole.
    pub fn first(bytes: &'a [u8]) -> Option<Self> {
        match frame(bytes) {
            Framing::Whole(len) => Some(Self { bytes: &bytes[..len] }),
            Framing::Partial(_) | Framing::Corrupt(_) => None,
        }
    }

    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// 0, 1 or 2.
    pub fn magic(&self) -> i8 {
        self.bytes[16] as i8
    }

    /// The header, if the magic is 2.
    pub fn header(&self) -> Option<BatchHeader> {
        if self.magic() == MAGIC_V2 { BatchHeader::parse(self.bytes) } else { None }
    }

    /// The offset field: the base offset of a batch, but the *last* offset of a compressed wrapper
    /// of magic 0 or 1.
    pub fn offset_field(&self) -> Offset {
        Offset::new(self.i64_at(0))
    }

    pub fn last_offset(&self) -> Offset {
        self.header().map_or_else(|| self.offset_field(), |header| header.last_offset())
    }

    /// Largest timestamp of the records; −1 for magic 0.
    pub fn max_timestamp(&self) -> Timestamp {
        match self.magic() {
            0 => Timestamp::NONE,
            1 => Timestamp::new(self.i64_at(18)),
            _ => Timestamp::new(self.i64_at(35)),
        }
    }

    /// The partition leader epoch; −1 for magic 0 and 1.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.header().map_or(LeaderEpoch::NONE, |header| header.partition_leader_epoch)
    }

    /// Checks the checksum (CRC-32C for magic 2, CRC-32 before) and that counts are possible.
    pub fn verify(&self) -> Result<(), BatchDamage> {
        let (stored, computed) = match self.header() {
            Some(header) => (header.crc, compute_crc(self.bytes)),
            None => (u32::from_be_bytes(field(self.bytes, 12)), crc32fast::hash(&self.bytes[16..])),
        };
        if stored != computed {
            return Err(BatchDamage::Checksum { stored, computed });
        }
        match self.header() {
            Some(BatchHeader { last_offset_delta, records_count, .. })
                if last_offset_delta < 0 || records_count < 0 =>
            {
                Err(BatchDamage::Header { last_offset_delta, records_count })
            }
            _ => Ok(()),
        }
    }

    fn i64_at(&self, at: usize) -> i64 {
        i64::from_be_bytes(field(self.bytes, at))
    }
}

/// Iterates over batches and their positions. Ends at the first incomplete or malformed one;
/// [`Scan::position`] and [`Scan::ending`] then give the place and the reason.
#[derive(Clone, Debug)]
pub struct Scan<'a> {
    bytes: &'a [u8],
    position: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanEnd {
    Exhausted,
    /// The last batch is incomplete; see [`Framing::Partial`].
    Partial(usize),
    Corrupt(FramingError),
}

pub fn scan(bytes: &[u8]) -> Scan<'_> {
    Scan { bytes, position: 0 }
}

impl Scan<'_> {
    /// The position of the next batch.
    pub fn position(&self) -> usize {
        self.position
    }

    /// Why there is no next batch; `None` while there is one.
    pub fn ending(&self) -> Option<ScanEnd> {
        let rest = &self.bytes[self.position..];
        if rest.is_empty() {
            return Some(ScanEnd::Exhausted);
        }
        match frame(rest) {
            Framing::Whole(_) => None,
            Framing::Partial(needed) => Some(ScanEnd::Partial(needed)),
            Framing::Corrupt(error) => Some(ScanEnd::Corrupt(error)),
        }
    }
}

impl<'a> Iterator for Scan<'a> {
    type Item = (usize, StoredBatch<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let position = self.position;
        let batch = StoredBatch::first(&self.bytes[position..])?;
        self.position += batch.bytes.len();
        Some((position, batch))
    }
}
