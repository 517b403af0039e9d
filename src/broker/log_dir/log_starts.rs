//! Reads and writes the log start offsets of a log directory, which are stored twice: in Kafka's
//! checkpoint, and with a checksum and topic ids in [`LogStarts`].

use std::collections::BTreeMap;
use std::io;

use highwater_env::FileSystem;
use highwater_observe::error;
use highwater_storage::log_starts::LogStarts;
use highwater_storage::manifest::Manifest;
use highwater_storage::{
    Checkpoint, LastShutdown, LogDirectory, OffsetCheckpoint, OpenDirectoryError,
};
use highwater_types::{Offset, TopicName, TopicPartition, Uuid};

use super::checkpoints::read_checkpoint;
use super::{DirectoryFailures, LogDir};

/// The log start offsets at startup.
pub(super) struct StoredLogStarts {
    pub(super) offsets: OffsetCheckpoint,
    /// Any log may start higher.
    pub(super) is_lost: bool,
    /// The two files do not both have `offsets`.
    pub(super) needs_rewrite: bool,
}

impl StoredLogStarts {
    /// Blocks.
    pub(super) fn read(
        files: &dyn FileSystem,
        directory: &LogDirectory,
        manifest: &Manifest,
        context: &DirectoryFailures,
    ) -> Result<Self, OpenDirectoryError> {
        let checkpoint = read_checkpoint(directory, Checkpoint::LogStart)?;
        let mut offsets = checkpoint.clone().unwrap_or_default();
        let Some(copy) = read_copy(files, directory)? else {
            let needs_rewrite = !offsets.is_empty();
            return Ok(Self { offsets, is_lost: checkpoint.is_none(), needs_rewrite });
        };
        let metadata = &context.metadata;
        let image = metadata.image();
        let topic_id = |name: &TopicName| image.topic(name.as_str()).map(|topic| topic.id);
        let too_high = copy.correct(&mut offsets, metadata.previous_broker_epoch(), topic_id);
        for name in directory.partitions() {
            if let Some(offset) = too_high.get(name) {
                error!(partition = %name, %offset, "log-start-offset-checkpoint is damaged: no records were deleted up to this offset; correcting it");
                let text = format!("ignored the wrong log start offset {offset} in its checkpoint");
                context.health.note(name, text);
            }
            // This shows whose the checkpoint entries are, if the manifest was lost.
            if let Some((id, _)) = copy.entries.get(name)
                && topic_id(&name.topic) == Some(*id)
            {
                // Opening the log records it again, and reports a failure.
                let _ = manifest.record(*id, std::slice::from_ref(name));
            }
        }
        let is_complete = copy.is_complete(metadata.previous_broker_epoch());
        let is_renewed = is_complete
            && LogStarts::renew(files, directory.path(), metadata.broker_epoch()).is_ok();
        let is_lost = checkpoint.is_none() && !is_complete;
        let is_unchanged = is_renewed && checkpoint.as_ref() == Some(&offsets);
        Ok(Self { offsets, is_lost, needs_rewrite: !is_lost && !is_unchanged })
    }
}

fn read_copy(
    files: &dyn FileSystem,
    directory: &LogDirectory,
) -> Result<Option<LogStarts>, OpenDirectoryError> {
    let path = LogStarts::path_in(directory.path());
    match LogStarts::read(files, directory.path()) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            error!(file = %path.display(), %error, "ignoring the file; log-start-offset-checkpoint is used unverified");
            Ok(Some(LogStarts::default()))
        }
        read => read.map_err(|source| OpenDirectoryError::Io { path, source }),
    }
}

impl LogDir {
    /// Must precede the write of Kafka's checkpoint. Blocks.
    pub(super) fn write_log_start_copy(&self, offsets: &OffsetCheckpoint) -> io::Result<()> {
        let entry = |(name, offset): (&TopicPartition, &Offset)| {
            (name.clone(), (self.manifest.topic_of(name).unwrap_or(Uuid::ZERO), *offset))
        };
        let plausible = offsets.iter().filter(|(name, offset)| !self.is_beyond_log(name, **offset));
        let entries: BTreeMap<_, _> = plausible.map(entry).collect();
        let is_complete = entries.len() == offsets.len();
        let broker_epoch = is_complete.then(|| self.failures.metadata.broker_epoch());
        LogStarts { broker_epoch, entries }.write(self.env.files.as_ref(), &self.path)
    }

    /// True if the checkpoint had this offset at startup, although the log was closed below it. The
    /// copy must not undo an operator's correction of such an entry.
    fn is_beyond_log(&self, name: &TopicPartition, offset: Offset) -> bool {
        matches!(self.last_shutdown, LastShutdown::Clean(_))
            && self.log_start_offsets.get(name) == Some(&offset)
            && self.recovery_points.get(name).is_some_and(|end| *end < offset)
    }
}
