//! A cleaner thread: selects a dirty log and compacts it, one log at a time.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::throttler::{BytesLeft, RoundPace, Throttle, WorkSlice};
use super::{CleaningQueue, selection};
use crate::broker::context::Context;
use crate::broker::partition::Partition;
use crate::broker::registry::PartitionRegistry;
use crate::broker::scheduler::{Agenda, Job};
use crate::broker::sync::SyncThreads;
use crate::config::CleanerSettings;
use crate::env::{ByteBudget, Env, Pool, lower_thread_priority};
use crate::log::compaction::{
    Assessment, CleanError, CleanerState, CleanerStats, CleaningLimits, KeyMapLimits, ReplaceError,
    Replacement, Round, assess,
};
use crate::observe::{CleaningFailure, Metrics};
use crate::storage::Checkpoint;
use crate::types::Offset;

/// Eighths of the cleaner's memory pool that the offset maps of all threads may use. The rest is
/// for a map's old table while it grows, and for the bitmap of superseded records.
const MAP_EIGHTHS: usize = 5;

/// The maximum size of one read or write, regardless of `log.cleaner.io.buffer.size`. On most
/// systems, a thread that wakes up on the same CPU must wait until the system call returns.
const PIECE_BYTES_MAX: usize = 64 << 10;

/// The state shared by all cleaner threads.
#[derive(Debug)]
pub(in crate::broker) struct CleaningTools {
    env: Env,
    registry: Arc<PartitionRegistry>,
    agenda: Arc<Agenda>,
    sync_threads: Arc<SyncThreads>,
    budget: Arc<ByteBudget>,
    metrics: Arc<Metrics>,
    throttle: Throttle,
}

impl CleaningTools {
    pub(in crate::broker) fn new(context: &Context, sync_threads: &Arc<SyncThreads>) -> Self {
        Self {
            env: context.env.clone(),
            registry: Arc::clone(&context.partitions),
            agenda: Arc::clone(&context.scheduler),
            sync_threads: Arc::clone(sync_threads),
            budget: context.budget.pool(Pool::Cleaner),
            metrics: Arc::clone(&context.metrics),
            throttle: Throttle::new(Arc::clone(&context.env.clock)),
        }
    }

    /// Returns the effective cleaner config.
    pub(in crate::broker) fn settings(&self) -> CleanerSettings {
        self.registry.cleaner_settings()
    }

    fn limits(&self, settings: &CleanerSettings) -> CleaningLimits {
        let threads = settings.threads.max(1);
        let share = self.budget.limit_bytes() / 8 * MAP_EIGHTHS;
        CleaningLimits {
            keys: KeyMapLimits {
                bytes_max: settings.dedupe_buffer_bytes.min(share) / threads,
                load_factor: settings.io_buffer_load_factor,
            },
            // Half for reading, half for writing.
            buffer_bytes: (settings.io_buffer_bytes / threads / 2).min(PIECE_BYTES_MAX),
        }
    }
}

/// The state of one cleaner thread.
#[derive(Debug)]
pub(super) struct Worker {
    queue: Arc<CleaningQueue>,
    tools: Arc<CleaningTools>,
}

impl Worker {
    pub(super) fn new(queue: Arc<CleaningQueue>, tools: Arc<CleaningTools>) -> Self {
        Self { queue, tools }
    }

    /// Checks and cleans logs until the thread is told to exit.
    pub(super) fn run(&self) {
        // Produce and fetch take priority.
        lower_thread_priority();
        while let Some(candidates) = self.queue.take_all() {
            let Some(partition) = self.choose(candidates) else { continue };
            self.clean(&partition);
        }
    }

    /// Selects the log to clean now. Other logs that are due are queued again; the rest are
    /// dropped.
    fn choose(&self, candidates: Vec<Arc<Partition>>) -> Option<Arc<Partition>> {
        let mut due = Vec::new();
        let mut assessments = Vec::new();
        for partition in candidates {
            if let Some(assessment) = self.look(&partition) {
                due.push(partition);
                assessments.push(assessment);
            }
        }
        let chosen = due.swap_remove(selection::first(&assessments)?);
        self.queue.add(due);
        let dirty_percent = assessments.iter().map(Assessment::dirty_ratio).fold(0.0, f64::max);
        self.tools.metrics.cleaner_max_dirty_percent.set((dirty_percent * 100.0) as i64);
        Some(chosen)
    }

