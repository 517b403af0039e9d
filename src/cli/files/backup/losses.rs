//! Finds lost segments with the tests that recovery, and therefore `highwater check`, applies.
//!
//! A running broker leaves states that a crash could leave, which those tests accept. Two rules
//! make up for not seeing a directory at one instant. The checkpoints are read after the listings,
//! because the broker records a deletion before it unlinks the files. And a loss counts only if a
//! second pass finds it too, because a listing can miss a file that is being created or renamed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_broker::displaced_logs::{UsableDirectory, reject_displaced_logs};
use highwater_broker::topics::topic_settings;
use highwater_config::{Layers, StaticValues, TopicSettings};
use highwater_env::{FileSystem, Overlay};
use highwater_log::{DamageRules, Evidence, LogStartCheckpoint, StartMode, topic_id_in};
use highwater_metadata::{ConfigResource, Image};
use highwater_storage::journal::held::{self, HeldLogs};
use highwater_storage::log_starts::LogStarts;
use highwater_storage::manifest::Manifest;
use highwater_storage::{
    Checkpoint, CleanShutdown, DirectoryName, OffsetCheckpoint, boot_mark, log_start_mark,
};
use highwater_types::{BrokerId, Offset, TopicId, TopicName, TopicPartition};

use super::BackupError;
use super::log_dirs::LogDirs;
use super::snapshot::PinnedLog;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Loss {
    pub text: String,
    /// If the end of a log may be lost, its directory name and an offset that it had reached.
    pub reached: Option<(String, Offset)>,
}

impl From<String> for Loss {
    fn from(text: String) -> Self {
        Self { text, reached: None }
    }
}

/// Blocks.
pub(super) fn find(
    files: &Arc<dyn FileSystem>,
    log_dirs: &LogDirs,
    image: &Image,
    logs: &[PinnedLog],
) -> Result<Vec<Loss>, BackupError> {
    let node_id = log_dirs.identity().node_id;
    let broker_epoch = image.broker(node_id).map(|broker| broker.broker_epoch);
    // As at startup, but in memory, a log that was moved by hand gets its records.
    let moved = log_dirs.moved_logs(files.as_ref(), image);
    let files = &match moved.is_empty() {
        true => Arc::clone(files),
        false => Arc::new(Overlay::new(Arc::clone(files))),
    };
    let transferred = moved.transfer_records(files.as_ref(), broker_epoch);
    transferred.map_err(|(path, error)| BackupError::at(path)(error))?;
    let refusal = refusal_of_startup(files.as_ref(), log_dirs, image, logs);
    let mut losses = Vec::from_iter(refusal.map(Loss::from));
    for (index, root) in log_dirs.paths.iter().enumerate() {
        let directory = Directory { files, root, image, node_id, broker_epoch };
        let mut suspects: Vec<&PinnedLog> = logs.iter().filter(|log| log.root == index).collect();
        let first = directory.examine(&suspects).map_err(BackupError::at(root))?;
        suspects.retain(|log| first.contains_key(&log.name));
        let second = directory.examine(&suspects).map_err(BackupError::at(root))?;
        for (name, found) in second {
            losses.extend(found.into_iter().filter(|loss| first[&name].contains(loss)));
        }
    }
    Ok(losses)
}

/// Why a restored node would not start, if that is because of where its logs are.
fn refusal_of_startup(
    files: &dyn FileSystem,
    log_dirs: &LogDirs,
    image: &Image,
    logs: &[PinnedLog],
) -> Option<String> {
    let named = |log: &PinnedLog| Some((log.root, DirectoryName::parse(&log.name).partition()?));
    let names = Vec::from_iter(logs.iter().filter_map(named));
    let mut directories = Vec::new();
    for (path, identity) in log_dirs.paths.iter().zip(&log_dirs.identities) {
        // Startup recovers a lost id.
        let id = Some(identity.directory_id?);
        let held = names.iter().filter(|(root, _)| *root == directories.len());
        let partitions = held.map(|(_, name)| name).collect();
        directories.push(UsableDirectory { path, id, partitions });
    }
    let node = log_dirs.identity().node_id;
    let refusal = reject_displaced_logs(files, &directories, image, node, &[]).err()?;
    Some(format!("startup would fail: {refusal}"))
}

/// The end of the batches that can be read. The copy reports the others.
fn end_of(log: &PinnedLog) -> Offset {
    let Some(last) = log.segments.last() else { return Offset::ZERO };
    let mut end = last.base_offset;
    let _ = last.for_each_batch(|_, batch| end = batch.last_offset().plus(1));
    end
}

struct Directory<'a> {
    files: &'a Arc<dyn FileSystem>,
    root: &'a Path,
    image: &'a Image,
    node_id: BrokerId,
    broker_epoch: Option<i64>,
}

/// What a log directory records about its logs.
struct Recorded {
    is_closed: bool,
    cache_survived: bool,
    deletions_recorded: bool,
    log_starts: OffsetCheckpoint,
    recovery_points: OffsetCheckpoint,
    cleaner_offsets: OffsetCheckpoint,
    held: HeldLogs,
    manifest: Manifest,
}

