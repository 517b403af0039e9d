//! Decides how many logs a checkpoint syncs at once.
//!
//! A commit waits for whatever the disk has queued before it. So while producers are active, a
//! checkpoint syncs one log at a time, and takes larger steps only as far as it must to end in
//! time.

use std::time::Duration;

use highwater_storage::journal::JournalStats;

/// A sync thread that needs one of the logs of a step waits for all of them.
const LOGS_PER_STEP_MAX: usize = 32;
/// Housekeeping, compaction and moves wait for a checkpoint.
const DURATION_WANTED: Duration = Duration::from_secs(4);
/// Without a commit for this long, no producer is expected to wait.
const QUIET_AFTER: Duration = Duration::from_millis(100);
/// The share of its logs by which a checkpoint may be behind.
const SLACK: f64 = 0.1;

/// The schedule of one checkpoint.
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
