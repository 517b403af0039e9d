//! A cleaner thread: selects a dirty log and compacts it, one log at a time.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use highwater_config::{CleanerSettings, TopicSettings};
use highwater_env::{ByteBudget, Env, Pool, lower_thread_priority};
use highwater_log::compaction::{
    Assessment, CleanError, CleanerState, CleanerStats, CleaningLimits, KeyMapLimits, ReplaceError,
    Replacement, Round, Throttler, assess,
};
use highwater_log::tiering::{TierError, TieredLog, Uploader};
use highwater_observe::{CleaningFailure, Metrics, error, info, warn};
use highwater_storage::Checkpoint;
use highwater_storage::journal::CheckpointScope;
use highwater_storage::remote::{StoreError, is_store_error};
use highwater_types::Offset;
use parking_lot::Mutex;

use super::CleaningQueue;
use super::throttler::{
    BytesLeft, RateLimiter, RoundThrottler, SpaceLimit, WorkSlice, is_round_cancelled,
};
use crate::background::cleaner;
use crate::context::Context;
use crate::partition::Partition;
use crate::registry::PartitionRegistry;
use crate::scheduler::{Job, Scheduler};
use crate::sync::SyncThreads;

/// Eighths of the cleaner's memory pool that the key maps of all threads may use. The rest is
/// for a map's old table while it grows, and for the bitmap of superseded records.
const MAP_EIGHTHS: usize = 5;

/// The maximum size of one read or write, regardless of `log.cleaner.io.buffer.size`. On most
/// systems, a thread that wakes up on the same CPU must wait until the system call returns.
const IO_BYTES_MAX: usize = 64 << 10;

/// The state shared by all cleaner threads.
#[derive(Debug)]
pub(super) struct Worker {
    pub(super) queue: CleaningQueue,
    env: Env,
    registry: Arc<PartitionRegistry>,
    scheduler: Arc<Scheduler>,
    sync_threads: Arc<SyncThreads>,
    budget: Arc<ByteBudget>,
    metrics: Arc<Metrics>,
    rate_limiter: RateLimiter,
}

