//! Examines the place in a segment file where a scan found an invalid batch: where valid batches
//! resume, and whether the bytes look unwritten or modified. Partitions and the metadata log use
//! the result to decide whether they have a torn tail
//! (`docs/internals/decisions/14-damaged-logs.md`).
//!
//! The file is only read, in blocks of fixed size, so a corrupt length field causes no allocation.

use std::io;
use std::ops::Range;

use highwater_env::File;
use highwater_storage::checksum;
use highwater_types::Offset;

use super::{Framing, MAGIC_END, frame};
use crate::batch::{BatchHeader, HEADER_LEN, LENGTH_PREFIX, MAGIC_V2};

#[cfg(test)]
mod tests;

/// The smallest unit that a disk writes or loses.
const SECTOR_BYTES: u64 = 512;
const BLOCK_BYTES: u64 = 256 << 10;
/// Where the checksummed part of a batch of magic 2 begins.
const CHECKSUMMED_FROM: u64 = 21;
/// One search checksums at most this much, plus twice the file, for batches that turn out to be
/// invalid. Beyond it only candidates of up to [`SMALL_BATCH_BYTES`] are tried, so that records
/// full of forged headers cannot make it quadratic.
const WASTED_BYTES_MAX: u64 = 256 << 20;
const SMALL_BATCH_BYTES: u64 = 4 << 10;
/// The reflected polynomial of CRC-32C.
const CASTAGNOLI: u32 = 0x82F6_3B78;

/// A range of a file without a valid batch in sequence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadRange {
    /// Up to the next valid batch, or to the end of the file.
    pub bytes: Range<u64>,
    /// The base offset of that batch.
    pub resumes_at: Option<Offset>,
    /// The header at its start, if that has magic 2 and an offset that can follow. Not verified.
    pub header: Option<BatchHeader>,
    /// Set if it is one batch with a valid checksum, so that only base offset, length, leader
    /// epoch or magic can be wrong: the header with length and magic corrected.
    pub intact: Option<BatchHeader>,
    /// It looks like a write that did not reach the disk: zeroed sectors, or a file that ends
    /// inside a batch.
    pub looks_unwritten: bool,
}

impl BadRange {
    /// True if truncating the file here would discard a batch with a valid checksum.
    pub fn hides_valid_data(&self) -> bool {
        self.resumes_at.is_some() || self.intact.is_some()
    }

    /// The header, if the range is exactly one batch according to its length field.
    pub fn framed(&self) -> Option<BatchHeader> {
        self.header.filter(|header| header.size() as u64 == self.bytes.end - self.bytes.start)
    }

    /// The number of offsets of a [framed](Self::framed) batch that was never compacted. Two fields
    /// state it. If the checksum does not show which is damaged, the higher one counts, because
    /// offsets are better skipped than assigned twice. Blocks.
    pub fn offset_count(&self, file: &dyn File) -> io::Result<i64> {
        let Some(header) = self.framed() else { return Ok(0) };
        let counts = [header.last_offset_delta.saturating_add(1), header.records_count];
        for records_count in counts.into_iter().filter(|count| *count > 0) {
            let mut head = [0; HEADER_LEN];
            BatchHeader { last_offset_delta: records_count - 1, records_count, ..header }
                .write(&mut head);
            let of_head = checksum::crc32c_append(0, &head[CHECKSUMMED_FROM as usize..]);
            let records = self.bytes.start + HEADER_LEN as u64..self.bytes.end;
            if crc(file, records, of_head)? == header.crc {
                return Ok(records_count.into());
            }
        }
        Ok(counts[0].max(counts[1]).max(0).into())
    }
}

