//! The formats of the index, snapshot and metadata files of a partition, one module each.
//!
//! Pure functions over bytes, with no I/O. Decoding returns a typed error for anything that Kafka
//! would not have written, and never allocates more than a small multiple of its input.

pub mod aborted_index;
pub mod entries;
pub mod leader_epochs;
pub mod offset_index;
pub mod partition_metadata;
pub mod producer_snapshot;
pub mod tier_manifest;
pub mod time_index;

use highwater_types::Offset;

/// Encodes `offset` relative to the segment's base offset.
///
/// # Panics
/// If it is outside the segment, which is rolled before that happens (see Kafka's `OffsetIndex`).
fn relative(offset: Offset, base: Offset) -> [u8; 4] {
    let relative = offset.get().checked_sub(base.get()).and_then(|delta| i32::try_from(delta).ok());
    relative
        .filter(|&delta| delta >= 0)
        .expect("a segment holds offsets base..=base+i32::MAX only")
        .to_be_bytes()
}

/// Decodes a relative offset. Saturates, so that corrupt bytes cannot overflow.
fn absolute(relative: [u8; 4], base: Offset) -> Offset {
    Offset::new(base.get().saturating_add(i64::from(i32::from_be_bytes(relative))))
}
