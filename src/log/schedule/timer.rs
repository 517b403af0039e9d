//! The entry of a pending record in the index by due time.

use highwater_storage::checksum;
use highwater_types::Offset;

use super::run::Entry;

/// Orders the pending records: by due time, then by offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimerKey(pub(super) u128);

/// When a record is due, and what is needed to skip it or to read it quickly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer {
    pub key: TimerKey,
    /// The [`target_hash`] of its `x-deliver-topic`, or of the empty name.
    pub target: u32,
    /// The size of the record; an upper bound if `position` is 0.
    pub bytes: u32,
    /// Where the record starts in its batch, or 0 if the batch is compressed.
    pub(super) position: u32,
    /// The CRC-32C of the record, which can then be verified without the rest of its batch.
    pub(super) crc: u32,
}

impl TimerKey {
    pub(super) const MIN: Self = Self(0);
    pub const MAX: Self = Self(u128::MAX);

    pub(super) fn new(due_ms: i64, offset: Offset) -> Self {
        let [due, offset] =
            [due_ms, offset.get()].map(|value| u128::from(value.max(0).unsigned_abs()));
        Self(due << 64 | offset)
    }

    pub(crate) fn due_ms(self) -> i64 {
        i64::try_from(self.0 >> 64).unwrap_or(i64::MAX)
    }

    pub fn offset(self) -> Offset {
        Offset::new(self.0 as i64)
    }
}

impl Timer {
    /// A timer that serves only to read the record at `offset`.
    pub(super) fn locating(offset: Offset) -> Self {
        Self { key: TimerKey::new(0, offset), target: 0, bytes: 0, position: 0, crc: 0 }
    }

    pub(super) fn to_entry(self) -> Entry {
        let fields = [self.target, self.bytes, self.position, self.crc];
        (self.key.0, fields.into_iter().fold(0, |value, field| value << 32 | u128::from(field)))
    }

    pub(super) fn from_entry((key, value): Entry) -> Self {
        let [target, bytes, position, crc] = [96, 64, 32, 0].map(|shift| (value >> shift) as u32);
        Self { key: TimerKey(key), target, bytes, position, crc }
    }
}

/// Identifies a target topic in a [`Timer`]. Topics that collide only share their outages.
pub fn target_hash(topic: &str) -> u32 {
    checksum::crc32c(topic.as_bytes())
}
