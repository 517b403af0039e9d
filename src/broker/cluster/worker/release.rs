//! Ends this broker's part in the hand-overs that `outgoing` has begun: drops the logs that have
//! another leader, and takes the others back in a new epoch.

use std::io;
use std::sync::Arc;

use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::ClosedPartition;
use highwater_observe::warn;

use super::{WorkError, Worker};
use crate::outgoing::Ended;
use crate::summary::write_logs;

impl Worker {
    /// An error has ended the incarnation, because the partitions would stay unavailable.
    pub(super) fn end_hand_overs(&mut self) -> Result<(), WorkError> {
        let Ended { moved, expired } = self.outgoing.take_ended();
        let ended = self.take_back(expired).and_then(|()| Ok(self.drop_logs(&moved)?));
        ended.inspect_err(|error| self.wal.incarnation.step_down(error))
    }

    fn drop_logs(&mut self, moved: &[ClosedPartition]) -> io::Result<()> {
        let logs = self.retire(moved)?;
        self.note_unused(logs.iter().map(|log| log.log_id()));
        for partition in moved {
            partition.discard()?;
            partition.stop_withholding();
        }
        Ok(())
    }

    /// This is an adoption from this broker itself, whose write-ahead log has the logs already.
    fn take_back(&mut self, expired: Vec<ClosedPartition>) -> Result<(), WorkError> {
        if expired.is_empty() {
            return Ok(());
        }
        warn!(
            partitions = expired.len(),
            "another broker has requested partitions, and has not adopted them; taking them back"
        );
        let logs = self.retire(&expired)?;
        let adopted = self.adopt(|this, imports| {
            write_logs(logs, &this.metadata, &mut |section| imports.add(section))?;
            Ok(expired)
        });
        adopted.map(drop)
    }

    /// Returns the logs, of which nothing more will be written to the write-ahead log.
    fn retire(&self, withheld: &[ClosedPartition]) -> io::Result<Vec<Arc<Partition>>> {
        let logs = Vec::from_iter(withheld.iter().filter_map(ClosedPartition::open_partition));
        if !logs.is_empty() {
            logs.iter().for_each(|log| log.begin_release());
            // Producers get their responses first.
            self.wal.flush(logs.clone()).map_err(io::Error::other)?;
            logs.iter().for_each(|log| log.retire());
            // Retention may have raised a log start offset in between.
            self.wal.flush(logs.clone()).map_err(io::Error::other)?;
        }
        Ok(logs)
    }
}
