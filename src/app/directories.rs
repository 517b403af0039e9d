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

use std::cell::LazyCell;

use highwater_config::BrokerSettings;
use highwater_env::{FileSystem, LockError};
use highwater_log::is_log_of;
use highwater_metadata::Image;
use highwater_storage::manifest::Manifest;
use highwater_storage::{FoundDirectory, OpenDirectoryError};
use highwater_types::DirectoryId;

use super::journal::assignment;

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

/// Rejects a log whose assigned directory is unavailable, unless the operator has given that up.
/// Appends would take the offsets of the records in its journal, or in a newer copy of the log.
/// Blocks.
pub(super) fn reject_logs_of_unavailable_directories(
    files: &dyn FileSystem,
    directories: &[FoundDirectory],
    image: &Image,
    settings: &BrokerSettings,
) -> Result<(), OpenDirectoryError> {
    let node = settings.node_id;
    let Some(broker) = image.broker(node).filter(|broker| broker.is_by_highwater()) else {
        return Ok(());
    };
    let is_unavailable = |id: &DirectoryId| {
        directories.iter().all(|directory| directory.directory_id() != Some(*id))
    };
    let vanished = Vec::from_iter(broker.log_dirs.iter().copied().filter(is_unavailable));
    let given_up = settings.lost_directory_ids();
    let is_awaited = |id: &DirectoryId| is_unavailable(id) && !given_up.contains(&id.to_string());
    for directory in directories {
        let is_new = directory.directory_id().is_none_or(|id| !broker.log_dirs.contains(&id));
        let recorded = LazyCell::new(|| Manifest::read_entries(files, directory.path()));
        for name in directory.partitions() {
            let assigned = assignment(image, node, name).filter(|(_, id)| is_awaited(id));
            let Some((topic, previous)) = assigned else { continue };
            // Such a directory is the previous one, with a rewritten `meta.properties`.
            if is_new
                && vanished == [previous]
                && recorded.as_ref().is_ok_and(|recorded| recorded.get(name) == Some(&topic))
            {
                continue;
            }
            let path = directory.path().join(name.to_string());
            if is_log_of(files, &path, topic) {
                let reason = format!(
                    "it belongs to the log directory with the id {previous}, which is unavailable \
                     and may hold newer acknowledged records. Mount that directory. If it \
                     is lost for good, set highwater.lost.directory.ids={previous}"
                );
                return Err(OpenDirectoryError::CannotServe { path, reason });
            }
        }
    }
    Ok(())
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
