//! Rebuilds a lost manifest from the objects of its segments, or that in an outdated copy of a
//! partition directory. The original of such a copy may since have uploaded segments, which the
//! sweep would take for orphans, and deleted others.
//!
//! The entry of an object that has no valid trailer is estimated from its name and its batches. It
//! takes the whole object for batches, and never passes for intact. A repair therefore replaces it
//! like any other damaged segment.

use std::cmp::Reverse;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{FileSystem, write_atomically};
use highwater_records::format::tier_manifest::{
    ObjectPart, RemoteSegment, TRAILER_LEN, TierManifest,
};
use highwater_storage::remote::wal::LogId;
use highwater_storage::remote::{Store, StoreError};
use highwater_types::{LeaderEpoch, Offset};

use super::replay::{InvalidSegments, ProducerReplay, replay, replay_start};
use crate::error::invalid_data;
use crate::recovery::partition_directory::{create_empty_segment, segment_bases};
use crate::recovery::tier_manifest::read_tier_manifest;
use crate::repair::{MISSING_OFFSETS_MAX, SEGMENT_OFFSETS_MAX};
use crate::segment::remote::RemoteFolder;
use crate::segment::{FileKind, file_name};
use crate::tiering::{empty_entry, empty_manifest};

/// The id of an entry for offsets that no object has. It is then given up like a lost segment.
pub(super) const UNKNOWN_SEGMENT: u64 = 0;

#[derive(Clone, Debug)]
pub struct RebuiltManifest {
    pub manifest: TierManifest,
    /// The producer snapshot at the end of its last segment.
    pub(crate) producers: Vec<u8>,
}

/// Lists the segments of a log from the trailers of its objects. Returns `None` if no object has a
/// valid trailer or batch. Blocks.
pub fn rebuild_manifest(
    store: &Store,
    (topic_id, partition): LogId,
) -> io::Result<Option<RebuiltManifest>> {
    let mut manifest = empty_manifest(0, topic_id, partition);
    let tails = store.read_tails(RemoteFolder::of(&manifest, None).path(), TRAILER_LEN as u64)?;
    let decode = |(name, size, tail): (String, u64, Vec<u8>)| {
        let (manifest_id, named) = from_name(&name, size)?;
        Some((manifest_id, name, RemoteSegment::from_trailer(&tail).unwrap_or(named)))
    };
    let found = Vec::from_iter(tails.into_iter().filter_map(decode));
    let rank = |segment: &RemoteSegment| (!is_estimate(segment), segment.end_offset);
    let Some((id, ..)) = found.iter().max_by_key(|(.., segment)| rank(segment)) else {
        return Ok(None);
    };
    manifest.id = *id;
    let folder = RemoteFolder::of(&manifest, None);
    let own = found.into_iter().filter(|(_, name, segment)| folder.name_of(segment) == *name);
    let (named, described) = own.map(|(.., segment)| segment).partition(is_estimate);
    let mut cover = best_cover(described);
    add_estimates(store, &folder, &mut cover, named)?;
    for segment in cover {
        let gap = manifest.tiered_end()..segment.base_offset;
        if !manifest.segments.is_empty() && !gap.is_empty() {
            manifest.segments.extend(fill(&gap, &segment)?);
        }
        manifest.segments.push(Arc::new(segment));
    }
    manifest.local_start = manifest.tiered_end();
    let Some(last) = manifest.segments.last() else { return Ok(None) };
    let mut replay = ProducerReplay::new(store, &folder);
    replay.add_since(&manifest.segments, replay_start(last, 0), &mut InvalidSegments::new())?;
    Ok(Some(RebuiltManifest { producers: replay.snapshot(), manifest }))
}

