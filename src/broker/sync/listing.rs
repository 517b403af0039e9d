//! The last step in making new logs durable, after their own directories have been synced.

use std::io;

use highwater_env::{is_path_error, is_resource_exhausted};

use crate::log_dir::LogDir;
use crate::partition::Partition;

/// Syncs `directory`, and then lists `logs` in its manifest, durably. An error that is no lack of
/// file descriptors or disk space takes the directory offline. Blocks.
pub(crate) fn list_new_logs(directory: &LogDir, logs: &[&Partition]) -> io::Result<()> {
    if logs.is_empty() {
        return Ok(());
    }
    let listed = directory.sync_dir().and_then(|()| record(directory, logs));
    listed.inspect_err(|error| {
        if !is_resource_exhausted(error) {
            directory.metrics().sync_failures.increment();
            directory.fail(&format!("recording new logs failed: {error}"));
        }
    })
}

fn record(directory: &LogDir, logs: &[&Partition]) -> io::Result<()> {
    let manifest = directory.manifest();
    for log in logs {
        match manifest.record_first(log.topic().id, log.name()) {
            Ok(()) => log.mark_listed(),
            // The log is durable, so its records need not wait. Its next sync tries again.
            Err(error) if is_resource_exhausted(&error) || is_path_error(&error) => {}
            Err(error) => return Err(error),
        }
    }
    // Not to be mistaken for an error that may be retried.
    manifest.sync().map_err(io::Error::other)
}
