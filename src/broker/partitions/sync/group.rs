//! Syncs one group of partitions: with a commit of the journal where that suffices, and otherwise
//! with fsyncs of their own files. The last step in making a new log durable is to list it in the
//! partition manifest.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use highwater_env::{is_path_error, is_resource_exhausted};
use highwater_log::sync_new_log;
use highwater_storage::journal::CommitError;
use highwater_types::DirectoryId;

use super::pool::{SyncFailed, SyncPool, WriteBack};
use crate::log_dir::LogDir;
use crate::partition::{JournaledAppends, Partition, TakenSync, WRITE_BACK_BYTES};

pub(super) type TakenLog<'a> = (&'a Arc<Partition>, TakenSync);

/// Syncs the partitions that a sync thread of `directory_id` has dequeued. Blocks.
pub(super) fn sync_group(
    pool: &mut SyncPool,
    write_back: &mut WriteBack,
    directory_id: DirectoryId,
    group: &[Arc<Partition>],
) {
    let mut directories = group.iter().map(|partition| partition.directory());
    let directory = directories
        .find(|directory| directory.id() == directory_id)
        .map(|directory| Arc::clone(&directory));
    if directory.as_ref().is_some_and(|directory| directory.is_offline()) {
        return group.iter().for_each(|partition| partition.release_waiters());
    }
    let mut journaled = Vec::with_capacity(group.len());
    let mut others = Vec::new();
    for partition in group {
        match directory.as_ref().and_then(|_| partition.take_journaled(directory_id)) {
            Some(appends) => journaled.push((partition, appends)),
            None => others.push(partition),
        }
    }
    if let Some(directory) = directory
        && !journaled.is_empty()
    {
        let bytes = commit_journal(&directory, &journaled);
        // Twice the rate of the commits keeps up, and spreads out logs that are due together.
        let count = 1 + (2 * bytes / WRITE_BACK_BYTES) as usize;
        let due = journaled.iter().filter(|(_, appends)| appends.is_write_back_due);
        let files = due.take(count).filter_map(|(partition, _)| partition.take_write_back());
        files.for_each(|file| write_back.start(file));
    }
    let _locks = Partition::lock_syncs(&mut others);
    let mut taken = Vec::new();
    for &partition in &others {
        if let Some(sync) = Partition::take_sync(partition, directory_id) {
            taken.push((partition, sync));
        }
    }
    sync_logs(pool, taken);
}

/// Returns the bytes written to the journal.
fn commit_journal(directory: &LogDir, journaled: &[(&Arc<Partition>, JournaledAppends)]) -> u64 {
    // Replay takes a log that the manifest does not list for one whose directory was never synced.
    let listed = directory.manifest().sync().map_err(CommitError::Io);
    let bytes = match listed.and_then(|()| directory.journal().commit()) {
        Ok(bytes) => bytes,
        Err(CommitError::Suspended) => {
            journaled.iter().for_each(|(partition, _)| partition.queue_log_sync());
            return 0;
        }
        Err(CommitError::Io(error)) => {
            directory.metrics().sync_failures.increment();
            directory.fail(&format!("syncing the journal failed: {error}"));
            journaled.iter().for_each(|(partition, _)| partition.release_waiters());
            return 0;
        }
    };
    for (partition, appends) in journaled {
        match partition.is_offline() {
            true => partition.release_waiters(),
            false => partition.journal_committed(*appends),
        }
    }
    bytes
}

/// Syncs the files of logs in one directory, whose sync locks the caller holds. Blocks.
pub(super) fn sync_logs(pool: &mut SyncPool, mut taken: Vec<TakenLog<'_>>) {
    let Some((_, first)) = taken.first_mut() else { return };
    let directory = Arc::clone(&first.directory);
    // Another thread's fsync of one of these files may just have failed, and consumed the error.
    if directory.is_offline() {
        return taken.iter().for_each(|(partition, _)| partition.release_waiters());
    }
    // A log that was synced at its creation has an unsynced entry in the manifest.
    let manifest = directory.manifest().unsynced();
    first.work.files.extend(manifest.iter().map(|appends| Arc::clone(&appends.file)));
    let mut failed =
        pool.sync_all(taken.iter().map(|(_, taken)| (&taken.work, taken.new_log.clone())));
    failed.retain(|failed| !was_renamed(&taken[failed.work], &failed.error));
    let mut deferred: BTreeSet<usize> =
        failed.extract_if(.., |failed| failed.is_retriable()).map(|failed| failed.work).collect();
    if let Some(appends) = manifest
        && failed.is_empty()
    {
        directory.manifest().mark_synced(&appends);
    }
    // A path error fails only the partition that it concerns. That does not hold for a file: the
    // journal must then keep the batches that it may have lost.
    let path_errors =
        failed.extract_if(.., |failed| failed.is_directory && is_path_error(&failed.error));
    path_errors.for_each(|SyncFailed { work, error, .. }| taken[work].0.fail("syncing", &error));
    if let Some(SyncFailed { work, error, .. }) = failed.first() {
        directory.metrics().sync_failures.increment();
        directory.fail(&format!("syncing {} failed: {error}", taken[*work].0.name()));
        return taken.iter().for_each(|(partition, _)| partition.release_waiters());
    }
    let new_logs = synced_new_logs(&taken, &deferred);
    let logs: Vec<_> = new_logs.iter().map(|work| taken[*work].0.as_ref()).collect();
    if list_new_logs(&directory, &logs).is_err() {
        deferred.extend(new_logs);
    }
    for (work, (partition, taken)) in taken.iter().enumerate() {
        if partition.is_offline() {
            // The partition failed, or its directory went offline concurrently. Nothing else would
            // release the waiters of this sync.
            partition.release_waiters();
        } else if deferred.contains(&work) {
            partition.defer_sync(taken);
        } else {
            partition.synced(taken);
        }
    }
}

/// Returns the indexes of the new logs that are to be listed. One that has failed is among them, so
/// that it stays offline after a restart.
fn synced_new_logs(taken: &[TakenLog<'_>], deferred: &BTreeSet<usize>) -> Vec<usize> {
    let synced = (0..taken.len()).filter(|work| {
        let (partition, taken) = &taken[*work];
        taken.new_log.is_some()
            && !deferred.contains(work)
            && !partition.is_retired()
            && Arc::ptr_eq(&partition.directory(), &taken.directory)
    });
    synced.collect()
}

/// Returns true if the error only means that the partition directory was renamed: by a topic
/// deletion, which released all waiters, or by a move, which synced everything.
fn was_renamed((partition, taken): &TakenLog<'_>, error: &io::Error) -> bool {
    if error.kind() != io::ErrorKind::NotFound {
        return false;
    }
    // A move renames the old directory before it updates the partition's directory, both under the
    // partition's lock.
    let _no_move = partition.lock();
    partition.is_retired() || !Arc::ptr_eq(&partition.directory(), &taken.directory)
}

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
