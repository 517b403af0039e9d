//! Finds the valid batches in the damaged object of a segment.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use highwater_env::MemoryFile;
use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::format::aborted_index::{self, AbortedEntry};
use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment};
use highwater_records::scan::resync::BadRange;
use highwater_records::scan::{StoredBatch, scan};
use highwater_storage::checksum::crc32c;
use highwater_storage::remote::{Store, StoreError};
use highwater_types::Offset;

use super::defect::{blocks, trailer_of};
use crate::leader_epochs::LeaderEpochCache;
use crate::loss::encode;
use crate::recovery::damage::DamageRules;

/// What is left of a segment.
pub(super) struct Remains {
    pub(super) runs: Vec<Run>,
    /// The transaction index, unless it is lost.
    pub(super) aborted: Option<Vec<AbortedEntry>>,
}

/// Consecutive valid batches.
pub(super) struct Run {
    pub(super) offsets: Range<Offset>,
    /// Where they are in the object, or `None` for a batch whose header was restored.
    pub(super) position: Option<u64>,
    pub(super) batches: Bytes,
}

/// What the rest of the log says about the fields that no checksum covers.
#[derive(Clone, Copy)]
pub(super) struct Expected<'a> {
    pub(super) epochs: &'a LeaderEpochCache,
    /// Compaction may have removed offsets below this one.
    pub(super) gaps_below: Offset,
}

impl Remains {
    pub(super) fn none(segment: &RemoteSegment) -> Self {
        let aborted = (segment.last_abort_marker == Offset::NONE).then(Vec::new);
        Self { runs: Vec::new(), aborted }
    }

    /// Downloads the object, which has `size` bytes. Blocks.
    pub(super) fn read(
        store: &Store,
        object: &str,
        size: u64,
        segment: &RemoteSegment,
        expected: Expected<'_>,
    ) -> io::Result<Self> {
        // The batches of another segment could pass for its own.
        if trailer_of(store, object, size)?.is_some_and(|found| found != *segment) {
            return Ok(Self::none(segment));
        }
        let index = segment.range(ObjectPart::TransactionIndex);
        let bytes = download(store, object, index.end.min(size))?;
        let part = |range: Range<u64>| {
            let within = |position: u64| bytes.len().min(position as usize);
            bytes.slice(within(range.start)..within(range.end))
        };
        let index = Some(part(index)).filter(|index| crc32c(index) == segment.txn_index_checksum);
        Ok(Self {
            runs: find_runs(&part(segment.range(ObjectPart::Log)), segment, expected)?,
            aborted: index
                .and_then(|index| aborted_index::decode(&index, segment.base_offset).ok()),
        })
    }

    /// The offsets of `segment` that no run has.
    pub(super) fn holes(&self, segment: &RemoteSegment) -> Vec<Range<Offset>> {
        let starts = self.runs.iter().map(|run| run.offsets.end);
        let ends = self.runs.iter().map(|run| run.offsets.start);
        let holes =
            [segment.base_offset].into_iter().chain(starts).zip(ends.chain([segment.end_offset]));
        holes.map(|(start, end)| start..end).filter(|hole| !hole.is_empty()).collect()
    }
}

fn download(store: &Store, object: &str, len: u64) -> Result<Bytes, StoreError> {
    let mut bytes = Vec::new();
    for block in blocks(0..len) {
        bytes.extend_from_slice(&store.get(object, block)?);
    }
    Ok(bytes.into())
}