impl Worker {
    pub(super) fn new(context: &Context, sync_threads: &Arc<SyncThreads>) -> Self {
        Self {
            queue: CleaningQueue::default(),
            env: context.env.clone(),
            registry: Arc::clone(&context.partitions),
            scheduler: Arc::clone(&context.scheduler),
            sync_threads: Arc::clone(sync_threads),
            budget: context.budget.pool(Pool::Cleaner),
            metrics: Arc::clone(&context.metrics),
            rate_limiter: RateLimiter::new(Arc::clone(&context.env.clock)),
        }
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
            buffer_bytes: (settings.io_buffer_bytes / threads / 2).min(IO_BYTES_MAX),
        }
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
            if let Some(assessment) = self.check(&partition) {
                due.push(partition);
                assessments.push(assessment);
            }
        }
        let chosen = due.swap_remove(cleaner::most_urgent(&assessments)?);
        self.queue.add(due);
        let dirty_percent = assessments.iter().map(Assessment::dirty_ratio).fold(0.0, f64::max);
        self.metrics.cleaner_max_dirty_percent.set((dirty_percent * 100.0) as i64);
        Some(chosen)
    }

    /// Returns the assessment of a log that is due for cleaning. Otherwise arranges another check
    /// if the log can become due without new writes.
    fn check(&self, partition: &Arc<Partition>) -> Option<Assessment> {
        let state = partition.cleaning();
        state.begin_check();
        let settings = Arc::clone(&partition.topic().policy().settings);
        let is_excluded = is_round_cancelled(partition)
            || partition.directory().is_offline()
            || state.is_uncleanable();
        if is_excluded {
            return None;
        }
        let limit = cleanable_limit(partition);
        match self.assess(partition, limit) {
            Ok(assessment) if assessment.is_due(&settings) => Some(assessment),
            Ok(assessment) => {
                self.schedule_next_check(partition, &assessment, limit);
                None
            }
            Err(error) => {
                self.handle_failure(partition, error);
                None
            }
        }
    }

    fn assess(&self, partition: &Partition, limit: Offset) -> Result<Assessment, CleanError> {
        let state = CleanerState {
            checkpoint: partition.cleaning().cleaned_to(),
            settled: limit,
            now: self.env.clock.expiry_time(),
        };
        let settings = Arc::clone(&partition.topic().policy().settings);
        assess(&partition.offsets().view, &settings, &state).map_err(CleanError::from_read)
    }

    /// `limit` is the [`cleanable_limit`] that the assessment used.
    fn schedule_next_check(
        &self,
        partition: &Arc<Partition>,
        assessment: &Assessment,
        limit: Offset,
    ) {
        let state = partition.cleaning();
        if assessment.waits_for_settled {
            state.recheck_on_advance();
            if partition.offsets().last_stable_offset > partition.synced_offset() {
                // If producers do not wait for syncs, the next one may be a long way off.
                partition.queue_sync();
            }
            // The limit may have advanced just before the flag was set.
            if cleanable_limit(partition) > limit && state.take_recheck_on_advance() {
                partition.request_cleaning_check();
            }
        }
        let now = self.env.clock.expiry_time();
        if let Some(at) = assessment.next_look.filter(|at| state.mark_scheduled_at(*at, now)) {
            let delay_ms = at.get().saturating_sub(now.get());
            self.scheduler.schedule(delay_ms, Job::Clean(Arc::downgrade(partition)));
        }
    }

    fn clean(&self, partition: &Arc<Partition>) {
        let started_at = self.env.clock.monotonic();
        self.metrics.cleaner_running.increment();
        // A panic in one log must not stop the cleaning of the others.
        let result =
            catch_unwind(AssertUnwindSafe(|| self.clean_round(partition, Assessment::is_due)));
        self.metrics.cleaner_running.decrement();
        let elapsed = self.env.clock.monotonic().saturating_sub(started_at);
        match result {
            Ok(Ok(())) => {
                self.metrics.cleaner_round_seconds.observe(elapsed);
                // The key map may not have covered the whole dirty range.
                self.queue.add([Arc::clone(partition)]);
            }
            Ok(Err(error)) => self.handle_failure(partition, error),
            Err(_) => {
                self.mark_uncleanable(partition, CleaningFailure::Panic, "the cleaner panicked")
            }
        }
    }

    /// Cleans everything that may be cleaned, whatever the dirty ratio. A log without new records
    /// loses its expired tombstones.
    pub(super) fn clean_completely(&self, partition: &Arc<Partition>) -> Result<(), CleanError> {
        let end = cleanable_limit(partition);
        loop {
            let before = partition.cleaning().cleaned_to();
            self.clean_round(partition, |found, _| found.clean_bytes + found.cleanable_bytes > 0)?;
            let after = partition.cleaning().cleaned_to();
            if after == before || after >= Some(end) {
                return Ok(());
            }
        }
    }

    /// Runs one cleaning round if the log is still due.
    fn clean_round(
        &self,
        partition: &Arc<Partition>,
        is_due: fn(&Assessment, &TopicSettings) -> bool,
    ) -> Result<(), CleanError> {
        let _cleaning = partition.cleaning().lock();
        let started_at = self.env.clock.monotonic();
        let assessment = self.assess(partition, cleanable_limit(partition))?;
        let topic_settings = Arc::clone(&partition.topic().policy().settings);
        if is_round_cancelled(partition) || !is_due(&assessment, &topic_settings) {
            return Ok(());
        }
        if assessment.checkpoint_invalid && !topic_settings.cleanup_policy.delete {
            let from = assessment.range.from;
            warn!(partition = %partition.name(), %from, "the cleaner checkpoint is outside the log's offset range; resetting the first dirty offset");
        }
        let settings = self.registry.cleaner_settings();
        let throttler = RoundThrottler {
            queue: &self.queue,
            partition,
            sync_threads: &self.sync_threads,
            rate_limiter: &self.rate_limiter,
            registry: &self.registry,
            slice: Mutex::new(WorkSlice::begin(self.env.clock.as_ref())),
            left: BytesLeft::new(
                &self.metrics.cleaner_bytes_left,
                assessment.clean_bytes + 2 * assessment.cleanable_bytes,
            ),
            space: SpaceLimit::of(&partition.directory()),
        };
        let source = partition.lock().log.cleaning_source();
        let limits = self.limits(&settings);
        let budget = &self.budget;
        let round = Round::begin(source, assessment.range, limits, budget, &throttler);
        let mut round = round.map_err(|error| throttler.cause_of(error))?;
        self.checkpoint_recovery_point(partition)?;
        round.mark().map_err(CleanError::from_write)?;
        partition.unlist_segments_below(round.end()).map_err(CleanError::from_write)?;
        self.replace_all(partition, &mut round, &throttler)?;
        partition.relist_segments();
        partition.cleaning().set_cleaned_to(round.end());
        self.write_checkpoint(partition, &round);
        self.log_round(partition, &assessment, &round, started_at);
        Ok(())
    }

    fn replace_all(
        &self,
        partition: &Arc<Partition>,
        round: &mut Round,
        throttler: &RoundThrottler<'_>,
    ) -> Result<(), CleanError> {
        loop {
            let before = round.stats();
            let next = round.next(throttler);
            self.count_io(before, round.stats());
            let Some(replacement) = next.map_err(|error| throttler.cause_of(error))? else {
                return Ok(());
            };
            match partition.has_tier_manifest() {
                true => self.replace_remote(partition, &replacement, throttler)?,
                false => self.replace(partition, &replacement)?,
            }
            let removed = records_removed(round.stats()) - records_removed(before);
            self.metrics.cleaner_records_removed.add(removed);
        }
    }

    /// Uploads the cleaned segments of a tiered log, and commits them in its manifest.
    fn replace_remote(
        &self,
        partition: &Partition,
        replacement: &Replacement,
        throttler: &dyn Throttler,
    ) -> Result<(), CleanError> {
        if is_round_cancelled(partition) {
            replacement.abandon();
            return Err(CleanError::Stopped);
        }
        let tier = partition.tier();
        let leader_epoch = partition.leader_epoch();
        let uploaded = TieredLog::of(partition).and_then(|log| {
            let storage = self.registry.remote_storage();
            let storage = storage.ok_or(io::Error::from(StoreError::NotConfigured))?;
            Uploader { tier, log: &log, storage, leader_epoch, throttler }
                .upload_cleaned(replacement)
        });
        replacement.abandon();
        let replaced = uploaded.and_then(|uploaded| tier.lock().replace(partition, uploaded));
        if let (Ok(_), Some(storage)) = (&replaced, self.registry.remote_storage()) {
            // The next pass of tiering tries again, and reports the cause.
            let _ = storage.renew_claim();
        }
        partition.request_tiering();
        self.scheduler.schedule(0, Job::RemoveDeletedFiles(partition.downgrade()));
        replaced.inspect_err(|error| partition.check_tier_error(error)).map_err(|error| match error
        {
            TierError::Stopped => CleanError::Stopped,
            TierError::Transfer(error) => CleanError::from_read(error),
            TierError::Disk(error) => CleanError::from_write(error),
            TierError::Damaged { base, reason } => {
                CleanError::Damaged { base, position: 0, reason }
            }
        })
    }

    fn replace(
        &self,
        partition: &Arc<Partition>,
        replacement: &Replacement,
    ) -> Result<(), CleanError> {
        let mut appender = partition.lock();
        if is_round_cancelled(partition) {
            drop(appender);
            replacement.abandon();
            return Err(CleanError::Stopped);
        }
        let replaced = appender.log.replace(replacement, self.env.clock.wall());
        partition.publish(&appender);
        drop(appender);
        match replaced {
            Ok(()) => {
                // The log's sync work includes the directory with the renamed files.
                partition.queue_sync();
                let delay_ms = partition.topic().policy().settings.file_delete_delay_ms;
                let job = Job::RemoveDeletedFiles(Arc::downgrade(partition));
                self.scheduler.schedule(delay_ms, job);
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
    /// being cleaned is already synced, and the next startup must know that. The journal must
    /// not keep batches either, whose positions the new segments invalidate.
    fn checkpoint_recovery_point(&self, partition: &Partition) -> Result<(), CleanError> {
        let registry = &self.registry;
        let directory = partition.directory();
        let retired = registry.checkpoint_journal(&directory, CheckpointScope::Everything);
        let written =
            retired.and_then(|()| registry.write_checkpoint(&directory, Checkpoint::RecoveryPoint));
        written.map_err(CleanError::from_write)
    }

    fn write_checkpoint(&self, partition: &Partition, round: &Round) {
        let kind = Checkpoint::Cleaner;
        let written = self.registry.write_checkpoint(&partition.directory(), kind);
        if let Err(error) = written.and_then(|()| round.unmark()) {
            // The only consequence is that the next run cleans this range again.
            warn!(checkpoint = kind.file_name(), %error, "failed to write the checkpoint; the cleaned range may be cleaned again after a restart");
        }
    }

    /// Updates the metrics after each group of segments, because a large log takes a while.
    fn count_io(&self, before: CleanerStats, now: CleanerStats) {
        let metrics = &self.metrics;
        metrics.cleaner_bytes_read.add(now.bytes_read - before.bytes_read);
        metrics.cleaner_bytes_written.add(now.bytes_kept - before.bytes_kept);
    }

    fn log_round(
        &self,
        partition: &Partition,
        assessment: &Assessment,
        round: &Round,
        started_at: Duration,
    ) {
        let stats = round.stats();
        let (keys, map_bytes) = round.map_size();
        let elapsed = self.env.clock.monotonic().saturating_sub(started_at);
        info!(
            partition = %partition.name(),
            from = %assessment.range.from,
            to = %round.end(),
            bytes_before = stats.bytes_read,
            bytes_after = stats.bytes_kept,
            records_before = stats.records_read,
            records_after = stats.records_kept,
            keys,
            map_bytes,
            millis = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
            "log cleaned"
        );
    }

    fn handle_failure(&self, partition: &Arc<Partition>, error: CleanError) {
        if partition.is_retired() || partition.directory().is_offline() {
            return;
        }
        let failure = match &error {
            CleanError::Stopped if is_round_cancelled(partition) => {
                info!(partition = %partition.name(), "log cleaning aborted because compaction is switched off; segments that were already replaced stay compacted");
                return;
            }
            CleanError::Stopped => return,
            CleanError::NoMemory | CleanError::NoRoom => {
                warn!(partition = %partition.name(), %error, "log cleaning failed for lack of resources; will retry");
                partition.request_cleaning_check();
                return;
            }
            CleanError::Read(source) if is_store_error(source) => {
                if !self.queue.is_closing() {
                    warn!(partition = %partition.name(), %source, "log cleaning failed in the object store; will retry");
                }
                return partition.request_cleaning_check();
            }
            CleanError::Damaged { .. } => CleaningFailure::Damaged,
            CleanError::KeysDoNotFit { .. } => CleaningFailure::Keys,
            CleanError::Read(_) | CleanError::Write(_) => CleaningFailure::Disk,
        };
        self.mark_uncleanable(partition, failure, &error.to_string());
    }

    fn mark_uncleanable(&self, partition: &Partition, failure: CleaningFailure, reason: &str) {
        if partition.cleaning().mark_uncleanable() {
            self.metrics.cleaner_uncleanable.of(failure).increment();
            error!(partition = %partition.name(), reason, "log cleaning failed; marking the partition uncleanable until the broker restarts");
        }
    }
}

fn records_removed(stats: CleanerStats) -> u64 {
    stats.records_read.saturating_sub(stats.records_kept)
}

/// Returns the offset below which all records are synced and all transactions are decided. In a
/// tiered log they must also be uploaded, and in a read-only topic confirmed by the mirror.
fn cleanable_limit(partition: &Partition) -> Offset {
    let offsets = partition.offsets();
    let stable = offsets.last_stable_offset.min(partition.synced_offset());
    let stable = offsets.view.tiered_end().map_or(stable, |tiered_end| tiered_end.min(stable));
    let is_read_only = partition.topic().policy().is_read_only;
    let confirmed = is_read_only.then(|| partition.cleaning().confirmed_to());
    partition.first_held().into_iter().chain(confirmed).fold(stable, Offset::min)
}
