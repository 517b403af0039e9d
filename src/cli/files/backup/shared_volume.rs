//! Keeps an archive that is written to the broker's own volume from filling it.

use std::io;
use std::path::{Path, PathBuf};

use highwater_env::FileSystem;

/// A volume that has both the archive and a log directory.
#[derive(Debug)]
pub(super) struct SharedVolume<'a> {
    files: &'a dyn FileSystem,
    log_dir: &'a Path,
    /// `highwater.disk.floor.bytes`.
    configured_floor_bytes: u64,
}

impl<'a> SharedVolume<'a> {
    /// Returns `None` if `directory` is on another volume than each of the log directories.
    pub(super) fn find(
        files: &'a dyn FileSystem,
        directory: &Path,
        log_dirs: &'a [PathBuf],
        configured_floor_bytes: u64,
    ) -> Option<Self> {
        let (device, _) = files.file_id(directory)?;
        let log_dir =
            log_dirs.iter().find(|path| files.file_id(path).is_some_and(|id| id.0 == device))?;
        Some(Self { files, log_dir, configured_floor_bytes })
    }

    /// Leaves half as much again as the floor, so that producers are not refused meanwhile.
    pub(super) fn admit(&self, bytes: usize) -> io::Result<()> {
        let space = self.files.space(self.log_dir)?;
        let floor_bytes = space.floor_bytes(self.configured_floor_bytes);
        if space.usable_bytes >= floor_bytes + floor_bytes / 2 + bytes as u64 {
            return Ok(());
        }
        let cause = format!(
            "the archive would take the free space that the broker needs in {}; write it to \
             another volume",
            self.log_dir.display()
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, cause))
    }
}
