//! The input of a round: the sealed segments of one view, read batch by batch, and the last batch
//! of each producer.
//!
//! A batch with a wrong checksum ends the round. Rewriting it would give it a valid checksum, and
//! mapping corrupt keys would remove valid records.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use highwater_config::{Durability, TopicSettings};
use highwater_env::Env;
use highwater_records::batch::BatchHeader;
use highwater_records::format::aborted_index::AbortedEntry;
use highwater_records::scan::StoredBatch;
use highwater_types::{Offset, ProducerEpoch, ProducerId, Timestamp};

use super::CleanError;
use crate::read::view::LogView;
use crate::segment::Segment;
use crate::segment::scan::BatchReader;
use crate::write::log::Log;

/// If producers wait for fsync, the cleaner reads at most this much at a time, without read-ahead.
const READ_BYTES_WITH_FSYNC: usize = 128 << 10;

/// A snapshot of a log at the start of a round, so that the cleaner needs no lock.
#[derive(Debug)]
pub struct CleaningSource {
    pub(super) env: Env,
    pub(super) directory: Arc<Path>,
    pub(super) settings: Arc<TopicSettings>,
    pub(super) view: Arc<LogView>,
    pub(super) last_records: LastRecords,
}

impl Log {
    /// Takes the snapshot for a cleaning round. Costs a few words per producer.
    pub fn cleaning_source(&self) -> CleaningSource {
        let producers = self.producer_state.sorted().map(|(id, producer)| {
            let last = match producer.recent_batches.last() {
                Some(batch) => LastRecord::Data(batch.last_offset),
                None => LastRecord::Marker(producer.epoch),
            };
            (id, last)
        });
        CleaningSource {
            env: self.env.clone(),
            directory: Arc::clone(&self.directory),
            settings: Arc::clone(&self.settings),
            view: Arc::clone(&self.view),
            last_records: producers.collect(),
        }
    }
}

impl CleaningSource {
    /// True if producers wait for fsync, and so for any I/O that the cleaner has queued before it.
    pub(super) fn producers_wait_for_fsync(&self) -> bool {
        self.settings.durability != Durability::Os
    }

    /// True if the output is uploaded instead of being swapped into the directory.
    pub(super) fn is_tiered(&self) -> bool {
        self.view.tiered_end().is_some()
    }

    /// The sealed segments that overlap `from..to`, with their end offsets.
    pub(super) fn segments_between(&self, from: Offset, to: Offset) -> Vec<(Arc<Segment>, Offset)> {
        let segments = &self.view.segments;
        let ends = segments.sealed.iter().skip(1).map(|next| next.base_offset);
        let with_ends = segments.sealed.iter().zip(ends.chain([segments.active.base_offset]));
        let overlapping =
            with_ends.filter(|(segment, end)| segment.base_offset < to && *end > from);
        overlapping.map(|(segment, end)| (Arc::clone(segment), end)).collect()
    }

    /// The modification time of a segment; −1 if its file is missing.
    pub(super) fn modified(&self, segment: &Segment) -> Result<Timestamp, CleanError> {
        Ok(segment.files.modified().map_err(CleanError::from_read)?.unwrap_or(Timestamp::NONE))
    }

    /// Prepares the lookup of the aborted transactions in `range`, before a scan of its batches.
    pub(super) fn aborted_in(&self, range: Range<Offset>) -> AbortedLookup<'_> {
        AbortedLookup { view: &self.view, range: Some(range) }
    }
}

/// Looks up the aborted transactions of a range at its first transactional batch, so that a log
/// without transactions needs no lookup.
pub(super) struct AbortedLookup<'s> {
    view: &'s LogView,
    range: Option<Range<Offset>>,
}

impl AbortedLookup<'_> {
    /// Returns the aborted transactions that must be registered before this batch.
    pub(super) fn due_at(
        &mut self,
        batch: &StoredBatch<'_>,
    ) -> Result<Vec<AbortedEntry>, CleanError> {
        match self.range.take_if(|_| batch.header().is_some_and(|header| header.is_transactional()))
        {
            Some(range) => {
                self.view.aborted_entries(range.start, range.end).map_err(CleanError::from_read)
            }
            None => Ok(Vec::new()),
        }
    }
}

