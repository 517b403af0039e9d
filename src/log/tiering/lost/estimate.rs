//! Estimates the entry of an object that has no valid trailer, from its name and its batches.
//!
//! The entry takes the whole object for batches, and never passes for intact. A repair therefore
//! replaces it like any other damaged segment.

use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment};
use highwater_storage::remote::{Store, StoreError};
use highwater_types::{LeaderEpoch, Offset, Timestamp};

use super::producers::{InvalidSegments, replay};
use crate::repair::SEGMENT_OFFSETS_MAX;
use crate::segment::remote::RemoteFolder;

/// Not the checksum of an empty index, so that the index counts as lost.
const UNKNOWN_INDEX_CHECKSUM: u32 = u32::MAX;

pub(super) fn is_estimate(segment: &RemoteSegment) -> bool {
    segment.len(ObjectPart::TransactionIndex) == 0
        && segment.txn_index_checksum == UNKNOWN_INDEX_CHECKSUM
}

/// Returns the id of the manifest that the object belongs to, and an entry without offsets.
pub(super) fn from_name(name: &str, size: u64) -> Option<(u64, RemoteSegment)> {
    let (manifest_id, id) = RemoteFolder::ids_in(name)?;
    let mut fields = name.rsplit('/').next()?.rsplitn(4, '-').skip(2);
    let base_offset = Offset::new(fields.next()?.parse().ok()?);
    let segment = RemoteSegment {
        id,
        leader_epoch: LeaderEpoch::new(fields.next()?.parse().ok()?),
        base_offset,
        end_offset: base_offset,
        lens: [size.try_into().ok()?, 0, 0, 0],
        checksum: 0,
        txn_index_checksum: UNKNOWN_INDEX_CHECKSUM,
        first_timestamp: Timestamp::NONE,
        largest_timestamp: Timestamp::NONE,
        modified: Timestamp::NONE,
        offset_of_largest: Offset::NONE,
        last_abort_marker: Offset::NONE,
    };
    Some((manifest_id, segment))
}

/// Extends an entry of [`from_name`] to its last valid batch below `end_max`. Returns `None` if
/// there is none. Blocks.
pub(super) fn with_batches(
    store: &Store,
    folder: &RemoteFolder,
    named: &RemoteSegment,
    end_max: Option<Offset>,
) -> Result<Option<RemoteSegment>, StoreError> {
    let reach = named.base_offset.plus(SEGMENT_OFFSETS_MAX);
    let end_max = end_max.map_or(reach, |end| end.min(reach));
    let mut segment = *named;
    let replayed = replay(store, folder, named, &mut InvalidSegments::new(), &mut |header, _| {
        if !(segment.end_offset..end_max).contains(&header.last_offset()) {
            return;
        }
        if segment.end_offset == segment.base_offset {
            segment.first_timestamp = header.max_timestamp;
        }
        segment.end_offset = header.last_offset().plus(1);
        if header.max_timestamp > segment.largest_timestamp {
            segment.largest_timestamp = header.max_timestamp;
            segment.offset_of_largest = header.last_offset();
        }
    });
    match replayed {
        Ok(()) => Ok((segment.end_offset > segment.base_offset).then_some(segment)),
        // A running broker has deleted it since the listing.
        Err(StoreError::NotFound(_)) => Ok(None),
        Err(error) => Err(error),
    }
}
