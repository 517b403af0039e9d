//! Shuts the broker down, and determines whether the shutdown was clean.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::log_dir::LogDir;
use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::sync::list_new_logs;
use highwater_env as env;
use highwater_log::sync_new_log;
use highwater_metadata::MetadataError;
use highwater_storage::CleanShutdown;

use crate::Broker;

/// The first error of a shutdown. The affected log directories get no clean shutdown marker, so the
/// next startup recovers them.
#[derive(Debug, thiserror::Error)]
pub enum CloseError {
    /// A log or checkpoint in this directory could not be written. The cause has been logged.
    #[error("{} went offline", .0.display())]
    Directory(PathBuf),
    /// The metadata log could not be closed. This affects all directories.
    #[error("the metadata log could not be closed: {0}")]
    Metadata(#[from] MetadataError),
    /// The clean shutdown marker could not be written. Everything else is on disk.
    #[error("failed to write the clean shutdown marker in {}: {}", .0.display(), .1)]
    Mark(PathBuf, io::Error),
    /// A thread panicked while closing logs, and the panic has been reported. This affects all
    /// directories.
    #[error("closing the logs panicked")]
    Panicked,
}

impl Broker {
    /// Lets the dead letters in progress finish for at most `timeout`, so that the next start does
    /// not repeat them, and begins no others.
    pub async fn stop_dead_letters(&self, timeout: Duration) {
        self.dead_letters.stop(timeout).await;
    }

    /// False while a shutdown would not be clean, because the transactions that logs had open at
    /// startup are not reconciled with their coordinator yet.
    pub fn has_reconciled_transactions(&self) -> bool {
        self.coordinators.has_reconciled_transactions()
    }

    /// Stops the background work, syncs and closes every log, writes the checkpoints, closes the
    /// metadata store, and writes the clean shutdown marker in each directory that qualifies. The
    /// front ends must already have stopped. Blocks.
    ///
    /// # Errors
    /// After an error, everything else is still closed. A directory that was already offline is not
    /// an error.
    pub fn close(&self) -> Result<(), CloseError> {
        let mut online = self.partitions.directories().to_vec();
        online.retain(|directory| !directory.is_offline());
        self.stop_background();
        let has_reconciled = self.has_reconciled_transactions();
        let logs = self.close_partitions();
        let mark = CleanShutdown { broker_epoch: Some(self.metadata.broker_epoch()) };
        let closed = logs.and(self.metadata.close().map_err(CloseError::from));
        let marked = self.close_directories((closed.is_ok() && has_reconciled).then_some(mark));
        match online.iter().find(|directory| directory.is_offline()) {
            Some(failed) => Err(CloseError::Directory(failed.path().to_path_buf())),
            None => closed.and(marked),
        }
    }

    /// Afterwards, files change only through partitions that are already open.
    fn stop_background(&self) {
        self.shutdown.request();
        self.coordinators.stop();
        // Request these syncs first, as one group: waiting for the recovery or removal of a large
        // log may exceed the shutdown timeout.
        self.partitions.open_partitions().iter().for_each(sync_unless_idle);
        self.persistence.hand_over();
        self.background.close();
        self.partitions.close();
    }

    fn close_partitions(&self) -> Result<(), CloseError> {
        self.background.close_idle_logs();
        let mut partitions = self.partitions.open_partitions();
        for partition in &partitions {
            partition.retire();
            // Closing a log advances its recovery point.
            partition.directory().mark_changed();
        }
        self.sync_threads.close();
        // Logs are closed from the end of the list, so the active ones go first and free their
        // descriptors for the idle ones.
        partitions.sort_by_cached_key(|partition| !partition.lock().is_idle());
        let closed = close_logs(partitions, self.partitions.open_parallelism());
        for directory in self.partitions.directories() {
            if closed.is_ok() {
                self.list_closed_logs(directory);
            }
            self.background.checkpoint(directory);
        }
        closed
    }

    /// Completes the new logs of `directory`, which `close_log` has synced.
    fn list_closed_logs(&self, directory: &Arc<LogDir>) {
        let open: Vec<_> = self.partitions.open_in(directory).collect();
        let new: Vec<_> = open.iter().map(Arc::as_ref).filter(|log| log.is_new_log()).collect();
        if !directory.is_offline()
            && let Err(error) = list_new_logs(directory, &new)
        {
            directory.fail(&format!("syncing the directories of new logs failed: {error}"));
        }
    }

    /// Closes every log directory, writing `mark` in those that need no recovery.
    fn close_directories(&self, mark: Option<CleanShutdown>) -> Result<(), CloseError> {
        let mut outcome = Ok(());
        for directory in self.partitions.directories() {
            // A log that was not opened after an unclean shutdown has not been recovered, so the
            // next startup must recover the directory again.
            let recovered =
                !directory.needs_recovery() || self.partitions.unopened(directory).is_empty();
            let closed = directory.close(if recovered { mark } else { None });
            outcome = outcome.and(
                closed.map_err(|error| CloseError::Mark(directory.path().to_path_buf(), error)),
            );
        }
        outcome
    }
}

/// Skips idle logs, because there may be more of them than can be open at once.
fn sync_unless_idle(partition: &Arc<Partition>) {
    if !partition.lock().is_idle() {
        partition.queue_sync();
    }
}

/// Closes logs in parallel, because each waits for a few small fsyncs.
fn close_logs(partitions: Vec<Arc<Partition>>, parallelism: usize) -> Result<(), CloseError> {
    let closed =
        env::map_parallel("close", parallelism, partitions, |partition| close_log(&partition));
    closed.map(drop).map_err(|_| CloseError::Panicked)
}

fn close_log(partition: &Partition) {
    if partition.directory().is_offline() {
        return;
    }
    let directory = Arc::clone(&partition.directory());
    let close = || {
        if partition.is_new_log() {
            sync_new_log(directory.env().files.as_ref(), &partition.path())?;
        }
        let mut appender = partition.lock();
        appender.log.close_or_defer().inspect(|_| partition.list_segments(&appender))
    };
    if let Err(error) = directory.open_logs().retry(close) {
        // An offline directory gets no clean shutdown marker.
        directory.fail(&format!("closing {} failed: {error}", partition.name()));
    }
}
