//! Skips producer ids where the metadata continues from an earlier state.
//!
//! Producers that got their ids after that state may still be running. If a new producer got the
//! same id, the batches of one would be acknowledged and dropped as duplicates of the other's.

use highwater_env::Random;
use highwater_types::{BrokerId, ProducerId};

use crate::image::Image;
use crate::records::{MetadataRecord, ProducerIds};

/// More ids than a node issues between a backup and its restore.
const SKIPPED_MIN: i64 = 1 << 32;
/// Well below the step of a mirror, which recognizes its own by the size.
const SKIPPED_SPREAD: u64 = 1 << 38;

/// The distance is random, because one state may be restored several times.
pub fn next_after_restore(image: &Image, random: &dyn Random) -> ProducerId {
    let skipped = SKIPPED_MIN + (random.next_u64() % SKIPPED_SPREAD).cast_signed();
    ProducerId::new(image.next_producer_id.get().saturating_add(skipped))
}

/// The record that marks the ids below `next` as allocated, to no broker.
pub(crate) fn allocated_below(next: ProducerId) -> MetadataRecord {
    MetadataRecord::ProducerIds(ProducerIds {
        broker_id: BrokerId::new(-1),
        broker_epoch: -1,
        next_producer_id: next,
    })
}
