//! Where a log starts if the checkpoint that says so is lost. Kafka serves deleted records then; here it costs one look-up when the log
//! is opened.

use std::io;
use std::sync::Arc;

use super::recovery::Recovery;
use super::segment::Segment;
use crate::types::Offset;

impl Recovery<'_> {
    /// Where the log starts by its epochs, its base if they do not tell.
    pub(super) fn start_by_epochs(
        &self,
        sealed: &[Arc<Segment>],
        (active, active_len, log_end): (&Arc<Segment>, u64, Offset),
    ) -> io::Result<Offset> {
        let (first, len, end) = match sealed {
            [] => (active, active_len, log_end),
            [first] => (first, first.sealed_len, active.base),
            [first, second, ..] => (first, first.sealed_len, second.base),
        };
        let Some(start) = self.lost_log_start(first, len, end)? else { return Ok(first.base) };
        tracing::warn!(
            directory = %self.directory.display(), log_start = %start,
            "the log-start checkpoint is missing, the log starts where its first epoch does"
        );
        Ok(start)
    }

    /// Where the log starts by its leader epochs, if the checkpoint that says so is lost. The first epoch then begins inside the
    /// first segment, in the midst of its own batches: only a log that was cut there looks like that.
    fn lost_log_start(
        &self,
        first: &Segment,
        first_len: u64,
        first_end: Offset,
    ) -> io::Result<Option<Offset>> {
        let epochs = self.epochs.entries();
        let Some(epoch) = epochs.first().filter(|e| e.start > first.base && e.start < first_end)
        else {
            return Ok(None);
        };
        let before = Offset::new(epoch.start.get() - 1);
        let mut scan = first.scan_once(before, first_len)?;
        let mut last = None;
        while let Some(start) = scan.next()?.filter(|start| start.base_offset < epoch.start) {
            last = Some(start);
        }
        let was_cut = last.is_none_or(|last| last.leader_epoch == epoch.epoch);
        Ok(was_cut.then_some(epoch.start))
    }
}
