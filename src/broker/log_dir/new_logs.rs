//! Notices at startup that a log was removed before the manifest listed it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{FileSystem, is_disk_full};
use highwater_log::segment_bases;
use highwater_storage::manifest::Manifest;
use highwater_storage::new_logs;

/// Lists the previous run's new logs that have no segment, so that they stay offline. The others
/// are listed when they are opened and synced. Returns the list for this run. Blocks.
pub(super) fn take_over(
    files: &Arc<dyn FileSystem>,
    directory: &Path,
    manifest: &Manifest,
) -> io::Result<Option<Manifest>> {
    let created = new_logs::read(files, directory)?.into_iter();
    for (name, topic) in created.filter(|(name, _)| manifest.topic_of(name).is_none()) {
        let segments = segment_bases(files.as_ref(), &directory.join(name.to_string()));
        if segments.is_ok_and(|segments| !segments.is_empty()) {
            continue;
        }
        match manifest.record(topic, &[name]) {
            // A full disk must not prevent the startup.
            Err(error) if is_disk_full(&error) => {}
            recorded => recorded?,
        }
    }
    manifest.sync()?;
    new_logs::start(files, directory)
}
