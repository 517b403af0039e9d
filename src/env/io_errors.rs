//! Classifies I/O errors that do not indicate a failed disk.

use std::io;

use rustix::io::Errno;

/// True if the disk is full or file descriptors are exhausted. The operation can be retried later.
pub fn is_resource_exhausted(error: &io::Error) -> bool {
    is_disk_full(error) || is_out_of_descriptors(error)
}

/// True if the volume or the user's quota has no space left.
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// True if the process or the system is out of file descriptors.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// True if a path is missing, has the wrong type or is not accessible. Such an error concerns one
/// file or its directory, not the disk.
pub fn is_path_error(error: &io::Error) -> bool {
    use io::ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied};
    matches!(error.kind(), NotFound | PermissionDenied | IsADirectory | NotADirectory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_exhaustion_is_distinct_from_disk_failure() {
        for errno in [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE] {
            assert!(is_resource_exhausted(&errno.into()), "{errno}");
        }
        for errno in [Errno::IO, Errno::ROFS, Errno::NOENT] {
            assert!(!is_resource_exhausted(&errno.into()), "{errno}");
        }
    }
}
