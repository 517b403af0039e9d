//! Classifies log directory problems at startup, as Kafka does.
//!
//! | problem | result |
//! |---|---|
//! | I/O error, missing permissions, corrupt `meta.properties` | its partitions are offline (1) |
//! | of another node or cluster, locked, listed twice | startup fails; nothing is changed |
//! | missing or empty | it is formatted (2) |
//!
//! 1. Startup fails if it is the metadata directory.
//! 2. Startup fails if it is the metadata directory and another directory is already formatted.

use std::collections::HashSet;

use highwater_broker::displaced_logs::assignment;
use highwater_env::{FileSystem, LockError};
use highwater_metadata::Image;
use highwater_storage::manifest::Manifest;
use highwater_storage::{FoundDirectory, OpenDirectoryError};
use highwater_types::BrokerId;

pub(super) fn is_disk_full(error: &OpenDirectoryError) -> bool {
    matches!(error, OpenDirectoryError::Io { source, .. } if highwater_env::is_resource_exhausted(source))
}

/// True for errors that take a directory offline. The others are configuration mistakes, which must
/// be reported before anything is written.
pub(super) fn is_disk_failure(error: &OpenDirectoryError) -> bool {
    match error {
        _ if error.is_out_of_descriptors() => false,
        OpenDirectoryError::Io { .. } | OpenDirectoryError::Damaged { .. } => true,
        OpenDirectoryError::Lock { source, .. } => matches!(source, LockError::Io { .. }),
        OpenDirectoryError::OtherNode { .. }
        | OpenDirectoryError::OtherCluster { .. }
        | OpenDirectoryError::CannotServe { .. }
        | OpenDirectoryError::Twice { .. }
        | OpenDirectoryError::NotFormatted { .. } => false,
    }
}

/// The metadata directory comes first and is formatted before any other. If only others are
/// formatted, its disk is unmounted or was replaced, and formatting it would start an empty cluster
/// under the old id.
pub(super) fn reject_lost_metadata(
    directories: &[FoundDirectory],
) -> Result<(), OpenDirectoryError> {
    let is_formatted = |directory: &&FoundDirectory| directory.cluster_id().is_some();
    let Some(formatted) = directories.iter().find(is_formatted) else { return Ok(()) };
    if is_formatted(&&directories[0]) {
        return Ok(());
    }
    let reason = format!(
        "the metadata directory is missing or empty, but {} belongs to an existing node: mount or \
         restore it, or empty all log directories to start a new cluster",
        formatted.path().display()
    );
    Err(OpenDirectoryError::CannotServe { path: directories[0].path().to_owned(), reason })
}

/// Gives a directory whose `meta.properties` has lost its id the one that the metadata has for its
/// logs. Its manifest shows that they were not copied there. Blocks.
pub(super) fn recover_ids(
    files: &dyn FileSystem,
    directories: &mut [FoundDirectory],
    image: &Image,
    node: BrokerId,
) {
    let mut taken: HashSet<_> =
        directories.iter().filter_map(FoundDirectory::directory_id).collect();
    for directory in directories {
        if directory.cluster_id().is_none() || directory.directory_id().is_some() {
            continue;
        }
        let recorded = Manifest::read_entries(files, directory.path()).unwrap_or_default();
        let previous_id = |name| {
            let (topic, id) = assignment(image, node, name)?;
            (recorded.get(name) == Some(&topic) && !taken.contains(&id)).then_some(id)
        };
        let ids: HashSet<_> = directory.partitions().filter_map(previous_id).collect();
        if let [id] = Vec::from_iter(ids)[..] {
            directory.assume_id(id);
            taken.insert(id);
        }
    }
}

/// Rejects two paths to the same directory. A process may lock a file twice, so this compares
/// directory ids.
pub(super) fn reject_duplicates(directories: &[FoundDirectory]) -> Result<(), OpenDirectoryError> {
    for (number, second) in directories.iter().enumerate() {
        let same = directories[..number].iter().find(|first| {
            let id = first.directory_id();
            first.path() == second.path() || (id.is_some() && id == second.directory_id())
        });
        if let Some(first) = same {
            return Err(OpenDirectoryError::Twice {
                first: first.path().to_owned(),
                second: second.path().to_owned(),
            });
        }
    }
    Ok(())
}
