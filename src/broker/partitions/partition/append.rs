//! Appends to a partition, and decides which sync each append needs.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_config::{Durability, TimestampType};
use highwater_log::{
    ActiveProducer, AppendError, Appended, Origin, StaleEpoch, ValidatedBatch, VerificationGuard,
    build_marker,
};
use highwater_metadata::ReadOnlyTopic;
use highwater_records::batch::BatchHeader;
use highwater_types::{
    Offset, ProducerId, ProducerIdAndEpoch, Timestamp, TopicPartition, TransactionMarker,
    TransactionVersion,
};
use parking_lot::MutexGuard;

use super::{Appender, Partition, PartitionEvent, TopicPartitions};

/// Larger batches are appended on the blocking pool, because writing them takes a large part of a
/// millisecond even in the best case.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// Why a validated batch was not appended.
#[derive(Debug, thiserror::Error)]
pub enum PartitionAppendError {
    /// The topic was deleted concurrently, or the broker is shutting down.
    #[error("the topic was deleted")]
    Retired,
    /// The log directory is offline, or the partition's own files are unusable.
    #[error("the log directory is offline")]
    Offline,
    /// This broker has begun to give up the partition.
    #[error("this broker no longer leads {0}")]
    NotLeader(TopicPartition),
    #[error(transparent)]
    ReadOnly(#[from] ReadOnlyTopic),
    #[error(transparent)]
    Log(#[from] AppendError),
}

/// The sync that an append requires, from weakest to strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SyncNeed {
    /// No sync: the durability mode leaves it to the OS or a timer, or the data is already synced.
    None,
    /// Sync now, but no response waits for it.
    Background,
    /// Sync now, and acks=all responses wait for it (`fsync` durability).
    AcksAll,
    /// Sync now, and every response waits for it. Kafka does the same when `flush.messages` is
    /// reached.
    EveryReply,
}

/// What one append has added to the log.
pub(super) struct Written {
    pub(super) offsets: Range<Offset>,
    pub(super) bytes: usize,
    /// The base offset of the active segment before the append.
    pub(super) active_base: Offset,
}

impl TopicPartitions {
    /// Applies the topic's timestamp type to a batch that the broker has built.
    pub(crate) fn internal_batch(
        &self,
        bytes: Vec<u8>,
        origin: Origin,
        now: Timestamp,
    ) -> ValidatedBatch<'static> {
        let header = BatchHeader::parse(&bytes).expect("a batch that was just built has a header");
        let batch = ValidatedBatch { header, bytes: bytes.into(), log_append_time: None, origin };
        match self.policy().rules.timestamp_type {
            TimestampType::CreateTime => batch,
            TimestampType::LogAppendTime => batch.with_log_append_time(now),
        }
    }
}

impl Partition {
    /// Appends a validated batch, publishes it and wakes the delayed fetches that it satisfies.
    /// Never waits for a sync; the second value says whether the caller must.
    pub fn append_batch(
        self: &Arc<Self>,
        batch: &ValidatedBatch<'_>,
        now: Timestamp,
    ) -> Result<(Appended, SyncNeed), PartitionAppendError> {
        self.append_locked(self.appender.lock(), batch, now)
    }

    #[inline]
    fn append_locked(
        self: &Arc<Self>,
        appender: MutexGuard<'_, Appender>,
        batch: &ValidatedBatch<'_>,
        now: Timestamp,
    ) -> Result<(Appended, SyncNeed), PartitionAppendError> {
        let policy = self.topic.policy();
        if policy.is_read_only {
            return Err(ReadOnlyTopic.into());
        }
        let durability = policy.settings.durability;
        drop(policy);
        self.append_unrestricted(appender, batch, durability, now)
    }

