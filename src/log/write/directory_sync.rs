//! Directory syncs of a log. Unlike a file sync they need a new descriptor, and they can be retried
//! after running out of descriptors or disk space, because no dirty page is lost.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_config::Durability;
use highwater_env::{File, is_resource_exhausted};

use super::log::Log;
use crate::error::OpenError;
use crate::segment::FileKind;

impl Log {
    /// Adds directories to the next sync, so that no later append counts as durable before they are
    /// synced.
    pub fn defer_directory_syncs(&mut self, directories: impl IntoIterator<Item = PathBuf>) {
        let pending = &mut self.unsynced.directories;
        pending.extend(directories);
        pending.dedup();
    }

    /// Reopens the active segment if it was closed with unsynced appends.
    pub fn reopen_for_sync(&mut self) -> io::Result<()> {
        if self.unsynced.active {
            self.active.log()?;
        }
        Ok(())
    }

    /// True if [`Log::release_idle`] would close the active segment.
    pub fn may_close_files(&self) -> bool {
        self.recovery_point == self.log_end_offset || self.settings.durability == Durability::Os
    }

    /// Syncs what recovery has written. [`OpenError::Sync`] is fatal; after [`OpenError::Io`] the
    /// log may be opened again. Blocks.
    pub fn sync_after_open(&mut self) -> Result<(), OpenError> {
        let directory = self.directory.to_path_buf();
        let retriable = |source| OpenError::Io { directory: directory.clone(), source };
        let fatal = |source| OpenError::Sync { directory: directory.clone(), source };
        self.reopen_for_sync().map_err(retriable)?;
        let Some(work) = self.take_sync_work() else { return Ok(()) };
        work.files.iter().for_each(|file| file.begin_sync());
        work.files.iter().try_for_each(|file| sync_or_drop_cache(file.as_ref())).map_err(fatal)?;
        let synced = work.directories.iter().try_for_each(|path| self.env.files.sync_dir(path));
        synced.map_err(|error| {
            if is_resource_exhausted(&error) { retriable(error) } else { fatal(error) }
        })?;
        self.mark_synced(&work);
        Ok(())
    }

    /// Makes the directory and one segment file durable, so that their absence at a later startup
    /// proves that they were deleted. Blocks.
    pub fn persist_directory(&mut self) -> io::Result<()> {
        let segment = self.segments.active.files.path(FileKind::Log);
        if self.active.lacks_log_file() && self.env.files.stat(&segment)?.is_some() {
            // The file was created and synced with the directory, so the first append needs no
            // directory sync.
            self.active.mark_created();
        } else if self.active.lacks_log_file() {
            self.active.log()?;
            self.active.release_files()?;
            if let Err(error) = self.env.files.sync_dir(&self.directory) {
                self.unsynced.directories.push(self.directory.to_path_buf());
                return Err(error);
            }
        }
        self.sync_new_directory()
    }

    /// As [`Log::close`]; may be called again after it has failed for lack of a descriptor.
    pub fn close_or_defer(&mut self) -> io::Result<()> {
        let pending = self.unsynced.directories.clone();
        self.close().inspect_err(|_| {
            let own = self.directory.to_path_buf();
            self.defer_directory_syncs(pending.into_iter().chain([own]));
        })
    }
}

/// What was written since the last sync.
#[derive(Debug, Default)]
pub(crate) struct Unsynced {
    /// The active `.log` has unsynced appends.
    pub(crate) active: bool,
    pub(crate) files: Vec<Arc<dyn File>>,
    pub(crate) directories: Vec<PathBuf>,
}

impl Unsynced {
    pub(crate) fn is_empty(&self) -> bool {
        !self.active && self.files.is_empty() && self.directories.is_empty()
    }
}

/// Syncs a file. On failure its cached pages are dropped, so that no reader sees data that is not
/// on disk.
pub(crate) fn sync_or_drop_cache(file: &dyn File) -> io::Result<()> {
    file.sync().inspect_err(|_| {
        // The next recovery drops them again.
        let _ = file.drop_cache();
    })
}