/// Examines `bytes`, the rest of a file from an invalid batch on, which should have begun with the
/// offset `expected`. Blocks.
pub fn examine(file: &dyn File, bytes: Range<u64>, expected: Offset) -> io::Result<BadRange> {
    let head = read(file, bytes.start..bytes.end.min(bytes.start + HEADER_LEN as u64))?;
    let raw = BatchHeader::parse(&head);
    let header = raw.filter(|header| {
        header.magic == MAGIC_V2
            && header.size() >= HEADER_LEN
            && can_follow(header.base_offset, expected)
    });
    let mut search = Search::new(file, bytes.clone(), expected, header);
    let next = match raw.map(|raw| search.at_declared_end(&raw)).transpose()?.flatten() {
        Some(next) => Some(next),
        None => search.run()?,
    };
    let range = bytes.start..next.map_or(bytes.end, |(position, _)| position);
    let intact = raw.map(|raw| intact_header(file, &range, raw)).transpose()?.flatten();
    let ends_inside_batch = intact.is_none()
        && next.is_none()
        && (raw.is_none() || header.is_some_and(|h| range.start + h.size() as u64 > range.end));
    let looks_unwritten = ends_inside_batch
        || starts_unwritten(&head, range.start, expected)
        || (intact.is_none()
            && has_zero_sector(file, &range)?
            && !has_one_flipped_bit(file, &range, header)?);
    let resumes_at = next.map(|(_, offset)| offset);
    Ok(BadRange { bytes: range, resumes_at, header, intact, looks_unwritten })
}

/// True if a batch with a valid checksum begins at the start of `bytes` and ends within. Blocks.
pub fn is_valid_batch(file: &dyn File, bytes: Range<u64>) -> io::Result<bool> {
    let head = read(file, bytes.start..bytes.end.min(bytes.start + HEADER_LEN as u64))?;
    let Some(size) = size_of(&head).filter(|size| bytes.start + size <= bytes.end) else {
        return Ok(false);
    };
    let end = bytes.start + size;
    if let Some(header) = BatchHeader::parse(&head).filter(|header| header.magic == MAGIC_V2) {
        let is_possible = header.last_offset_delta >= 0 && header.records_count >= 0;
        return Ok(is_possible && crc(file, bytes.start + CHECKSUMMED_FROM..end, 0)? == header.crc);
    }
    let mut legacy = crc32fast::Hasher::new();
    for block in blocks(bytes.start + 16..end) {
        legacy.update(&read(file, block)?);
    }
    Ok(head[12..16] == legacy.finalize().to_be_bytes())
}

struct Search<'a> {
    file: &'a dyn File,
    bytes: Range<u64>,
    expected: Offset,
    /// The header of the invalid batch.
    header: Option<BatchHeader>,
    /// The running checksum of the invalid batch, and the position that it has reached.
    running: (u32, u64),
    budget_bytes: u64,
}

impl<'a> Search<'a> {
    fn new(
        file: &'a dyn File,
        bytes: Range<u64>,
        expected: Offset,
        header: Option<BatchHeader>,
    ) -> Self {
        let running = (0, bytes.start + CHECKSUMMED_FROM);
        let budget_bytes = WASTED_BYTES_MAX + 2 * (bytes.end - bytes.start);
        Self { file, bytes, expected, header, running, budget_bytes }
    }

    /// The common case: the length field is right.
    fn at_declared_end(&mut self, raw: &BatchHeader) -> io::Result<Option<(u64, Offset)>> {
        let position = self.bytes.start + raw.size() as u64;
        if raw.size() <= MAGIC_END || position >= self.bytes.end {
            return Ok(None);
        }
        let head = read(self.file, position..self.bytes.end.min(position + HEADER_LEN as u64))?;
        self.try_at(position, &head)
    }

