//! Writes the object of a segment. Its batches are verified on the way and its indexes are built
//! from them, so that readers can trust a remote segment without scanning it.

use std::io;
use std::sync::Arc;

use highwater_records::format::aborted_index::AbortedEntry;
use highwater_records::format::tier_manifest::RemoteSegment;
use highwater_storage::checksum::{crc32c, crc32c_append};
use highwater_storage::remote::{ObjectWriter, RemoteStorage};
use highwater_types::{LeaderEpoch, Offset, Timestamp};
use parking_lot::Mutex;

use super::{Tier, TierError, TieredLog, Uploads};
use crate::compaction::{Replacement, Throttler};
use crate::segment::batch_reader::BatchReader;
use crate::segment::index_rebuild::ScannedIndex;
use crate::segment::txn_index::reader::EntryReader;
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
        uploads.sweep_at.take_if(|_| !self.is_committed);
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
    /// Uploads segment `number` of the view.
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
        let base = segment.base_offset;
        let index = ScannedIndex::of(segment, segment.sealed_len, INDEX_INTERVAL_BYTES)?;
        if !index.is_complete {
            return Err(TierError::Damaged {
                base,
                reason: "a batch header is corrupt".to_owned(),
            });
        }
        let indexes = encode_indexes(base, &index, aborted);
        let len = |len: u64| u32::try_from(len).map_err(io::Error::other);
        let [offsets, times, transactions] =
            indexes.each_ref().map(|index| len(index.len() as u64));
        let first = segment.scan_once(base, segment.sealed_len)?.next()?;
        let mut entry = RemoteSegment {
            id: self.log.env.random.next_u64(),
            leader_epoch: self.leader_epoch,
            base_offset: base,
            end_offset: end,
            lens: [len(segment.sealed_len)?, offsets?, times?, transactions?],
            checksum: 0,
            txn_index_checksum: crc32c(&indexes[2]),
            first_timestamp: first.map_or(Timestamp::NONE, |first| first.max_timestamp),
            largest_timestamp: index.largest.timestamp,
            modified: segment.files.modified()?.unwrap_or_else(|| self.log.env.clock.wall()),
            offset_of_largest: index.largest.offset,
            last_abort_marker: aborted.last().map_or(Offset::NONE, |last| last.last_offset),
        };
        let mut writer = self.storage.create(self.log.remote.folder.name_of(&entry))?;
        let registration = self.register(entry.id);
        entry.checksum = self.write_batches(segment, end, &mut writer)?;
        for part in &indexes {
            entry.checksum = crc32c_append(entry.checksum, part);
            writer.write(part).map_err(io::Error::from)?;
        }
        writer.write(&entry.trailer()).and_then(|()| writer.finish()).map_err(io::Error::from)?;
        Ok(Uploaded { entry: Arc::new(entry), registration })
    }

    fn register(&self, id: u64) -> Registration {
        self.tier.uploads.lock().in_progress.insert(id);
        Registration { uploads: Arc::clone(&self.tier.uploads), id, is_committed: false }
    }

    /// Returns the checksum of what was written.
    fn write_batches(
        &self,
        segment: &Segment,
        end: Offset,
        writer: &mut ObjectWriter,
    ) -> Result<u32, TierError> {
        let damaged = |reason: String| TierError::Damaged { base: segment.base_offset, reason };
        let file = segment.files.open_once(FileKind::Log)?;
        let mut reader = BatchReader::new(file, 0, segment.sealed_len);
        let mut checksum = 0;
        let mut next_offset = segment.base_offset;
        while let Some((_, batch)) = reader.next()? {
            batch.verify().map_err(|damage| damaged(damage.to_string()))?;
            let first = batch.offset_field();
            let last = batch.last_offset();
            if first < next_offset || last >= end {
                return Err(damaged(format!(
                    "offsets {first}..={last} are not within {next_offset}..{end}"
                )));
            }
            next_offset = last.plus(1);
            checksum = crc32c_append(checksum, batch.bytes());
            writer.write(batch.bytes()).map_err(io::Error::from)?;
            self.throttler.go_on(batch.bytes().len() as u64).map_err(|_| TierError::Stopped)?;
        }
        if reader.position() < segment.sealed_len {
            return Err(damaged(format!("no valid batch at position {}", reader.position())));
        }
        Ok(checksum)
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

fn aborted_in(segment: &Segment) -> io::Result<Vec<AbortedEntry>> {
    let mut entries = EntryReader::overlapping(segment, Offset::NONE..Offset::new(i64::MAX));
    std::iter::from_fn(|| entries.next().transpose()).collect()
}