fn find_runs(log: &Bytes, segment: &RemoteSegment, expected: Expected<'_>) -> io::Result<Vec<Run>> {
    let file = MemoryFile(log.clone());
    let is_valid = |position: usize, batch: &StoredBatch<'_>, next: Offset, follows_hole: bool| {
        let end = Some(segment.end_offset);
        let defect = DamageRules::SEALED.defect(&file, position as u64, batch, next, end)?;
        let fits =
            batch.last_offset() < segment.end_offset && has_own_epoch(batch, expected.epochs);
        // After a hole, only what follows a batch can confirm its base offset.
        let is_confirmed = || {
            let following = valid_offset_at(log, position + batch.bytes().len(), segment);
            following.is_none_or(|following| following == batch.last_offset().plus(1))
        };
        let needs_proof = follows_hole && batch.offset_field() >= expected.gaps_below;
        io::Result::Ok(defect.is_none() && fits && (!needs_proof || is_confirmed()))
    };
    let end_at = |position: usize, next: Offset| {
        if position as u64 == segment.len(ObjectPart::Log) { segment.end_offset } else { next }
    };
    let mut runs = Vec::new();
    let mut position = 0;
    let mut next = segment.base_offset;
    let mut starts_after_hole = false;
    while position < log.len() {
        let start = position;
        let mut first = next;
        for (_, batch) in scan(&log[start..]) {
            let follows_hole = position == start && starts_after_hole;
            if !is_valid(position, &batch, next, follows_hole)? {
                break;
            }
            if follows_hole {
                first = batch.offset_field();
            }
            position += batch.bytes().len();
            next = batch.last_offset().plus(1);
        }
        if position > start {
            let offsets = first..end_at(position, next);
            let batches = log.slice(start..position);
            runs.push(Run { offsets, position: Some(start as u64), batches });
        }
        if position < log.len() {
            let rest = position as u64..log.len() as u64;
            let bad = DamageRules::SEALED.examine(&file, rest, next, Some(segment.end_offset))?;
            let follows_hole = position == start && starts_after_hole;
            position = bad.bytes.end as usize;
            let between = next..bad.resumes_at.unwrap_or(segment.end_offset);
            let header = restored_header(log, &bad, between, expected.epochs)
                .filter(|header| header.last_offset() < segment.end_offset);
            starts_after_hole = header.is_none();
            let Some(header) = header else { continue };
            let first = if follows_hole { header.base_offset } else { next };
            next = header.last_offset().plus(1);
            let records = &log[bad.bytes.start as usize + HEADER_LEN..position];
            let batches = [&encode(&header), records].concat().into();
            runs.push(Run { offsets: first..end_at(position, next), position: None, batches });
        }
    }
    Ok(runs)
}

/// Restores the header of a batch with a valid checksum, if its offsets are certain: it exactly
/// fills those `between` its neighbours, or the damage is in another field.
fn restored_header(
    log: &[u8],
    bad: &BadRange,
    between: Range<Offset>,
    epochs: &LeaderEpochCache,
) -> Option<BatchHeader> {
    let intact = bad.intact.filter(|intact| intact.last_offset_delta >= 0)?;
    let with_epoch = |header: BatchHeader| match epochs.epoch_at(header.last_offset()) {
        Some(partition_leader_epoch) => BatchHeader { partition_leader_epoch, ..header },
        None => header,
    };
    let contiguous = BatchHeader { base_offset: between.start, ..intact };
    if contiguous.last_offset().plus(1) == between.end {
        return Some(with_epoch(contiguous));
    }
    // A wrong epoch may also mean that the batch has moved into another one.
    let is_one_epoch = epochs.epoch_at(between.start) == epochs.epoch_at(between.end.plus(-1));
    let header = if is_one_epoch { with_epoch(intact) } else { intact };
    let is_corrected = !log[bad.bytes.start as usize..].starts_with(&encode(&header));
    let fits = header.base_offset >= between.start && header.last_offset() < between.end;
    (is_corrected && fits).then_some(header)
}

/// The base offset of the batch at `position`, if its checksum is valid, or of the next segment.
fn valid_offset_at(log: &[u8], position: usize, segment: &RemoteSegment) -> Option<Offset> {
    if position as u64 == segment.len(ObjectPart::Log) {
        return Some(segment.end_offset);
    }
    let batch = StoredBatch::first(&log[position..]).filter(|batch| batch.verify().is_ok());
    batch.map(|batch| batch.offset_field())
}

/// No checksum covers the leader epoch, and consumers validate their position with it.
fn has_own_epoch(batch: &StoredBatch<'_>, epochs: &LeaderEpochCache) -> bool {
    epochs.corrected(batch.leader_epoch(), batch.last_offset()) == batch.leader_epoch()
}

#[cfg(test)]
mod tests {
    use highwater_records::batch::set_offset_and_epoch;
    use highwater_records::builder::{BatchBuilder, BatchTemplate};
    use highwater_records::format::leader_epochs::EpochStart;
    use highwater_types::{LeaderEpoch, Timestamp};

    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch::new(3);

    /// Four batches of equal size, with two offsets each from 100 on.
    fn batches() -> Vec<Vec<u8>> {
        let batch = |base_offset| {
            let mut builder = BatchBuilder::new(BatchTemplate::default());
            (0..2).for_each(|_| builder.append(Timestamp::new(1), None, Some(b"value")));
            let mut bytes = builder.build().unwrap();
            set_offset_and_epoch(&mut bytes, Offset::new(base_offset), EPOCH);
            bytes
        };
        [100, 102, 104, 106].map(batch).into()
    }

    /// Returns the batches that are kept of `log`, and the offsets that are lost.
    fn salvage(log: Vec<u8>) -> (Vec<u8>, Vec<(i64, i64)>) {
        salvage_of(log, batches().concat().len(), Offset::ZERO)
    }

    fn salvage_compacted(log: Vec<u8>) -> (Vec<u8>, Vec<(i64, i64)>) {
        let len = log.len();
        salvage_of(log, len, Offset::new(108))
    }

