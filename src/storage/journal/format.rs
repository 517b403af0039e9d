//! The bytes of a journal file, version 1. All integers are big-endian.
//!
//! A file is a sequence of blocks, one per commit. Each starts at a multiple of [`ALIGNMENT`] and
//! is padded with zeros, so a torn write never touches an earlier commit.
//!
//! ```text
//! block: magic "HWJL" · version u32 · CRC-32C u32 of the rest, without the padding
//!        · length of the entries u32 · broker epoch i64 · generation u64 · salt u64 · entries
//! entry: topic id · partition i32 · segment base offset i64 · position in the segment u32
//!        · batch length u32 · topic name length u8 · topic name · batch
//! ```
//!
//! Files are overwritten in place. The first block identifies the file's [`Generation`], and blocks
//! of any other are leftovers. The salt is random, so that a record in a leftover block cannot
//! imitate a current one. If the first block is invalid, a later block with its salt shows that it
//! was damaged and not torn. A file whose first block has no entries is retired, and so is one
//! that begins with zeros and has no existence mark.
//!
//! The header that retires a file follows from the generation that it replaces, so a reader can
//! tell a partial write of it from damage.

use bytes::BufMut;
use highwater_types::{Offset, PartitionIndex, TopicId, Uuid};

use crate::checksum::crc32c;

/// The page size of most systems, and the largest common sector size.
pub(super) const ALIGNMENT: usize = 4096;
pub(super) const BLOCK_HEADER_LEN: usize = 40;
/// The largest block, including its header and padding.
pub(super) const BLOCK_BYTES_MAX: usize = 4 << 20;

const MAGIC: [u8; 4] = *b"HWJL";
const VERSION: u32 = 1;
const CHECKSUM_AT: usize = 8;
const CHECKED_FROM: usize = 12;
const SALT_AT: usize = 32;
const ENTRY_HEADER_LEN: usize = 37;

/// Identifies one pass over a journal file. Later generations compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Generation {
    /// The registration of the broker that wrote it.
    pub(super) broker_epoch: i64,
    pub(super) number: u64,
    pub(super) salt: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchLocation<'a> {
    pub topic_id: TopicId,
    pub topic: &'a str,
    pub partition: PartitionIndex,
    pub segment_base: Offset,
    pub position: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BlockHeader {
    pub(super) generation: Generation,
    /// The length of the header and the entries.
    pub(super) len: usize,
    checksum: u32,
}

/// A block that a later release wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the journal has format version {0}, which this release cannot read; start and stop the release that wrote it"
)]
pub(super) struct UnknownVersion(u32);

impl BlockHeader {
    /// Returns `None` if `bytes` do not start with a header.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Result<Self, UnknownVersion>> {
        let bytes = &mut bytes;
        take(bytes).filter(|magic| *magic == MAGIC)?;
        match u32::from_be_bytes(take(bytes)?) {
            VERSION => {}
            // A write that was torn after the magic.
            0 => return None,
            other => return Some(Err(UnknownVersion(other))),
        }
        let checksum = u32::from_be_bytes(take(bytes)?);
        let len = BLOCK_HEADER_LEN.checked_add(u32::from_be_bytes(take(bytes)?) as usize)?;
        let generation = Generation {
            broker_epoch: i64::from_be_bytes(take(bytes)?),
            number: u64::from_be_bytes(take(bytes)?),
            salt: u64::from_be_bytes(take(bytes)?),
        };
        (len <= BLOCK_BYTES_MAX).then_some(Ok(Self { generation, len, checksum }))
    }

    /// True if `block` is the complete and unchanged block that this header begins. Its checksum
    /// may begin with that of a retirement whose write was torn there.
    pub(super) fn matches(&self, block: &[u8]) -> bool {
        if block.len() != self.len {
            return false;
        }
        let stored = self.checksum.to_be_bytes();
        let computed = crc32c(&block[CHECKED_FROM..]).to_be_bytes();
        let Some(last_wrong) = (0..stored.len()).rfind(|at| stored[*at] != computed[*at]) else {
            return true;
        };
        retirement(self.generation)[CHECKSUM_AT..].starts_with(&stored[..=last_wrong])
    }
}