    fn run(&mut self) -> io::Result<Option<(u64, Offset)>> {
        for block in blocks(self.bytes.start + 1..self.bytes.end) {
            let overlap = self.bytes.end.min(block.end + HEADER_LEN as u64);
            let bytes = read(self.file, block.start..overlap)?;
            for (at, position) in block.enumerate() {
                if let Some(found) = self.try_at(position, &bytes[at..])? {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    fn try_at(&mut self, position: u64, head: &[u8]) -> io::Result<Option<(u64, Offset)>> {
        let (Some(size), Some(offset)) = (size_of(head), head.first_chunk()) else {
            return Ok(None);
        };
        let offset = Offset::new(i64::from_be_bytes(*offset));
        let is_candidate = can_follow(offset, self.expected)
            && position + size <= self.bytes.end
            && size <= self.budget_bytes.max(SMALL_BATCH_BYTES);
        if !is_candidate || self.is_payload(position)? {
            return Ok(None);
        }
        self.budget_bytes = self.budget_bytes.saturating_sub(size);
        Ok(is_valid_batch(self.file, position..self.bytes.end)?.then_some((position, offset)))
    }

    /// A record's value may itself be a batch. Inside the length that the invalid batch declares,
    /// another begins only where the checksum shows that this length is what was damaged.
    fn is_payload(&mut self, position: u64) -> io::Result<bool> {
        let Some(header) = self.header else { return Ok(false) };
        if position >= self.bytes.start + header.size() as u64 {
            return Ok(false);
        }
        let (so_far, reached) = self.running;
        if position < reached {
            return Ok(true);
        }
        self.running = (crc(self.file, reached..position, so_far)?, position);
        Ok(self.running.0 != header.crc)
    }
}

/// The offsets of one segment span at most 31 bits.
fn can_follow(offset: Offset, expected: Offset) -> bool {
    offset >= expected && offset.get().saturating_sub(expected.get()) <= i64::from(i32::MAX)
}

fn size_of(head: &[u8]) -> Option<u64> {
    match frame(head) {
        Framing::Whole(size) => Some(size as u64),
        Framing::Partial(size) if size > MAGIC_END + 1 => Some(size as u64),
        Framing::Partial(_) | Framing::Corrupt(_) => None,
    }
}

fn intact_header(
    file: &dyn File,
    range: &Range<u64>,
    raw: BatchHeader,
) -> io::Result<Option<BatchHeader>> {
    let Ok(size) = i32::try_from(range.end - range.start) else { return Ok(None) };
    let is_intact = size >= HEADER_LEN as i32
        && raw.last_offset_delta >= 0
        && raw.records_count >= 0
        && crc(file, range.start + CHECKSUMMED_FROM..range.end, 0)? == raw.crc;
    let batch_length = size - LENGTH_PREFIX as i32;
    Ok(is_intact.then_some(BatchHeader { batch_length, magic: MAGIC_V2, ..raw }))
}

/// True if the sector in which the batch starts was last written before the batch was appended.
fn starts_unwritten(head: &[u8], position: u64, expected: Offset) -> bool {
    let in_sector = (SECTOR_BYTES - position % SECTOR_BYTES) as usize;
    let head = &head[..head.len().min(in_sector)];
    // The high bytes of an offset and of a length are zero anyway.
    let is_expected_zero =
        head.len() < LENGTH_PREFIX && is_zero(&expected.get().to_be_bytes()[..head.len().min(8)]);
    is_zero(head) && !is_expected_zero
}

fn has_zero_sector(file: &dyn File, range: &Range<u64>) -> io::Result<bool> {
    for block in blocks(range.start.next_multiple_of(SECTOR_BYTES)..range.end) {
        // A batch ends with a few zeros of its own.
        let is_hole = |sector: &[u8]| sector.len() > 2 && is_zero(sector);
        if read(file, block)?.chunks(SECTOR_BYTES as usize).any(is_hole) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Distinguishes zeros that a producer sent from a hole: true if a single flipped bit explains the
/// difference between the stored and the computed checksum.
fn has_one_flipped_bit(
    file: &dyn File,
    range: &Range<u64>,
    header: Option<BatchHeader>,
) -> io::Result<bool> {
    let Some(header) = header.filter(|header| range.start + header.size() as u64 <= range.end)
    else {
        return Ok(false);
    };
    let covered = range.start + CHECKSUMMED_FROM..range.start + header.size() as u64;
    let bits = 8 * (covered.end - covered.start);
    let syndrome = crc(file, covered, 0)? ^ header.crc;
    let shift = |state: &u32| Some((state >> 1) ^ if state & 1 == 1 { CASTAGNOLI } else { 0 });
    let mut of_one_bit = std::iter::successors(Some(CASTAGNOLI), shift).take(bits as usize);
    Ok(syndrome.is_power_of_two() || of_one_bit.any(|state| state == syndrome))
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

fn crc(file: &dyn File, range: Range<u64>, so_far: u32) -> io::Result<u32> {
    blocks(range)
        .try_fold(so_far, |crc, block| Ok(checksum::crc32c_append(crc, &read(file, block)?)))
}

fn blocks(range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let end = range.end;
    range.step_by(BLOCK_BYTES as usize).map(move |start| start..end.min(start + BLOCK_BYTES))
}

fn read(file: &dyn File, range: Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; range.end.saturating_sub(range.start) as usize];
    if file.read_at(&mut bytes, range.start)? < bytes.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
}
