//! The tier manifest, which lists the segments of a partition that are in the object store, and the
//! layout of their objects. All numbers are big-endian.
//!
//! | manifest | bytes | entry | bytes |
//! |---|---|---|---|
//! | format, 1 | 4 | object id | 8 |
//! | manifest id | 8 | leader epoch of the uploader | 4 |
//! | topic id | 16 | base offset, end offset | 2 × 8 |
//! | partition | 4 | lengths of the four parts | 4 × 4 |
//! | local start offset | 8 | CRC-32C of all parts, and of the last | 2 × 4 |
//! | entries, to the end | 92 each | first, largest and modification time | 3 × 8 |
//! | | | offsets of the largest timestamp and of the last abort marker | 2 × 8 |
//!
//! An object has the parts `.log`, `.index`, `.timeindex` and `.txnindex` in Kafka's formats. Its
//! trailer is its entry, the format (4 bytes), and the CRC-32C of those two (4 bytes).

use std::ops::Range;
use std::sync::Arc;

use highwater_storage::checksum::crc32c;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId, Uuid};

use super::{aborted_index, offset_index, time_index};
use crate::cursor::{Cursor, CursorError};

/// The name of the mirrored file in the partition directory.
pub const FILE_NAME: &str = "highwater-tier";
/// The folder of the store that has one folder for each topic id.
pub const LOG_FOLDER: &str = "log";

const FORMAT: i32 = 1;
const ENTRY_LEN: usize = 92;
pub const TRAILER_LEN: usize = ENTRY_LEN + 8;

/// The remote segments of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierManifest {
    /// Random, and part of each object's name. Objects of another manifest are never deleted as
    /// orphans, so losing a manifest does not destroy them.
    pub id: u64,
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    /// Local segments below this offset are no longer part of the log, even if their files exist.
    pub local_start: Offset,
    /// In offset order. The last ones may also be local.
    pub segments: Vec<Arc<RemoteSegment>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    /// Random, so that a name has one content.
    pub id: u64,
    pub leader_epoch: LeaderEpoch,
    pub base_offset: Offset,
    /// The base offset of the next segment.
    pub end_offset: Offset,
    /// In the order of [`ObjectPart`].
    pub lens: [u32; 4],
    pub checksum: u32,
    pub txn_index_checksum: u32,
    /// The largest timestamp of the first batch.
    pub first_timestamp: Timestamp,
    pub largest_timestamp: Timestamp,
    pub modified: Timestamp,
    pub offset_of_largest: Offset,
    /// −1 if no transaction is aborted in the segment.
    pub last_abort_marker: Offset,
}

/// The files in an object, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectPart {
    Log,
    OffsetIndex,
    TimeIndex,
    TransactionIndex,
}

/// Why a manifest with a valid checksum cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    #[error("the tier manifest has format {0}, which is from a newer release")]
    Format(i32),
    #[error("the tier manifest is malformed")]
    Malformed,
}

impl From<CursorError> for ManifestError {
    fn from(_: CursorError) -> Self {
        Self::Malformed
    }
}

impl TierManifest {
    /// The end offset of the last remote segment; 0 if there is none.
    pub fn tiered_end(&self) -> Offset {
        self.segments.last().map_or(Offset::ZERO, |last| last.end_offset)
    }

    /// The segments that end at or below `offset`.
    pub fn segments_below(&self, offset: Offset) -> &[Arc<RemoteSegment>] {
        &self.segments[..self.segments.partition_point(|segment| segment.end_offset <= offset)]
    }

    pub fn segment_at(&self, base_offset: Offset) -> Option<&Arc<RemoteSegment>> {
        let at =
            self.segments.binary_search_by_key(&base_offset, |segment| segment.base_offset).ok()?;
        self.segments.get(at)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(40 + self.segments.len() * ENTRY_LEN);
        out.extend(FORMAT.to_be_bytes());
        out.extend(self.id.to_be_bytes());
        out.extend(self.topic_id.to_bytes());
        out.extend(self.partition.get().to_be_bytes());
        out.extend(self.local_start.get().to_be_bytes());
        self.segments.iter().for_each(|segment| segment.encode(&mut out));
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, ManifestError> {
        let mut cursor = Cursor::new(bytes);
        match cursor.i32()? {
            FORMAT => {}
            other => return Err(ManifestError::Format(other)),
        }
        let mut manifest = Self {
            id: u64::from_be_bytes(cursor.array()?),
            topic_id: Uuid::from_bytes(cursor.array()?),
            partition: PartitionIndex::new(cursor.i32()?),
            local_start: Offset::new(cursor.i64()?),
            segments: Vec::with_capacity(cursor.rest().len() / ENTRY_LEN),
        };
        while !cursor.rest().is_empty() {
            let segment = RemoteSegment::decode(&mut cursor)?;
            if segment.base_offset < manifest.tiered_end() || !segment.is_consistent() {
                return Err(ManifestError::Malformed);
            }
            manifest.segments.push(Arc::new(segment));
        }
        Ok(manifest)
    }
}

impl RemoteSegment {
    pub fn len(&self, part: ObjectPart) -> u64 {
        u64::from(self.lens[part as usize])
    }

    /// The position of a part in the object.
    pub fn range(&self, part: ObjectPart) -> Range<u64> {
        let start = self.lens[..part as usize].iter().copied().map(u64::from).sum();
        start..start + self.len(part)
    }

    /// The time from which retention counts.
    pub fn newest(&self) -> Timestamp {
        if self.largest_timestamp > Timestamp::NONE {
            self.largest_timestamp
        } else {
            self.modified
        }
    }

    /// Lets a tool take an object apart without the manifest.
    pub fn trailer(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out.extend(FORMAT.to_be_bytes());
        out.extend(crc32c(&out).to_be_bytes());
        out
    }

