//! Follows the metadata of `_schemas`, finds out that the state no longer follows from the topic,
//! and loads it again.
//!
//! No clock is involved. A missed tombstone leaves a gap in the offsets that are read after the
//! load. A truncation leaves the end of the log below the position, or another record at the offset
//! of the last one that was applied.

use std::mem::swap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_broker::off_thread;
use highwater_broker::session::TopicRef;
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::read::{OFFSET_OUT_OF_RANGE, PartitionRecords};
use highwater_log::OwnedRecord;
use highwater_observe::{info, warn};
use highwater_types::{LeaderEpoch, Offset, TopicId};
use tokio::sync::OwnedMutexGuard;

use super::model::{Digest, digest_of};
use super::reader::{READ_BYTES_MAX, Reader, unavailable};
use super::{Registry, TOPIC};

/// Why the topic must be loaded again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Stale {
    #[error("the topic was deleted or replaced")]
    Replaced,
    #[error("the log was truncated")]
    Truncated,
    #[error("the last record that was read has been removed or replaced")]
    Diverged,
    #[error("records were removed before they were read")]
    Overtaken,
    /// A load accepts gaps, so it must not pause for as long as tombstones are retained.
    #[error("a read failed during the load")]
    Interrupted,
}

/// Identifies a record. Compaction changes nothing that it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordMark {
    offset: Offset,
    digest: Digest,
}

/// Where a read has reached the end of a log that continued what was read before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub(super) next_offset: Offset,
    last_record: Option<RecordMark>,
    last_value: Option<RecordMark>,
    /// The value of [`Registry::topic_changes`] before the read.
    pub(super) topic_changes: u64,
}

impl RecordMark {
    pub(super) fn of(record: &OwnedRecord) -> Self {
        let timestamp = record.timestamp.get().to_be_bytes();
        let key = record.key.as_deref().unwrap_or_default();
        let value = record.value.as_deref().unwrap_or_default();
        Self { offset: record.offset, digest: digest_of([&timestamp[..], key, value]) }
    }
}

impl Registry {
    /// The background task reloads too, because a request may be cancelled before it is done.
    pub(super) fn mark_stale(&self, cause: Stale) {
        if self.progress.lock().stale.replace(cause).is_none() {
            self.is_behind.notify_one();
        }
    }

    /// Whether `read`, which began at `offset`, continues the state. If not, marks that as stale.
    pub(super) fn check_continuity(&self, offset: Offset, read: &PartitionRecords) -> bool {
        let progress = *self.progress.lock();
        let explained = read.records.len() as i64 + read.gaps.explained_offsets;
        let has_gap = read.next_offset.get() - offset.get() > explained;
        if progress.topic_id != self.topic_id() {
            self.mark_stale(Stale::Replaced);
        } else if has_gap && progress.checkpoint.is_some() {
            self.mark_stale(Stale::Overtaken);
        } else {
            return true;
        }
        false
    }

    /// Ends a read. This comes last, so that it notices a truncation at any time before.
    pub(super) async fn advance_checkpoint(&self, topic_changes: u64) -> Result<(), ApiError> {
        let progress = *self.progress.lock();
        let new = Checkpoint {
            next_offset: progress.next_offset,
            last_record: progress.last_record,
            last_value: progress.last_value,
            topic_changes,
        };
        if let Some(old) = progress.checkpoint.filter(|old| *old != new)
            && let Some(mark) = old.last_record
            && self.has_changed(mark).await?
            && !(old.topic_changes == topic_changes && self.lacks_only_tombstones(old).await)
        {
            self.mark_stale(Stale::Diverged);
            return Ok(());
        }
        self.report_losses();
        self.progress.lock().checkpoint = Some(new);
        Ok(())
    }

    /// Builds the new state beside the old one, which requests in progress are still using.
    pub(super) async fn reload(
        self: &Arc<Self>,
        mut reader: OwnedMutexGuard<Reader>,
        cause: Stale,
    ) -> Result<OwnedMutexGuard<Reader>, ApiError> {
        let fresh = Self::new(&self.sessions, self.stopping.clone());
        fresh.topic_changes.store(self.topic_changes.load(Ordering::SeqCst), Ordering::SeqCst);
        self.texts.lock().set_limit(0);
        let loaded = fresh.read_on(Arc::clone(&fresh.reader).lock_owned().await).await.map(drop);
        let failure = fresh.progress.lock().stale;
        if let Some(failure) = failure {
            off_thread(move || drop(fresh)).await;
            return Err(loaded.err().unwrap_or_else(|| unavailable(failure)));
        }
        let mut fresh_reader = Arc::clone(&fresh.reader).lock_owned().await;
        let this = Arc::clone(self);
        let reader = off_thread(move || {
            swap(&mut *reader, &mut *fresh_reader);
            this.adopt(&fresh);
            reader
        })
        .await;
        match cause {
            Stale::Replaced | Stale::Truncated => {
                warn!(%cause, "reloaded {TOPIC}; the schema registry may have lost schemas and ids");
            }
            Stale::Diverged | Stale::Overtaken | Stale::Interrupted => {
                info!(%cause, "reloaded {TOPIC}");
            }
        }
        loaded.map(|()| reader)
    }

