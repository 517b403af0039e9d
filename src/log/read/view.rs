//! The immutable snapshot of a log that readers use. The appender publishes a new one after every
//! change.
//!
//! Apart from a few offsets, everything in a view is shared with the previous and next views. The
//! sibling modules implement the queries.

use std::io;
use std::sync::Arc;

use highwater_config::TopicSettings;
use highwater_types::{LeaderEpoch, Offset, ProducerId, Timestamp};

use crate::leader_epochs::{LeaderEpochCache, LeaderEpochs};
use crate::segment::{LargestTimestamp, SegmentList};
use crate::tail::Tail;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the high watermark.
    ReadUncommitted,
    /// Up to the last stable offset.
    ReadCommitted,
}

/// How much one read may return.
#[derive(Clone, Copy, Debug)]
pub struct ReadLimit {
    /// Exclusive end: high watermark or last stable offset.
    pub end: Offset,
    pub bytes_max: usize,
    /// Return the first batch even if it is larger than `bytes_max`.
    pub first_batch_whole: bool,
}

/// An aborted transaction, whose records a `read_committed` consumer must skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    /// The transaction's first offset in this partition.
    pub first_offset: Offset,
}

/// A ListOffsets lookup by timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeQuery {
    /// First record at or after this time.
    At(Timestamp),
    /// The record with the largest timestamp.
    Max,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "fields are named as in Kafka's ListOffsets")]
pub struct OffsetAtTime {
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub leader_epoch: LeaderEpoch,
}

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("offset {offset} is outside {log_start}..={log_end}")]
    OutOfRange { offset: Offset, log_start: Offset, log_end: Offset },
    /// The disk failed.
    #[error("reading the log failed: {0}")]
    Io(#[from] io::Error),
}

/// An immutable view of a log. Cheap to publish: one small allocation per append.
#[derive(Debug)]
pub struct LogView {
    pub log_start: Offset,
    /// The log end offset, which the next record will get.
    pub log_end: Offset,
    /// First offset of the oldest open transaction, if any; never below the log start offset.
    pub first_open: Option<Offset>,
    pub(crate) segments: Arc<SegmentList>,
    /// The length of the active segment in bytes.
    pub(crate) active_len: u64,
    pub(crate) active_largest: LargestTimestamp,
    pub(crate) tail: Arc<Tail>,
    pub(crate) leader_epoch_cache: Arc<LeaderEpochCache>,
    pub(crate) gaps_below: Offset,
    pub(crate) index_gap_bytes_max: u64,
    /// See [`LogView::tiered_end`]; −1 for `None`.
    pub(crate) tiered_end: Offset,
}

/// The offset below which compaction may have left gaps. An earlier cleanup policy may have
/// compacted the log up to `cleaned_to`.
pub(crate) fn gaps_below(settings: &TopicSettings, cleaned_to: Offset) -> Offset {
    if settings.cleanup_policy.compact { Offset::new(i64::MAX) } else { cleaned_to }
}

/// A larger distance between two offset index entries means that entries were lost. Kafka adds one
/// entry for all batches that a follower appends together, which is at most 10 MiB by default.
pub(crate) fn index_gap_bytes_max(settings: &TopicSettings) -> u64 {
    let [interval, batch] = [settings.index_interval_bytes, settings.max_message_bytes];
    u64::from(interval.unsigned_abs()) + u64::from(batch.unsigned_abs()) + (10 << 20)
}

impl LogView {
    /// For OffsetForLeaderEpoch: returns the largest known epoch at or below `epoch`, and its end
    /// offset. Returns `None` for an epoch newer than all that have written.
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.leader_epoch_cache.end_offset_for(epoch, self.log_end)
    }

    /// The log end offset, or the higher offset up to which a mirror has found the records equal to
    /// its source's when it last truncated the log.
    pub fn known_end(&self) -> Offset {
        self.leader_epoch_cache.last_divergence().map_or(self.log_end, |end| end.max(self.log_end))
    }

    pub fn leader_epochs(&self) -> LeaderEpochs {
        LeaderEpochs(Arc::clone(&self.leader_epoch_cache))
    }

    /// True if a truncation has removed records of `epoch`, and the log has not grown since.
    pub fn has_lost_records_of(&self, epoch: LeaderEpoch) -> bool {
        let mut marks = self.leader_epoch_cache.marks().iter();
        marks.any(|mark| mark.covers(epoch) && mark.offset >= self.log_end)
    }

    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.leader_epoch_cache.epoch_at(offset)
    }

    pub fn is_in_older_segment(&self, offset: Offset, end: Offset) -> bool {
        self.segments.number_of(offset) < self.segments.number_of(end)
    }

    /// The total size of all segments on the local disk.
    pub fn size_bytes(&self) -> u64 {
        self.segments.sealed_bytes + self.active_len
    }

    /// The end offset of the uploaded segments, which is 0 if there is none. `None` for a log
    /// without a tier manifest.
    pub fn tiered_end(&self) -> Option<Offset> {
        (self.tiered_end >= Offset::ZERO).then_some(self.tiered_end)
    }

    pub fn local_start(&self) -> Offset {
        self.segments.first_local().base_offset.max(self.log_start)
    }

    /// The size of the segments that are only in the object store.
    pub fn remote_bytes(&self) -> u64 {
        self.segments.remote_bytes
    }

    /// The size of the sealed segments of a tiered log that are not in the object store.
    pub fn untiered_bytes(&self) -> u64 {
        let Some(end) = self.tiered_end() else { return 0 };
        let untiered = self.segments.local().iter().filter(|segment| segment.base_offset >= end);
        untiered.map(|segment| segment.sealed_len).sum()
    }

    pub(crate) fn segment_len(&self, number: usize) -> u64 {
        self.segments.sealed.get(number).map_or(self.active_len, |segment| segment.sealed_len)
    }
}