/// Segments overlap where compaction has replaced some, or an upload was not committed. This
/// selects those that cover the most offsets without overlapping, and of these the most compacted
/// (weighted interval scheduling).
fn best_cover(mut segments: Vec<RemoteSegment>) -> Vec<RemoteSegment> {
    segments.sort_unstable_by_key(|segment| segment.end_offset);
    let count_before = |segment: &RemoteSegment| {
        segments.partition_point(|earlier| earlier.end_offset <= segment.base_offset)
    };
    // The offsets and the bytes of the best cover by the first so many segments.
    let mut best = vec![(0_i128, Reverse(0_u64))];
    for (count, segment) in segments.iter().enumerate() {
        let (offsets, Reverse(bytes)) = best[count_before(segment)];
        let span = i128::from(segment.end_offset.get()) - i128::from(segment.base_offset.get());
        best.push(best[count].max((offsets + span, Reverse(bytes + segment.len(ObjectPart::Log)))));
    }
    let mut chosen = Vec::new();
    let mut count = segments.len();
    while count > 0 {
        if best[count] == best[count - 1] {
            count -= 1;
        } else {
            chosen.push(segments[count - 1]);
            count = count_before(&segments[count - 1]);
        }
    }
    chosen.reverse();
    chosen
}

/// Adds the objects without a trailer that begin where `cover` has no segment.
fn add_estimates(
    store: &Store,
    folder: &RemoteFolder,
    cover: &mut Vec<RemoteSegment>,
    mut named: Vec<RemoteSegment>,
) -> io::Result<()> {
    named.sort_unstable_by_key(|segment| (segment.base_offset, Reverse(segment.leader_epoch)));
    for named in named {
        let at = cover.partition_point(|segment| segment.end_offset <= named.base_offset);
        let next = cover.get(at);
        let end_max = next.map(|next| next.base_offset);
        if end_max.is_none_or(|end| end > named.base_offset)
            && let Some(found) = with_batches(store, folder, &named, end_max)?
        {
            let modified = next.or(cover.last()).map_or(found.largest_timestamp, |s| s.modified);
            cover.insert(at, RemoteSegment { modified, ..found });
        }
    }
    Ok(())
}

/// Returns entries for the `gap` before `next`.
fn fill(gap: &Range<Offset>, next: &RemoteSegment) -> io::Result<Vec<Arc<RemoteSegment>>> {
    let Range { start, end } = *gap;
    if end.get().saturating_sub(start.get()) > MISSING_OFFSETS_MAX {
        let text = format!("a segment that ends at offset {start} is followed by one at {end}");
        return Err(invalid_data(text));
    }
    let bases = (start.get()..end.get()).step_by(SEGMENT_OFFSETS_MAX as usize).map(Offset::new);
    let unknown = |base_offset: Offset| RemoteSegment {
        id: UNKNOWN_SEGMENT,
        base_offset,
        end_offset: end.min(base_offset.plus(SEGMENT_OFFSETS_MAX)),
        lens: [1, 0, 0, 0],
        last_abort_marker: Offset::NONE,
        ..*next
    };
    Ok(bases.map(unknown).map(Arc::new).collect())
}

/// Not the checksum of an empty index, so that the index counts as lost.
const UNKNOWN_INDEX_CHECKSUM: u32 = u32::MAX;

pub(super) fn is_estimate(segment: &RemoteSegment) -> bool {
    segment.len(ObjectPart::TransactionIndex) == 0
        && segment.txn_index_checksum == UNKNOWN_INDEX_CHECKSUM
}

/// Returns the id of the manifest that the object belongs to, and an entry without offsets.
fn from_name(name: &str, size: u64) -> Option<(u64, RemoteSegment)> {
    let (manifest_id, id) = RemoteFolder::ids_in(name)?;
    let mut fields = name.rsplit('/').next()?.rsplitn(4, '-').skip(2);
    let base_offset = Offset::new(fields.next()?.parse().ok()?);
    let leader_epoch = LeaderEpoch::new(fields.next()?.parse().ok()?);
    let segment = RemoteSegment {
        lens: [size.try_into().ok()?, 0, 0, 0],
        txn_index_checksum: UNKNOWN_INDEX_CHECKSUM,
        offset_of_largest: Offset::NONE,
        ..empty_entry(id, leader_epoch, base_offset)
    };
    Some((manifest_id, segment))
}

