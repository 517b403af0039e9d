//! Reads and writes the log start offsets of a log directory, which are stored twice: in Kafka's
//! checkpoint, and with a checksum and topic ids in [`LogStarts`].

use std::collections::BTreeMap;
use std::io;

use highwater_env::FileSystem;
use highwater_observe::{Health, error};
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
    pub(super) corrections: Vec<LogStartCorrection>,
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
        let path = LogStarts::path_in(directory.path());
        let copy = LogStarts::read(files, directory.path());
        let Some(copy) = copy.map_err(|source| OpenDirectoryError::Io { path, source })? else {
            let needs_rewrite = !offsets.is_empty();
            let is_lost = checkpoint.is_none();
            return Ok(Self { offsets, is_lost, needs_rewrite, corrections: Vec::new() });
        };
        let metadata = &context.metadata;
        let image = metadata.image();
        let topic_id = |name: &TopicName| image.topic(name.as_str()).map(|topic| topic.id);
        copy.correct(&mut offsets, metadata.previous_broker_epoch(), topic_id);
        let is_complete = copy.is_complete(metadata.previous_broker_epoch());
        let was_closed = is_complete && matches!(directory.last_shutdown(), LastShutdown::Clean(_));
        let mut corrections = Vec::new();
        for name in directory.partitions() {
            // A lost checkpoint has been reported as a whole.
            if is_complete && let Some(checkpoint) = checkpoint.as_ref() {
                let found = LogStartCorrection::between(name, checkpoint, &offsets, was_closed);
                corrections.extend(found.inspect(|found| found.report(&context.health)));
            }
            // This shows whose the checkpoint entries are, if the manifest was lost.
            if let Some((id, _)) = copy.entries.get(name)
                && topic_id(&name.topic) == Some(*id)
            {
                // Opening the log records it again, and reports a failure.
                let _ = manifest.record(*id, std::slice::from_ref(name));
            }
        }
        let is_renewed = is_complete
            && LogStarts::renew(files, directory.path(), metadata.broker_epoch()).is_ok();
        let is_lost = checkpoint.is_none() && !is_complete;
        let is_unchanged = is_renewed && checkpoint.as_ref() == Some(&offsets);
        Ok(Self { offsets, is_lost, needs_rewrite: !is_lost && !is_unchanged, corrections })
    }
}

/// An entry of `log-start-offset-checkpoint` that startup has corrected.
#[derive(Clone, Debug)]
pub struct LogStartCorrection {
    pub partition: TopicPartition,
    pub found: Offset,
    pub corrected: Offset,
    /// False if a crash between the writes of the two files explains the difference.
    pub is_damage: bool,
}

impl LogStartCorrection {
    fn between(
        partition: &TopicPartition,
        found: &OffsetCheckpoint,
        corrected: &OffsetCheckpoint,
        was_closed: bool,
    ) -> Option<Self> {
        let found = found.get(partition).copied().unwrap_or(Offset::ZERO);
        let corrected = corrected.get(partition).copied().unwrap_or(Offset::ZERO);
        let is_damage = was_closed || found > corrected;
        (found != corrected).then(|| Self {
            partition: partition.clone(),
            found,
            corrected,
            is_damage,
        })
    }

    fn report(&self, health: &Health) {
        let Self { partition, found, corrected, is_damage } = self;
        if *is_damage {
            error!(%partition, %found, %corrected, "log-start-offset-checkpoint has a wrong offset; correcting it");
            let text = format!("ignored the wrong log start offset {found} in its checkpoint");
            health.note(partition, text);
        }
    }
}

impl LogDir {
    pub fn log_start_corrections(&self) -> &[LogStartCorrection] {
        &self.log_start_corrections
    }

    /// Must precede the write of Kafka's checkpoint. Blocks.
    pub(super) fn write_log_start_copy(&self, offsets: &OffsetCheckpoint) -> io::Result<()> {
        let mut entries = BTreeMap::new();
        for (name, offset) in offsets {
            if !self.is_beyond_log(name, *offset) {
                let topic_id = self.manifest.topic_of(name).unwrap_or(Uuid::ZERO);
                entries.insert(name.clone(), (topic_id, *offset));
            }
        }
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
