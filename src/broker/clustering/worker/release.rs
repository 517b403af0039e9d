//! Gives up partitions that another broker should lead. Their logs stay in this broker's summaries
//! until that broker has adopted them.

use std::io;
use std::sync::Arc;

use highwater_env::Mistake;
use highwater_metadata::transitions;
use highwater_observe::info;

use super::plan::Partitions;
use super::{WorkError, Worker};
use crate::registry::{ClosedPartition, ReleasedLog};

impl Worker {
    /// An error must end the incarnation, because the partitions stay unavailable.
    pub(super) fn release(&mut self, partitions: &Partitions) -> Result<(), WorkError> {
        // This shortens the pause, which begins below.
        self.retry_transient(|this| Ok(this.tier_largest()?))?;
        let withheld: Vec<_> = partitions
            .iter()
            .filter_map(|(topic, index)| self.registry.withhold(topic, *index))
            .collect();
        if Mistake::ReleaseWithoutRefusing.is_planted() {
            self.summarize(|_, _| Ok(()))?;
            self.close_logs(&withheld)?;
        } else if self.close_logs(&withheld)? && !Mistake::ReleaseWithoutSummary.is_planted() {
            self.retry_transient(|this| this.summarize(|_, _| Ok(())))?;
        }
        let wal = self.wal.incarnation.wal();
        let logs = Vec::from_iter(withheld.iter().map(|partition| partition.log_id()));
        let released =
            self.metadata.change_leaders(|image| transitions::release(image, wal, &logs));
        released.map_err(io::Error::other)?;
        withheld.iter().for_each(ClosedPartition::stop_withholding);
        info!(partitions = logs.len(), "released partitions");
        Ok(())
    }

    /// Returns false if none of the partitions has a log.
    fn close_logs(&mut self, withheld: &[ClosedPartition]) -> io::Result<bool> {
        let open: Vec<_> = withheld.iter().filter_map(ClosedPartition::open_partition).collect();
        open.iter().for_each(|partition| partition.begin_release());
        self.wal.flush(open.clone()).map_err(io::Error::other)?;
        open.iter().for_each(|partition| partition.retire());
        // DeleteRecords may have raised a log start offset in between.
        self.wal.flush(open.iter().map(Arc::clone).collect()).map_err(io::Error::other)?;
        for partition in withheld {
            self.released.extend(partition.detach()?);
        }
        Ok(!open.is_empty())
    }

    /// Drops the released logs of which this is no longer the source WAL.
    pub(super) fn forget_adopted(&mut self) {
        if Mistake::KeepReleasedLog.is_planted() {
            return;
        }
        let image = self.metadata.image();
        let wal = self.wal.incarnation.wal();
        let is_adopted = |log: &mut ReleasedLog| {
            let (topic, index) = log.partition.log_id();
            let state = image.topic_by_id(topic).and_then(|topic| topic.partition(index));
            state.and_then(|state| state.source_wal()) != Some(wal)
                || Mistake::DropReleasedLogEarly.is_planted()
        };
        for log in self.released.extract_if(.., is_adopted) {
            self.registry.discard(&log);
            // Its next leader may delete records that the last summary of this broker has.
            self.storage.note_deleted_records();
        }
    }
}
