//! Bounds a broker's write-ahead log, by replacing it with summaries.
//!
//! The order of the steps is what makes a summary safe:
//!
//! 1. Take the objects that are no longer used, and fix the position in the log.
//! 2. Only then read the logs. They hold everything before that position, and refer to none of
//!    those objects.
//! 3. Commit the summary in etcd, which fails if the write-ahead log has been closed.
//! 4. Only then delete, after a delay.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::background::tiering::Task;
use highwater_env::{Mistake, is_resource_exhausted};
use highwater_log::tiering::TierError;
use highwater_observe::warn;
use highwater_storage::remote::wal::{SummaryId, SummaryWriter, delete_replaced};

use super::cleanup::{Replaced, Unused};
use super::{WorkError, Worker};
use crate::summary::write_logs;

/// The disk is short of space with less than one part in this many free, unless that is more than
/// `highwater.wal.replay.bytes`.
const FREE_PARTS: u64 = 8;
/// What is not uploaded by then is carried in the summary.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(10);
/// How long that wait may delay a round of a hand-over. It is not zero, because the partitions may
/// pause for a summary, which the uploads shorten.
const ROUND_DELAY_MAX: Duration = Duration::from_secs(1);
/// How often that wait checks whether a failover or a move needs this thread.
const UPLOAD_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A summary aims to carry at most one part in this many of `highwater.wal.replay.bytes`.
const CARRIED_PARTS: u64 = 16;
/// A summary of this size costs less than the uploads that would shorten it.
const SMALL_BYTES: u64 = 1 << 20;
/// How long after a small summary the next one is written only to free space. A larger summary
/// multiplies that time by its size, up to the maximum.
const CLEANUP_INTERVAL_MIN: Duration = Duration::from_secs(10);
const CLEANUP_INTERVAL_MAX: Duration = Duration::from_secs(600);

/// The last summary that was committed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastSummary {
    /// On the clock of the incarnation.
    committed_at: Duration,
    bytes: u64,
}

impl Worker {
    /// True if a summary is due because it frees space, in the store or on the disk.
    pub(super) fn is_cleanup_due(&self) -> bool {
        let now = self.wal.incarnation.clock().monotonic();
        let age = now.saturating_sub(self.last_summary.committed_at);
        if self.check_space() || self.storage.refuses_deletions() {
            return age >= CLEANUP_INTERVAL_MIN;
        }
        self.storage.has_deferred_deletions() && age >= cleanup_interval(self.last_summary.bytes)
    }

    /// While the disk is short of space, everything is uploaded and no local copy is kept.
    fn check_space(&self) -> bool {
        let mut directories = self.registry.directories().iter();
        let is_short = directories.any(|directory| {
            directory.check_space().is_some_and(|report| {
                let reserve = self.replay_bytes.min(report.space.total_bytes / FREE_PARTS);
                report.space.usable_bytes < reserve.max(2 * report.floor_bytes)
            })
        });
        if is_short && !self.storage.is_short_of_space() {
            warn!("the log directory is nearly full; uploading all records early");
        }
        self.storage.set_short_of_space(is_short);
        is_short
    }

    /// Seals and uploads the largest untiered parts, until the others are small enough to carry.
    /// Fails if the disk is too full for that, so that other brokers take over.
    pub(super) fn tier_largest(&self) -> io::Result<()> {
        let is_short_of_space = self.storage.is_short_of_space();
        let carried_max = match is_short_of_space {
            true => 0,
            false => carried_bytes_max(self.wal.queue.unsummarized_bytes(), self.replay_bytes),
        };
        let open = self.registry.open_partitions().into_iter();
        let mut sized: Vec<_> =
            open.map(|partition| (partition.offsets().view.export_bytes(), partition)).collect();
        sized.sort_unstable_by_key(|(bytes, _)| *bytes);
        let mut carried = 0;
        let is_carried = |(bytes, _): &(u64, _)| {
            carried += bytes;
            carried <= carried_max
        };
        if is_short_of_space {
            // A pass drops the segments that are uploaded already.
            sized.iter().for_each(|(_, partition)| {
                self.tiering.add(Task::Partition(Arc::clone(partition)))
            });
        }
        let largest: Vec<_> =
            sized.into_iter().skip_while(is_carried).map(|(_, partition)| partition).collect();
        if largest.is_empty() {
            return Ok(());
        }
        let mut result = Ok(());
        for partition in &largest {
            match partition.roll_cached_log(self.env.clock.wall()) {
                Err(error) if is_short_of_space && is_resource_exhausted(&error) => {
                    result = Err(error);
                }
                Err(error) => partition.check_tier_error(&TierError::Disk(error)),
                Ok(()) => {}
            }
        }
        self.wal.flush(largest.clone()).map_err(io::Error::other)?;
        largest.into_iter().for_each(|partition| self.tiering.add(Task::Partition(partition)));
        self.wait_for_uploads();
        result
    }

