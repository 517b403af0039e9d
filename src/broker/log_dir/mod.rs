//! The runtime state of the log directories.

pub(super) mod directory;
pub(super) mod disk_full;
pub(super) mod open_logs;
pub(super) mod stale_entries;
pub(super) mod stalls;
