//! Runs the scheduled jobs: checkpoints, retention, removal of deleted files, producer expiry and
//! timed syncs.
//!
//! One task sleeps until the next job is due, and runs it on the blocking pool. A broker without
//! writes schedules only the periodic passes, minutes apart.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_env::{self as env, is_resource_exhausted};
use highwater_metadata::tokens::TokenStore;
use highwater_observe::{error, warn};
use highwater_storage::journal::CheckpointScope;
use highwater_types::{PartitionIndex, TopicId};

use super::Background;
use super::tiering::TieringThreads;
use crate::internal_topics::is_internal;
use crate::log_dir::{CHECKPOINTS, LogDir};
use crate::registry::{Lookup, PartitionRegistry, remove_deleted_directory};
use crate::scheduler::Job;

/// The longest interval between the passes that expire idle producers, close leftover files of idle
/// logs, and return freed memory to the OS (Kafka's `producer.id.expiration.check.interval.ms`).
const EXPIRY_INTERVAL_MS_MAX: i64 = 600_000;
/// The shortest such interval, regardless of `producer.id.expiration.ms`.
const EXPIRY_INTERVAL_MS_MIN: i64 = 1_000;
/// The backoff before retrying a removal that failed for lack of file descriptors or disk space.
const REMOVAL_RETRY_MS: i64 = 1_000;
/// The delay of retention and compaction while schedulers look up the firings in doubt.
const RECOVERY_WAIT_MS: i64 = 1_000;
/// Guards a jump of the test clock against a scheduler that never becomes idle.
const FIRING_TIMEOUT: Duration = Duration::from_secs(30);

impl Background {
    /// Starts the housekeeping task, which ends when shutdown is requested.
    pub(super) fn start_housekeeping(self: &Arc<Self>) {
        self.scheduler.schedule(self.settings.log_retention_check_interval_ms, Job::Retention);
        self.schedule_expiry();
        let this = Arc::clone(self);
        drop(env::spawn(async move {
            loop {
                tokio::select! {
                    () = this.scheduler.wait() => {}
                    () = this.shutdown.requested() => return this.cleaner.stop(),
                }
                let worker = Arc::clone(&this);
                if let Err(error) = env::spawn_blocking(move || worker.run_due_jobs()).await {
                    // The job is cancelled instead if the runtime is shutting down.
                    if error.is_panic() {
                        error!("a housekeeping job panicked; shutting down");
                    }
                    this.shutdown.request();
                }
            }
        }));
    }

    /// Runs the scheduled jobs that are due. Once shutdown has been requested, the remaining jobs
    /// are left to the shutdown and the next startup. Blocks.
    pub fn run_due_jobs(&self) {
        let _running = self.running_jobs.lock();
        for job in self.until_shutdown(self.scheduler.take_due()) {
            self.run_job(job);
        }
    }

    pub fn run_expiration(&self) {
        Arc::clone(&self.schedules).catch_up(FIRING_TIMEOUT);
        self.run_due_jobs();
        let _running = self.running_jobs.lock();
        self.apply_retention();
        self.expire_producers();
    }

    /// Stops iterating once shutdown is requested, so that shutdown waits for one item rather than
    /// thousands.
    pub(super) fn until_shutdown<T>(
        &self,
        items: impl IntoIterator<Item = T>,
    ) -> impl Iterator<Item = T> {
        items.into_iter().take_while(|_| !self.shutdown.is_requested())
    }

