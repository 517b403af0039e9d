//! `.txnindex`: the aborted transactions whose markers are in a segment (Kafka's `TransactionIndex`
//! and `AbortedTxn`).
//!
//! A sequence of 34-byte entries: version i16 (0), producer id i64, first offset i64, last offset
//! i64 (of the abort marker), and the last stable offset i64 after the abort. Last offsets increase
//! strictly. Kafka creates the file only with its first entry.

use highwater_types::{Offset, ProducerId};

use crate::cursor::field;

pub const ENTRY_LEN: usize = 34;

const VERSION: i16 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedEntry {
    pub producer_id: ProducerId,
    /// The offset of its first record in the partition, which may be in an earlier segment.
    pub first_offset: Offset,
    /// The offset of its abort marker.
    pub last_offset: Offset,
    /// The first offset of the oldest transaction that is still open after the abort, or else the
    /// offset after the marker.
    pub last_stable_offset: Offset,
}

/// Why a transaction index is corrupt and must be rebuilt. `at` is the zero-based entry number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AbortedIndexDamage {
    #[error("the length {0} is not a multiple of the entry size {ENTRY_LEN}")]
    Length(usize),
    #[error("entry {at}: version {version} is not supported")]
    Version { at: usize, version: i16 },
    /// A last offset is below the segment or does not increase.
    #[error("entry {at}: last offset {last_offset} must be above {before}")]
    Order {
        at: usize,
        last_offset: Offset,
        /// The last offset of the previous entry, or the segment's base offset minus one.
        before: Offset,
    },
    /// The fields of one entry contradict each other.
    #[error("entry {at}: invalid transaction from offset {first_offset} to {last_offset}")]
    Inverted { at: usize, first_offset: Offset, last_offset: Offset },
}

impl AbortedEntry {
    pub fn encode(&self) -> [u8; ENTRY_LEN] {
        let mut entry = [0; ENTRY_LEN];
        entry[..2].copy_from_slice(&VERSION.to_be_bytes());
        entry[2..10].copy_from_slice(&self.producer_id.get().to_be_bytes());
        entry[10..18].copy_from_slice(&self.first_offset.get().to_be_bytes());
        entry[18..26].copy_from_slice(&self.last_offset.get().to_be_bytes());
        entry[26..].copy_from_slice(&self.last_stable_offset.get().to_be_bytes());
        entry
    }

    /// The marker must follow the first offset, and the last stable offset cannot be beyond the
    /// offset after it.
    fn is_consistent(&self) -> bool {
        let begins = (0..self.last_offset.get()).contains(&self.first_offset.get());
        let stable =
            (0..=self.last_offset.get().saturating_add(1)).contains(&self.last_stable_offset.get());
        begins && stable && self.producer_id.get() >= 0
    }

    fn decode(entry: &[u8; ENTRY_LEN]) -> Self {
        Self {
            producer_id: ProducerId::new(i64::from_be_bytes(field(entry, 2))),
            first_offset: Offset::new(i64::from_be_bytes(field(entry, 10))),
            last_offset: Offset::new(i64::from_be_bytes(field(entry, 18))),
            last_stable_offset: Offset::new(i64::from_be_bytes(field(entry, 26))),
        }
    }
}

/// Decodes the index of the segment with this base offset.
pub fn decode(bytes: &[u8], base: Offset) -> Result<Vec<AbortedEntry>, AbortedIndexDamage> {
    let (raw, rest) = bytes.as_chunks::<ENTRY_LEN>();
    if !rest.is_empty() {
        return Err(AbortedIndexDamage::Length(bytes.len()));
    }
    let mut before = Offset::new(base.get().saturating_sub(1));
    let mut entries = Vec::with_capacity(raw.len());
    for (at, raw) in raw.iter().enumerate() {
        let version = i16::from_be_bytes(field(raw, 0));
        if version != VERSION {
            return Err(AbortedIndexDamage::Version { at, version });
        }
        let entry = AbortedEntry::decode(raw);
        if entry.last_offset <= before {
            return Err(AbortedIndexDamage::Order { at, last_offset: entry.last_offset, before });
        }
        let AbortedEntry { first_offset, last_offset, .. } = entry;
        if !entry.is_consistent() {
            return Err(AbortedIndexDamage::Inverted { at, first_offset, last_offset });
        }
        before = last_offset;
        entries.push(entry);
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_bytes::from_hex;

    /// Producer 4000, offsets 10 to 20, last stable offset 21.
    const ENTRY: &str = "00000000000000000fa0000000000000000a00000000000000140000000000000015";

    #[test]
    fn encodes_and_decodes_kafkas_entry() {
        let entry = AbortedEntry {
            producer_id: ProducerId::new(4000),
            first_offset: Offset::new(10),
            last_offset: Offset::new(20),
            last_stable_offset: Offset::new(21),
        };
        assert_eq!(decode(&from_hex(ENTRY), Offset::new(15)), Ok(vec![entry]));
        assert_eq!(entry.encode().to_vec(), from_hex(ENTRY));
        assert_eq!(decode(&[], Offset::ZERO), Ok(vec![]));
    }

    #[test]
    fn each_kind_of_corruption_has_its_own_error() {
        let entry = from_hex(ENTRY);
        assert_eq!(decode(&entry[..33], Offset::ZERO), Err(AbortedIndexDamage::Length(33)));
        let twice = [entry.clone(), entry.clone()].concat();
        let order = |at, before| AbortedIndexDamage::Order {
            at,
            last_offset: Offset::new(20),
            before: Offset::new(before),
        };
        assert_eq!(decode(&twice, Offset::ZERO), Err(order(1, 20)));
        assert_eq!(decode(&entry, Offset::new(21)), Err(order(0, 20)));
        let mut inverted = entry.clone();
        inverted[17] = 20;
        assert_eq!(
            decode(&inverted, Offset::ZERO),
            Err(AbortedIndexDamage::Inverted {
                at: 0,
                first_offset: Offset::new(20),
                last_offset: Offset::new(20)
            })
        );
        let mut newer = entry;
        newer[1] = 1;
        assert_eq!(
            decode(&newer, Offset::ZERO),
            Err(AbortedIndexDamage::Version { at: 0, version: 1 })
        );
    }
}
