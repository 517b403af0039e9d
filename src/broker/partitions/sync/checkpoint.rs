//! Checkpoints the journal: syncs the segments of journaled batches, so that the journal's space
//! can be reused. It runs beside the sync threads, whose commits continue meanwhile.
//!
//! A commit waits for whatever the disk has queued before it. So while producers are active, a
//! checkpoint syncs one log at a time, and takes larger steps only as far as it must to end in
//! time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::is_resource_exhausted;
use highwater_storage::journal::{CheckpointScope, JournalStats};

use super::group::sync_logs;
use super::pool::SyncPool;
use crate::log_dir::LogDir;
use crate::partition::Partition;

/// The commits that producers wait for share the disk with this many fsyncs.
const PARALLEL_MAX: usize = 4;

/// `open_partitions` lists the partitions in `directory`. After an error the journal keeps its
/// batches; unless disk space or file descriptors ran out, the directory is then offline. Blocks.
pub(crate) fn checkpoint_journal(
    directory: &Arc<LogDir>,
    scope: CheckpointScope,
    open_partitions: impl Fn() -> Vec<Arc<Partition>>,
) -> io::Result<()> {
    let sync_journaled_logs = || {
        let mut partitions = open_partitions();
        partitions.retain(|partition| partition.lock().relies_on_journal());
        let deferred = sync_in_steps(directory, &partitions);
        if directory.is_offline() {
            return Err(io::Error::other("the log directory is offline"));
        }
        if deferred > 0 {
            let text = "a log could not be synced: disk full or out of file descriptors";
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
        Ok(())
    };
    directory.journal().checkpoint(scope, sync_journaled_logs).inspect_err(|error| {
        if !is_resource_exhausted(error) {
            directory.fail(&format!("checkpointing the journal failed: {error}"));
        }
    })
}

/// Syncs those of `partitions` that are in `directory`, beside its sync threads. Blocks.
pub(crate) fn sync_now(directory: &LogDir, partitions: &[Arc<Partition>]) {
    let mut pool = SyncPool::new(Arc::clone(&directory.env().files), PARALLEL_MAX);
    sync_step(&mut pool, directory, partitions);
}

/// Returns the number of logs whose sync was deferred. Their sync threads retry it.
fn sync_in_steps(directory: &LogDir, partitions: &[Arc<Partition>]) -> usize {
    let env = directory.env();
    let journal = directory.journal();
    let mut pool = SyncPool::new(Arc::clone(&env.files), PARALLEL_MAX);
    let pace = Pace {
        logs: partitions.len(),
        started_at: env.clock.monotonic(),
        written_bytes: journal.stats().written_bytes,
        free_bytes: journal.file_bytes_max(),
    };
    let mut done = 0;
    let mut deferred = 0;
    while done < partitions.len() {
        let step = pace.step(done, &journal.stats(), env.clock.monotonic());
        deferred += sync_step(&mut pool, directory, &partitions[done..][..step]);
        done += step;
    }
    deferred
}

fn sync_step(pool: &mut SyncPool, directory: &LogDir, partitions: &[Arc<Partition>]) -> usize {
    let mut partitions: Vec<_> = partitions.iter().collect();
    let _locks = Partition::lock_syncs(&mut partitions);
    let mut taken = Vec::new();
    for &partition in &partitions {
        if let Some(sync) = Partition::take_for_checkpoint(partition, directory) {
            taken.push((partition, sync));
        }
    }
    taken.iter().flat_map(|(_, taken)| &taken.work.files).for_each(|file| file.begin_sync());
    sync_logs(pool, taken);
    let deferred = partitions.iter().filter(|partition| partition.sync_retries() > 0);
    deferred.inspect(|partition| partition.queue_log_sync()).count()
}

/// A sync thread that needs one of the logs of a step waits for all of them.
const LOGS_PER_STEP_MAX: usize = 32;
/// Housekeeping, compaction and moves wait for a checkpoint.
const DURATION_WANTED: Duration = Duration::from_secs(4);
/// Without a commit for this long, no producer is expected to wait.
const QUIET_AFTER: Duration = Duration::from_millis(100);
/// The share of its logs by which a checkpoint may be behind.
const SLACK: f64 = 0.1;

#[derive(Debug)]
pub(super) struct Pace {
    pub(super) logs: usize,
    /// On the monotonic clock.
    pub(super) started_at: Duration,
    /// [`JournalStats::written_bytes`] at the start.
    pub(super) written_bytes: u64,
    /// What commits can write from then on until the journal is full.
    pub(super) free_bytes: u64,
}

impl Pace {
    /// Returns the size of the step that follows the first `done` logs.
    pub(super) fn step(&self, done: usize, journal: &JournalStats, now: Duration) -> usize {
        let by_time = now.saturating_sub(self.started_at).div_duration_f64(DURATION_WANTED);
        let written_bytes = journal.written_bytes - self.written_bytes;
        // Half of the free space is a margin.
        let by_space = 2.0 * written_bytes as f64 / self.free_bytes as f64;
        let is_behind = done as f64 / self.logs as f64 + SLACK < by_time.max(by_space);
        let is_quiet = now.saturating_sub(journal.last_commit_at) >= QUIET_AFTER;
        let step = if is_behind || is_quiet { LOGS_PER_STEP_MAX } else { 1 };
        step.min(self.logs - done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACE: Pace =
        Pace { logs: 1_000, started_at: Duration::ZERO, written_bytes: 500, free_bytes: 1_000 };

    fn step(done: usize, written_bytes: u64, last_commit_ms: u64, now_ms: u64) -> usize {
        let mut journal = JournalStats::default();
        journal.written_bytes = PACE.written_bytes + written_bytes;
        journal.last_commit_at = Duration::from_millis(last_commit_ms);
        PACE.step(done, &journal, Duration::from_millis(now_ms))
    }

    #[test]
    fn a_checkpoint_on_schedule_syncs_one_log_at_a_time_beside_commits() {
        assert_eq!(step(0, 1, 0, 1), 1);
        assert_eq!(step(500, 250, 2_000, 2_000), 1);
    }

    #[test]
    fn a_checkpoint_hurries_when_space_or_time_runs_out_or_nobody_commits() {
        assert_eq!(step(500, 400, 10, 10), LOGS_PER_STEP_MAX);
        assert_eq!(step(500, 0, 3_000, 3_000), LOGS_PER_STEP_MAX);
        assert_eq!(step(500, 0, 0, 200), LOGS_PER_STEP_MAX);
        assert_eq!(step(995, 0, 0, 200), 5, "the last step is what is left");
    }
}