    /// Also appends to a read-only topic.
    #[inline]
    pub(super) fn append_unrestricted(
        self: &Arc<Self>,
        mut appender: MutexGuard<'_, Appender>,
        batch: &ValidatedBatch<'_>,
        durability: Durability,
        now: Timestamp,
    ) -> Result<(Appended, SyncNeed), PartitionAppendError> {
        self.check_appendable()?;
        if matches!(batch.origin, Origin::Client(_)) {
            self.check_floor(appender.appended_bytes, batch.bytes.len())?;
        }
        let epoch = self.leader_epoch();
        let active_base = appender.log.active_base_offset();
        let appended = match appender.log.append(batch, epoch, now) {
            Ok(appended) => appended,
            Err(error) => return Err(self.append_failed(appender, error)),
        };
        self.prepared_epoch.store(epoch.get(), Ordering::Release);
        self.directory().appended();
        if appended.duplicate {
            return Ok((appended, self.need_for_duplicate(durability, &appended)));
        }
        let written = Written {
            offsets: appended.base_offset..appended.end_offset,
            bytes: batch.bytes.len(),
            active_base,
        };
        let stage = |appender: &mut Appender| self.stage(appender, batch, &appended, epoch);
        Ok((appended, self.complete_append(appender, written, durability, stage)))
    }

    pub(super) fn check_appendable(&self) -> Result<(), PartitionAppendError> {
        self.check_open()?;
        if self.sync_is_stalled() {
            let cause = io::Error::other(
                "the pending sync is failing: disk full or out of file descriptors",
            );
            return Err(AppendError::NoRoom(cause).into());
        }
        Ok(())
    }

    /// Refuses `bytes` of users' records while the disk is nearly full.
    #[inline]
    pub(super) fn check_floor(&self, appended_bytes: u64, bytes: usize) -> Result<(), AppendError> {
        let directory = self.directory();
        directory.admit(appended_bytes, bytes).map_err(|cause| {
            directory.append_rejected(&self.name(), &cause);
            AppendError::NoRoom(cause)
        })
    }

    /// Publishes what the log has written. `stage` copies it to the journal.
    #[inline]
    pub(super) fn complete_append(
        self: &Arc<Self>,
        mut appender: MutexGuard<'_, Appender>,
        Written { offsets, bytes, active_base }: Written,
        durability: Durability,
        stage: impl FnOnce(&mut Appender),
    ) -> SyncNeed {
        let first_unsynced = appender.appended_bytes == appender.sync_taken_bytes;
        appender.appended_bytes += bytes as u64;
        self.count_writer_descriptors(&mut appender);
        self.delay_append(offsets.start);
        self.publish(&appender);
        if durability == Durability::Fsync {
            stage(&mut appender);
        } else {
            let visible = self.visible_at(&mut appender, offsets.end);
            self.advance(visible, appender.appended_bytes);
        }
        let unsynced_bytes = appender.appended_bytes - appender.sync_taken_bytes;
        let rolled = appender.log.active_base_offset() != active_base;
        drop(appender);
        let mut need =
            self.need_after_append(durability, offsets.end, unsynced_bytes, first_unsynced);
        if rolled {
            self.emit(PartitionEvent::Rolled);
            // Sync after a roll, as Kafka does. Until then the sealed segment keeps its files open,
            // and recovery would have to scan it.
            need = need.max(SyncNeed::Background);
        }
        need
    }

    /// Appends a batch that the broker has built, applying the topic's timestamp type. Never waits
    /// for a sync.
    pub fn append_built(
        self: &Arc<Self>,
        bytes: Vec<u8>,
        origin: Origin,
        now: Timestamp,
    ) -> Result<(Appended, SyncNeed), PartitionAppendError> {
        self.append_batch(&self.topic().internal_batch(bytes, origin, now), now)
    }

    /// Ends a producer's transaction in this partition by appending a transaction marker (Kafka's
    /// `Partition.appendRecordsToLeader` for `WriteTxnMarkers`). Never waits for a sync.
    pub fn append_marker(
        self: &Arc<Self>,
        marker: &TransactionMarker,
        now: Timestamp,
    ) -> Result<(Appended, SyncNeed), PartitionAppendError> {
        let bytes = build_marker(marker, now).map_err(AppendError::Io)?;
        self.append_built(bytes, Origin::Marker(marker.version), now)
    }

