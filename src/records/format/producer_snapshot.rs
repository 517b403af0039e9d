//! `<offset>.snapshot`: the producer state of a partition up to that offset (Kafka's
//! `ProducerSnapshot.json`, `ProducerStateManager`).
//!
//! Version i16 (1), CRC-32C u32 of all that follows it, count i32, then per producer 46 bytes:
//! producer id i64, epoch i16, last sequence i32, last offset i64, offset delta i32, timestamp i64,
//! coordinator epoch i32, first offset of the open transaction i64.

use highwater_storage::checksum;
use highwater_types::{Offset, ProducerEpoch, ProducerId, Timestamp};

use crate::batch::crc32c;
use crate::cursor::field;

const VERSION: i16 = 1;
/// Bytes before the first entry.
pub const HEADER_LEN: usize = 10;
pub const ENTRY_LEN: usize = 46;

/// One producer with one of its batches: the newest, unless another entry of the same producer
/// follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    pub producer_id: ProducerId,
    /// The producer's latest epoch.
    pub producer_epoch: ProducerEpoch,
    /// Sequence of its last record; −1 if only a marker was seen.
    pub last_sequence: i32,
    /// Offset of its last record; −1 if only a marker was seen.
    pub last_offset: Offset,
    /// The number of records in the batch, minus one.
    pub offset_delta: i32,
    /// Largest timestamp of its last batch or marker.
    pub timestamp: Timestamp,
    /// Epoch of the coordinator that wrote the last marker; −1 without one.
    pub coordinator_epoch: i32,
    /// The first offset of the open transaction, if any (−1 in the file otherwise).
    pub transaction_first_offset: Option<Offset>,
}

/// Why a snapshot is corrupt. Recovery then uses the next older one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotDamage {
    #[error("{0} bytes are too short for a producer snapshot")]
    TooShort(usize),
    #[error("version {0} is not supported")]
    Version(i16),
    #[error("checksum {computed:#010x} where the header says {stored:#010x}")]
    Checksum { stored: u32, computed: u32 },
    #[error("{bytes} bytes of entries where the header says {count} of {ENTRY_LEN}")]
    Count { count: i32, bytes: usize },
}

pub fn encode(producers: impl ExactSizeIterator<Item = ProducerEntry>) -> Vec<u8> {
    let mut header = Header::new(producers.len());
    let mut bytes = Vec::with_capacity(HEADER_LEN + producers.len() * ENTRY_LEN);
    bytes.resize(HEADER_LEN, 0);
    for producer in producers {
        push(&mut bytes, &producer);
    }
    header.update(&bytes[HEADER_LEN..]);
    bytes[..HEADER_LEN].copy_from_slice(&header.encode());
    bytes
}

pub fn decode(bytes: &[u8]) -> Result<Vec<ProducerEntry>, SnapshotDamage> {
    verify(bytes)?;
    Ok(decode_entries(&bytes[HEADER_LEN..]).collect())
}

pub fn verify(bytes: &[u8]) -> Result<(), SnapshotDamage> {
    let mut header = Header::decode(bytes)?;
    header.update(&bytes[HEADER_LEN..]);
    header.verify()
}

/// The header of a snapshot that is written or read incrementally.
#[derive(Debug)]
pub struct Header {
    count: i32,
    stored_checksum: u32,
    checksum: u32,
    entry_bytes: usize,
}