    /// Leaves the old state in `fresh`.
    fn adopt(&self, fresh: &Self) {
        let progress = *fresh.progress.lock();
        if progress.topic_id == self.progress.lock().topic_id {
            fresh.state.write().note_ids_of(&self.state());
            self.report_dropped(&fresh.state());
        }
        // The state goes first, so that the old one never counts as current.
        swap(&mut *self.state.write(), &mut *fresh.state.write());
        swap(&mut *self.texts.lock(), &mut *fresh.texts.lock());
        self.lost_schemas.lock().clear();
        self.report_losses();
        // A load that does not fit has reported that.
        if progress.checkpoint.is_some() || progress.topic_id.is_none() {
            self.report_usage();
        }
        *self.progress.lock() = progress;
    }

    /// True if the log up to `old` still ends with the same value, so that only the tombstones
    /// after it are gone, which the state has applied.
    async fn lacks_only_tombstones(&self, old: Checkpoint) -> bool {
        let Some(mark) = old.last_value else { return false };
        let read = self.read_from(mark.offset, READ_BYTES_MAX, Duration::ZERO).await;
        let Ok((mut read, _memory)) = read else { return false };
        read.records.retain(|record| record.offset < old.next_offset);
        let Ok([record]) = <[OwnedRecord; 1]>::try_from(read.records) else { return false };
        read.next_offset >= old.next_offset
            && compute(record.memory_bytes(), move || RecordMark::of(&record)).await == mark
    }

    /// False for a record that is lost, since the state is then all that remains of it.
    async fn has_changed(&self, mark: RecordMark) -> Result<bool, ApiError> {
        let (read, _memory) = match self.read_from(mark.offset, 1, Duration::ZERO).await {
            Ok(read) => read,
            Err(error)
                if error.error_code == OFFSET_OUT_OF_RANGE || error.next_offset.is_some() =>
            {
                return Ok(false);
            }
            Err(error) => return Err(unavailable(error)),
        };
        let Some(record) = read.records.into_iter().next() else { return Ok(true) };
        Ok(compute(record.memory_bytes(), move || RecordMark::of(&record)).await != mark)
    }

    /// Keeps the note on the topic's settings up to date, and has the log read after a change.
    pub(super) async fn watch_topic(&self) {
        let changes = self.sessions.metadata_changes();
        let mut old = self.observe_topic();
        loop {
            self.report_topic(old.and_then(|topic| topic.problem));
            changes.notified().await;
            let new = self.observe_topic();
            if old.zip(new).is_some_and(|(old, new)| old.id == new.id && old != new) {
                self.topic_changes.fetch_add(1, Ordering::SeqCst);
            }
            if old.is_some() && old != new {
                self.is_behind.notify_one();
            }
            old = new;
        }
    }

    pub(super) fn topic_id(&self) -> Option<TopicId> {
        self.session.log_end(TOPIC).map(|end| end.topic_id)
    }

    /// Retention would delete schemas, and other registries refuse several partitions.
    pub(super) fn topic_problem(&self) -> Option<&'static str> {
        let metadata = self.session.metadata();
        if metadata.topic_for_describe(TopicRef::Name(TOPIC))?.partitions.len() > 1 {
            return Some(
                "has more than one partition; copy its records elsewhere, delete it with \
                 highwater.schema.topic.deletable=true, and copy them back into one partition",
            );
        }
        let deletes = self.session.cleanup_policy(TOPIC)?.delete;
        deletes.then_some("would lose schemas to retention; set its cleanup.policy to compact")
    }

    fn observe_topic(&self) -> Option<Observed> {
        let metadata = self.session.metadata();
        let topic = metadata.topic_for_describe(TopicRef::Name(TOPIC))?;
        let leader_epoch = topic.partitions.first()?.leader_epoch;
        Some(Observed { id: topic.id, leader_epoch, problem: self.topic_problem() })
    }
}

/// The metadata whose change may come with one of the log that leaves its end where it is.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Observed {
    id: TopicId,
    leader_epoch: LeaderEpoch,
    problem: Option<&'static str>,
}