    /// Returns `None` if the trailer is damaged, or of another format.
    pub fn from_trailer(bytes: &[u8]) -> Option<Self> {
        let segment = Self::decode(&mut Cursor::new(bytes)).ok()?;
        (segment.is_consistent() && segment.trailer() == bytes).then_some(segment)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.id.to_be_bytes());
        out.extend(self.leader_epoch.get().to_be_bytes());
        out.extend(self.base_offset.get().to_be_bytes());
        out.extend(self.end_offset.get().to_be_bytes());
        let checksums = [self.checksum, self.txn_index_checksum];
        out.extend(self.lens.iter().chain(&checksums).flat_map(|value| value.to_be_bytes()));
        let times = [self.first_timestamp, self.largest_timestamp, self.modified];
        out.extend(times.iter().flat_map(|time| time.get().to_be_bytes()));
        out.extend(self.offset_of_largest.get().to_be_bytes());
        out.extend(self.last_abort_marker.get().to_be_bytes());
    }

    fn decode(cursor: &mut Cursor<'_>) -> Result<Self, CursorError> {
        let word = |cursor: &mut Cursor<'_>| cursor.array().map(u32::from_be_bytes);
        Ok(Self {
            id: u64::from_be_bytes(cursor.array()?),
            leader_epoch: LeaderEpoch::new(cursor.i32()?),
            base_offset: Offset::new(cursor.i64()?),
            end_offset: Offset::new(cursor.i64()?),
            lens: [word(cursor)?, word(cursor)?, word(cursor)?, word(cursor)?],
            checksum: word(cursor)?,
            txn_index_checksum: word(cursor)?,
            first_timestamp: Timestamp::new(cursor.i64()?),
            largest_timestamp: Timestamp::new(cursor.i64()?),
            modified: Timestamp::new(cursor.i64()?),
            offset_of_largest: Offset::new(cursor.i64()?),
            last_abort_marker: Offset::new(cursor.i64()?),
        })
    }

    fn is_consistent(&self) -> bool {
        let entry_lens =
            [1, offset_index::ENTRY_LEN, time_index::ENTRY_LEN, aborted_index::ENTRY_LEN];
        let is_whole = |(len, entry_len): (&u32, usize)| {
            i32::try_from(*len).is_ok() && (*len as usize).is_multiple_of(entry_len)
        };
        self.base_offset < self.end_offset && self.lens.iter().zip(entry_lens).all(is_whole)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Written from the table at the top of this file.
    const EXAMPLE: &str = "00000001 00000000000000aa 0102030405060708090a0b0c0d0e0f10 00000003 \
        0000000000000014 00000000000000bb 00000002 000000000000000a 0000000000000014 \
        00000064 00000008 0000000c 00000022 00000005 00000006 \
        0000000000000007 0000000000000008 0000000000000009 000000000000000b 0000000000000013";

    fn example() -> Vec<u8> {
        let digits = EXAMPLE.replace(' ', "");
        (0..digits.len() / 2)
            .map(|at| u8::from_str_radix(&digits[2 * at..][..2], 16).unwrap())
            .collect()
    }

    #[test]
    fn a_trailer_is_read_unless_any_bit_has_changed() {
        let segment = *TierManifest::decode(&example()).unwrap().segments[0];
        let trailer = segment.trailer();
        assert_eq!(RemoteSegment::from_trailer(&trailer), Some(segment));
        for bit in 0..8 * TRAILER_LEN {
            let mut changed = trailer.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(RemoteSegment::from_trailer(&changed), None, "bit {bit}");
            assert_eq!(RemoteSegment::from_trailer(&trailer[..bit / 8]), None, "bit {bit}");
        }
    }

    #[test]
    fn the_documented_layout_is_read_and_written() {
        let segment = RemoteSegment {
            id: 0xbb,
            leader_epoch: LeaderEpoch::new(2),
            base_offset: Offset::new(10),
            end_offset: Offset::new(20),
            lens: [100, 8, 12, 34],
            checksum: 5,
            txn_index_checksum: 6,
            first_timestamp: Timestamp::new(7),
            largest_timestamp: Timestamp::new(8),
            modified: Timestamp::new(9),
            offset_of_largest: Offset::new(11),
            last_abort_marker: Offset::new(19),
        };
        let manifest = TierManifest {
            id: 0xaa,
            topic_id: Uuid::from_bytes(std::array::from_fn(|at| at as u8 + 1)),
            partition: PartitionIndex::new(3),
            local_start: Offset::new(20),
            segments: vec![Arc::new(segment)],
        };
        assert_eq!(manifest.encode(), example());
        assert_eq!(TierManifest::decode(&example()), Ok(manifest));
        assert_eq!(segment.range(ObjectPart::TimeIndex), 108..120);
    }

    #[test]
    fn a_newer_format_and_overlapping_segments_are_rejected() {
        let newer = [&[0, 0, 0, 2], &example()[4..]].concat();
        assert_eq!(TierManifest::decode(&newer), Err(ManifestError::Format(2)));
        let repeated = [&example()[..], &example()[40..]].concat();
        assert_eq!(TierManifest::decode(&repeated), Err(ManifestError::Malformed));
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(26),
            ..ProptestConfig::default()
        })]

        #[test]
        fn changed_bytes_are_rejected_or_read_as_they_are(
            changes in prop::collection::vec((0..132_usize, any::<u8>()), 0..6),
            len in prop_oneof![Just(132), 0..132_usize],
        ) {
            let mut bytes = example();
            changes.into_iter().for_each(|(at, byte)| bytes[at] = byte);
            bytes.truncate(len);
            if let Ok(manifest) = TierManifest::decode(&bytes) {
                prop_assert_eq!(manifest.encode(), bytes);
            }
        }
    }
}