    fn salvage_of(log: Vec<u8>, len: usize, gaps_below: Offset) -> (Vec<u8>, Vec<(i64, i64)>) {
        let segment = RemoteSegment {
            id: 1,
            leader_epoch: EPOCH,
            base_offset: Offset::new(100),
            end_offset: Offset::new(108),
            lens: [len as u32, 0, 0, 0],
            checksum: 0,
            txn_index_checksum: 0,
            first_timestamp: Timestamp::NONE,
            largest_timestamp: Timestamp::NONE,
            modified: Timestamp::NONE,
            offset_of_largest: Offset::NONE,
            last_abort_marker: Offset::NONE,
        };
        let epochs = LeaderEpochCache::new(vec![EpochStart { epoch: EPOCH, start: Offset::ZERO }]);
        let runs =
            find_runs(&log.into(), &segment, Expected { epochs: &epochs, gaps_below }).unwrap();
        let kept = runs.iter().flat_map(|run| run.batches.to_vec()).collect();
        let holes = Remains { runs, aborted: None }.holes(&segment);
        (kept, holes.iter().map(|hole| (hole.start.get(), hole.end.get())).collect())
    }

    #[test]
    fn any_flipped_bit_takes_exactly_its_batch_unless_the_checksum_still_holds() {
        const CHECKSUM_POSITION: usize = 17;
        let batch_len = batches()[0].len();
        for bit in 0..4 * batch_len * 8 {
            let mut log = batches().concat();
            log[bit / 8] ^= 1 << (bit % 8);
            if bit / 8 % batch_len < CHECKSUM_POSITION {
                assert_eq!(salvage(log), (batches().concat(), vec![]), "bit {bit}");
                continue;
            }
            let damaged = bit / 8 / batch_len;
            let mut others = batches();
            others.remove(damaged);
            let first = 100 + 2 * damaged as i64;
            assert_eq!(salvage(log), (others.concat(), vec![(first, first + 2)]), "bit {bit}");
        }
    }

    #[test]
    fn a_batch_does_not_move_into_the_hole_before_it() {
        let mut damaged = batches();
        *damaged[1].last_mut().unwrap() ^= 1;
        set_offset_and_epoch(&mut damaged[2], Offset::new(102), EPOCH);
        let kept = [&damaged[0][..], &damaged[3]].concat();
        assert_eq!(salvage(damaged.concat()), (kept, vec![(102, 106)]));
    }

    #[test]
    fn both_batches_are_given_up_if_either_may_have_moved_onto_the_other() {
        let mut log = batches()[..3].to_vec();
        // These may have been at 102 and 105, or at 104 and 106.
        let mut salvage_with = |bases: [i64; 2]| {
            for (batch, base) in log[1..].iter_mut().zip(bases) {
                set_offset_and_epoch(batch, Offset::new(base), EPOCH);
            }
            salvage_compacted(log.concat())
        };
        assert_eq!(salvage_with([104, 105]), (batches()[0].clone(), vec![(102, 108)]));
        // The last one cannot have been at 108 or later, so the one before it has been raised.
        assert_eq!(salvage_with([106, 105]).1, [(102, 105)]);
    }

    /// Compaction has removed the second of the four batches.
    #[test]
    fn no_flipped_bit_of_a_compacted_segment_moves_another_batch() {
        let mut intact = batches();
        intact.remove(1);
        let batch_len = intact[0].len();
        for (damaged, bit) in (0..3).flat_map(|batch| (0..17 * 8).map(move |bit| (batch, bit))) {
            let mut log = intact.clone();
            log[damaged][bit / 8] ^= 1 << (bit % 8);
            let (kept, holes) = salvage_compacted(log.concat());
            let has_moved = |batch: &&[u8]| !intact.iter().any(|intact| intact == batch);
            let moved = Vec::from_iter(kept.chunks(batch_len).filter(has_moved));
            // A batch that moves within the gap passes for the result of compaction.
            assert!(moved.iter().all(|batch| *batch == log[damaged]), "{damaged}, bit {bit}");
            assert_eq!(holes.is_empty(), kept.len() == 3 * batch_len, "{damaged}, bit {bit}");
            if bit >= 64 {
                assert_eq!(kept, intact.concat(), "{damaged}, bit {bit}");
            }
        }
    }

    #[test]
    fn any_truncation_keeps_the_whole_batches() {
        let batch_len = batches()[0].len();
        for len in 0..4 * batch_len {
            let whole = len / batch_len;
            let expected = (batches()[..whole].concat(), vec![(100 + 2 * whole as i64, 108)]);
            assert_eq!(salvage(batches().concat()[..len].to_vec()), expected, "{len} bytes");
        }
    }
}
