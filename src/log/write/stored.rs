//! Appends batches that another log has stored, at their offsets and without changing them, as a
//! follower does in Kafka.

use std::io;
use std::sync::Arc;

use highwater_records::scan::{StoredBatch, scan};
use highwater_types::LeaderEpoch;

use super::log::Log;
use crate::error::invalid_data;
use crate::segment::active::IncomingBatch;

impl Log {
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
    pub(super) fn apply_written(&mut self, batch: &StoredBatch<'_>) {
        if let Some(header) = batch.header() {
            self.apply_to_producers(batch.bytes(), &header);
        }
        self.apply_to_segment(&incoming(batch));
    }
}

pub(super) fn incoming(batch: &StoredBatch<'_>) -> IncomingBatch {
    IncomingBatch {
        size: batch.bytes().len() as u64,
        last_offset: batch.last_offset(),
        max_timestamp: batch.max_timestamp(),
    }
}
