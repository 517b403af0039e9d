//! Appends to a partition, and decides which sync each append needs.

use super::{Partition, PartitionEvent};
use crate::broker::log_dir::open_logs::WRITER_DESCRIPTORS;
use crate::config::{Durability, TimestampType};
use crate::log::batch::BatchHeader;
use crate::log::{
    AppendError, Appended, CheckedBatch, JoinGuard, Origin, StaleEpoch, build_marker,
};
use crate::types::{Marker, ProducerId, ProducerIdAndEpoch, Timestamp, TransactionVersion};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Larger batches are appended on the blocking pool: writing them takes a good part of a millisecond even when all goes well.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// Why a checked batch was not appended.
#[derive(Debug, thiserror::Error)]
pub enum PartitionAppendError {
    /// The topic was deleted meanwhile.
    #[error("the topic was deleted")]
    Retired,
    /// The log directory is offline, or the partition's own files cannot be used.
    #[error("the log directory is offline")]
    Offline,
    /// The log refused.
    #[error(transparent)]
    Log(#[from] AppendError),
}

/// What an append calls for besides the reply, in rising order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SyncNeed {
    /// Nothing: the mode leaves it to the system, or everything is on disk.
    None,
    /// The sync thread shall take the partition next; no reply waits.
    Background,
    /// As `Background`, and an acks=all reply waits (`fsync`).
    AcksAll,
    /// As `Background`, and every reply waits (`flush.messages` reached: Kafka syncs before it answers).
    EveryReply,
}

impl Partition {
    /// Appends a checked batch, publishes it and wakes whom it satisfies. Never waits for a sync: the second value says
    /// whether the caller must.
    pub fn append(
        self: &Arc<Self>,
        batch: &CheckedBatch<'_>,
        now: Timestamp,
    ) -> Result<(Appended, SyncNeed), PartitionAppendError> {
        let durability = self.topic.policy().settings.durability;
        let mut appender = self.appender.lock();
        self.check_open()?;
        if self.sync_is_stalled() {
            let cause = io::Error::other("its last sync found no descriptor or disk space");
            return Err(AppendError::NoRoom(cause).into());
        }
        let epoch = self.leader_epoch();
        let active_base = appender.log.active_base();
        let appended = match appender.log.append(batch, epoch, now) {
            Ok(appended) => appended,
            Err(error) => return Err(self.append_failed(appender, error)),
        };
        self.prepared_epoch.store(epoch.get(), Ordering::Release);
        self.directory().appended();
        if appended.duplicate {
            return Ok((appended, self.need_for_duplicate(durability, &appended)));
        }
        let first_unsynced = appender.appended_bytes == appender.sync_taken_bytes;
        appender.appended_bytes += batch.bytes.len() as u64;
        if std::mem::take(&mut appender.rests) {
            self.hold_descriptors(WRITER_DESCRIPTORS);
        }
        self.publish(&appender);
        if durability != Durability::Fsync {
            let visible = self.visible_at(&mut appender, appended.end_offset);
            self.advance(visible, appender.appended_bytes);
        }
        let unsynced_bytes = appender.appended_bytes - appender.sync_taken_bytes;
        let rolled = appender.log.active_base() != active_base;
        drop(appender);
        let mut need =
            self.need_after_append(durability, &appended, unsynced_bytes, first_unsynced);
        if rolled {
            self.emit(PartitionEvent::Rolled);
            // As in Kafka. Until then the sealed segment keeps its files open, and a recovery would scan it.
            need = need.max(SyncNeed::Background);
        }
        Ok((appended, need))
    }

    /// Appends a batch that this broker has just built, with the type of time that the topic has. Never waits for a sync.
    pub fn append_own(
        self: &Arc<Self>,
        bytes: Vec<u8>,
        origin: Origin,
        now: Timestamp,
    ) -> Result<(Appended, SyncNeed), PartitionAppendError> {
        let header = BatchHeader::parse(&bytes).expect("a batch that was just built has a header");
        let batch = CheckedBatch { header, bytes: bytes.into(), log_append_time: None, origin };
        match self.topic().policy().rules.timestamp_type {
            TimestampType::CreateTime => self.append(&batch, now),
            TimestampType::LogAppendTime => self.append(&batch.stamped(now), now),
        }
    }

    /// Ends a producer's transaction here: appends the control batch (Kafka's `Partition.appendRecordsToLeader` of
    /// `WriteTxnMarkers`). Never waits for a sync.
    pub fn end_transaction(
        self: &Arc<Self>,
        marker: &Marker,
        now: Timestamp,
    ) -> Result<(Appended, SyncNeed), PartitionAppendError> {
        let bytes = build_marker(marker, now).map_err(AppendError::Io)?;
        self.append_own(bytes, Origin::Marker(marker.version), now)
    }

    /// A producer wants to write here in a transaction, beginning with this sequence number: what its first batch must show
    /// once the coordinator has agreed; `None` if its transaction is open here, and if nothing is appended at all, which the
    /// append tells.
    pub fn begin_join(
        &self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
        version: TransactionVersion,
        now: Timestamp,
    ) -> Result<Option<JoinGuard>, StaleEpoch> {
        if self.check_open().is_err() {
            return Ok(None);
        }
        self.appender.lock().log.begin_join(producer, sequence, version, now)
    }

    /// The coordinator does not let the producer in that was given this guard.
    pub fn give_up_join(&self, producer: ProducerId, guard: JoinGuard) {
        self.appender.lock().log.give_up_join(producer, guard);
    }

    /// True if an append of so many bytes is over in microseconds, and may happen on an async thread: the epoch is prepared, the
    /// bytes are few, the disk was not seen to stall just now.
    pub fn takes_inline(&self, bytes: usize, now: Duration) -> bool {
        self.is_prepared() && bytes <= INLINE_BYTES_MAX && !self.directory().is_stalled(now)
    }

    /// True if an append may happen on an async thread: what must be synced before the first one of the epoch has been.
    pub fn is_prepared(&self) -> bool {
        self.prepared_epoch.load(Ordering::Acquire) == self.leader_epoch.load(Ordering::Acquire)
    }

    /// Has on disk what must be there before an append, which does the same where nobody has before. Blocks; what fails is told
    /// by the append.
    pub fn prepare(&self) {
        let mut appender = self.appender.lock();
        let epoch = self.leader_epoch();
        if self.check_open().is_ok() && appender.log.prepare(epoch).is_ok() {
            self.prepared_epoch.store(epoch.get(), Ordering::Release);
        }
    }

    /// Appends go by way of the blocking pool until the next one has been made: the appender is about to be locked for longer.
    pub fn unprepare(&self) {
        self.prepared_epoch.store(i32::MIN, Ordering::Release);
    }

    /// A duplicate is answered as the original was, so its answer waits for the original's sync.
    fn need_for_duplicate(&self, durability: Durability, appended: &Appended) -> SyncNeed {
        let durable = self.synced_end() >= appended.end_offset;
        if durability == Durability::Fsync && !durable { SyncNeed::AcksAll } else { SyncNeed::None }
    }

    fn need_after_append(
        &self,
        durability: Durability,
        appended: &Appended,
        unsynced_bytes: u64,
        first_unsynced: bool,
    ) -> SyncNeed {
        let settings = &self.topic.policy().settings;
        let unsynced_records = appended.end_offset.get() - self.synced_end().get();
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
