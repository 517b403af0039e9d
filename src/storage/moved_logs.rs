//! Partition directories that an operator has moved to another log directory.
//!
//! What a broker knows about a log is in the log directory that the metadata assigns it to: its
//! checkpoint entries, its journaled batches, and how the last run ended. A moved log is judged by
//! the same records, which follow it before the metadata names its new directory.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};

use highwater_env::FileSystem;
use highwater_types::{DirectoryId, TopicId, TopicPartition, Uuid};

use crate::checkpoint_file::decode_offsets;
use crate::inspect::list_directories;
use crate::log_starts::LogStarts;
use crate::manifest::Manifest;
use crate::{
    Checkpoint, CleanShutdown, DirectoryName, OffsetCheckpoint, deleted_name, deleted_stem,
    log_start_mark,
};

/// All but the log start offsets, which have rules of their own.
const OTHER_CHECKPOINTS: [Checkpoint; 3] =
    [Checkpoint::HighWatermark, Checkpoint::Cleaner, Checkpoint::RecoveryPoint];

/// The logs that are missing from their assigned directory, and present in another one.
#[derive(Debug, Default)]
pub struct MovedLogs(Vec<Move>);

/// The logs that went from one directory to one other.
#[derive(Debug)]
struct Move {
    from: PathBuf,
    to: PathBuf,
    logs: BTreeMap<TopicPartition, TopicId>,
    /// The entries of Kafka's checkpoints may be those of a deleted topic of the same name.
    with_predecessor: HashSet<TopicPartition>,
    /// The target has no other logs.
    fills_target: bool,
}

/// The partition directories of one log directory.
#[derive(Default)]
struct Listing {
    partitions: HashSet<TopicPartition>,
    /// The names of the `-delete` directories, without their unique suffixes.
    deleted: HashSet<String>,
}

impl MovedLogs {
    /// `assignment` returns the topic id and the directory that the metadata has for a partition,
    /// and `is_of_topic` whether a partition directory belongs to a topic.
    /// Leaves out a directory that cannot be listed, whose own checks report that. Blocks.
    pub fn find(
        files: &dyn FileSystem,
        directories: &[(&Path, Option<DirectoryId>)],
        assignment: impl Fn(&TopicPartition) -> Option<(TopicId, DirectoryId)>,
        is_of_topic: impl Fn(&Path, TopicId) -> bool,
    ) -> Self {
        if directories.len() < 2 {
            return Self::default();
        }
        let listed = directories
            .iter()
            .filter_map(|(path, id)| Some((*path, *id, Listing::of(files, path)?)));
        let listed = Vec::from_iter(listed);
        // A directory that was offline during a deletion still has the logs of that topic.
        let has_log = |root: &Path, listing: &Listing, name: &TopicPartition, topic: TopicId| {
            listing.partitions.contains(name) && is_of_topic(&root.join(name.to_string()), topic)
        };
        let mut moves = Vec::new();
        for (to, _, target) in &listed {
            let assigned =
                target.partitions.iter().filter_map(|name| Some((name, assignment(name)?)));
            let assigned = Vec::from_iter(assigned);
            for (from, id, source) in listed.iter().filter(|(from, ..)| from != to) {
                let logs: BTreeMap<_, _> = (assigned.iter())
                    .filter(|(name, (topic, home))| {
                        Some(*home) == *id
                            && has_log(to, target, name, *topic)
                            && !has_log(from, source, name, *topic)
                    })
                    .map(|(name, (topic, _))| ((*name).clone(), *topic))
                    .collect();
                if !logs.is_empty() {
                    moves.push(Move {
                        from: from.to_path_buf(),
                        to: to.to_path_buf(),
                        with_predecessor: source.with_predecessor(logs.keys()),
                        fills_target: logs.len() == target.partitions.len(),
                        logs,
                    });
                }
            }
        }
        Self(moves)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the log directory that now has each of the logs which have left `directory`.
    pub fn targets_of(&self, directory: &Path) -> HashMap<TopicPartition, PathBuf> {
        let moves = self.0.iter().filter(|moved| moved.from == directory);
        moves
            .flat_map(|moved| moved.logs.keys().map(|name| (name.clone(), moved.to.clone())))
            .collect()
    }

    /// Copies the records of the moved logs to their new directories, durably. This may be
    /// repeated. An error comes with the new directory. Blocks.
    pub fn transfer_records(
        &self,
        files: &dyn FileSystem,
        last_broker_epoch: Option<i64>,
    ) -> Result<(), (&Path, io::Error)> {
        self.0.iter().try_for_each(|moved| {
            moved.transfer(files, last_broker_epoch).map_err(|error| {
                let source = moved.from.display();
                let text =
                    format!("cannot copy the checkpoints of logs moved from {source}: {error}");
                (moved.to.as_path(), io::Error::new(error.kind(), text))
            })
        })
    }
}

impl Move {
    fn transfer(&self, files: &dyn FileSystem, epoch: Option<i64>) -> io::Result<()> {
        self.discard_predecessors(files)?;
        // These come first, because the existence of the other files changes what the mark proves.
        self.transfer_log_starts(files, epoch)?;
        for kind in OTHER_CHECKPOINTS {
            let mut offsets = kind.read_in(files, &self.to)?;
            if raise(&mut offsets, &self.entries(files, kind)?) {
                kind.write_in(files, &self.to, &offsets)?;
            }
        }
        if files.stat(&self.from.join(CleanShutdown::FILE_NAME))?.is_none() {
            files.remove_if_there(&self.to.join(CleanShutdown::FILE_NAME))?;
            if !log_start_mark::is_current(files, &self.from, epoch) {
                log_start_mark::remove(files, &self.to)?;
            }
        }
        files.sync_dir(&self.to)
    }

