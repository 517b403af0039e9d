//! Writes the object of a segment. Its batches are verified on the way and its indexes are built
//! from them, so that readers can trust a remote segment without scanning it.

use std::io;
use std::sync::Arc;

use highwater_records::format::aborted_index::AbortedEntry;
use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment};
use highwater_records::scan::StoredBatch;
use highwater_storage::checksum::{crc32c, crc32c_append};
use highwater_storage::remote::{ObjectWriter, RemoteStorage};
use highwater_types::{LeaderEpoch, Offset};
use parking_lot::Mutex;

use super::{Tier, TierError, TieredLog, Uploads, empty_entry};
use crate::compaction::{Replacement, Throttler};
use crate::segment::index_rebuild::ScannedIndex;
use crate::segment::scan::BatchReader;
use crate::segment::txn_index::EntryReader;
use crate::segment::{FileKind, Segment};

/// A reader has a whole block on its disk before it uses an index entry, so a denser index would
/// only take longer to download.
pub(super) const INDEX_INTERVAL_BYTES: u64 = 32 << 10;

/// An object that is complete but not in the manifest. Dropping it leaves it to the next sweep.
#[derive(Debug)]
pub struct Uploaded {
    pub(super) entry: Arc<RemoteSegment>,
    pub(super) registration: Registration,
}

/// Keeps the sweep away from an object.
#[derive(Debug)]
pub(super) struct Registration {
    uploads: Arc<Mutex<Uploads>>,
    id: u64,
    pub(super) is_committed: bool,
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut uploads = self.uploads.lock();
        uploads.in_progress.remove(&self.id);
        if !self.is_committed {
            uploads.sweep_at = None;
        }
    }
}

/// Uploads segments of one log. Its methods block.
pub struct Uploader<'a> {
    pub tier: &'a Tier,
    pub log: &'a TieredLog,
    pub storage: &'a RemoteStorage,
    pub leader_epoch: LeaderEpoch,
    pub throttler: &'a dyn Throttler,
}

impl Uploader<'_> {
    pub fn upload_sealed(&self, number: usize) -> Result<Uploaded, TierError> {
        // During an outage, this fails before anything is read.
        self.storage.confirm_ownership()?;
        let view = &self.log.view;
        let segment = &self.log.view.segments[number];
        view.verify_aborted(number, segment.base_offset)?;
        let aborted = match view.rebuilt_txn_index(number)? {
            Some(rebuilt) => rebuilt.aborted.clone(),
            None => aborted_in(segment)?,
        };
        let uploaded = self.upload(segment, view.segment_end_offset(number), &aborted);
        segment.files.close();
        uploaded
    }

    /// Uploads the output of the cleaner, which replaces the segments up to `end`.
    pub fn upload_cleaned(&self, replacement: &Replacement) -> Result<Vec<Uploaded>, TierError> {
        let upload =
            |(segment, end): (&Segment, Offset)| self.upload(segment, end, &aborted_in(segment)?);
        replacement.new_with_ends().map(upload).collect()
    }

    fn upload(
        &self,
        segment: &Segment,
        end: Offset,
        aborted: &[AbortedEntry],
    ) -> Result<Uploaded, TierError> {
        let mut object = self.begin(segment.base_offset)?;
        object.append(segment, end)?;
        object.finish(aborted)
    }

    pub(super) fn begin(&self, base_offset: Offset) -> io::Result<SegmentObject<'_>> {
        let entry = empty_entry(self.log.env.random.next_u64(), self.leader_epoch, base_offset);
        let writer = self.storage.create(self.log.remote.folder.name_of(&entry))?;
        let uploads = Arc::clone(&self.tier.uploads);
        uploads.lock().in_progress.insert(entry.id);
        Ok(SegmentObject {
            uploader: self,
            writer,
            registration: Registration { uploads, id: entry.id, is_committed: false },
            index: ScannedIndex::new(base_offset, 0),
            entry,
        })
    }
}

/// An object that is being written. Its methods block.
pub(super) struct SegmentObject<'a> {
    uploader: &'a Uploader<'a>,
    writer: ObjectWriter,
    registration: Registration,
    index: ScannedIndex,
    /// Describes what has been written so far.
    entry: RemoteSegment,
}

