//! The leader epoch cache: the start offset of each leader epoch (Kafka's `LeaderEpochFileCache`).
//!
//! Immutable: a change creates a new list, which the view shares with readers.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use highwater_records::format::leader_epochs::EpochStart;
use highwater_types::{LeaderEpoch, Offset};

use crate::divergence_mark::DivergenceMark;

/// Leader epochs with their start offsets; both increase strictly.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LeaderEpochCache {
    entries: Vec<EpochStart>,
    diverged: Box<[DivergenceMark]>,
}

impl LeaderEpochCache {
    /// From a checkpoint, whose decoder has verified the order.
    pub(super) fn new(entries: Vec<EpochStart>) -> Self {
        Self { entries, diverged: Box::default() }
    }

    pub(super) fn with_marks(self, marks: &[DivergenceMark]) -> Self {
        Self { diverged: marks.into(), ..self }
    }

    pub(super) fn marks(&self) -> &[DivergenceMark] {
        &self.diverged
    }

    fn with_entries(&self, entries: impl Iterator<Item = EpochStart>) -> Self {
        Self { entries: entries.collect(), diverged: self.diverged.clone() }
    }

    pub(super) fn entries(&self) -> &[EpochStart] {
        &self.entries
    }

    pub(super) fn latest(&self) -> Option<LeaderEpoch> {
        self.entries.last().map(|entry| entry.epoch)
    }

    /// True if `epoch` is newer than all known ones.
    pub(super) fn is_newer(&self, epoch: LeaderEpoch) -> bool {
        epoch > self.latest().unwrap_or(LeaderEpoch::NONE)
    }

    /// Returns a copy with a newer epoch that starts at `start`. Epochs without records below that
    /// offset are dropped.
    pub(super) fn with_epoch(&self, epoch: LeaderEpoch, start: Offset) -> Self {
        debug_assert!(self.is_newer(epoch));
        let before = self.entries.iter().filter(|entry| entry.start < start);
        self.with_entries(before.copied().chain([EpochStart { epoch, start }]))
    }

    /// Adds the epoch of a stored batch if it is newer. No checksum covers that field, so an epoch
    /// is ignored if it is above the `highest` one, or precedes the start of an older one.
    pub(super) fn observe(&mut self, epoch: LeaderEpoch, at: Offset, highest: Option<LeaderEpoch>) {
        if self.is_newer(epoch)
            && highest.is_none_or(|highest| epoch <= highest)
            && self.entries.last().is_none_or(|latest| latest.start <= at)
        {
            *self = self.with_epoch(epoch, at);
        }
    }

    /// Returns a copy truncated to `start..end`. The epoch that contains `start` now starts there,
    /// and epochs that start at or after `end` are dropped.
    pub(super) fn truncated(&self, start: Offset, end: Offset) -> Self {
        let first = self.entries.partition_point(|entry| entry.start <= start).saturating_sub(1);
        let kept = self.entries.iter().skip(first).filter(|entry| entry.start < end);
        let moved = kept.map(|entry| EpochStart { start: entry.start.max(start), ..*entry });
        self.with_entries(moved)
    }