    /// Discards the target's entries of a deleted topic of the same name, which it has if it was
    /// offline during that deletion.
    fn discard_predecessors(&self, files: &dyn FileSystem) -> io::Result<()> {
        let recorded = Manifest::read_entries(files, &self.to)?;
        let is_replaced = |name: &TopicPartition| {
            self.logs.get(name).zip(recorded.get(name)).is_some_and(|(new, old)| new != old)
        };
        for kind in [Checkpoint::LogStart].into_iter().chain(OTHER_CHECKPOINTS) {
            let mut offsets = kind.read_in(files, &self.to)?;
            if offsets.extract_if(.., |name, _| is_replaced(name)).count() > 0 {
                kind.write_in(files, &self.to, &offsets)?;
            }
        }
        Ok(())
    }

    fn transfer_log_starts(&self, files: &dyn FileSystem, epoch: Option<i64>) -> io::Result<()> {
        let mut moved = self.entries(files, Checkpoint::LogStart)?;
        let topics: HashMap<_, _> = self.logs.iter().map(|(name, id)| (&name.topic, *id)).collect();
        let source = LogStarts::read(files, &self.from)?.unwrap_or_default();
        source.correct(&mut moved, epoch, |topic| topics.get(topic).copied());
        moved.retain(|name, _| self.logs.contains_key(name));

        let mut copy = LogStarts::read(files, &self.to)?.unwrap_or_default();
        // Where the offsets of the target's own logs are lost, the copy holds lower bounds.
        let has_no_offsets = !copy.is_complete(epoch)
            && (self.fills_target || log_start_mark::is_current(files, &self.to, epoch));
        let checkpoint = files.read(&self.to.join(Checkpoint::LogStart.file_name()))?;
        let checkpoint = checkpoint.and_then(|bytes| decode_offsets(&bytes).ok());
        for (name, offset) in &moved {
            let id = self.logs[name];
            let own = copy.entries.get(name).filter(|own| own.0 == id).map(|own| own.1);
            copy.entries.insert(name.clone(), (id, own.map_or(*offset, |own| own.max(*offset))));
        }
        copy.write(files, &self.to)?;
        let Some(mut offsets) = checkpoint.or_else(|| has_no_offsets.then(OffsetCheckpoint::new))
        else {
            return Ok(());
        };
        raise(&mut offsets, &moved);
        Checkpoint::LogStart.write_in(files, &self.to, &offsets)
    }

    /// Returns the source's entries for the moved logs.
    fn entries(&self, files: &dyn FileSystem, kind: Checkpoint) -> io::Result<OffsetCheckpoint> {
        let mut entries = kind.read_in(files, &self.from)?;
        entries.retain(|name, _| {
            self.logs.contains_key(name) && !self.with_predecessor.contains(name)
        });
        Ok(entries)
    }
}

impl Listing {
    fn of(files: &dyn FileSystem, path: &Path) -> Option<Self> {
        let mut listing = Self::default();
        for (name, kind) in list_directories(files, path).ok()? {
            match kind {
                DirectoryName::Partition(partition) => _ = listing.partitions.insert(partition),
                DirectoryName::Delete => _ = listing.deleted.insert(deleted_stem(&name).to_owned()),
                _ => {}
            }
        }
        Some(listing)
    }

    fn with_predecessor<'a>(
        &self,
        names: impl Iterator<Item = &'a TopicPartition>,
    ) -> HashSet<TopicPartition> {
        let is_deleted =
            |name: &&_| self.deleted.contains(deleted_stem(&deleted_name(name, Uuid::ZERO)));
        names.filter(is_deleted).cloned().collect()
    }
}

/// Returns true if `offsets` has changed.
fn raise(offsets: &mut OffsetCheckpoint, to: &OffsetCheckpoint) -> bool {
    let higher =
        Vec::from_iter(to.iter().filter(|(name, offset)| offsets.get(name) < Some(offset)));
    offsets.extend(higher.iter().map(|(name, offset)| ((*name).clone(), **offset)));
    !higher.is_empty()
}
