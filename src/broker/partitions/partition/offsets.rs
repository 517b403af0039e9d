//! Publishes the high watermark, the last stable offset and the synced offset of a partition.
//!
//! This node is the whole ISR, so no follower holds the high watermark back (compare Kafka's
//! `Partition.maybeIncrementLeaderHW`). It follows the synced offset if the topic's durability is
//! `fsync`, and the log end offset otherwise. It never decreases, and neither does the last stable
//! offset: a transaction starts at or above the high watermark, and holds back the last stable
//! offset until its marker is below the high watermark.
//!
//! All offsets are read without the partition's lock. Writers store the log view, then the high
//! watermark, then the last stable offset, then the synced offset; a reader that needs several
//! loads them in reverse order.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_env::Mistake;
use highwater_log::{Isolation, LogView};
use highwater_types::Offset;

use super::purgatory::VisibilityChange;
use super::{Appender, Partition, PartitionEvent};

/// A consistent snapshot of a partition's offsets (Kafka's `LogOffsetSnapshot`).
#[derive(Clone, Debug)]
pub struct OffsetSnapshot {
    pub view: Arc<LogView>,
    /// The exclusive upper bound for read_uncommitted consumers; never above the view's log end
    /// offset.
    pub high_watermark: Offset,
    /// The exclusive upper bound for read_committed consumers.
    pub last_stable_offset: Offset,
}

impl OffsetSnapshot {
    pub fn upper_bound(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable_offset,
        }
    }
}

/// The new upper bounds for consumers.
#[derive(Clone, Copy, Debug)]
pub(super) struct VisibleOffsets {
    high_watermark: Offset,
    last_stable_offset: Offset,
}

impl Partition {
    /// Returns the current log view and its offsets. Never waits for an append.
    pub fn offsets(&self) -> OffsetSnapshot {
        // Load in the reverse order of publication, so that no offset exceeds the one loaded after
        // it.
        let last_stable_offset = Offset::new(self.last_stable_offset.load(Ordering::Acquire));
        let high_watermark = self.high_watermark();
        let view = self.view();
        debug_assert!(last_stable_offset <= high_watermark && high_watermark <= view.log_end);
        // The log start offset may have advanced past the offsets since they were loaded.
        let high_watermark = match Mistake::ShowUnconfirmedRecords.is_planted() {
            true => view.log_end,
            false => high_watermark.max(view.log_start),
        };
        OffsetSnapshot {
            high_watermark,
            last_stable_offset: last_stable_offset.max(view.log_start),
            view,
        }
    }

    /// Returns the exclusive upper bound for read_uncommitted consumers.
    pub fn high_watermark(&self) -> Offset {
        Offset::new(self.high_watermark.load(Ordering::Acquire))
    }

    /// Returns the offset below which all records are known to be on disk, in their segments or in
    /// the journal.
    pub fn synced_offset(&self) -> Offset {
        Offset::new(self.synced_offset.load(Ordering::Acquire))
    }

    /// Publishes the log's current view to readers. Requires the partition's lock.
    pub fn publish(&self, appender: &Appender) {
        let previous = std::mem::replace(&mut *self.view.write(), Arc::clone(appender.log.view()));
        // Dropping a view can close files, which readers must not wait for.
        drop(previous);
    }

    pub(super) fn view(&self) -> Arc<LogView> {
        Arc::clone(&self.view.read())
    }

    /// Publishes a new log start offset. Transactions that began below it hold the last stable
    /// offset back no further than that offset.
    pub fn publish_log_start_offset(self: &Arc<Self>, appender: &mut Appender) {
        self.publish(appender);
        let visible = self.visible_at(appender, self.high_watermark());
        self.advance(visible, self.visible_bytes.load(Ordering::Acquire));
    }

    /// A producer is acknowledged as soon as it sees the synced offset, and its next fetch must
    /// find the records. So they are published first, also to the fetch sessions.
    pub(super) fn advance_synced_offset(
        &self,
        end: Offset,
        visible: VisibleOffsets,
        appended_bytes: u64,
    ) {
        self.advance(visible, appended_bytes);
        let before = self.synced_offset.fetch_max(end.get(), Ordering::AcqRel);
        self.release_sync_waiters(|waited| waited <= end);
        if before < end.get() {
            self.emit(PartitionEvent::Synced);
        }
    }

    /// Computes the upper bounds for consumers once the high watermark has reached `end`. Every
    /// published offset comes from here, so this is where the partition's invariants are asserted.
    pub(super) fn visible_at(&self, appender: &mut Appender, end: Offset) -> VisibleOffsets {
        let stable_before = Offset::new(self.last_stable_offset.load(Ordering::Acquire));
        let high_watermark = self.high_watermark().max(end);
        let unstable = appender.log.first_unstable_offset(high_watermark);
        let last_stable_offset = unstable.map_or(high_watermark, |at| at.min(high_watermark));
        let view = appender.log.view();
        let recovery_point = appender.log.recovery_point();
        // The published offsets never decrease, so the log must not fall below them either.
        let visible = [view.log_start.max(stable_before), last_stable_offset, high_watermark];
        assert!(
            visible.is_sorted() && high_watermark <= view.log_end,
            "{}: log start offset {}, last stable offset {stable_before} -> {last_stable_offset}, high \
             watermark {high_watermark} and log end offset {} are out of order",
            self.name(),
            view.log_start,
            view.log_end,
        );
        let durable_max = recovery_point.max(appender.journal.staged_offset());
        assert!(
            self.synced_offset() <= durable_max && durable_max <= view.log_end,
            "{}: synced offset {}, recovery point or end in the journal {durable_max} and log end offset {} are out of order",
            self.name(),
            self.synced_offset(),
            view.log_end,
        );
        VisibleOffsets { high_watermark, last_stable_offset }
    }

    /// Advances the high watermark and last stable offset, and credits the newly visible bytes to
    /// the delayed fetches.
    pub(super) fn advance(&self, to: VisibleOffsets, appended_bytes: u64) {
        let watermark = to.high_watermark.get();
        let watermark_before = self.high_watermark.fetch_max(watermark, Ordering::AcqRel);
        let stable = to.last_stable_offset.get();
        let stable_before = self.last_stable_offset.fetch_max(stable, Ordering::AcqRel);
        let directory = self.directory();
        directory.mark_changed();
        directory.mark_active();
        let before = self.visible_bytes.fetch_max(appended_bytes, Ordering::AcqRel);
        let new_bytes =
            usize::try_from(appended_bytes.saturating_sub(before)).unwrap_or(usize::MAX);
        let stable_advanced = stable > stable_before;
        if stable_advanced {
            self.emit(PartitionEvent::LastStableOffsetAdvanced);
        }
        let change = match stable_advanced {
            false => VisibilityChange::Uncommitted,
            true if stable_before < watermark_before => VisibilityChange::Released,
            true => VisibilityChange::All,
        };
        self.purgatory().on_visible(new_bytes, change);
    }
}
