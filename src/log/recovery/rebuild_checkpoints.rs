//! Two things that a directory may have lost and that the rest of it still tells: leader epochs, and where the log starts.
//!
//! Kafka serves deleted records again when the entry of a log in `log-start-offset-checkpoint` is missing or old, as it is for up to a
//! minute after DeleteRecords. But it cuts the epochs at once. A first epoch that begins in the midst of its own batches therefore
//! says where the log starts; and lost epochs must be made anew from all batches, since a list begun later would look the same.

use std::io;
use std::sync::Arc;

use super::loader::Recovery;
use super::open::LogStartCheckpoint;
use crate::log::leader_epochs::Epochs;
use crate::log::segment::Segment;
use crate::log::segment::active::ActiveSegment;
use crate::types::{LeaderEpoch, Offset};

/// The segments of a log in order, each with the bytes of its whole batches.
pub(in crate::log) struct Stored<'s>(Vec<(&'s Segment, u64)>);

impl<'s> Stored<'s> {
    pub(in crate::log) fn of(sealed: &'s [Arc<Segment>], active: &'s ActiveSegment) -> Self {
        let sealed = sealed.iter().map(|segment| (segment.as_ref(), segment.sealed_len));
        Self(sealed.chain([(active.segment.as_ref(), active.position)]).collect())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&'s Segment, u64)> {
        self.0.iter().copied()
    }

    /// The epochs that the batches name. Goes through the last segment and those in which the epoch changes. Blocks.
    pub(in crate::log) fn epochs(&self) -> io::Result<Epochs> {
        let mut filled = Vec::new();
        for &(segment, len) in self.0.iter().filter(|(_, len)| *len > 0) {
            let first = segment.scan_once(segment.base, len)?.next()?;
            filled.push((segment, len, first.map(|first| first.leader_epoch)));
        }
        let mut epochs = Epochs::default();
        for (number, &(segment, len, _)) in filled.iter().enumerate() {
            let next_begins_in = filled.get(number + 1).and_then(|(_, _, epoch)| *epoch);
            let mut scan = segment.scan_once(segment.base, len)?;
            while next_begins_in.is_none_or(|next| epochs.is_newer(next))
                && let Some(batch) = scan.next()?
            {
                if epochs.is_newer(batch.leader_epoch) {
                    epochs = epochs.with(batch.leader_epoch, batch.base_offset);
                }
            }
        }
        Ok(epochs)
    }

    /// The epoch of the last batch that begins below `offset`, if `offset` lies inside of its segment or at the end of the log.
    fn epoch_before(&self, offset: Offset) -> io::Result<Option<LeaderEpoch>> {
        let holding = self.0.iter().rfind(|(segment, _)| segment.base <= offset);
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
    /// Where the log starts: at `known`, unless its epochs were cut higher up. Reads only if they begin higher up.
    pub(in crate::log) fn log_start(
        &self,
        stored: &Stored<'_>,
        known: Offset,
        log_end: Offset,
    ) -> io::Result<Offset> {
        let Some(first) = self.epochs.entries().first() else { return Ok(known) };
        // Kafka begins lost epochs at the base of a segment, which the cleaner may have joined to the one before: there a checkpoint
        // is believed rather than the epochs.
        let in_doubt_to = match self.args.log_start_checkpoint {
            LogStartCheckpoint::Read => known.max(self.args.cleaned_to),
            LogStartCheckpoint::Lost => known,
        };
        let may_be_cut = self.args.settings.cleanup_policy.delete
            && first.start > in_doubt_to
            && first.start <= log_end;
        if !may_be_cut || stored.epoch_before(first.start)? != Some(first.epoch) {
            return Ok(known);
        }
        tracing::warn!(
            directory = %self.directory.display(), log_start = %first.start,
            "the checkpoint of log starts misses a deletion, the log starts where its first epoch does"
        );
        Ok(first.start)
    }
}
