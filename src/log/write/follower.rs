//! Appends batches that another log has stored, as a follower does in Kafka. They keep their
//! offsets and leader epochs, and only their checksums and their order are checked.
//!
//! A mirror appends to a log that is being served, which an error leaves usable. The import of a
//! cluster's log uses `append_stored`, after whose error the log is discarded.

use std::io;
use std::sync::Arc;

use highwater_records::scan::{BatchDamage, FramingError, ScanEnd, StoredBatch, scan};
use highwater_types::{LeaderEpoch, Offset, Timestamp};

use super::log::Log;
use crate::error::{AppendError, invalid_data};
use crate::producer_state::ProducerState;
use crate::round_mark;
use crate::segment::active::IncomingBatch;

/// Leaves room for all arithmetic on the offsets and epochs of a log.
pub const FOLLOWED_OFFSET_MAX: Offset = Offset::new(1 << 62);
pub const FOLLOWED_EPOCH_MAX: LeaderEpoch = LeaderEpoch::new(1 << 30);

/// Whole batches with valid checksums and ascending offsets.
#[derive(Clone, Copy, Debug, Default)]
pub struct VerifiedBatches<'a>(&'a [u8]);

/// Why a fetched batch cannot be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBatch {
    #[error("a batch has invalid framing: {0}")]
    Framing(FramingError),
    #[error("the batch at offset {0} is damaged: {1}")]
    Damaged(Offset, BatchDamage),
    #[error("the batch at offset {0} is out of order, or its offset or leader epoch is impossible")]
    Misplaced(Offset),
}

impl<'a> VerifiedBatches<'a> {
    /// Returns the valid batches at the start of a fetch response, and the defect of the next one.
    /// An incomplete last batch is normal.
    pub fn verify(bytes: &'a [u8]) -> (Self, Option<InvalidBatch>) {
        let mut batches = scan(bytes);
        let mut next = Offset::ZERO;
        for (position, batch) in &mut batches {
            if let Err(invalid) = check(&batch, next) {
                return (Self(&bytes[..position]), Some(invalid));
            }
            next = batch.last_offset().plus(1);
        }
        let invalid = match batches.ending() {
            Some(ScanEnd::Corrupt(error)) => Some(InvalidBatch::Framing(error)),
            _ => None,
        };
        (Self(&bytes[..batches.position()]), invalid)
    }

    pub fn len_bytes(&self) -> usize {
        self.0.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = StoredBatch<'a>> + use<'a> {
        scan(self.0).map(|(_, batch)| batch)
    }

    pub fn first(&self) -> Option<StoredBatch<'a>> {
        StoredBatch::first(self.0)
    }

    /// Splits before the first batch for which `is_included` is false.
    pub fn split_while(self, mut is_included: impl FnMut(&StoredBatch<'a>) -> bool) -> [Self; 2] {
        let excluded = scan(self.0).find(|(_, batch)| !is_included(batch));
        let (head, rest) = self.0.split_at(excluded.map_or(self.0.len(), |(at, _)| at));
        [Self(head), Self(rest)]
    }

    /// The end offset of the last batch before or in which an offset from `from` on is missing. A
    /// compressed message of magic 0 or 1 counts, because it only shows its last offset.
    pub fn end_of_gaps(&self, mut from: Offset) -> Option<Offset> {
        let mut end_of_gaps = None;
        for batch in self.iter() {
            let end = batch.last_offset().plus(1);
            let records = batch.header().map_or(1, |header| i64::from(header.records_count));
            if from.plus(records) < end {
                end_of_gaps = Some(end);
            }
            from = end;
        }
        end_of_gaps
    }
}

fn check(batch: &StoredBatch<'_>, next: Offset) -> Result<(), InvalidBatch> {
    let offset = batch.offset_field();
    batch.verify().map_err(|damage| InvalidBatch::Damaged(offset, damage))?;
    let is_possible = (next..=FOLLOWED_OFFSET_MAX).contains(&offset)
        && batch.leader_epoch() <= FOLLOWED_EPOCH_MAX;
    is_possible.then_some(()).ok_or(InvalidBatch::Misplaced(offset))
}

impl Log {
    /// Records durably that offsets below `end` may be missing, so that neither recovery nor a
    /// reader takes that for damage, whatever the cleanup policy becomes. Blocks.
    pub fn expect_gaps_below(&mut self, end: Offset) -> Result<(), AppendError> {
        let marked = round_mark::raise(self.env.files.as_ref(), &self.directory, end);
        marked.map_err(|error| self.classify_error(error))?;
        self.formerly_compacted_to = self.formerly_compacted_to.max(end);
        Ok(())
    }

