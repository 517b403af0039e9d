//! Lists new logs in the partition manifest, which is the last step in making them durable.

use std::io;

use highwater_env::{is_path_error, is_resource_exhausted};
use highwater_log::sync_new_log;

use crate::log_dir::LogDir;
use crate::partition::Partition;

/// Syncs the directories of `logs` and lists them, without waiting for a sync of their segments.
/// Errors are those of [`list_new_logs`]. Blocks.
pub(crate) fn complete_new_logs(directory: &LogDir, logs: &[&Partition]) -> io::Result<()> {
    let mut synced = Vec::new();
    for log in logs {
        let path = directory.path().join(log.name().to_string());
        match sync_new_log(directory.env().files.as_ref(), &path) {
            Ok(()) => synced.push(*log),
            // The log was deleted or has moved, or its own sync will report the error.
            Err(error) if is_path_error(&error) => {}
            Err(error) => return Err(fail_if_fatal(directory, error)),
        }
    }
    list_new_logs(directory, &synced)
}

/// Syncs `directory`, and then lists `logs`, whose own directories are synced, durably. An error
/// that is no lack of file descriptors or disk space takes the directory offline. Blocks.
pub fn list_new_logs(directory: &LogDir, logs: &[&Partition]) -> io::Result<()> {
    if logs.is_empty() {
        return Ok(());
    }
    let listed = directory.sync_dir().and_then(|()| record(directory, logs));
    listed.map_err(|error| fail_if_fatal(directory, error))
}

fn fail_if_fatal(directory: &LogDir, error: io::Error) -> io::Error {
    if !is_resource_exhausted(&error) {
        directory.metrics().sync_failures.increment();
        directory.fail(&format!("recording new logs failed: {error}"));
    }
    error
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