impl Directory<'_> {
    /// Makes one pass, and returns the losses by partition directory name.
    fn examine(&self, logs: &[&PinnedLog]) -> io::Result<BTreeMap<String, Vec<Loss>>> {
        let mut found = BTreeMap::new();
        if logs.is_empty() {
            return Ok(found);
        }
        // A log that has been deleted or moved since it was pinned cannot be listed.
        let listings: Vec<_> =
            logs.iter().map(|log| self.files.list(&self.root.join(&log.name)).ok()).collect();
        let recorded = self.read_recorded()?;
        for (log, listing) in logs.iter().zip(listings) {
            let Some(listing) = listing else { continue };
            let names = listing.into_iter().map(|entry| entry.name).collect();
            let losses = self.losses_of(log, names, &recorded);
            let is_same_topic = || {
                let id = topic_id_in(self.files.as_ref(), &self.root.join(&log.name));
                id.is_ok_and(|id| id == log.topic_id)
            };
            if !losses.is_empty() && is_same_topic() {
                found.insert(log.name.clone(), losses);
            }
        }
        Ok(found)
    }

    /// The marks come first, because each is written after the checkpoint that it vouches for.
    fn read_recorded(&self) -> io::Result<Recorded> {
        let files = self.files.as_ref();
        let is_closed = files.stat(&self.root.join(CleanShutdown::FILE_NAME))?.is_some();
        let deletions_recorded = match is_closed {
            true => log_start_mark::has_offsets(files, self.root, self.broker_epoch),
            false => log_start_mark::is_current(files, self.root, self.broker_epoch),
        };
        let mut log_starts = Checkpoint::LogStart.read_in(files, self.root)?;
        if let Some(copy) = LogStarts::read(files, self.root)? {
            let topic_id = |name: &TopicName| self.image.topic(name.as_str()).map(|topic| topic.id);
            copy.correct(&mut log_starts, self.broker_epoch, topic_id);
        }
        Ok(Recorded {
            is_closed,
            cache_survived: boot_mark::is_current(files, self.root),
            deletions_recorded,
            log_starts,
            recovery_points: Checkpoint::RecoveryPoint.read_in(files, self.root)?,
            cleaner_offsets: Checkpoint::Cleaner.read_in(files, self.root)?,
            held: held::logs(files, self.root)?,
            manifest: Manifest::load(self.files, self.root)?,
        })
    }

    fn losses_of(
        &self,
        log: &PinnedLog,
        names: BTreeSet<String>,
        recorded: &Recorded,
    ) -> Vec<Loss> {
        let name = &log.name;
        let mut losses = Vec::new();
        let Some(partition) = DirectoryName::parse(name).partition() else { return losses };
        let path = self.root.join(name);
        let rules = self.rules(log.topic_id, &partition, recorded);
        let files = self.files.as_ref();
        if let Some(lost) = rules.lost_start(files, &path, &names) {
            let first = lost.start;
            let last = lost.end.plus(-1);
            let text =
                format!("{name}: the oldest segments, with offsets {first} to {last}, are missing");
            losses.push(text.into());
        }
        // The broker may have renamed a file since the listing. The copy reports other errors.
        if let Ok(Some(base)) = rules.lost_segment(self.files, &path, names)
            && !log.lost_segments.contains(&base)
        {
            let text = format!("{name}/{:020}.log: the segment is missing", base.get());
            losses.push(Loss { text, reached: Some((name.clone(), base.plus(1))) });
        }
        if log.topic_id.is_some_and(|id| recorded.held.contains(&(id, partition.partition))) {
            let text = format!("{name}: batches of the write-ahead journal were not replayed");
            losses.push(Loss { text, reached: Some((name.clone(), end_of(log).plus(1))) });
        }
        losses
    }

    fn rules(
        &self,
        topic: Option<TopicId>,
        partition: &TopicPartition,
        recorded: &Recorded,
    ) -> DamageRules {
        let entry = |file: &OffsetCheckpoint| file.get(partition).copied().unwrap_or(Offset::ZERO);
        let settings = self.settings_of(&partition.topic);
        let recovery_point = entry(&recorded.recovery_points);
        let start = match recorded.is_closed {
            true => StartMode::Clean,
            false => StartMode::Unclean { recovery_point },
        };
        let segments = match (topic, self.broker_epoch) {
            (Some(topic), Some(epoch)) => recorded.manifest.segments_of(topic, partition, epoch),
            _ => Vec::new(),
        };
        let evidence = Evidence {
            synced_offset: recovery_point,
            cache_survived: recorded.cache_survived,
            deletions_recorded: recorded.deletions_recorded,
            segments,
        };
        let checkpoint = match recorded.deletions_recorded {
            true => LogStartCheckpoint::Read,
            false => LogStartCheckpoint::Lost,
        };
        let cleaned_to = entry(&recorded.cleaner_offsets);
        DamageRules::new(
            &settings,
            start,
            &evidence,
            entry(&recorded.log_starts),
            checkpoint,
            cleaned_to,
        )
    }

    /// A default in the broker's properties file is not known here. The cleaner's checkpoint shows
    /// that such a log has been compacted.
    fn settings_of(&self, topic: &TopicName) -> TopicSettings {
        let layers = Layers {
            broker: &self.image.overrides(&ConfigResource::Broker(self.node_id)),
            cluster: &self.image.overrides(&ConfigResource::ClusterDefault),
            statics: &StaticValues::default(),
        };
        let overrides = self.image.overrides(&ConfigResource::Topic(topic.clone()));
        topic_settings(topic, layers, &overrides)
    }
}