/// The block without entries that retires a file of `generation`.
pub(super) fn retirement(generation: Generation) -> [u8; BLOCK_HEADER_LEN] {
    let mut block = [0; BLOCK_HEADER_LEN];
    // No other block may share the salt, or damage to this one would revive them.
    seal_block(&mut block, Generation { salt: !generation.salt, ..generation });
    block
}

/// True if `header` has been overwritten by the retirement of `generation`, at least up to the end
/// of its checksum.
pub(super) fn begins_retirement(header: &[u8; BLOCK_HEADER_LEN], generation: Generation) -> bool {
    header[..CHECKED_FROM] == retirement(generation)[..CHECKED_FROM]
}

/// True if a crash can leave these bytes of a header: the magic or zeros in its place.
pub(super) fn may_be_torn(header: &[u8; BLOCK_HEADER_LEN]) -> bool {
    header.iter().zip(MAGIC).all(|(found, written)| *found == written || *found == 0)
}

pub(super) fn has_magic(header: &[u8; BLOCK_HEADER_LEN]) -> bool {
    header.starts_with(&MAGIC)
}

/// True if a header that failed its checksum has the salt of `generation`, but for one byte.
pub(super) fn has_salt_of(header: &[u8; BLOCK_HEADER_LEN], generation: Generation) -> bool {
    let pairs = header[SALT_AT..].iter().zip(generation.salt.to_be_bytes());
    pairs.filter(|(found, written)| **found != *written).count() <= 1
}

/// Fills in the header of `block`, which is space for a header followed by entries.
pub(super) fn seal_block(block: &mut [u8], generation: Generation) {
    let len = u32::try_from(block.len() - BLOCK_HEADER_LEN).expect("a block has a few MiB");
    let fields: [&[u8]; 7] = [
        &MAGIC,
        &VERSION.to_be_bytes(),
        &[0; 4],
        &len.to_be_bytes(),
        &generation.broker_epoch.to_be_bytes(),
        &generation.number.to_be_bytes(),
        &generation.salt.to_be_bytes(),
    ];
    block[..BLOCK_HEADER_LEN].copy_from_slice(&fields.concat());
    let checksum = crc32c(&block[CHECKED_FROM..]);
    block[CHECKSUM_AT..CHECKED_FROM].copy_from_slice(&checksum.to_be_bytes());
}

pub(super) fn entry_len(location: &BatchLocation<'_>, batch_len: usize) -> usize {
    ENTRY_HEADER_LEN + location.topic.len() + batch_len
}

/// Appends an entry whose batch is the concatenation of two parts.
pub(super) fn put_entry(to: &mut impl BufMut, location: &BatchLocation<'_>, batch: [&[u8]; 2]) {
    let len = u32::try_from(batch[0].len() + batch[1].len()).expect("the batch fits in a block");
    to.put_slice(&location.topic_id.to_bytes());
    to.put_slice(&location.partition.get().to_be_bytes());
    to.put_slice(&location.segment_base.get().to_be_bytes());
    to.put_slice(&location.position.to_be_bytes());
    to.put_slice(&len.to_be_bytes());
    to.put_u8(u8::try_from(location.topic.len()).expect("a topic name has at most 249 bytes"));
    to.put_slice(location.topic.as_bytes());
    batch.iter().for_each(|part| to.put_slice(part));
}

/// Removes the first entry from `bytes`. Returns `None` if it is malformed.
pub(super) fn take_entry<'a>(bytes: &mut &'a [u8]) -> Option<(BatchLocation<'a>, &'a [u8])> {
    let topic_id = Uuid::from_bytes(take(bytes)?);
    let partition = i32::from_be_bytes(take(bytes)?);
    let segment_base = i64::from_be_bytes(take(bytes)?);
    let position = u32::from_be_bytes(take(bytes)?);
    let batch_len = u32::from_be_bytes(take(bytes)?) as usize;
    let [name_len] = take(bytes)?;
    let topic = str::from_utf8(bytes.split_off(..usize::from(name_len))?).ok()?;
    let batch = bytes.split_off(..batch_len)?;
    (partition >= 0 && segment_base >= 0).then(|| {
        (
            BatchLocation {
                topic_id,
                topic,
                partition: PartitionIndex::new(partition),
                segment_base: Offset::new(segment_base),
                position,
            },
            batch,
        )
    })
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}