    /// Like [`Self::append_marker`], but only if the producer still has the state `expected`, so
    /// that the marker decides no other records. Returns whether it was appended, and requests its
    /// sync. Blocks.
    pub fn append_marker_if_unchanged(
        self: &Arc<Self>,
        marker: &TransactionMarker,
        expected: &ActiveProducer,
        now: Timestamp,
    ) -> Result<bool, PartitionAppendError> {
        let bytes = build_marker(marker, now).map_err(AppendError::Io)?;
        let batch = self.topic().internal_batch(bytes, Origin::Marker(marker.version), now);
        let appender = self.appender.lock();
        if appender.log.producer_in_transaction(expected.id) != Some(*expected) {
            return Ok(false);
        }
        self.append_locked(appender, &batch, now)?;
        self.queue_sync();
        self.wait_for_descriptors();
        Ok(true)
    }

    /// Starts transaction verification (KIP-890) for a producer whose next batch has this sequence
    /// number. Returns the guard that the batch must carry once the coordinator has confirmed.
    /// Returns `None` if the transaction is already open here, or if the partition accepts no
    /// appends, which the append then reports.
    pub fn start_verification(
        &self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
        version: TransactionVersion,
        now: Timestamp,
    ) -> Result<Option<VerificationGuard>, StaleEpoch> {
        if self.check_open().is_err() {
            return Ok(None);
        }
        self.appender.lock().log.start_verification(producer, sequence, version, now)
    }

    /// Cancels the verification identified by `guard`, after the coordinator has rejected the
    /// producer.
    pub fn cancel_verification(&self, producer: ProducerId, guard: VerificationGuard) {
        self.appender.lock().log.cancel_verification(producer, guard);
    }

    /// Returns true if an append of this size takes only microseconds and may run on an async
    /// thread: the log is prepared, the batch is small, and the disk has not stalled recently.
    pub fn can_append_inline(&self, bytes: usize, now: Duration) -> bool {
        self.is_prepared() && bytes <= INLINE_BYTES_MAX && !self.directory().is_stalled(now)
    }

    /// Returns true if the files that must be synced before the first append of the leader epoch
    /// have been synced.
    pub fn is_prepared(&self) -> bool {
        self.prepared_epoch.load(Ordering::Acquire) == self.leader_epoch.load(Ordering::Acquire)
    }

    /// Syncs what must be durable before the first append of the leader epoch. This is an
    /// optimization: an append does the same if necessary, and reports any error. Blocks.
    pub fn prepare(&self) {
        let mut appender = self.appender.lock();
        let epoch = self.leader_epoch();
        let is_writable = self.check_open().is_ok() && !self.topic.policy().is_read_only;
        if is_writable && appender.log.prepare(epoch).is_ok() {
            self.prepared_epoch.store(epoch.get(), Ordering::Release);
        }
    }

    /// Sends appends to the blocking pool until the next one completes. Called before the
    /// partition's lock is held for a long time.
    pub fn unprepare(&self) {
        self.prepared_epoch.store(i32::MIN, Ordering::Release);
    }

    /// A duplicate gets the same response as the original batch, so it waits for the original's
    /// sync.
    fn need_for_duplicate(&self, durability: Durability, appended: &Appended) -> SyncNeed {
        match durability {
            _ if self.synced_offset() >= appended.end_offset => SyncNeed::None,
            _ if self.topic.policy().settings.flush_messages == 1 => SyncNeed::EveryReply,
            Durability::Fsync => SyncNeed::AcksAll,
            Durability::Interval { .. } | Durability::Os => SyncNeed::None,
        }
    }

    fn need_after_append(
        &self,
        durability: Durability,
        end_offset: Offset,
        unsynced_bytes: u64,
        first_unsynced: bool,
    ) -> SyncNeed {
        let settings = &self.topic.policy().settings;
        let unsynced_records = end_offset.get() - self.synced_offset().get();
        if unsynced_records >= settings.flush_messages {
            return SyncNeed::EveryReply;
        }
        match durability {
            Durability::Fsync => return SyncNeed::AcksAll,
            Durability::Interval { bytes, .. } if unsynced_bytes >= bytes => {
                return SyncNeed::Background;
            }
            Durability::Interval { .. } | Durability::Os => {}
        }
        if first_unsynced {
            self.emit(PartitionEvent::Appended);
        }
        SyncNeed::None
    }
}
