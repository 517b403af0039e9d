//! The changes that only the mirror makes to a partition of a read-only topic. Everything here
//! blocks.

use std::sync::Arc;

use highwater_log::{AppendError, Origin, VerifiedBatches};
use highwater_types::{Offset, Timestamp};

use super::append::Written;
use super::{Partition, PartitionAppendError, SyncNeed};

impl Partition {
    /// Appends batches that start at or above the log end offset, and requests the sync that the
    /// topic's durability requires. After an error, some of them may have been appended.
    ///
    /// Offsets below `log_start` are deleted before consumers can see them.
    pub fn append_followed(
        self: &Arc<Self>,
        mut batches: VerifiedBatches<'_>,
        log_start: Offset,
        now: Timestamp,
    ) -> Result<(), PartitionAppendError> {
        self.check_floor(0, batches.len_bytes())?;
        self.wait_for_descriptors();
        if let Some(end) = batches.end_of_gaps(self.view().log_end) {
            self.change_log(|log| log.expect_gaps_below(end))?;
        }
        while let Some(first) = batches.first() {
            batches = match first.offset_field() < log_start {
                true => self.append_partly_deleted(batches, log_start, now)?,
                false => self.append_run(batches, now)?,
            };
        }
        Ok(())
    }

    /// Returns the batches that remain.
    fn append_run<'a>(
        self: &Arc<Self>,
        batches: VerifiedBatches<'a>,
        now: Timestamp,
    ) -> Result<VerifiedBatches<'a>, PartitionAppendError> {
        let durability = self.topic.policy().settings.durability;
        let mut appender = self.appender.lock();
        self.check_appendable()?;
        let active_base = appender.log.active_base_offset();
        let from = appender.log.view().log_end;
        let (position, [run, rest]) = match appender.log.append_as_follower(batches, now) {
            Ok(appended) => appended,
            Err(error) => return Err(self.append_failed(appender, error)),
        };
        self.directory().appended();
        let offsets = from..appender.log.view().log_end;
        let written = Written { offsets, bytes: run.len_bytes(), active_base };
        let stage = |appender: &mut _| self.stage_followed(appender, position, run);
        if self.complete_append(appender, written, durability, stage) > SyncNeed::None {
            self.queue_sync();
        }
        Ok(rest)
    }

    /// Appends the batch that contains the log start offset. It is synced first, because a log that
    /// recovery restarts in the middle of a batch could never take that batch.
    fn append_partly_deleted<'a>(
        self: &Arc<Self>,
        batches: VerifiedBatches<'a>,
        log_start: Offset,
        now: Timestamp,
    ) -> Result<VerifiedBatches<'a>, PartitionAppendError> {
        let _syncing = self.sync_lock.lock();
        let mut rest = batches;
        self.change_log(|log| {
            (_, [_, rest]) = log.append_as_follower(batches, now)?;
            log.sync().map_err(AppendError::Io)?;
            log.raise_log_start_offset(log_start);
            self.delay_append(log.view().log_start);
            Ok(())
        })?;
        Ok(rest)
    }

    /// Continues at `offset`, after all records have been deleted.
    pub fn restart_at(
        self: &Arc<Self>,
        offset: Offset,
        now: Timestamp,
    ) -> Result<(), PartitionAppendError> {
        self.wait_for_descriptors();
        self.change_log(|log| log.restart_at(offset, now))
    }

    /// Continues at `offset`, and keeps the records.
    pub fn skip_to(
        self: &Arc<Self>,
        offset: Offset,
        now: Timestamp,
    ) -> Result<(), PartitionAppendError> {
        self.wait_for_descriptors();
        self.change_log(|log| log.skip_to(offset, now))
    }

    /// Deletes the records below `offset`, as far as the log reaches. Returns false if there were
    /// none.
    pub fn follow_log_start(self: &Arc<Self>, offset: Offset) -> bool {
        let view = self.view();
        if offset.min(view.log_end) <= view.log_start {
            return false;
        }
        let mut appender = self.appender.lock();
        appender.log.raise_log_start_offset(offset);
        self.publish_changed_log(&mut appender);
        true
    }

    /// True while a mirror copies records again that consumers may have read. Their positions are
    /// valid although the log does not reach them, so they must wait.
    pub fn is_refilling(&self, view: &highwater_log::LogView) -> bool {
        view.log_end < view.known_end() && self.topic.policy().is_read_only
    }

    /// Lets the consumers that wait go on from the log end offset.
    pub fn end_refill(self: &Arc<Self>) -> Result<(), PartitionAppendError> {
        if !self.is_refilling(&self.offsets().view) {
            return Ok(());
        }
        self.change_log(|log| log.lower_divergences().map_err(AppendError::Io))
    }

    /// Appends a batch that the promotion has built, in the partition's own leader epoch.
    pub fn append_for_promotion(
        self: &Arc<Self>,
        bytes: Vec<u8>,
        origin: Origin,
        now: Timestamp,
    ) -> Result<(), PartitionAppendError> {
        self.wait_for_descriptors();
        let batch = self.topic.internal_batch(bytes, origin, now);
        let durability = self.topic.policy().settings.durability;
        self.append_unrestricted(self.appender.lock(), &batch, durability, now)?;
        self.queue_sync();
        Ok(())
    }

    /// Makes a change that the journal cannot replay, and requests a sync of the log's own files.
    fn change_log(
        self: &Arc<Self>,
        change: impl FnOnce(&mut highwater_log::Log) -> Result<(), AppendError>,
    ) -> Result<(), PartitionAppendError> {
        let mut appender = self.appender.lock();
        self.check_appendable()?;
        if let Err(error) = change(&mut appender.log) {
            return Err(self.append_failed(appender, error));
        }
        appender.journal.require_log_sync();
        self.count_writer_descriptors(&mut appender);
        self.publish_changed_log(&mut appender);
        drop(appender);
        self.queue_sync();
        Ok(())
    }

    /// The high watermark follows a log start offset that has passed it. That shows no record.
    fn publish_changed_log(&self, appender: &mut super::Appender) {
        self.publish(appender);
        let visible = self.visible_at(appender, appender.log.view().log_start);
        self.advance(visible, 0);
    }
}
