//! Rebuilds a lost leader epoch cache or log start offset from the rest of the partition directory.
//!
//! Kafka serves deleted records again when a log's entry in `log-start-offset-checkpoint` is
//! missing or stale, as it is for up to a minute after DeleteRecords. But it truncates the leader
//! epoch cache at once, so a first epoch that starts in the middle of its own batches reveals the
//! log start offset. For the same reason a lost cache must be rebuilt from all batches: one that
//! started later would look like a deletion.

use std::io;
use std::sync::Arc;

use highwater_observe::warn;
use highwater_types::{LeaderEpoch, Offset};

use super::loader::Recovery;
use super::open::LogStartCheckpoint;
use crate::leader_epochs::LeaderEpochCache;
use crate::segment::Segment;
use crate::segment::active::ActiveSegment;

/// The segments of a log in order, each with the length of its complete batches.
pub(crate) struct StoredSegments<'s>(Vec<(&'s Segment, u64)>);

impl<'s> StoredSegments<'s> {
    pub(crate) fn of(sealed: &'s [Arc<Segment>], active: &'s ActiveSegment) -> Self {
        let sealed = sealed.iter().map(|segment| (segment.as_ref(), segment.sealed_len));
        Self(sealed.chain([(active.segment.as_ref(), active.position)]).collect())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&'s Segment, u64)> {
        self.0.iter().copied()
    }

    /// Rebuilds the leader epoch cache from batch headers. Scans only the last segment and those in
    /// which the epoch changes. Blocks.
    pub(crate) fn rebuild_leader_epoch_cache(
        &self,
        current: Option<LeaderEpoch>,
    ) -> io::Result<LeaderEpochCache> {
        let mut non_empty = Vec::new();
        for &(segment, len) in self.0.iter().filter(|(_, len)| *len > 0) {
            let first = segment.scan_once(segment.base_offset, len)?.next()?;
            non_empty.push((segment, len, first.map(|first| first.leader_epoch)));
        }
        let mut epochs = LeaderEpochCache::default();
        for (number, &(segment, len, _)) in non_empty.iter().enumerate() {
            let next_first_epoch = non_empty.get(number + 1).and_then(|(_, _, epoch)| *epoch);
            let mut scan = segment.scan_once(segment.base_offset, len)?;
            while next_first_epoch.is_none_or(|next| epochs.is_newer(next))
                && let Some(batch) = scan.next()?
            {
                epochs.observe(batch.leader_epoch, batch.base_offset, current);
            }
        }
        Ok(epochs)
    }

    /// Returns the epoch of the last batch that starts below `offset`, if `offset` is inside that
    /// batch's segment or at the end of the log.
    fn epoch_before(&self, offset: Offset) -> io::Result<Option<LeaderEpoch>> {
        let holding = self.0.iter().rfind(|(segment, _)| segment.base_offset <= offset);
        let Some(&(segment, len)) = holding.filter(|(_, len)| *len > 0) else { return Ok(None) };
        let mut scan = segment.scan_once(offset.plus(-1), len)?;
        let mut epoch = None;
        while let Some(batch) = scan.next()?.filter(|batch| batch.base_offset < offset) {
            epoch = Some(batch.leader_epoch);
        }
        Ok(epoch)
    }
}

impl Recovery<'_> {
    /// Returns the log start offset: `known`, unless the leader epoch cache was truncated to a
    /// higher offset. Reads the log only if the cache starts higher.
    pub(crate) fn recover_log_start_offset(
        &self,
        stored: &StoredSegments<'_>,
        known: Offset,
        log_end_offset: Offset,
    ) -> io::Result<Offset> {
        let Some(first) = self.leader_epoch_cache.entries().first() else { return Ok(known) };
        // After losing its cache, Kafka starts a new one at a segment's base offset, and the
        // cleaner may since have merged that segment into the previous one. In the cleaned range
        // the checkpoint therefore takes precedence.
        let ambiguous_to = match self.args.log_start_checkpoint {
            LogStartCheckpoint::Read => known.max(self.args.cleaned_to),
            LogStartCheckpoint::Lost => known,
        };
        let may_be_truncated = self.args.settings.cleanup_policy.permits_delete_records()
            && first.start > ambiguous_to
            && first.start <= log_end_offset;
        if !may_be_truncated || stored.epoch_before(first.start)? != Some(first.epoch) {
            return Ok(known);
        }
        warn!(
            directory = %self.directory.display(), log_start_offset = %first.start,
            "log-start-offset-checkpoint predates the last deletion of records; taking the log start offset from the leader epoch cache"
        );
        Ok(first.start)
    }
}
