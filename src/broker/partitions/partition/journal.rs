//! The partition's side of the write-ahead journal: staging appends, and deciding whether a commit
//! of the journal suffices to make them durable.
//!
//! The log's recovery point still means that its *segments* are synced. With the journal, the
//! partition's synced offset runs ahead of it until the next checkpoint.
//!
//! The same holds for the directory of a *new* log: it is created without a sync, and the first
//! sync of the log's own files also syncs the directory and lists it in the manifest.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_env::File;
use highwater_log::{Appended, ValidatedBatch, VerifiedBatches};
use highwater_storage::journal::BatchLocation;
use highwater_types::{DirectoryId, LeaderEpoch, Offset};

use super::{Appender, Partition};

/// The write-back of a segment starts whenever this much has been staged for it.
pub(crate) const WRITE_BACK_BYTES: u64 = 512 << 10;

/// Guarded by the partition's lock.
#[derive(Debug)]
pub(super) struct JournalState {
    /// Every append below this offset is staged, or is part of a log sync that the partition's
    /// sync thread has taken.
    covered_offset: Offset,
    staged_offset: Offset,
    /// Bytes staged since the last write-back.
    staged_bytes: u64,
    /// The sync thread must sync the log's own files next.
    needs_log_sync: bool,
    is_enabled: bool,
    /// The log's directory may not be synced, and is not in the manifest.
    pub(super) is_new_log: bool,
}

impl JournalState {
    pub(super) fn new(log_end_offset: Offset) -> Self {
        Self {
            covered_offset: log_end_offset,
            staged_offset: Offset::ZERO,
            staged_bytes: 0,
            needs_log_sync: false,
            is_enabled: true,
            is_new_log: false,
        }
    }

    pub(super) fn staged_offset(&self) -> Offset {
        self.staged_offset
    }

    pub(super) fn require_log_sync(&mut self) {
        self.needs_log_sync = true;
    }

    /// Records that the sync thread syncs the log's own files up to `end_offset`.
    pub(super) fn log_sync_taken(&mut self, end_offset: Offset) {
        self.covered_offset = end_offset;
        // Replay can recreate a new log only if the journal has all its batches.
        self.needs_log_sync = self.is_new_log;
    }
}

/// Appends that the next commit of the journal makes durable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JournaledAppends {
    end_offset: Offset,
    appended_bytes: u64,
    pub(crate) is_write_back_due: bool,
}

impl Partition {
    /// Makes the log sync its own files from now on.
    pub(crate) fn disable_journal(&self) {
        self.appender.lock().journal.is_enabled = false;
    }

    /// Records that the log's directory was created without a sync.
    pub(crate) fn mark_new_log(&self) {
        let mut appender = self.appender.lock();
        appender.journal.is_new_log = true;
        // The journal lacks the records that the log already has.
        appender.journal.needs_log_sync |= appender.log.view().log_end > Offset::ZERO;
    }

    /// Records that the log's directory is durable, and listed in the manifest.
    pub(crate) fn mark_listed(&self) {
        self.appender.lock().journal.is_new_log = false;
    }

    pub fn is_new_log(&self) -> bool {
        self.appender.lock().journal.is_new_log
    }

    /// Copies the batch that was just appended to the journal, unless it is large or the log's
    /// files must be synced anyway.
    pub(super) fn stage(
        &self,
        appender: &mut Appender,
        batch: &ValidatedBatch<'_>,
        appended: &Appended,
        epoch: LeaderEpoch,
    ) {
        if self.can_stage(appender, batch.bytes.len(), appended.base_offset) {
            let position = appender.log.position_of_last(batch);
            let (head, records) = batch.stored(appended.base_offset, epoch);
            self.stage_at(appender, position, [&head, records], appended.end_offset);
        }
    }

    /// Like [`Self::stage`], for the batches that a mirror has appended at `position`. Replay
    /// cannot restore a message of magic 0 or 1, nor the mark of a gap before a batch.
    pub(super) fn stage_followed(
        &self,
        appender: &mut Appender,
        mut position: u32,
        batches: VerifiedBatches<'_>,
    ) {
        for batch in batches.iter() {
            if batch.header().is_none()
                || !self.can_stage(appender, batches.len_bytes(), batch.offset_field())
            {
                return;
            }
            self.stage_at(appender, position, [batch.bytes(), &[]], batch.last_offset().plus(1));
            position += batch.bytes().len() as u32;
        }
    }

    #[inline]
    fn can_stage(&self, appender: &Appender, bytes: usize, base_offset: Offset) -> bool {
        appender.journal.is_enabled
            && self.directory().journal().accepts(bytes)
            && appender.is_covered_up_to(base_offset)
    }

    #[inline]
    fn stage_at(&self, appender: &mut Appender, position: u32, parts: [&[u8]; 2], end: Offset) {
        let location = BatchLocation {
            topic_id: self.topic.id,
            topic: self.topic.name.as_str(),
            partition: self.index(),
            segment_base: appender.log.active_base_offset(),
            position,
        };
        if self.directory().journal().stage(&location, parts) {
            appender.journal.covered_offset = end;
            appender.journal.staged_offset = end;
            appender.journal.staged_bytes += (parts[0].len() + parts[1].len()) as u64;
        }
    }

    /// Takes the requested sync if the journal of `directory_id` can perform it. Otherwise the
    /// caller must use [`Partition::take_sync`].
    pub(crate) fn take_journaled(&self, directory_id: DirectoryId) -> Option<JournaledAppends> {
        // Clear the flag before locking, as in `take_sync`.
        self.queued.store(false, Ordering::Release);
        let mut appender = self.appender.lock();
        let end_offset = appender.log.view().log_end;
        if appender.journal.staged_offset != end_offset
            || !appender.is_covered_up_to(end_offset)
            || !appender.relies_on_journal()
            || self.directory().id() != directory_id
        {
            return None;
        }
        appender.sync_taken_bytes = appender.appended_bytes;
        Some(JournaledAppends {
            end_offset,
            appended_bytes: appender.appended_bytes,
            is_write_back_due: appender.journal.staged_bytes >= WRITE_BACK_BYTES,
        })
    }

    /// Returns the active segment, whose write-back the caller starts.
    pub(crate) fn take_write_back(&self) -> Option<Arc<dyn File>> {
        let mut appender = self.appender.lock();
        appender.journal.staged_bytes = 0;
        appender.log.active_file()
    }

    /// Completes a sync after the commit of the journal.
    pub(crate) fn journal_committed(&self, appends: JournaledAppends) {
        let visible = self.visible_at(&mut self.appender.lock(), appends.end_offset);
        self.advance_synced_offset(appends.end_offset, visible, appends.appended_bytes);
    }

    pub(crate) fn queue_log_sync(self: &Arc<Self>) {
        self.appender.lock().journal.require_log_sync();
        self.queue_sync();
    }
}

impl Appender {
    /// True if the log has journaled batches whose segment is not synced, or is new.
    pub(crate) fn relies_on_journal(&self) -> bool {
        self.journal.staged_offset > self.log.recovery_point() || self.journal.is_new_log
    }

    /// True if nothing before `offset` calls for a sync of the log's own files.
    fn is_covered_up_to(&self, offset: Offset) -> bool {
        self.journal.covered_offset == offset
            && !self.journal.needs_log_sync
            && !self.log.has_unsynced_besides_appends()
    }
}
