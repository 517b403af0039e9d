//! Partitions that had a log and have lost it: the directory was removed or emptied, or is a
//! dangling symbolic link. They stay offline until the files are restored, an operator resets the
//! partition, or the topic is deleted. Serving them as empty would assign their offsets a second
//! time.
//!
//! The evidence that a log existed is its entry in a partition manifest or, if an older release or
//! Kafka wrote the directory, a checkpointed offset above 0.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{FileSystem, write_atomically};
use highwater_log::moving::PARTITION_METADATA;
use highwater_log::repair::cover_up_to;
use highwater_log::{create_empty_segment, remove_log_files, segment_bases, topic_id_in};
use highwater_metadata::Image;
use highwater_observe::info;
use highwater_records::format::partition_metadata;
use highwater_storage::journal::held;
use highwater_storage::{Checkpoint, stray_name};
use highwater_types::{Offset, PartitionIndex, TopicId, TopicPartition};

use super::{Lookup, PartitionRegistry};
use crate::log_dir::LogDir;
use crate::scheduler::Job;

/// The number of partition directories checked before the broker starts serving. The rest are
/// checked in the background right afterwards, and each is checked again when its log is opened.
const CHECKED_AT_STARTUP_MAX: usize = 500;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MissingCause {
    #[error("the partition directory is missing")]
    Directory,
    #[error("the partition directory is a link to {}, which does not exist", .0.display())]
    LinkTarget(PathBuf),
    #[error("the partition directory has lost its segments")]
    Segments,
    #[error(
        "the partition directory holds the log of another topic, {0}, and --recreate renames it to -stray. If only its partition.metadata is damaged, delete that file instead"
    )]
    Replaced(TopicId),
}

/// The most lost offsets that a reset covers, which takes 513 segments. It is the greatest lag with
/// which a group keeps its position.
const COVERED_OFFSETS_MAX: i64 = 1 << 40;

#[derive(Clone, Debug)]
pub struct MissingLog {
    pub name: TopicPartition,
    pub topic_id: TopicId,
    pub path: PathBuf,
    pub cause: MissingCause,
    /// The highest offset in a checkpoint or in the name of a remaining file. After a crash, the
    /// log may have ended above it.
    pub known_end: Offset,
}

impl MissingLog {
    /// Abandons the lost records and creates a log that continues at `next_offset`. No broker may
    /// be running on the directory. Returns the files with what the journal had of them. Blocks.
    ///
    /// Empty batches cover the lost offsets. If the log started at `next_offset` instead, the
    /// positions of groups would be out of range, and most clients then skip to its end.
    pub fn reset(&self, files: &dyn FileSystem, next_offset: Offset) -> io::Result<Vec<PathBuf>> {
        if next_offset < self.known_end {
            let text = format!("offsets below {} were already assigned", self.known_end);
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        let parent = self.path.parent().unwrap_or(&self.path);
        if next_offset > Offset::ZERO {
            // Below its recovery point, the log stays offline after an interruption.
            let mut points = Checkpoint::RecoveryPoint.read_in(files, parent)?;
            points.insert(self.name.clone(), next_offset);
            Checkpoint::RecoveryPoint.write_in(files, parent, &points)?;
        }
        let saved = held::save(files, parent, (self.topic_id, self.name.partition))?;
        files.sync_dir(parent)?;
        self.create_empty(files, next_offset.plus(-COVERED_OFFSETS_MAX).max(Offset::ZERO))?;
        files.sync_dir(parent)?;
        cover_up_to(files, &self.path, next_offset)?;
        Ok(saved)
    }

    fn create_empty(&self, files: &dyn FileSystem, base_offset: Offset) -> io::Result<()> {
        match &self.cause {
            MissingCause::Directory => {}
            MissingCause::LinkTarget(_) => files.remove_file(&self.path)?,
            MissingCause::Segments => remove_log_files(files, &self.path)?,
            MissingCause::Replaced(other) => {
                let stray = self.path.with_file_name(stray_name(&self.name, *other));
                files.rename(&self.path, &stray)?;
            }
        }
        files.create_dir_all(&self.path)?;
        let metadata = partition_metadata::encode(self.topic_id);
        write_atomically(files, &self.path.join(PARTITION_METADATA), &metadata)?;
        // Create the segment last, because the partition stays offline until it has one.
        create_empty_segment(files, &self.path, base_offset)?;
        files.sync_dir(&self.path)
    }
}

impl PartitionRegistry {
    /// Returns all partitions whose log is missing, ordered by name. Blocks.
    pub fn missing_logs(&self) -> Vec<MissingLog> {
        let image = self.metadata.image();
        let stored = self.placement.stored_partitions().into_iter();
        let mut all: Vec<_> = stored
            .filter_map(|(name, directory)| self.describe_if_missing(&image, name, &directory))
            .collect();
        all.extend(self.logs_of_lost_directories(&image));
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    fn describe_if_missing(
        &self,
        image: &Image,
        name: TopicPartition,
        directory: &Arc<LogDir>,
    ) -> Option<MissingLog> {
        let topic_id = image.topic(name.topic.as_str())?.id;
        let path = directory.path_of(&name);
        let cause = self.find_missing(directory, &name, topic_id).ok()?.or_else(|| {
            let other = topic_id_in(directory.env().files.as_ref(), &path).ok()??;
            let is_replaced = other != topic_id && self.is_recorded(&name, topic_id);
            is_replaced.then_some(MissingCause::Replaced(other))
        })?;
        let named = highest_named_offset(directory.env().files.as_ref(), &path);
        let listed = directory.evidence(topic_id, &name).segments.pop();
        let named = listed.map_or(named, |last| last.base_offset.max(named));
        Some(MissingLog {
            known_end: directory.highest_checkpointed_offset(&name).max(named),
            name,
            topic_id,
            path,
            cause,
        })
    }

    /// Reports the partitions that cannot be served, as far as that is known without opening their
    /// logs. `absent` lists those without a directory. Must precede the opening of any log. Blocks.
    pub fn check_at_startup(self: &Arc<Self>, absent: &[TopicPartition]) {
        if !self.deployment.disk_is_cache() {
            self.directories().iter().for_each(|directory| directory.begin_segment_lists());
            self.report_unavailable();
        }
        absent.iter().for_each(|name| self.check_directory_of(name));
        let mut names = self.placement.stored_names();
        let later = names.split_off(names.len().min(CHECKED_AT_STARTUP_MAX));
        names.iter().for_each(|name| self.check_directory_of(name));
        if !later.is_empty() {
            self.scheduler.schedule(0, Job::CheckDirectories(later));
        }
    }

    /// Reports an unopened partition if its directory is a symbolic link or its log is missing.
    /// Blocks.
    pub(crate) fn check_directory_of(self: &Arc<Self>, name: &TopicPartition) {
        let image = self.metadata.image();
        let Some(topic) = image.topic(name.topic.as_str()) else { return };
        let Some(directory) = self.placement.found(&name.topic, name.partition) else { return };
        let path = directory.path_of(name);
        if !matches!(self.find_missing(&directory, name, topic.id), Ok(None)) {
            if let Lookup::Closed(closed) = self.find_replica(topic, name.partition) {
                // `open` checks again under the slot's lock, and reports the failure.
                let _ = closed.ensure_open();
            }
        } else if let Ok(Some(target)) = directory.env().files.link_target(&path) {
            info!(partition = %name, target = %target.display(), "following the symbolic link to the partition directory");
            self.health.note(name, format!("following a symbolic link to {}", target.display()));
        }
    }

    /// Reports partitions without a leader, and those whose log directory is gone.
    fn report_unavailable(self: &Arc<Self>) {
        let image = self.metadata.image();
        let node = self.settings.node_id;
        // A failed log directory is reported as a whole.
        let all_usable = self.placement.offline_count() == 0;
        for topic in image.topics.values() {
            for (index, state) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
                let is_unplaced =
                    all_usable && !self.placement.is_available(state.directory_of(node));
                if (state.leader != node || is_unplaced)
                    && let Lookup::Closed(closed) = self.find(topic, index)
                    && (closed.lacks_leader() || self.placement.found(&topic.name, index).is_none())
                    && let Err(error) = closed.ensure_open()
                {
                    closed.report_offline(&error);
                }
            }
        }
    }