    /// Returns the assessment of a log that is due for cleaning. Otherwise arranges another check
    /// if the log can become due without new writes.
    fn look(&self, partition: &Arc<Partition>) -> Option<Assessment> {
        let state = partition.cleaning();
        state.begin_look();
        let settings = Arc::clone(&partition.topic().policy().settings);
        let is_out = partition.is_retired()
            || partition.directory().is_offline()
            || state.is_uncleanable()
            || !settings.cleanup_policy.compact;
        if is_out {
            return None;
        }
        let settled = settled_end(partition);
        match self.assess(partition, settled) {
            Ok(assessment) if assessment.is_due(&settings) => Some(assessment),
            Ok(assessment) => {
                self.plan_next_look(partition, &assessment, settled);
                None
            }
            Err(error) => {
                self.failed(partition, error);
                None
            }
        }
    }

    fn assess(&self, partition: &Partition, settled: Offset) -> Result<Assessment, CleanError> {
        let standing = CleanerState {
            checkpoint: partition.cleaning().cleaned_to(),
            settled,
            now: self.tools.env.clock.wall(),
        };
        let settings = Arc::clone(&partition.topic().policy().settings);
        assess(&partition.ends().view, &settings, &standing).map_err(CleanError::from_read)
    }

    /// `cleanable_limit` is the offset limit that the assessment used.
    fn plan_next_look(&self, partition: &Arc<Partition>, assessment: &Assessment, settled: Offset) {
        let state = partition.cleaning();
        if assessment.waits_for_settled {
            state.wait_for_settled();
            if partition.ends().last_stable_offset > partition.synced_end() {
                // If producers do not wait for syncs, the next one may be a long way off.
                partition.queue_sync();
            }
            // The limit may have advanced just before the flag was set.
            if settled_end(partition) > settled && state.take_waits_for_settled() {
                partition.consider_cleaning();
            }
        }
        let now = self.tools.env.clock.wall();
        if let Some(at) = assessment.next_look.filter(|at| state.plan_at(*at, now)) {
            let delay_ms = at.get().saturating_sub(now.get());
            self.tools.agenda.plan(delay_ms, Job::Clean(Arc::downgrade(partition)));
        }
    }

    fn clean(&self, partition: &Arc<Partition>) {
        let began = self.tools.env.clock.monotonic();
        self.tools.metrics.cleaner_running.increment();
        // A panic in one log must not stop the cleaning of the others.
        let result = catch_unwind(AssertUnwindSafe(|| self.clean_round(partition)));
        self.tools.metrics.cleaner_running.decrement();
        let took = self.tools.env.clock.monotonic().saturating_sub(began);
        match result {
            Ok(Ok(())) => {
                self.tools.metrics.cleaner_round_seconds.observe(took);
                // The offset map may not have covered the whole dirty range.
                self.queue.add([Arc::clone(partition)]);
            }
            Ok(Err(error)) => self.failed(partition, error),
            Err(_) => self.mark(partition, CleaningFailure::Panic, "the cleaner panicked"),
        }
    }

    /// Runs one cleaning round if the log is still due.
    fn clean_round(&self, partition: &Arc<Partition>) -> Result<(), CleanError> {
        let _busy = partition.cleaning().lock();
        let began = self.tools.env.clock.monotonic();
        let assessment = self.assess(partition, settled_end(partition))?;
        let topic_settings = Arc::clone(&partition.topic().policy().settings);
        if partition.is_retired() || !assessment.is_due(&topic_settings) {
            return Ok(());
        }
        if assessment.checkpoint_invalid && !topic_settings.cleanup_policy.delete {
            let from = assessment.range.from;
            tracing::warn!(partition = %partition.name(), %from, "the cleaner checkpoint is outside the log's offset range; resetting the first dirty offset");
        }
        let settings = self.tools.registry.cleaner_settings();
        let pace = RoundPace {
            queue: &self.queue,
            partition,
            sync_threads: &self.tools.sync_threads,
            throttle: &self.tools.throttle,
            bytes_per_second: settings.io_max_bytes_per_second,
            slice: Mutex::new(WorkSlice::begin(self.tools.env.clock.as_ref())),
            left: BytesLeft::new(
                &self.tools.metrics.cleaner_bytes_left,
                assessment.clean_bytes + 2 * assessment.cleanable_bytes,
            ),
        };
        let source = partition.lock().log.cleaning_source();
        let limits = self.tools.limits(&settings);
        let budget = &self.tools.budget;
        let mut round = Round::begin(source, assessment.range, limits, budget, &pace)?;
        self.put_gaps_below_the_recovery_point(partition)?;
        self.replace_all(partition, &mut round, &pace)?;
        partition.cleaning().set_cleaned_to(round.end());
        self.write_checkpoint(partition);
        self.tell(partition, &assessment, &round, began);
        Ok(())
    }