    /// Appends as many of `batches` as one write can take, and at least one. Returns those, their
    /// position in the active segment, and the others. They must not start below the log end
    /// offset, and [`Log::expect_gaps_below`] must cover their gaps. Does not sync.
    pub fn append_as_follower<'a>(
        &mut self,
        batches: VerifiedBatches<'a>,
        now: Timestamp,
    ) -> Result<(u32, [VerifiedBatches<'a>; 2]), AppendError> {
        self.check_not_failed().map_err(AppendError::Io)?;
        let first = batches.first().expect("there is a batch to append");
        assert!(first.offset_field() >= self.log_end_offset, "a follower's log never overlaps");
        self.prepare_for(&first, now).map_err(|error| self.classify_error(error))?;
        if let Some(header) = first.header()
            && let Some(aborted) = self.abort_entry_for(first.bytes(), &header)
        {
            self.index_aborted(&aborted, now)?;
        }
        let [run, rest] = self.split_run(batches);
        let position = self.active.position;
        self.write_run(run.0).map_err(|error| self.roll_back_write(error))?;
        self.producer_state.note_append(now);
        run.iter().for_each(|batch| self.apply_written(&batch));
        self.publish();
        Ok((u32::try_from(position).expect("a segment is shorter than 2^31"), [run, rest]))
    }

    /// Continues a log whose records have all been deleted at a higher offset. The producer state
    /// is dropped, since the markers of its transactions may be among the missed records. Does not
    /// sync.
    pub fn restart_at(&mut self, offset: Offset, now: Timestamp) -> Result<(), AppendError> {
        assert!(self.log_start_offset == self.log_end_offset && self.log_end_offset < offset);
        self.producer_state = ProducerState::loading(self.tail.pool().producer_memory(), now);
        self.skip_to(offset, now)?;
        self.raise_log_start_offset(offset);
        Ok(())
    }

    /// Moves the log end offset over offsets that have no batch. Does not sync.
    pub fn skip_to(&mut self, offset: Offset, now: Timestamp) -> Result<(), AppendError> {
        assert!(self.log_end_offset < offset, "a log end offset only grows");
        self.expect_gaps_below(offset)?;
        let rolled = self.prepare_epochs(None).and_then(|()| self.roll_at(offset, now));
        rolled.map_err(|error| self.classify_error(error))
    }

    /// The base offset of the segment that holds `offset`, or 0 if there is none.
    pub fn base_offset_for(&self, offset: Offset) -> Offset {
        let segment = self.segments.get(self.segments.number_of(offset));
        segment.map_or(Offset::ZERO, |segment| segment.base_offset)
    }

    /// Describes the first damage that recovery or a read has found.
    pub fn known_damage(&self) -> Option<String> {
        let damaged = self.first_damaged_offset();
        let damaged = damaged.map(|offset| format!("the batch at offset {offset} is damaged"));
        let mut segments = self.segments.iter_from(self.log_start_offset);
        damaged.or_else(|| segments.find_map(|(_, segment)| segment.files.corruption()))
    }

    /// Does what must precede the write of `first`.
    fn prepare_for(&mut self, first: &StoredBatch<'_>, now: Timestamp) -> io::Result<()> {
        self.prepare_epochs(Some(first))?;
        let incoming = incoming(first);
        self.maybe_roll(&incoming, now)?;
        if self.active.can_index(&incoming) {
            return Ok(());
        }
        self.roll_at(first.offset_field(), now)
    }

    /// The leader epoch cache takes only the epochs of batches. With the partition's own epoch in
    /// it, consumers would see a truncation that has never happened.
    fn prepare_epochs(&mut self, next: Option<&StoredBatch<'_>>) -> io::Result<()> {
        if self.has_stale_epochs {
            // A leader replaces them with its new epoch. These batches may continue an older one.
            self.sync_new_directory()?;
            self.save_leader_epochs()?;
            self.has_stale_epochs = false;
        }
        let mut epochs = self.leader_epoch_cache.truncated(Offset::ZERO, self.log_end_offset);
        if let Some(batch) = next {
            // The offsets that the source has compacted after a divergence are of its next epoch.
            let gap = self.log_end_offset..batch.offset_field();
            let start = epochs.divergence_in(gap).unwrap_or(batch.offset_field());
            epochs.observe(batch.leader_epoch(), start, None);
        }
        if epochs == *self.leader_epoch_cache && self.has_metadata && !self.directory_is_new {
            return Ok(());
        }
        self.write_preparation(Arc::new(epochs))
    }

    /// Starts a segment above the log end offset, which moves there.
    fn roll_at(&mut self, base_offset: Offset, now: Timestamp) -> io::Result<()> {
        self.active.log()?;
        let log_end_offset = std::mem::replace(&mut self.log_end_offset, base_offset);
        self.roll(now).inspect_err(|_| {
            self.log_end_offset = log_end_offset;
            self.snapshot_offset = None;
        })
    }

    /// A run ends before a batch that needs something written first: a control batch, one of a new
    /// leader epoch, or one that belongs in the next segment.
    fn split_run<'a>(&self, batches: VerifiedBatches<'a>) -> [VerifiedBatches<'a>; 2] {
        let segment_bytes = u64::try_from(self.settings.segment_bytes).unwrap_or(0);
        let mut size = 0;
        batches.split_while(|batch| {
            let is_first = size == 0;
            size += batch.bytes().len() as u64;
            is_first
                || (!batch.header().is_some_and(|header| header.is_control())
                    && !self.leader_epoch_cache.is_newer(batch.leader_epoch())
                    && self.active.position + size <= segment_bytes
                    && self.active.can_index(&IncomingBatch { size, ..incoming(batch) }))
        })
    }