/// Reads a sealed segment to its end.
#[derive(Debug)]
pub(super) struct SegmentScan<'s> {
    segment: &'s Segment,
    end: Offset,
    reader: BatchReader,
    /// The offset after the last batch that was read.
    next_offset: Offset,
}

impl<'s> SegmentScan<'s> {
    /// Starts at or shortly before the batch that contains `from`, with reads of at most
    /// `read_bytes`. `end` is the base offset of the next segment.
    pub(super) fn begin(
        source: &CleaningSource,
        segment: &'s Segment,
        end: Offset,
        from: Offset,
        mut read_bytes: usize,
    ) -> Result<Self, CleanError> {
        // The cleaner uses its own descriptor, so that consumers keep their read-ahead.
        let scan = segment.scan_once(from, segment.sealed_len).map_err(CleanError::from_read)?;
        let file = Arc::clone(scan.file());
        let position = scan.position();
        if source.producers_wait_for_fsync() {
            file.stop_reading_ahead();
            read_bytes = read_bytes.min(READ_BYTES_WITH_FSYNC);
        }
        let reader =
            BatchReader::new(file, position, segment.sealed_len).with_read_bytes(read_bytes);
        Ok(Self { segment, end, reader, next_offset: segment.base_offset })
    }

    /// Returns the next batch after checking its offsets. The caller verifies the checksum.
    pub(super) fn next(&mut self) -> Result<Option<StoredBatch<'_>>, CleanError> {
        let at = self.reader.position();
        let base = self.segment.base_offset;
        let damaged = |reason: String| CleanError::Damaged { base, position: at, reason };
        let Some((_, batch)) = self.reader.next().map_err(CleanError::from_read)? else {
            if at < self.segment.sealed_len {
                return Err(damaged("invalid batch length or magic".to_owned()));
            }
            return Ok(None);
        };
        let first = batch.header().map_or(batch.last_offset(), |header| header.base_offset);
        let last = batch.last_offset();
        if first < self.next_offset || last >= self.end {
            let expected = format!("{}..{}", self.next_offset, self.end);
            return Err(damaged(format!("offsets {first}..={last} are not within {expected}")));
        }
        self.next_offset = last.plus(1);
        Ok(Some(batch))
    }

    /// Creates the error for the batch that was read last.
    pub(super) fn damaged(&self, batch_bytes: usize, reason: impl ToString) -> CleanError {
        CleanError::Damaged {
            base: self.segment.base_offset,
            position: self.reader.position() - batch_bytes as u64,
            reason: reason.to_string(),
        }
    }
}

/// The newest batch of each producer with state in the log, ordered by id. The cleaner retains it,
/// so that recovery can rebuild producer state (Kafka's `LastRecord`).
#[derive(Clone, Debug, Default)]
pub(super) struct LastRecords(Vec<(ProducerId, LastRecord)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LastRecord {
    /// The last offset of the newest data batch, which has the last sequence number.
    Data(Offset),
    /// Only markers of this epoch are known.
    Marker(ProducerEpoch),
}

impl LastRecords {
    pub(super) fn bytes(&self) -> usize {
        size_of_val(self.0.as_slice())
    }

    /// True if a producer's state depends on this batch.
    pub(super) fn is_last_batch(&self, header: &BatchHeader) -> bool {
        let at = self.0.binary_search_by_key(&header.producer_id, |(id, _)| *id);
        header.has_producer_id()
            && match at.ok().map(|at| &self.0[at].1) {
                Some(LastRecord::Data(offset)) => header.last_offset() == *offset,
                Some(LastRecord::Marker(epoch)) => {
                    header.is_control() && header.producer_epoch == *epoch
                }
                None => false,
            }
    }
}

impl FromIterator<(ProducerId, LastRecord)> for LastRecords {
    fn from_iter<I: IntoIterator<Item = (ProducerId, LastRecord)>>(records: I) -> Self {
        let mut records: Vec<_> = records.into_iter().collect();
        records.sort_unstable_by_key(|(id, _)| *id);
        records.shrink_to_fit();
        Self(records)
    }
}