    /// Checks whether a log that was in `directory` at startup is missing, and returns the cause.
    /// Blocks.
    pub(super) fn find_missing(
        &self,
        directory: &LogDir,
        name: &TopicPartition,
        topic: TopicId,
    ) -> io::Result<Option<MissingCause>> {
        let files = directory.env().files.as_ref();
        let path = directory.path_of(name);
        let segments = match segment_bases(files, &path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let target = files.link_target(&path)?;
                return Ok(Some(target.map_or(MissingCause::Directory, MissingCause::LinkTarget)));
            }
            listed => listed?,
        };
        let is_emptied = match &segments[..] {
            [] => self.is_recorded(name, topic) || directory.had_log(name, topic),
            // The only segment is empty although records had been synced.
            [(Offset::ZERO, segment)] if directory.had_synced_records(name, topic) => {
                files.stat(segment)?.is_none_or(|stat| stat.len_bytes == 0)
            }
            _ => false,
        };
        Ok(is_emptied.then_some(MissingCause::Segments))
    }

    /// Returns true if the manifest of any log directory lists a log with this topic id.
    pub(super) fn is_recorded(&self, name: &TopicPartition, topic: TopicId) -> bool {
        self.directories()
            .iter()
            .any(|directory| directory.manifest().topic_of(name) == Some(topic))
    }
}

/// Returns the highest offset in a file name. Snapshots and indexes are named after offsets that
/// the log had reached.
fn highest_named_offset(files: &dyn FileSystem, directory: &Path) -> Offset {
    let entries = files.list(directory).unwrap_or_default();
    let offsets = entries.iter().filter_map(|entry| entry.name.split('.').next()?.parse().ok());
    Offset::new(offsets.max().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use highwater_env::Disk;
    use highwater_records::batch::BatchHeader;
    use highwater_types::{TopicName, Uuid};

    use super::*;

    #[test]
    fn a_reset_covers_the_lost_offsets_and_refuses_offsets_that_were_assigned() {
        let root = tempfile::tempdir().unwrap();
        let missing = MissingLog {
            name: TopicPartition {
                topic: TopicName::new("t").unwrap(),
                partition: PartitionIndex::new(0),
            },
            topic_id: Uuid::from_bytes([7; 16]),
            path: root.path().join("t-0"),
            cause: MissingCause::Directory,
            known_end: Offset::new(40),
        };
        assert!(missing.reset(&Disk, Offset::new(39)).is_err());
        missing.reset(&Disk, Offset::new(40)).unwrap();
        let segment = missing.path.join("00000000000000000000.log");
        let cover = BatchHeader::parse(&Disk.read(&segment).unwrap().unwrap()).unwrap();
        let covered = (cover.base_offset, cover.last_offset(), cover.records_count);
        assert_eq!(covered, (Offset::ZERO, Offset::new(39), 0));
        assert_eq!(segment_bases(&Disk, &missing.path).unwrap(), [(Offset::ZERO, segment)]);
        assert_eq!(topic_id_in(&Disk, &missing.path).unwrap(), Some(missing.topic_id));
    }
}