/// Extends an entry of [`from_name`] to its last valid batch below `end_max`. Returns `None` if
/// there is none. Blocks.
fn with_batches(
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

/// Makes the log in `directory`, which is not open, list the segments that the store has now. It
/// may be repeated after a crash. Blocks.
pub fn update_outdated_copy(
    files: &dyn FileSystem,
    directory: &Path,
    store: Option<&Store>,
) -> io::Result<()> {
    let Some((mut file, own)) = read_tier_manifest(files, directory)? else { return Ok(()) };
    let store = store.ok_or(StoreError::NotConfigured)?;
    let bases = segment_bases(files, directory)?;
    let can_continue = |found: &TierManifest| {
        let end = found.tiered_end();
        let mut segments = found.segments.iter();
        found.id == own.id
            && segments.all(|segment| segment.id != UNKNOWN_SEGMENT && !is_estimate(segment))
            && bases.iter().find(|(base, _)| *base >= end).is_none_or(|(base, _)| *base == end)
    };
    let rebuilt = rebuild_manifest(store, (own.topic_id, own.partition))?;
    let RebuiltManifest { manifest, producers } = match rebuilt {
        Some(rebuilt) if can_continue(&rebuilt.manifest) => rebuilt,
        None if own.segments.is_empty() => return Ok(()),
        Some(_) | None => {
            return Err(io::Error::other(
                "the segments in the object store do not fit this copy. Restore the missing \
                 objects, or delete its highwater-tier.* files to serve only its local segments",
            ));
        }
    };
    let end = manifest.tiered_end();
    let snapshot = directory.join(file_name(end, FileKind::Snapshot));
    if files.stat(&snapshot)?.is_none() {
        write_atomically(files, &snapshot, &producers)?;
    }
    create_empty_segment(files, directory, end)?;
    files.sync_dir(directory)?;
    file.write(files, directory, &manifest.encode())
}

#[cfg(test)]
mod tests {
    use highwater_types::{LeaderEpoch, Timestamp};

    use super::*;

    /// Each segment is its base offset, its end offset and its size.
    fn cover(segments: &[(i64, i64, u32)]) -> Vec<(i64, i64, u32)> {
        let segment = |&(base, end, bytes): &(i64, i64, u32)| RemoteSegment {
            id: 0,
            leader_epoch: LeaderEpoch::new(0),
            base_offset: Offset::new(base),
            end_offset: Offset::new(end),
            lens: [bytes, 0, 0, 0],
            checksum: 0,
            txn_index_checksum: 0,
            first_timestamp: Timestamp::NONE,
            largest_timestamp: Timestamp::NONE,
            modified: Timestamp::NONE,
            offset_of_largest: Offset::NONE,
            last_abort_marker: Offset::NONE,
        };
        let described = |segment: RemoteSegment| {
            (segment.base_offset.get(), segment.end_offset.get(), segment.lens[0])
        };
        best_cover(segments.iter().map(segment).collect()).into_iter().map(described).collect()
    }

    #[test]
    fn the_output_of_a_compaction_is_preferred_to_its_input() {
        let segments = [(0, 4, 40), (4, 8, 40), (8, 12, 40), (0, 8, 30)];
        assert_eq!(cover(&segments), [(0, 8, 30), (8, 12, 40)]);
    }

    #[test]
    fn the_upload_of_an_earlier_leader_displaces_no_later_segment() {
        let segments = [(0, 8, 10), (0, 6, 60), (6, 12, 60), (20, 24, 40)];
        assert_eq!(cover(&segments), [(0, 6, 60), (6, 12, 60), (20, 24, 40)]);
    }
}
