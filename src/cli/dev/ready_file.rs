//! The file that tells a fixture where the broker is.

use std::io;
use std::path::{Path, PathBuf};

use highwater_cli_base::CommandError;
use highwater_env::{Disk, FileSystem, create_private, write_public};
use highwater_observe::warn;

/// A file that exists only while the broker does.
pub(super) struct ReadyFile(PathBuf);

/// Who may read the file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Readers {
    /// As the umask allows.
    Default,
    /// The file may have a password.
    Owner,
}

impl ReadyFile {
    /// Removes the file of an earlier run, so that nobody reads a stale address.
    pub(super) fn claim(path: &Path) -> Result<Self, CommandError> {
        // The file is replaced by a rename, which would destroy a device or a link to one.
        if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
            return Err(CommandError::Usage(format!(
                "--ready-file {} is not a regular file; use - for standard output",
                path.display()
            )));
        }
        let file = Self(path.to_owned());
        Disk.remove_if_there(path).map_err(|error| file.failure(&error))?;
        Ok(file)
    }

    /// Makes the whole content appear at once. Nothing is synced.
    pub(super) fn write(&self, json: &str, readers: Readers) -> Result<(), CommandError> {
        let temporary = self.0.with_added_extension("tmp");
        (if readers == Readers::Owner { create_private(&temporary) } else { Ok(()) })
            .and_then(|()| write_public(&temporary, format!("{json}\n").as_bytes()))
            .and_then(|()| Disk.rename(&temporary, &self.0))
            .map_err(|error| self.failure(&error))
    }

    fn failure(&self, error: &io::Error) -> CommandError {
        CommandError::Failed(format!("cannot write the ready file {}: {error}", self.0.display()))
    }
}

impl Drop for ReadyFile {
    fn drop(&mut self) {
        if let Err(error) = Disk.remove_if_there(&self.0) {
            warn!(path = %self.0.display(), %error, "failed to remove the ready file");
        }
    }
}
