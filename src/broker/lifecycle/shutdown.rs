//! The stop of the broker's data, and whether it was a clean one.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::broker::Broker;
use crate::broker::partition::Partition;
use crate::env;
use crate::metadata::MetadataError;
use crate::storage::CleanShutdown;

/// The first thing that went wrong in a stop. The directories that it concerns have no mark of a clean one: the next start recovers
/// them.
#[derive(Debug, thiserror::Error)]
pub enum CloseError {
    /// A log or a checkpoint of this directory could not be written, as was logged then.
    #[error("{} went offline", .0.display())]
    Directory(PathBuf),
    /// Concerns all directories.
    #[error("the metadata log could not be closed: {0}")]
    Metadata(#[from] MetadataError),
    /// All else is on disk.
    #[error("{} could not be marked: {}", .0.display(), .1)]
    Mark(PathBuf, io::Error),
    /// A fault of ours, which was reported when it happened. Concerns all directories.
    #[error("closing the logs panicked")]
    Panicked,
}

impl Broker {
    /// Ends the background work, syncs and closes every log, writes the checkpoints, closes the metadata store and marks the
    /// stop as clean where everything is. The front ends have stopped before. Blocks.
    ///
    /// # Errors
    /// Whatever fails, all the rest is closed. A directory that was offline before is no failure of the stop.
    pub fn close(&self) -> Result<(), CloseError> {
        let mut online = self.partitions.directories().to_vec();
        online.retain(|directory| !directory.is_offline());
        self.end_background();
        let logs = self.close_partitions();
        let mark = CleanShutdown { broker_epoch: Some(self.metadata.broker_epoch()) };
        let closed = logs.and(self.metadata.close().map_err(CloseError::from));
        let marked = self.close_directories(closed.is_ok().then_some(mark));
        match online.iter().find(|directory| directory.is_offline()) {
            Some(failed) => Err(CloseError::Directory(failed.path().to_path_buf())),
            None => closed.and(marked),
        }
    }

    /// Afterwards nobody changes a file but through a partition that is open, and no further one is opened.
    fn end_background(&self) {
        self.shutdown.request();
        self.coordinators.stop_groups();
        self.coordinators.stop_transactions();
        // In one group, and first: the recovery or removal of a large log may take longer than the stop is given.
        self.partitions.open_partitions().iter().for_each(sync_unless_resting);
        self.background.close();
        self.partitions.close();
    }

    fn close_partitions(&self) -> Result<(), CloseError> {
        self.background.close_idle_logs();
        let mut partitions = self.partitions.open_partitions();
        for partition in &partitions {
            partition.retire();
            // Closing moves the recovery point.
            partition.directory().mark_changed();
        }
        self.sync_threads.close();
        // The last are closed first, and give their descriptors to the others.
        partitions.sort_by_cached_key(|partition| !partition.lock().rests());
        let closed = close_logs(partitions, self.partitions.logs_at_a_time());
        for directory in self.partitions.directories() {
            self.background.checkpoint(directory);
        }
        closed
    }

    /// Closes every directory, with `mark` those that the next start need not look at.
    fn close_directories(&self, mark: Option<CleanShutdown>) -> Result<(), CloseError> {
        let mut outcome = Ok(());
        for directory in self.partitions.directories() {
            // What was not opened after an unclean stop was not recovered either, so the next start must look again.
            let recovered =
                !directory.needs_recovery() || self.partitions.unopened(directory).is_empty();
            let closed = directory.close(mark.filter(|_| recovered));
            outcome = outcome.and(
                closed.map_err(|error| CloseError::Mark(directory.path().to_path_buf(), error)),
            );
        }
        outcome
    }
}

/// Those that rest may be more than can be open at once.
fn sync_unless_resting(partition: &Arc<Partition>) {
    if !partition.lock().rests() {
        partition.queue_sync();
    }
}

/// Closes logs, several at a time: each waits for a few small syncs.
fn close_logs(partitions: Vec<Arc<Partition>>, at_a_time: usize) -> Result<(), CloseError> {
    let threads = partitions.len().min(at_a_time);
    let left = Arc::new(Mutex::new(partitions));
    let closing: Vec<_> = (1..threads)
        .filter_map(|_| {
            let left = Arc::clone(&left);
            // Without a thread the others do its part.
            env::spawn_thread("close", move || close_each(&left)).ok()
        })
        .collect();
    close_each(&left);
    let panics = closing.into_iter().filter_map(|thread| thread.join().err()).count();
    if panics == 0 { Ok(()) } else { Err(CloseError::Panicked) }
}

fn close_each(left: &Mutex<Vec<Arc<Partition>>>) {
    // The guard is gone before the work begins: others take theirs meanwhile.
    while let Some(partition) = { left.lock().pop() } {
        if partition.directory().is_offline() {
            continue;
        }
        let closed =
            partition.directory().open_logs().retry(|| partition.lock().log.close_or_defer());
        if let Err(error) = closed {
            // The stop is not marked as clean then.
            partition.directory().fail(&format!("closing {} failed: {error}", partition.name()));
        }
    }
}
