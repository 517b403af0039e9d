//! Files and directories with other modes than those of [`Disk`].

use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use super::disk::{DIRECTORY_MODE, Disk, OTHERS};
use super::files::FileSystem;

const OWNER_ONLY: u32 = 0o600;

/// Creates an empty file with mode 0600, or gives an existing one that mode.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub fn create_private(path: &Path) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let file = options.write(true).create(true).truncate(false).mode(OWNER_ONLY).open(path)?;
    // File systems without modes (FAT, some SMB mounts) reject this; their mount options apply
    // instead.
    let _ = file.set_permissions(Permissions::from_mode(OWNER_ONLY));
    Ok(())
}

/// Durably creates a directory that users outside its group cannot enter, or takes their access to
/// an existing one. It protects what a library creates inside. The parent must exist.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub fn restrict_directory(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(DIRECTORY_MODE).create(path) {
        Ok(()) => return path.parent().map_or(Ok(()), |parent| Disk.sync_dir(parent)),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
    }
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & OTHERS != 0 {
        // It may be another user's, or on a file system without modes.
        let _ = fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS));
    }
    Ok(())
}

/// Writes a file for other programs, with the mode that the umask allows. Nothing is synced.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub fn write_public(path: &Path, bytes: &[u8]) -> io::Result<()> {
    fs::write(path, bytes)
}

/// Creates a directory and its parents for other programs, with the mode that the umask allows.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub fn create_public_directory(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)
}
