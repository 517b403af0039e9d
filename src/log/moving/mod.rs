//! Moves a log to another log directory while it is being written and read (KIP-113; Kafka's
//! `ReplicaAlterLogDirsThread` and `LogManager.replaceCurrentWithFutureLog`).
//!
//! Kafka appends the records to the future log. Here the files are copied byte for byte, so
//! records, indexes, producer snapshots and leader epochs are identical, and readers' views stay
//! valid.
//!
//! 1. [`FutureLog::begin`] creates `topic-partition.<id>-future` with its `partition.metadata`.
//! 2. [`FutureLog::catch_up`] repeatedly copies a view, without a lock, while appends continue. If
//!    retention or the cleaner removes segments meanwhile, the next pass removes their copies.
//! 3. [`Log::complete_future_log`] copies the rest and syncs it, while the caller holds the log.
//! 4. The caller commits the move in the metadata, renames the directories, and calls
//!    [`Log::relocate`] and [`Log::finish_move`].
//!
//! `copy` implements the passes, and `segment_copy` the files of one segment.
//!
//! A `.log` file has the suffix `.cleaned` until it is complete, so that Kafka, on finding an
//! unfinished future log, deletes it and resumes after the last complete segment. After a restart
//! of Highwater, an unfinished copy starts over.
//!
//! | file | copied |
//! |---|---|
//! | `.log` and indexes of a sealed segment | once; again if the cleaner replaced it |
//! | `.log` of the active segment | in each pass, up to the end of the view |
//! | indexes of the active segment | in step 3, including entries in memory |
//! | `.snapshot` | in the next pass; those within the active segment in step 3 |
//! | `leader-epoch-checkpoint` | in step 3, from memory |
//! | the marks of lost offsets and of an unfinished cleaning round | in step 3 |
//! | the tier manifest | in step 3; remote segments stay where they are |

mod copy;
mod segment_copy;

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::is_resource_exhausted;
use highwater_records::format::leader_epochs;

pub use self::copy::FutureLog;
use super::read::view::LogView;
pub use super::write::append::PARTITION_METADATA;
use super::write::log::Log;
use crate::compaction::{Cancelled, Throttler};
use crate::write::directory_sync::Unsynced;

/// The snapshot of a log that one pass copies.
#[derive(Clone, Debug)]
pub struct CopySource {
    view: Arc<LogView>,
    directory: Arc<Path>,
}

impl CopySource {
    pub fn log_start_offset(&self) -> highwater_types::Offset {
        self.view.log_start
    }
}

/// Why copying failed. The source log is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error("copying to the future log was cancelled")]
    Stopped,
    /// Source files were deleted during the pass; the next pass uses a new view.
    #[error("segments were deleted while they were copied")]
    Changed,
    #[error("the target disk is full, or file descriptors are exhausted")]
    NoRoom,
    #[error("reading the log failed: {0}")]
    Source(io::Error),
    /// The future log cannot be written or synced. This is fatal for the target directory.
    #[error("writing the future log failed: {0}")]
    Target(io::Error),
}

impl CopyError {
    pub fn from_target(error: io::Error) -> Self {
        if is_resource_exhausted(&error) { Self::NoRoom } else { Self::Target(error) }
    }

    /// Classifies an error of a source file that must exist.
    pub(super) fn from_source(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::Changed,
            _ if is_resource_exhausted(&error) => Self::NoRoom,
            _ => Self::Source(error),
        }
    }
}

/// The last pass is not throttled: little is left to copy, and appends are blocked meanwhile.
#[derive(Debug)]
struct Unthrottled;

impl Throttler for Unthrottled {
    fn go_on(&self, _bytes: u64) -> Result<(), Cancelled> {
        Ok(())
    }
}

impl Log {
    /// Takes a snapshot of the log for [`FutureLog::catch_up`].
    pub fn copy_source(&self) -> CopySource {
        CopySource { view: Arc::clone(&self.view), directory: Arc::clone(&self.directory) }
    }

    /// Copies the rest and syncs the future log, which then equals the log until the next append.
    /// Writes nothing to the log itself, whose disk may be full. Blocks.
    pub fn complete_future_log(&mut self, future_log: &mut FutureLog) -> Result<(), CopyError> {
        self.check_not_failed().map_err(CopyError::Source)?;
        let source = self.copy_source();
        future_log.catch_up(&source, &Unthrottled)?;
        let indexes = self.active.index_tails();
        let entries = self.leader_epoch_cache.entries();
        let epochs = (!entries.is_empty()).then(|| leader_epochs::encode(entries));
        let indexes = (!self.active.lacks_log_file()).then_some(indexes.as_slice());
        future_log.complete(&source, indexes, epochs.as_deref())
    }

    /// Runs `rename`, after which the log's files are in `to`. No file can be opened meanwhile, and
    /// handles that readers hold stay valid. If `rename` fails, the location is unchanged.
    pub fn relocate(
        &mut self,
        to: &Arc<Path>,
        rename: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let segments = self.segments.local().iter().chain([&self.segments.active]);
        let mut locks: Vec<_> = segments.map(|segment| segment.files.lock()).collect();
        rename()?;
        locks.iter_mut().for_each(|files| files.move_to(to));
        drop(locks);
        self.directory = Arc::clone(to);
        Ok(())
    }

    /// Runs `rename`, which renames the log's old directory to `old_directory`. Readers of segments
    /// that await deletion find them there.
    pub fn retire_directory(
        &mut self,
        old_directory: &Arc<Path>,
        rename: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let mut locks: Vec<_> =
            self.pending_deletions.iter().map(|waiting| waiting.segment.lock()).collect();
        rename()?;
        locks.iter_mut().for_each(|files| files.move_to(old_directory));
        Ok(())
    }

    /// Resets the sync state after the switch, since everything in the future log is durable.
    pub fn finish_move(&mut self) {
        self.active.reset_after_move();
        self.unsynced = Unsynced::default();
        // These files are deleted with the old directory.
        self.pending_deletions.clear();
        self.recovery_point = self.log_end_offset;
        self.sealed_synced_offset = self.active_base_offset();
        self.checkpointed_epochs = Arc::clone(&self.leader_epoch_cache);
        self.has_metadata = true;
        self.directory_is_new = false;
    }
}
