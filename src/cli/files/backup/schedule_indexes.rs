//! The indexes of schedule partitions in a backup.
//!
//! They are opened before the snapshot of the logs is taken, so none is ahead of its log. One that
//! cannot be read is left out: the restored broker then rebuilds it.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_config::Delivery;
use highwater_env::{FileSystem, PinBudget, PinnedFile};
use highwater_log::schedule::{CHECKPOINT_FILE, run_files_of};
use highwater_metadata::{ConfigResource, Image};
use highwater_types::TopicName;

use super::log_dirs::LogDirs;

/// How often an index is read again because the broker has replaced its runs meanwhile.
const ATTEMPTS_MAX: usize = 3;

/// A checkpoint, and the runs that it names.
#[derive(Debug)]
pub(super) struct PinnedIndex {
    pub checkpoint: Vec<u8>,
    pub runs: Vec<(String, Arc<PinnedFile>)>,
}

/// Returns the indexes by the name of their partition directory. Blocks.
pub(super) fn pin_all(
    files: &dyn FileSystem,
    log_dirs: &LogDirs,
    image: &Image,
    pins: &mut PinBudget,
) -> HashMap<String, PinnedIndex> {
    let mut indexes = HashMap::new();
    for topic in image.topics.values().filter(|topic| is_schedule(image, &topic.name)) {
        for name in (0..topic.partitions.len()).map(|index| format!("{}-{index}", topic.name)) {
            let found = log_dirs.paths.iter().find_map(|root| {
                (0..ATTEMPTS_MAX).find_map(|_| pin(files, &root.join(&name), pins).ok())?
            });
            indexes.extend(found.map(|index| (name, index)));
        }
    }
    indexes
}

fn pin(
    files: &dyn FileSystem,
    directory: &Path,
    pins: &mut PinBudget,
) -> io::Result<Option<PinnedIndex>> {
    let Some(checkpoint) = files.read(&directory.join(CHECKPOINT_FILE))? else { return Ok(None) };
    let mut runs = Vec::new();
    for name in run_files_of(&checkpoint)? {
        let file = pins.open(&directory.join(&name), 0)?;
        if !file.is_pinned() {
            return Ok(None);
        }
        runs.push((name, Arc::new(file)));
    }
    Ok(Some(PinnedIndex { checkpoint, runs }))
}

pub(super) fn is_schedule(image: &Image, topic: &TopicName) -> bool {
    let overrides = image.overrides(&ConfigResource::Topic(topic.clone()));
    Delivery::of(&overrides).schedule().is_some()
}
