//! The LZ4 frame as Kafka reads it (`Lz4BlockInputStream`): independent blocks, checksums of header
//! and blocks checked, the checksum of the content required where announced but not checked,
//! trailing bytes ignored.
//!
//! Magic u32, flags u8, block size u8, [content size u64], header checksum u8; then blocks of
//! length u32 (top bit: stored), bytes, [checksum u32], until a length of 0;
//! [content checksum u32]. All little-endian.

use std::io::{self, Write as _};

use highwater_config::Codec;
use lz4_flex::block::decompress_into;
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
use twox_hash::XxHash32;

use super::{DecompressError, Window};
use crate::cursor::Cursor;

const MAGIC: u32 = 0x184D_2204;
const STORED: u32 = 1 << 31;

/// LZ4 expands at most 255 times, so a small block needs only a small buffer.
const RATIO_MAX: usize = 255;

/// Which values are accepted for the one-byte checksum of the frame header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeaderChecksum {
    /// Only the checksum of the descriptor, as the format specifies.
    Right,
    /// Also the checksum of magic and descriptor, which clients of message format 0 computed.
    RightOrWithMagic,
}

pub(super) fn compress(records: &[u8]) -> io::Result<Vec<u8>> {
    let info = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(BlockMode::Independent);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::with_capacity(records.len() / 2));
    encoder.write_all(records)?;
    // Without this, a frame of one block would state its content size, which Kafka never writes.
    encoder.flush()?;
    encoder.finish().map_err(io::Error::other)
}

pub(super) struct Stream<'a> {
    input: Cursor<'a>,
    block_len_max: usize,
    block_checksums: bool,
    content_checksum: bool,
    ended: bool,
}

impl<'a> Stream<'a> {
    pub(super) fn new(input: &'a [u8], checksum: HeaderChecksum) -> Result<Self, DecompressError> {
        let mut cursor = Cursor::new(input);
        let [m0, m1, m2, m3, flags, block_size] =
            cursor.array().map_err(|_| corrupt("the header is truncated"))?;
        if u32::from_le_bytes([m0, m1, m2, m3]) != MAGIC {
            return Err(corrupt("the magic is wrong"));
        }
        check_flags(flags)?;
        let block_len_max = block_len_max(block_size)?;
        if flags & 0x08 != 0 {
            cursor.take(8).map_err(|_| corrupt("the header is truncated"))?;
        }
        let header_len = input.len() - cursor.rest().len();
        let [stored] = cursor.array().map_err(|_| corrupt("the header is truncated"))?;
        check_header(&input[..header_len], stored, checksum)?;
        Ok(Self {
            input: cursor,
            block_len_max,
            block_checksums: flags & 0x10 != 0,
            content_checksum: flags & 0x04 != 0,
            ended: false,
        })
    }

    pub(super) fn read_more(&mut self, to: &mut Window) -> Result<bool, DecompressError> {
        while !self.ended {
            let start = to.len();
            self.read_block(to)?;
            if to.len() > start {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// An upper bound for the bytes that the next read appends.
    pub(super) fn next_len_max(&self) -> usize {
        self.block_len_max.min(self.input.rest().len().saturating_mul(RATIO_MAX))
    }

    fn read_block(&mut self, to: &mut Window) -> Result<(), DecompressError> {
        let prefix =
            u32::from_le_bytes(self.input.array().map_err(|_| corrupt("the stream is truncated"))?);
        let len = (prefix & !STORED) as usize;
        if len == 0 {
            if self.content_checksum {
                self.input.take(4).map_err(|_| corrupt("the content checksum is missing"))?;
            }
            self.ended = true;
            return Ok(());
        }
        if len > self.block_len_max {
            return Err(corrupt("a block is longer than the header allows"));
        }
        let block = self.input.take(len).map_err(|_| corrupt("a block is truncated"))?;
        if self.block_checksums {
            let stored =
                self.input.array().map_err(|_| corrupt("a block checksum is truncated"))?;
            if u32::from_le_bytes(stored) != XxHash32::oneshot(0, block) {
                return Err(corrupt("a block checksum is wrong"));
            }
        }
        if prefix & STORED != 0 {
            to.append(|to| to.extend_from_slice(block));
            return Ok(());
        }
        let len_max = self.block_len_max.min(len * RATIO_MAX);
        to.append_block(len_max, |space| decompress_into(block, space))
            .map_err(|error| corrupt(&error.to_string()))
    }
}

/// Version 1, independent blocks, no reserved bit and no dictionary.
fn check_flags(flags: u8) -> Result<(), DecompressError> {
    if flags >> 6 != 1 {
        return Err(corrupt("the version is not supported"));
    }
    if flags & 0x20 == 0 {
        return Err(corrupt("dependent blocks are not supported"));
    }
    if flags & 0x03 != 0 { Err(corrupt("reserved flags are set")) } else { Ok(()) }
}

fn block_len_max(block_size: u8) -> Result<usize, DecompressError> {
    match (block_size >> 4, block_size & 0x8f) {
        (size @ 4..=7, 0) => Ok(1 << (2 * size + 8)),
        _ => Err(corrupt("the block size is not supported")),
    }
}

fn check_header(
    header: &[u8],
    stored: u8,
    checksum: HeaderChecksum,
) -> Result<(), DecompressError> {
    let of = |bytes| (XxHash32::oneshot(0, bytes) >> 8) as u8;
    let is_valid = of(&header[4..]) == stored;
    if is_valid || (checksum == HeaderChecksum::RightOrWithMagic && of(header) == stored) {
        return Ok(());
    }
    Err(corrupt("the header checksum is wrong"))
}

fn corrupt(reason: &str) -> DecompressError {
    DecompressError::Corrupt { codec: Codec::Lz4, reason: reason.to_owned() }
}
