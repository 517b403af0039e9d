//! Reads and writes the log start offsets of a log directory, which are stored twice: in Kafka's
//! checkpoint, and with a checksum and topic ids in [`LogStarts`].
//!
//! It also keeps the [`log_start_mark`] true: that is set only while every segment that was
//! unlinked from the start of a log lies below the checkpointed log start offset.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use highwater_env::FileSystem;
use highwater_observe::{Health, error, warn};
use highwater_storage::log_starts::LogStarts;
use highwater_storage::manifest::Manifest;
use highwater_storage::{
    Checkpoint, LastShutdown, LogDirectory, OffsetCheckpoint, OpenDirectoryError, log_start_mark,
};
use highwater_types::{Offset, TopicName, TopicPartition, Uuid};

use super::checkpoints::read_checkpoint;
use super::{DirectoryFailures, LogDir};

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

#[derive(Debug, Default)]
pub(super) struct StartMark {
    /// The previous run has crashed with the mark set.
    was_set: bool,
    /// An attempt to open these logs may have removed their `.deleted` files.
    failed_to_open: BTreeSet<TopicPartition>,
    /// The log start offsets on disk.
    checkpointed: OffsetCheckpoint,
    /// The start of every log is known: it is open, or was closed with its checkpoint entry.
    is_settled: bool,
    /// Some log starts above its checkpoint entry, and no file may show why.
    is_behind: bool,
    is_set: bool,
    is_closed: bool,
}

/// Returns true if the previous run has crashed with the mark set, and removes the mark. The new
/// broker epoch invalidates it too, so the removal need not succeed. Blocks.
pub(super) fn take_start_mark(
    files: &dyn FileSystem,
    directory: &LogDirectory,
    context: &DirectoryFailures,
) -> bool {
    if directory.last_shutdown() != LastShutdown::Unclean {
        return false;
    }
    let epoch = context.metadata.previous_broker_epoch();
    let was_set = log_start_mark::is_current(files, directory.path(), epoch);
    let _ = log_start_mark::remove(files, directory.path());
    was_set
}

impl StartMark {
    pub(super) fn new(was_set: bool, checkpointed: OffsetCheckpoint) -> Self {
        Self { was_set, checkpointed, ..Self::default() }
    }

    fn covers(&self, partition: &TopicPartition, log_start_offset: Offset) -> bool {
        log_start_offset <= self.checkpointed.get(partition).copied().unwrap_or(Offset::ZERO)
    }
}

impl LogDir {
    /// True if the crash of the previous run cannot explain a late start of this unopened log.
    pub(super) fn has_recorded_deletions(&self, partition: &TopicPartition) -> bool {
        let mark = self.start_mark.lock();
        mark.was_set && !mark.failed_to_open.contains(partition)
    }

    pub(crate) fn note_failed_open(&self, partition: &TopicPartition) {
        self.start_mark.lock().failed_to_open.insert(partition.clone());
    }

    /// Allows the mark, once no log awaits recovery. Blocks.
    pub fn settle_log_starts(self: &Arc<Self>) {
        let mut mark = self.start_mark.lock();
        mark.is_settled = true;
        if mark.is_behind {
            drop(mark);
            self.mark_changed();
        } else {
            self.set_start_mark(&mut mark);
        }
    }

    pub(crate) fn has_settled_log_starts(&self) -> bool {
        self.start_mark.lock().is_settled
    }

    /// Notes that only the checkpoint will show why a log starts at `log_start_offset`. Returns
    /// true if the mark is set and the checkpoint is lower, so that one of them must change first.
    pub(crate) fn require_log_start(
        &self,
        partition: &TopicPartition,
        log_start_offset: Offset,
    ) -> bool {
        let mut mark = self.start_mark.lock();
        if mark.covers(partition, log_start_offset) {
            return false;
        }
        mark.is_behind = true;
        mark.is_set
    }

    pub(super) fn log_starts_written(&self, offsets: &OffsetCheckpoint) {
        self.start_mark.lock().checkpointed.clone_from(offsets);
    }

    /// Sets the mark again after a checkpoint that has the start of every log. Requires the lock of
    /// the checkpoints. Blocks.
    pub(crate) fn log_starts_caught_up(&self) {
        let mut mark = self.start_mark.lock();
        mark.is_behind = false;
        self.set_start_mark(&mut mark);
    }

    /// Removes the mark durably, until the next checkpoint. Requires the lock of the checkpoints.
    /// Blocks.
    pub(crate) fn withdraw_start_mark(&self) {
        let removed = log_start_mark::remove(self.env.files.as_ref(), &self.path);
        match removed.and_then(|()| self.sync_dir()) {
            Ok(()) => self.start_mark.lock().is_set = false,
            Err(error) => {
                warn!(directory = %self.path.display(), %error, "failed to remove highwater-log-start-mark; after a crash, segments that retention has deleted may be reported as lost");
            }
        }
    }

    fn set_start_mark(&self, mark: &mut StartMark) {
        if !mark.is_set && !mark.is_closed && !self.is_offline() {
            mark.is_set = true;
            // Without the file, the next run only cannot tell a loss from retention.
            let epoch = self.failures.metadata.broker_epoch();
            let _ = log_start_mark::set(self.env.files.as_ref(), &self.path, epoch);
        }
    }

    /// Keeps the mark from being set, since a closed directory writes no checkpoint.
    pub(super) fn freeze_start_mark(&self) {
        self.start_mark.lock().is_closed = true;
    }

    /// Removes the mark at a clean shutdown, whose marker replaces it. Blocks.
    pub(super) fn remove_start_mark(&self) {
        if self.start_mark.lock().is_set {
            // A mark that remains is still true.
            let _ = log_start_mark::remove(self.env.files.as_ref(), &self.path);
        }
    }
}