    fn wait_for_uploads(&self) {
        self.wal.incarnation.clock().block_for(UPLOAD_TIMEOUT, |step| {
            let is_idle = self.tiering.wait_until_idle_for(step.min(UPLOAD_CHECK_INTERVAL));
            (is_idle || self.is_needed_for_partitions()).then_some(())
        });
    }

    /// True if a failover or a move is waiting for this thread. Only new work wakes it: a round
    /// that has begun, and any retry, is known by its time.
    fn is_needed_for_partitions(&self) -> bool {
        let now = self.wal.incarnation.clock().monotonic();
        let is_round_late =
            self.leaders.next_round().is_some_and(|round| round + ROUND_DELAY_MAX <= now);
        self.members.has_changed().unwrap_or(true)
            || self.outgoing.has_expired()
            || self.postponed.next_retry().is_some_and(|retry| retry <= now)
            || !self.wal.stand_in_requests.lock().is_empty()
            || (self.wal.queue.is_woken() || is_round_late) && self.has_due_moves()
    }

    fn has_due_moves(&self) -> bool {
        !self.postponed.due(self.failovers()).is_empty() || !self.plan().hand_overs.is_empty()
    }

    /// Writes and commits a summary with the open logs, and with whatever `extend` adds.
    pub(super) fn summarize<T>(
        &mut self,
        extend: impl FnOnce(&Self, &mut SummaryWriter) -> Result<T, WorkError>,
    ) -> Result<T, WorkError> {
        let mut segments = self.storage.take_deferred_deletions();
        let position = self.wal.queue.begin_summary();
        if Mistake::DeleteBeforeCommit.is_planted() {
            self.storage.delete_now(&segments).map_err(io::Error::from)?;
        }
        self.sequence += 1;
        let summary = SummaryId { wal: self.wal.incarnation.wal(), sequence: self.sequence };
        let write = || {
            let mut writer = SummaryWriter::new(&self.storage, summary, position.objects);
            let wal_store = self.wal.attachment.id_for_summary(position.objects);
            wal_store
                .into_iter()
                .try_for_each(|id| writer.name_wal_store(id))
                .map_err(io::Error::from)?;
            let extended = extend(self, &mut writer)?;
            let mut logs = self.registry.open_partitions();
            logs.retain(|log| !(Mistake::DropReleasedLogEarly.is_planted() && log.is_released()));
            write_logs(logs, &self.metadata, &mut |section| Ok(writer.add(section)?))?;
            let bytes = writer.written_bytes();
            let carried = writer.finish().map_err(io::Error::from)?;
            self.wal.incarnation.commit(summary).map_err(io::Error::other)?;
            self.wal.summarized(position, carried, wal_store);
            Ok((extended, bytes))
        };
        let (extended, bytes) = match write() {
            Ok(written) => written,
            Err(error) => {
                self.storage.defer_deletions(segments);
                self.storage.note_deleted_records();
                return Err(error);
            }
        };
        self.last_summary =
            LastSummary { committed_at: self.wal.incarnation.clock().monotonic(), bytes };
        self.storage.store.metrics.wal.summary_bytes.add(bytes);
        self.unused_logs.clear();
        self.storage.store.metrics.wal.summaries.increment();
        let committed_at = self.env.clock.monotonic();
        let mut next_object = position.objects;
        if Mistake::DeleteBesideCommit.is_planted() {
            segments.extend(self.storage.take_deferred_deletions());
        } else if Mistake::DeleteBeyondSummary.is_planted() {
            next_object = self.wal.queue.position().objects;
        } else if Mistake::DeleteOnSummaryThread.is_planted() {
            drop(delete_replaced(&self.storage.store, summary, next_object));
        }
        let replaced = Replaced { summary, next_object, segments, committed_at };
        self.report_unused(Unused::Replaced(replaced));
        Ok(extended)
    }
}

/// A quarter of the log that a summary replaces is left for the states of its logs.
fn carried_bytes_max(replaced_bytes: u64, replay_bytes: u64) -> u64 {
    (replaced_bytes / 4 * 3).max(SMALL_BYTES).min(replay_bytes / CARRIED_PARTS)
}

fn cleanup_interval(summary_bytes: u64) -> Duration {
    let factor = u32::try_from(summary_bytes / SMALL_BYTES).unwrap_or(u32::MAX).max(1);
    CLEANUP_INTERVAL_MIN.saturating_mul(factor).min(CLEANUP_INTERVAL_MAX)
}