    fn replace_all(
        &self,
        partition: &Arc<Partition>,
        round: &mut Round,
        pace: &RoundPace<'_>,
    ) -> Result<(), CleanError> {
        loop {
            let before = round.stats();
            let next = round.next(pace);
            self.count(before, round.stats());
            let Some(replacement) = next? else { return Ok(()) };
            self.replace(partition, &replacement)?;
        }
    }

    fn replace(
        &self,
        partition: &Arc<Partition>,
        replacement: &Replacement,
    ) -> Result<(), CleanError> {
        let mut appender = partition.lock();
        if partition.is_retired() {
            drop(appender);
            replacement.abandon();
            return Err(CleanError::Stopped);
        }
        let replaced = appender.log.replace(replacement, self.tools.env.clock.wall());
        partition.publish(&appender);
        drop(appender);
        match replaced {
            Ok(()) => {
                // The log's sync work includes the directory with the renamed files.
                partition.queue_sync();
                let delay_ms = partition.topic().policy().settings.file_delete_delay_ms;
                let job = Job::RemoveDeletedFiles(Arc::downgrade(partition));
                self.tools.agenda.plan(delay_ms, job);
                Ok(())
            }
            Err(ReplaceError::Changed) => {
                replacement.abandon();
                Err(CleanError::Stopped)
            }
            Err(ReplaceError::Rename(error)) => {
                partition.fail("cleaning", &error);
                Err(CleanError::Stopped)
            }
        }
    }

    /// Checkpoints the recovery point before compaction creates offset gaps. If the cleanup policy
    /// later changes, recovery treats gaps above the recovery point as lost records. Everything
    /// being cleaned is already synced, and the next startup must know that.
    fn put_gaps_below_the_recovery_point(&self, partition: &Partition) -> Result<(), CleanError> {
        let (registry, directory) = (&self.tools.registry, partition.directory());
        let written = registry.write_checkpoint(&directory, Checkpoint::RecoveryPoint);
        written.map_err(CleanError::from_write)
    }

    fn write_checkpoint(&self, partition: &Partition) {
        let kind = Checkpoint::Cleaner;
        if let Err(error) = self.tools.registry.write_checkpoint(&partition.directory(), kind) {
            // The only consequence is that the next run cleans this range again.
            tracing::warn!(checkpoint = kind.file_name(), %error, "failed to write the checkpoint; the cleaned range may be cleaned again after a restart");
        }
    }

    /// Updates the metrics after each group of segments, because a large log takes a while.
    fn count(&self, before: CleanerStats, now: CleanerStats) {
        let metrics = &self.tools.metrics;
        let removed = |tally: CleanerStats| tally.records_read.saturating_sub(tally.records_kept);
        metrics.cleaner_bytes_read.add(now.bytes_read - before.bytes_read);
        metrics.cleaner_bytes_written.add(now.bytes_kept - before.bytes_kept);
        metrics.cleaner_records_removed.add(removed(now) - removed(before));
    }

    fn tell(&self, partition: &Partition, assessment: &Assessment, round: &Round, began: Duration) {
        let (tally, (keys, map_bytes)) = (round.stats(), round.map_size());
        let took = self.tools.env.clock.monotonic().saturating_sub(began);
        tracing::info!(
            partition = %partition.name(),
            from = %assessment.range.from,
            to = %round.end(),
            bytes_before = tally.bytes_read,
            bytes_after = tally.bytes_kept,
            records_before = tally.records_read,
            records_after = tally.records_kept,
            keys,
            map_bytes,
            millis = u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
            "log cleaned"
        );
    }

    fn failed(&self, partition: &Arc<Partition>, error: CleanError) {
        if partition.is_retired() || partition.directory().is_offline() {
            return;
        }
        let failure = match &error {
            CleanError::Stopped => return,
            CleanError::NoMemory | CleanError::NoRoom => {
                tracing::warn!(partition = %partition.name(), %error, "log cleaning failed for lack of resources; will retry");
                partition.consider_cleaning();
                return;
            }
            CleanError::Damaged { .. } => CleaningFailure::Damaged,
            CleanError::KeysDoNotFit { .. } => CleaningFailure::Keys,
            CleanError::Read(_) | CleanError::Write(_) => CleaningFailure::Disk,
        };
        self.mark(partition, failure, &error.to_string());
    }

    fn mark(&self, partition: &Partition, failure: CleaningFailure, reason: &str) {
        if partition.cleaning().mark_uncleanable() {
            self.tools.metrics.cleaner_uncleanable.of(failure).increment();
            tracing::error!(partition = %partition.name(), reason, "log cleaning failed; marking the partition uncleanable until the broker restarts");
        }
    }
}

/// Returns the offset below which all records are synced and all transactions are decided.
fn settled_end(partition: &Partition) -> Offset {
    partition.ends().last_stable_offset.min(partition.synced_end())
}