impl Header {
    pub fn new(count: usize) -> Self {
        let count = i32::try_from(count).expect("a partition has fewer than 2^31 producers");
        Self { count, stored_checksum: 0, checksum: crc32c(&count.to_be_bytes()), entry_bytes: 0 }
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, SnapshotDamage> {
        let header =
            bytes.first_chunk::<HEADER_LEN>().ok_or(SnapshotDamage::TooShort(bytes.len()))?;
        let version = i16::from_be_bytes(field(header, 0));
        if version != VERSION {
            return Err(SnapshotDamage::Version(version));
        }
        Ok(Self {
            count: i32::from_be_bytes(field(header, 6)),
            stored_checksum: u32::from_be_bytes(field(header, 2)),
            checksum: crc32c(&header[6..]),
            entry_bytes: 0,
        })
    }

    /// Adds the next entry bytes to the checksum and the length.
    pub fn update(&mut self, entries: &[u8]) {
        self.checksum = checksum::crc32c_append(self.checksum, entries);
        self.entry_bytes += entries.len();
    }

    /// Encodes the header after all entries have been added.
    pub fn encode(&self) -> [u8; HEADER_LEN] {
        let mut bytes = [0; HEADER_LEN];
        bytes[..2].copy_from_slice(&VERSION.to_be_bytes());
        bytes[2..6].copy_from_slice(&self.checksum.to_be_bytes());
        bytes[6..].copy_from_slice(&self.count.to_be_bytes());
        bytes
    }

    /// Verifies the checksum and the count after all entries have been added.
    pub fn verify(&self) -> Result<(), SnapshotDamage> {
        let Self { count, stored_checksum: stored, checksum: computed, entry_bytes: bytes } = *self;
        if stored != computed {
            return Err(SnapshotDamage::Checksum { stored, computed });
        }
        if usize::try_from(count) != Ok(bytes / ENTRY_LEN) || !bytes.is_multiple_of(ENTRY_LEN) {
            return Err(SnapshotDamage::Count { count, bytes });
        }
        Ok(())
    }
}

/// Decodes the complete entries in `bytes`.
pub fn decode_entries(bytes: &[u8]) -> impl Iterator<Item = ProducerEntry> {
    bytes.as_chunks::<ENTRY_LEN>().0.iter().map(read)
}

pub fn push(bytes: &mut Vec<u8>, producer: &ProducerEntry) {
    let transaction = producer.transaction_first_offset.unwrap_or(Offset::NONE);
    bytes.extend_from_slice(&producer.producer_id.get().to_be_bytes());
    bytes.extend_from_slice(&producer.producer_epoch.get().to_be_bytes());
    bytes.extend_from_slice(&producer.last_sequence.to_be_bytes());
    bytes.extend_from_slice(&producer.last_offset.get().to_be_bytes());
    bytes.extend_from_slice(&producer.offset_delta.to_be_bytes());
    bytes.extend_from_slice(&producer.timestamp.get().to_be_bytes());
    bytes.extend_from_slice(&producer.coordinator_epoch.to_be_bytes());
    bytes.extend_from_slice(&transaction.get().to_be_bytes());
}

fn read(entry: &[u8; ENTRY_LEN]) -> ProducerEntry {
    let transaction = Offset::new(i64::from_be_bytes(field(entry, 38)));
    ProducerEntry {
        producer_id: ProducerId::new(i64::from_be_bytes(field(entry, 0))),
        producer_epoch: ProducerEpoch::new(i16::from_be_bytes(field(entry, 8))),
        last_sequence: i32::from_be_bytes(field(entry, 10)),
        last_offset: Offset::new(i64::from_be_bytes(field(entry, 14))),
        offset_delta: i32::from_be_bytes(field(entry, 22)),
        timestamp: Timestamp::new(i64::from_be_bytes(field(entry, 26))),
        coordinator_epoch: i32::from_be_bytes(field(entry, 34)),
        transaction_first_offset: (transaction >= Offset::ZERO).then_some(transaction),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_bytes::from_hex;

    /// Producer 4000, epoch 5, last sequence 9, last offset 42, delta 9, no transaction.
    const SNAPSHOT: &str = "000109c6fcec000000010000000000000fa0000500000009000000000000002a000000090000018bcfe56800ffffffffffffffffffffffff";

    fn producer() -> ProducerEntry {
        ProducerEntry {
            producer_id: ProducerId::new(4000),
            producer_epoch: ProducerEpoch::new(5),
            last_sequence: 9,
            last_offset: Offset::new(42),
            offset_delta: 9,
            timestamp: Timestamp::new(1_700_000_000_000),
            coordinator_epoch: -1,
            transaction_first_offset: None,
        }
    }

    #[test]
    fn encodes_and_decodes_kafkas_snapshot() {
        assert_eq!(decode(&from_hex(SNAPSHOT)), Ok(vec![producer()]));
        assert_eq!(encode([producer()].into_iter()), from_hex(SNAPSHOT));
    }

    #[test]
    fn a_snapshot_without_producers_has_ten_bytes() {
        let bytes = encode([].into_iter());
        assert_eq!(bytes.len(), 10);
        assert_eq!(decode(&bytes), Ok(vec![]));
    }

    #[test]
    fn every_truncation_and_flipped_bit_is_detected() {
        let bytes = from_hex(SNAPSHOT);
        for len in 0..bytes.len() {
            assert!(decode(&bytes[..len]).is_err(), "truncated at {len}");
        }
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&flipped).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_wrong_count_is_detected_despite_a_valid_checksum() {
        let mut bytes = from_hex(SNAPSHOT);
        bytes[6..10].copy_from_slice(&i32::MAX.to_be_bytes());
        let crc = crc32c(&bytes[6..]);
        bytes[2..6].copy_from_slice(&crc.to_be_bytes());
        assert_eq!(
            decode(&bytes),
            Err(SnapshotDamage::Count { count: i32::MAX, bytes: ENTRY_LEN })
        );
    }
}