impl SegmentObject<'_> {
    /// Adds the batches of a segment that ends at `end`.
    pub(super) fn append(&mut self, segment: &Segment, end: Offset) -> Result<(), TierError> {
        let damaged = |reason: String| TierError::Damaged { base: segment.base_offset, reason };
        let indexable_end = Offset::new(self.entry.base_offset.get().saturating_add(1 << 31));
        let mut allowed = segment.base_offset..end.min(indexable_end);
        let file = segment.files.open_once(FileKind::Log)?;
        let mut reader = BatchReader::new(file, 0, segment.sealed_len);
        while let Some((_, batch)) = reader.next()? {
            batch.verify().map_err(|damage| damaged(damage.to_string()))?;
            let first = batch.offset_field();
            let last = batch.last_offset();
            if first < allowed.start || last < first || last >= allowed.end {
                return Err(damaged(format!(
                    "offsets {first}..={last} are not within {}..{}",
                    allowed.start, allowed.end
                )));
            }
            allowed.start = last.plus(1);
            self.add_batch(&batch)?;
            let throttled = self.uploader.throttler.go_on(batch.bytes().len() as u64);
            throttled.map_err(|_| TierError::Stopped)?;
        }
        if reader.position() < segment.sealed_len {
            return Err(damaged(format!("no valid batch at position {}", reader.position())));
        }
        let modified = segment.files.modified()?;
        let modified = modified.unwrap_or_else(|| self.uploader.log.env.clock.wall());
        self.entry.modified = self.entry.modified.max(modified);
        self.entry.end_offset = end;
        Ok(())
    }

    /// Adds the indexes and the trailer, and makes the object visible.
    pub(super) fn finish(mut self, aborted: &[AbortedEntry]) -> Result<Uploaded, TierError> {
        self.index.push_time();
        let indexes = encode_indexes(self.entry.base_offset, &self.index, aborted);
        let parts = [ObjectPart::OffsetIndex, ObjectPart::TimeIndex, ObjectPart::TransactionIndex];
        for (part, bytes) in parts.into_iter().zip(&indexes) {
            self.write(part, bytes)?;
        }
        let entry = RemoteSegment {
            txn_index_checksum: crc32c(&indexes[2]),
            largest_timestamp: self.index.largest.timestamp,
            offset_of_largest: self.index.largest.offset,
            last_abort_marker: aborted.last().map_or(Offset::NONE, |last| last.last_offset),
            ..self.entry
        };
        let mut writer = self.writer;
        writer.write(&entry.trailer()).and_then(|()| writer.finish()).map_err(io::Error::from)?;
        Ok(Uploaded { entry: Arc::new(entry), registration: self.registration })
    }

    fn add_batch(&mut self, batch: &StoredBatch<'_>) -> io::Result<()> {
        let position = self.entry.lens[ObjectPart::Log as usize];
        if position == 0 {
            self.entry.first_timestamp = batch.max_timestamp();
        }
        self.index.add(position, batch.last_offset(), batch.max_timestamp(), INDEX_INTERVAL_BYTES);
        self.write(ObjectPart::Log, batch.bytes())
    }

    fn write(&mut self, part: ObjectPart, bytes: &[u8]) -> io::Result<()> {
        let len = i32::try_from(self.entry.len(part) + bytes.len() as u64);
        self.entry.lens[part as usize] = len.map_err(io::Error::other)?.cast_unsigned();
        self.entry.checksum = crc32c_append(self.entry.checksum, bytes);
        Ok(self.writer.write(bytes)?)
    }
}

/// Returns the parts of an object that follow its batches.
pub(super) fn encode_indexes(
    base: Offset,
    index: &ScannedIndex,
    aborted: &[AbortedEntry],
) -> [Vec<u8>; 3] {
    [
        index.offsets.iter().flat_map(|entry| entry.encode(base)).collect(),
        index.times.iter().flat_map(|entry| entry.encode(base)).collect(),
        aborted.iter().flat_map(AbortedEntry::encode).collect(),
    ]
}

pub(super) fn aborted_in(segment: &Segment) -> io::Result<Vec<AbortedEntry>> {
    let mut entries = EntryReader::overlapping(segment, Offset::NONE..Offset::new(i64::MAX));
    std::iter::from_fn(|| entries.next().transpose()).collect()
}
