//! Startup and shutdown.

pub(super) mod checkpoint_entries;
pub(super) mod discovery;
pub(super) mod future_logs;
pub(super) mod recovery;
pub(super) mod shutdown;
pub(super) mod startup;