    fn run_job(&self, job: Job) {
        match job {
            _ if deletes_users_records(&job)
                && self.partitions.delivery_context.is_recovering() =>
            {
                self.scheduler.schedule(RECOVERY_WAIT_MS, job);
            }
            Job::StartFiring(partition) => Arc::clone(&self.schedules).start_partition(&partition),
            Job::ReviewHold(partition) => Arc::clone(&self.schedules).review_hold(partition),
            Job::Sync(partition) => if_alive(&partition, |partition| partition.queue_sync()),
            Job::Checkpoint(directory) => {
                if_alive(&directory, |directory| self.checkpoint(&directory))
            }
            Job::ReleaseIdleLogs(directory) => {
                if_alive(&directory, |directory| self.release_idle_logs(&directory))
            }
            Job::ReviewSpace(directory, counted) => if_alive(&directory, |directory| {
                self.review_space(&directory, counted.map(|report| *report));
            }),
            Job::RemoveDeletedFiles(partition) => {
                if_alive(&partition, |partition| self.remove_deleted_files(&partition))
            }
            Job::StartCleanerBackoff(partition) => {
                // Changes during the backoff are cleaned in the same round.
                self.scheduler.schedule(self.cleaner_backoff_ms(&partition), Job::Clean(partition));
            }
            Job::Clean(partition) => if_alive(&partition, |partition| self.cleaner.add(partition)),
            Job::Tier(partition) => {
                if_alive(&partition, |partition| self.queue_for_tiering(&partition))
            }
            Job::SweepStore => self.tiering.iter().for_each(TieringThreads::sweep),
            Job::SweepStoreDaily => self.tiering.iter().for_each(TieringThreads::sweep_daily),
            Job::PurgeCheckpoints(directory) => {
                if_alive(&directory, |directory| self.purge_checkpoints(&directory))
            }
            Job::CheckDirectories(names) => {
                self.until_shutdown(names)
                    .for_each(|name| self.partitions.check_directory_of(&name));
            }
            Job::Reopen(topic, index) => self.reopen(topic, index),
            Job::CloseIdleLogs => self.close_idle_logs(),
            Job::RemoveDirectory(path) => self.remove_directory(path),
            Job::RetentionOf(partition) => {
                if_alive(&partition, |partition| self.apply_retention_to(&partition))
            }
            Job::RetentionOfTopic(topic) => self.apply_retention_to_topic(topic),
            Job::Retention => {
                self.apply_retention();
                self.scheduler
                    .schedule(self.settings.log_retention_check_interval_ms, Job::Retention);
            }
            Job::EvictProducers => self.evict_producers(),
            Job::RemoveExpiredTokens(tokens) => {
                tokens.remove_expired();
                self.schedule_token_expiry(tokens);
            }
            Job::ExpireProducers(generation) => {
                if generation == self.expiry_generation.load(Ordering::Relaxed) {
                    self.expire_producers();
                    self.schedule_expiry();
                }
            }
        }
    }

    pub fn schedule_token_expiry(&self, tokens: Arc<TokenStore>) {
        self.scheduler.schedule(tokens.check_interval_ms, Job::RemoveExpiredTokens(tokens));
    }

    fn reopen(&self, topic: TopicId, index: PartitionIndex) {
        let Some(topic) = self.metadata.image().topic_by_id(topic).cloned() else { return };
        if let Lookup::Closed(closed) = self.partitions.find_replica(&topic, index) {
            closed.reopen();
        }
    }

    /// Closes the files of all logs that have nothing to sync.
    pub fn close_idle_logs(&self) {
        if let Some(directory) = self.partitions.directories().first() {
            directory.open_logs().close_idle();
        }
    }

    fn remove_directory(&self, path: PathBuf) {
        match remove_deleted_directory(self.env.files.as_ref(), &path) {
            Ok(()) => {}
            Err(error) if is_resource_exhausted(&error) => {
                self.close_idle_logs();
                self.scheduler.schedule(REMOVAL_RETRY_MS, Job::RemoveDirectory(path));
            }
            Err(error) => {
                error!(directory = %path.display(), %error, "failed to remove the directory of a deleted partition; retrying at the next startup");
            }
        }
    }

    /// Removes the entries of deleted topics from the checkpoints of a directory.
    pub(super) fn purge_checkpoints(&self, directory: &Arc<LogDir>) {
        if let Err(error) = self.partitions.purge_checkpoints(directory) {
            warn!(directory = %directory.path().display(), %error, "cannot remove deleted topics from the checkpoints; retrying with the next checkpoint");
            directory.mark_changed();
        }
    }

