//! What a journal has written, and where its time has gone.

use std::time::Duration;

/// The totals of a journal since startup.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct JournalStats {
    pub written_bytes: u64,
    pub commits: u64,
    /// The time of the commits up to their sync.
    pub write_time: Duration,
    pub sync_time: Duration,
    /// On the monotonic clock.
    pub last_commit_at: Duration,
    pub checkpoints: u64,
    pub checkpoint_time: Duration,
}