    pub(super) fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.entries.partition_point(|entry| entry.start <= offset);
        after.checked_sub(1).map(|index| self.entries[index].epoch)
    }

    /// Returns the epoch that a batch must have, given the `stored` one. No checksum covers that
    /// field, and a consumer that validates its position with a wrong epoch skips records.
    pub(super) fn corrected(&self, stored: LeaderEpoch, last_offset: Offset) -> LeaderEpoch {
        if stored == LeaderEpoch::NONE {
            return stored;
        }
        self.epoch_at(last_offset).unwrap_or(stored)
    }

    /// Each truncation marks the partition's epoch, which only rises.
    pub(super) fn last_divergence(&self) -> Option<Offset> {
        let last = self.diverged.iter().max_by_key(|mark| (mark.last_epoch, Reverse(mark.offset)));
        last.map(|mark| mark.offset)
    }

    /// The first of `offsets` from which the latest epoch has lost its records.
    pub(super) fn divergence_in(&self, offsets: Range<Offset>) -> Option<Offset> {
        let latest = self.latest()?;
        let marks = self.diverged.iter().filter(|mark| mark.covers(latest));
        marks.map(|mark| mark.offset).filter(|offset| offsets.contains(offset)).min()
    }

    /// A mark does not count once the log has records of one of its epochs.
    fn diverged_at(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let counts = |mark: &&DivergenceMark| {
            mark.covers(epoch) && !self.entries.iter().any(|entry| mark.covers(entry.epoch))
        };
        self.diverged.iter().filter(counts).map(|mark| mark.offset).min()
    }

    /// Returns the largest known epoch at or below `epoch`, and its end offset (Kafka's
    /// `endOffsetFor`). For an epoch older than all known ones, returns that epoch and the start
    /// offset of the first known one.
    pub(super) fn end_offset_for(
        &self,
        epoch: LeaderEpoch,
        log_end_offset: Offset,
    ) -> Option<(LeaderEpoch, Offset)> {
        let latest = self.latest()?;
        if let Some(offset) = self.diverged_at(epoch) {
            let offset = offset.min(log_end_offset);
            let before = self.epoch_at(offset.plus(-1)).map_or(epoch, |before| before.min(epoch));
            return Some((before, offset));
        }
        if epoch == LeaderEpoch::NONE || epoch > latest {
            return None;
        }
        if epoch == latest {
            return Some((latest, log_end_offset));
        }
        let after = self.entries.partition_point(|entry| entry.epoch <= epoch);
        let end = self.entries[after].start;
        let floor = after.checked_sub(1).map_or(epoch, |index| self.entries[index].epoch);
        Some((floor, end))
    }
}

/// The leader epochs of a log at one moment.
#[derive(Clone, Debug)]
pub struct LeaderEpochs(pub(crate) Arc<LeaderEpochCache>);

impl LeaderEpochs {
    /// The epoch of the record before `offset`. If that is deleted, it may be a later one.
    pub fn before(&self, offset: Offset) -> LeaderEpoch {
        let epoch = self.0.epoch_at(offset.plus(-1)).or_else(|| self.0.epoch_at(offset));
        epoch.unwrap_or(LeaderEpoch::NONE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochCache {
        let entries = entries.iter().map(|&(epoch, start)| EpochStart {
            epoch: LeaderEpoch::new(epoch),
            start: Offset::new(start),
        });
        LeaderEpochCache::new(entries.collect())
    }

    fn end_of(epochs: &LeaderEpochCache, epoch: i32) -> Option<(i32, i64)> {
        let end = epochs.end_offset_for(LeaderEpoch::new(epoch), Offset::new(100));
        end.map(|(epoch, end)| (epoch.get(), end.get()))
    }

    #[test]
    fn end_of_an_epoch_is_where_the_next_known_one_begins() {
        let epochs = epochs(&[(2, 10), (4, 20), (7, 50)]);
        assert_eq!(end_of(&epochs, 1), Some((1, 10)));
        assert_eq!(end_of(&epochs, 2), Some((2, 20)));
        assert_eq!(end_of(&epochs, 5), Some((4, 50)));
        assert_eq!(end_of(&epochs, 7), Some((7, 100)));
        assert_eq!(end_of(&epochs, 8), None);
        assert_eq!(end_of(&LeaderEpochCache::default(), 0), None);
    }

    #[test]
    fn an_epoch_without_records_is_dropped_when_the_next_starts() {
        let next = epochs(&[(0, 0), (2, 10)]).with_epoch(LeaderEpoch::new(4), Offset::new(10));
        assert_eq!(next, epochs(&[(0, 0), (4, 10)]));
    }

    #[test]
    fn truncation_moves_the_start_offset_of_the_first_epoch() {
        let all = epochs(&[(0, 0), (2, 10), (4, 20)]);
        assert_eq!(all.truncated(Offset::new(12), Offset::new(20)), epochs(&[(2, 12)]));
        assert_eq!(all.truncated(Offset::new(0), Offset::new(11)), epochs(&[(0, 0), (2, 10)]));
        assert_eq!(all.truncated(Offset::new(30), Offset::new(40)), epochs(&[(4, 30)]));
    }
}