    /// Syncs the partition manifest of a directory and drops the entries of deleted topics.
    fn compact_manifest(&self, directory: &LogDir) {
        let manifest = directory.manifest();
        let stale = &directory.stale;
        // Read the current image for each entry, because its topic may have just been created.
        let exists = |topic| self.metadata.image().topic_by_id(topic).is_some();
        let compacted = manifest.retain(|name, topic| exists(topic) || stale.is_on_disk(name));
        let compacted = compacted.and_then(|()| manifest.sync()).and_then(|()| {
            let Some(new_logs) = &directory.new_logs else { return Ok(()) };
            new_logs.retain(|name, topic| exists(topic) && manifest.topic_of(name).is_none())
        });
        if let Err(error) = compacted {
            warn!(directory = %directory.path().display(), %error, "cannot write the partition manifest; retrying with the next checkpoint");
        }
    }

    /// Schedules the next producer expiry pass, superseding the one scheduled before.
    pub(super) fn schedule_expiry(&self) {
        let generation = 1 + self.expiry_generation.fetch_add(1, Ordering::Relaxed);
        self.scheduler.schedule(self.expiry_interval_ms(), Job::ExpireProducers(generation));
    }

    /// Returns a quarter of the expiration time, within limits, so that a producer is not kept much
    /// longer than configured.
    pub(super) fn expiry_interval_ms(&self) -> i64 {
        let idle_ms = self.dynamic_config.get().producer_id_expiration_ms;
        (idle_ms / 4).clamp(EXPIRY_INTERVAL_MS_MIN, EXPIRY_INTERVAL_MS_MAX)
    }

    /// Writes the checkpoints of a directory if any of their offsets have changed.
    pub fn checkpoint(&self, directory: &Arc<LogDir>) {
        self.purge_checkpoints(directory);
        if directory.is_offline() || !directory.take_changed() {
            return;
        }
        self.compact_manifest(directory);
        self.partitions.take_interim_snapshots(directory);
        // This advances the recovery points to the snapshots.
        self.checkpoint_journal(directory, directory.take_checkpoint_scope());
        write_checkpoints(&self.partitions, directory);
    }

    /// Releases the resources of idle logs, and schedules another check if any log is still active.
    fn release_idle_logs(&self, directory: &Arc<LogDir>) {
        directory.begin_idle_check();
        directory.check_space();
        if self.partitions.open_in(directory).any(|log| log.lock().is_held_open_by_journal()) {
            self.checkpoint_journal(directory, CheckpointScope::Everything);
        }
        let partitions = self.until_shutdown(self.partitions.open_in(directory));
        // Use `count` rather than `any`, so that every log is visited.
        if partitions.filter(|partition| !partition.release_if_idle()).count() > 0 {
            directory.mark_active();
        }
    }

    fn expire_producers(&self) {
        let now = self.env.clock.expiry_time();
        let idle_ms = self.dynamic_config.get().producer_id_expiration_ms;
        for partition in self.partitions.open_partitions() {
            let mut appender = partition.lock();
            appender.log.expire_producers(now, idle_ms);
            if appender.is_idle() {
                // Retention, the cleaner or a coordinator may have reopened files since the log
                // became idle.
                appender.log.release_idle();
                partition.publish(&appender);
            }
        }
        env::trim_heap();
    }
}

/// Writes all offset checkpoints of a directory. A failure is retried by the periodic checkpoint.
pub(super) fn write_checkpoints(registry: &Arc<PartitionRegistry>, directory: &Arc<LogDir>) {
    for kind in CHECKPOINTS {
        if let Err(error) = registry.write_checkpoint(directory, kind) {
            warn!(checkpoint = kind.file_name(), %error, "failed to write the checkpoint; will retry");
            directory.mark_changed();
        }
    }
}

fn deletes_users_records(job: &Job) -> bool {
    match job {
        Job::Retention | Job::RetentionOfTopic(_) => true,
        Job::Clean(partition) => {
            partition.upgrade().is_some_and(|log| !is_internal(log.topic().name.as_str()))
        }
        _ => false,
    }
}

/// A job does nothing once its partition or directory is gone.
fn if_alive<T>(subject: &Weak<T>, job: impl FnOnce(Arc<T>)) {
    if let Some(subject) = subject.upgrade() {
        job(subject);
    }
}
