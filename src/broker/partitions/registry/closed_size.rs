//! The size and start of a log that is not open.

use std::io;
use std::path::Path;

use highwater_env::FileSystem;
use highwater_storage::Checkpoint;
use highwater_types::Offset;

impl super::ClosedPartition {
    /// Returns the log start offset that the previous run checkpointed.
    pub fn checkpointed_log_start_offset(&self) -> Offset {
        let log_dir = self.registry.placement.found(&self.topic.name, self.slot.index);
        let entry = log_dir
            .and_then(|log_dir| log_dir.checkpoint_entry(Checkpoint::LogStart, &self.name()));
        entry.unwrap_or(Offset::ZERO)
    }

    /// Returns the total segment size, or `None` if it cannot be read. Blocks.
    pub fn size_bytes(&self) -> Option<u64> {
        let Some(log_dir) = self.registry.placement.found(&self.topic.name, self.slot.index) else {
            // The partition has never been written to.
            return self.is_directory_available().then_some(0);
        };
        let path = log_dir.path().join(self.name().to_string());
        size_on_disk(log_dir.env().files.as_ref(), &path).ok()
    }
}

/// Returns the total segment size of a log that is not open.
pub fn size_on_disk(files: &dyn FileSystem, directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in files.list(directory)? {
        if entry.name.ends_with(".log") {
            bytes += files.stat(&directory.join(&entry.name))?.map_or(0, |stat| stat.len_bytes);
        }
    }
    Ok(bytes)
}