    /// The batches bypass the tail cache, which must not have a hole.
    fn write_run(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.tail.clear();
        self.open_for_append(bytes.len())?.write_all_at(bytes, self.active.position)
    }

    /// The batches must be verified, and in order from the log end offset on. No batch is from a
    /// later leader epoch than `epoch_max`, unless that field is damaged. Segments roll only where
    /// their index requires it. Does not publish a view. After an error the log must be discarded.
    pub(crate) fn append_stored(
        &mut self,
        mut batches: &[u8],
        epoch_max: Option<LeaderEpoch>,
    ) -> io::Result<()> {
        while !batches.is_empty() {
            let (fitting, rest) = batches.split_at(self.fitting_bytes(batches));
            if fitting.is_empty() && self.active.position == 0 {
                self.skip_to_first(batches)?;
                continue;
            }
            let position = self.active.position;
            self.active.log()?.write_all_at(fitting, position)?;
            scan(fitting).try_for_each(|(_, batch)| self.apply_stored(&batch, epoch_max))?;
            if !rest.is_empty() {
                self.roll(self.env.clock.wall())?;
            }
            batches = rest;
        }
        Ok(())
    }

    /// Starts a segment at a batch that follows a gap too wide for an index.
    fn skip_to_first(&mut self, batches: &[u8]) -> io::Result<()> {
        let first = StoredBatch::first(batches).map(|batch| batch.offset_field());
        let Some(offset) = first.filter(|offset| *offset > self.active_base_offset()) else {
            return Err(invalid_data("a batch spans too many offsets to be indexed"));
        };
        self.roll_at(offset, self.env.clock.wall())
    }

    /// The size of the first batches, as far as the active segment can take them.
    fn fitting_bytes(&self, batches: &[u8]) -> usize {
        let runs = scan(batches).map(|(position, batch)| IncomingBatch {
            size: (position + batch.bytes().len()) as u64,
            ..incoming(&batch)
        });
        let longest = runs.take_while(|run| self.active.can_index(run)).last();
        longest.map_or(0, |run| run.size as usize)
    }

    fn apply_stored(
        &mut self,
        batch: &StoredBatch<'_>,
        epoch_max: Option<LeaderEpoch>,
    ) -> io::Result<()> {
        // Messages of magic 0 and 1 have no header.
        if let Some(header) = batch.header() {
            let epoch = header.partition_leader_epoch;
            if self.leader_epoch_cache.is_newer(epoch) {
                let epochs = Arc::make_mut(&mut self.leader_epoch_cache);
                epochs.observe(epoch, header.base_offset, epoch_max);
            }
            if let Some(aborted) = self.abort_entry_for(batch.bytes(), &header) {
                self.active.write_aborted(&aborted)?;
            }
        }
        self.apply_written(batch);
        Ok(())
    }

    /// Updates the producer state, the indexes and the log end offset.
    fn apply_written(&mut self, batch: &StoredBatch<'_>) {
        if let Some(header) = batch.header() {
            self.apply_to_producers(batch.bytes(), &header);
        }
        self.apply_to_segment(&incoming(batch));
    }
}

fn incoming(batch: &StoredBatch<'_>) -> IncomingBatch {
    IncomingBatch {
        size: batch.bytes().len() as u64,
        last_offset: batch.last_offset(),
        max_timestamp: batch.max_timestamp(),
    }
}
