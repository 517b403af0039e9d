//! `highwater restore --at`: rewinds the restored log directories to a point in time that the
//! archive covers.
//!
//! 1. The metadata log is truncated by the timestamps of its batches.
//! 2. The coordinator logs are truncated next. They show which offsets were committed and which
//!    transactions were decided at the restore point.
//! 3. All other logs are truncated so that every record that those depend on is kept (`point`).
//!
//! An open transaction is aborted by its coordinator after startup. If the restored coordinator
//! does not know the transaction, it is aborted here, unless a mirror will copy its marker.
//!
//! The procedure can be repeated after a crash, because a resumed restore first extracts all files
//! again.

mod access;
mod compaction;
mod coordinators;
mod moved_records;
mod point;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use highwater_cli_base::datetime::format_timestamp;
use highwater_env::FileSystem;
use highwater_log::topic_id_in;
use highwater_metadata::Image;
use highwater_metadata::log::rewind::{self as metadata_log, RewindError as MetadataLogError};
use highwater_storage::checkpoint_file::decode_offsets;
use highwater_storage::{Checkpoint, DirectoryName, METADATA_DIRECTORY, OffsetCheckpoint};
use highwater_types::{Offset, Timestamp, TopicId, TopicPartition};

use self::compaction::CompactionCheck;
use self::coordinators::{Constraints, Coordinators, ShareStatesAt};
use self::moved_records::{MovedRecords, WaitingLetters};
use self::point::{ClockSetBack, Evidence, TruncationFinder};
use super::BackupError;
use super::manifest::Manifest;
use super::schedule_indexes::is_schedule;
use super::snapshot::{Role, is_share_state, role};
use super::stored_log::{LogPosition, RestoredLog};

#[derive(Clone, Copy, Debug)]
pub(super) struct RestorePoint {
    pub at: Timestamp,
    /// Whether to continue if the archive lacks data from that time.
    pub incomplete: bool,
}

#[derive(Debug, Default)]
pub(super) struct RewindSummary {
    pub discarded_records: u64,
    /// The directory names of the logs that were truncated.
    pub truncated_logs: BTreeSet<String>,
    /// The highest position of a group in each partition of a deleted topic, by directory name.
    pub consumed_without_log: BTreeMap<String, Offset>,
    /// Topics with partitions that were created after the restore point.
    pub topics: BTreeSet<String>,
    /// Messages about logs whose producer timestamps are out of order around the restore point.
    pub timestamp_conflicts: Vec<String>,
    /// Messages about data from the restore point that the archive no longer has.
    pub missing: Vec<String>,
    /// Messages about the ACLs, users and delegation tokens that were reverted.
    pub access_changes: Vec<String>,
}

pub(super) fn rewind(
    files: &dyn FileSystem,
    log_dirs: &[PathBuf],
    manifest: &Manifest,
    point: RestorePoint,
) -> Result<RewindSummary, BackupError> {
    if point.at > manifest.snapshot_time {
        let taken = format_timestamp(manifest.snapshot_time);
        return Err(BackupError::Refused(format!(
            "the restore point is after the archive's snapshot time, {taken}"
        )));
    }
    let metadata = rewind_metadata(files, log_dirs, manifest, point.at)?;
    let mut rewinder = Rewinder {
        files,
        at: point.at,
        cleaned: manifest.cleaner_offsets.as_ref(),
        moved_records: MovedRecords::default(),
        summary: RewindSummary {
            topics: later_topics(&metadata),
            missing: deleted_topics(&metadata),
            access_changes: access::reverted(&metadata.latest, &metadata.image),
            ..RewindSummary::default()
        },
    };
    let (logs, later) = rewinder.list_partitions(log_dirs, &metadata.image)?;
    let coordinators = rewinder.read_unfinished_work(&logs, &metadata.image)?;
    for directory in &later {
        rewinder.remove_partition(directory).map_err(BackupError::at(directory))?;
    }
    if manifest.cleaner_offsets.is_none() {
        let text = "a version 1 archive does not record which logs were compacted";
        rewinder.summary.missing.push(text.to_owned());
    }
    let constraints = rewinder.rewind_all(&logs, &metadata.image, coordinators)?;
    rewinder.summary.consumed_without_log = positions_in_deleted_topics(&metadata, &constraints);
    for root in log_dirs {
        trim_log_starts(files, root, &logs).map_err(BackupError::at(root))?;
    }
    let RewindSummary { missing, .. } = &rewinder.summary;
    if !missing.is_empty() && !point.incomplete {
        return Err(BackupError::Refused(format!(
            "the archive lacks data needed to restore to {}:\n  {}\nUse an older archive, or \
             pass --incomplete to restore without that data",
            format_timestamp(point.at),
            missing.join("\n  ")
        )));
    }
    Ok(rewinder.summary)
}

pub(super) fn metadata_directory(
    files: &dyn FileSystem,
    log_dirs: &[PathBuf],
) -> Result<PathBuf, BackupError> {
    let mut directory = log_dirs[0].join(METADATA_DIRECTORY);
    for root in log_dirs {
        let path = root.join(METADATA_DIRECTORY);
        if files.stat(&path).map_err(BackupError::at(&path))?.is_some() {
            directory = path;
        }
    }
    Ok(directory)
}

fn rewind_metadata(
    files: &dyn FileSystem,
    log_dirs: &[PathBuf],
    manifest: &Manifest,
    at: Timestamp,
) -> Result<metadata_log::Rewound, BackupError> {
    let directory = metadata_directory(files, log_dirs)?;
    metadata_log::rewind(files, &directory, &manifest.cluster_id, at).map_err(|error| match error {
        MetadataLogError::Load(error) => BackupError::Refused(error.to_string()),
        MetadataLogError::TooEarly { from } => BackupError::Refused(format!(
            "the archive covers {} to {}",
            format_timestamp(from),
            format_timestamp(manifest.snapshot_time)
        )),
        MetadataLogError::ClockSetBack { before, after } => clock_set_back_error(before, after),
        MetadataLogError::Io { path, source } => BackupError::Io { path, source },
    })
}

fn clock_set_back_error(before: Timestamp, after: Timestamp) -> BackupError {
    BackupError::Refused(format!(
        "the node's clock was set back from {} to {}: choose a restore point before or after \
         both times",
        format_timestamp(before),
        format_timestamp(after)
    ))
}

fn was_deleted(metadata: &metadata_log::Rewound, topic: TopicId) -> bool {
    // A mirror may have created it again with the same id.
    metadata.latest.topic_by_id(topic).is_none() || metadata.removed.contains_key(&topic)
}

/// The topics that were created, or given more partitions, after the restore point.
fn later_topics(metadata: &metadata_log::Rewound) -> BTreeSet<String> {
    let topics = metadata.latest.topics.values();
    let later = topics.filter_map(|topic| match metadata.image.topics_by_id.get(&topic.id) {
        None => Some(topic.name.to_string()),
        Some(then) => (then.partitions.len() < topic.partitions.len())
            .then(|| format!("{} (added partitions)", topic.name)),
    });
    later.collect()
}

/// Messages about topics that existed at the restore point but were deleted before the backup.
fn deleted_topics(metadata: &metadata_log::Rewound) -> Vec<String> {
    let topics = metadata.image.topics.values();
    let mut deleted: Vec<String> = topics
        .filter(|topic| was_deleted(metadata, topic.id))
        .map(|topic| match metadata.removed.get(&topic.id) {
            Some(time) => format!(
                "topic {} was deleted with its records at {}",
                topic.name,
                format_timestamp(*time)
            ),
            None => format!("topic {} was deleted with its records", topic.name),
        })
        .collect();
    deleted.sort();
    deleted
}

fn positions_in_deleted_topics(
    metadata: &metadata_log::Rewound,
    constraints: &Constraints,
) -> BTreeMap<String, Offset> {
    let is_lost = |name: &TopicPartition| {
        metadata.image.topic(name.topic.as_str()).is_some_and(|topic| {
            topic.partition(name.partition).is_some() && was_deleted(metadata, topic.id)
        })
    };
    let positions = constraints.committed.iter();
    let positions = positions.filter(|(name, offset)| **offset > Offset::ZERO && is_lost(name));
    positions.map(|(name, offset)| (name.to_string(), *offset)).collect()
}

/// A partition that existed at the restore point.
struct KeptPartition {
    name: TopicPartition,
    root: PathBuf,
    directory: PathBuf,
    role: Role,
    log_start: Offset,
}

impl KeptPartition {
    fn io_error(&self) -> impl FnOnce(io::Error) -> BackupError + '_ {
        BackupError::at(&self.directory)
    }
}

struct Rewinder<'a> {
    files: &'a dyn FileSystem,
    at: Timestamp,
    cleaned: Option<&'a BTreeMap<String, Offset>>,
    moved_records: MovedRecords,
    summary: RewindSummary,
}

impl<'a> Rewinder<'a> {
    /// Returns those that existed at the restore point, and the directories of the others.
    fn list_partitions(
        &self,
        log_dirs: &[PathBuf],
        image: &Image,
    ) -> Result<(Vec<KeptPartition>, Vec<PathBuf>), BackupError> {
        let mut kept = Vec::new();
        let mut later = Vec::new();
        let log_starts = read_log_starts(self.files, log_dirs)?;
        for root in log_dirs {
            for entry in self.files.list(root).map_err(BackupError::at(root))? {
                let Some(name) = DirectoryName::parse(&entry.name).partition() else { continue };
                let directory = root.join(&entry.name);
                if existed_at_restore_point(self.files, &directory, &name, image)
                    .map_err(BackupError::at(&directory))?
                {
                    let role = role(&entry.name);
                    let log_start = log_starts.get(&name).copied().unwrap_or(Offset::ZERO);
                    let root = root.clone();
                    kept.push(KeptPartition { name, root, directory, role, log_start });
                } else {
                    later.push(directory);
                }
            }
        }
        Ok((kept, later))
    }

    /// Reads the share groups at the restore point, and watches the records that were about to be
    /// copied to another topic. Must precede the removal of any record.
    fn read_unfinished_work(
        &mut self,
        logs: &[KeptPartition],
        image: &Image,
    ) -> Result<Coordinators, BackupError> {
        let mut coordinators = Coordinators::default();
        let mut waiting = BTreeMap::new();
        for kept in logs.iter().filter(|kept| is_share_state(&kept.name.to_string())) {
            let states = self.read_share_state(kept)?;
            coordinators.add_delivered(states.delivered_ends(image));
            states.add_waiting_letters(image, &mut waiting);
        }
        for source in logs {
            let letters = waiting.remove(&source.name);
            self.watch(source, image, letters).map_err(source.io_error())?;
        }
        Ok(coordinators)
    }

    fn watch(
        &mut self,
        source: &KeptPartition,
        image: &Image,
        letters: Option<WaitingLetters>,
    ) -> io::Result<()> {
        let is_schedule = is_schedule(image, &source.name.topic);
        if !is_schedule && letters.is_none() {
            return Ok(());
        }
        let log = RestoredLog::find(self.files, &source.directory)?;
        let start = source.log_start.max(log.base_offset());
        if is_schedule {
            self.moved_records.watch_firings(&source.name, start);
        }
        let Some(letters) = letters else { return Ok(()) };
        self.moved_records.watch_dead_letters(&source.name, &log, start, letters)
    }

    fn remove_partition(&mut self, directory: &Path) -> io::Result<()> {
        let log = RestoredLog::find(self.files, directory)?;
        self.moved_records.discard(&log, None, self.at)?;
        self.files.remove_dir_all(directory)
    }

    fn rewind_all(
        &mut self,
        logs: &[KeptPartition],
        image: &Image,
        mut coordinators: Coordinators,
    ) -> Result<Constraints, BackupError> {
        for kept in logs.iter().filter(|kept| kept.role == Role::Transactions) {
            let log = self.truncate(kept, &Constraints::default())?;
            coordinators.read_transactions(&log).map_err(kept.io_error())?;
        }
        let constraints = coordinators.constraints();
        let mut latest = Coordinators::default();
        for kept in logs.iter().filter(|kept| kept.role == Role::Groups) {
            latest.read_groups(&self.find(kept)?, image).map_err(kept.io_error())?;
            let log = self.truncate(kept, &constraints)?;
            coordinators.read_groups(&log, image).map_err(kept.io_error())?;
        }
        let constraints = coordinators.constraints();
        for kept in logs {
            let log = match kept.role {
                Role::Records => self.truncate(kept, &constraints)?,
                Role::Groups | Role::Transactions => self.find(kept)?,
            };
            self.finalize(kept, &log, image, &constraints).map_err(kept.io_error())?;
        }
        self.summary.missing.extend(self.moved_records.messages());
        self.summary.missing.extend(moved_records::purged_letters(
            &coordinators.redrive_positions(),
            &latest.redrive_positions(),
            &logs.iter().map(|kept| (&kept.name, kept.log_start)).collect(),
        ));
        Ok(constraints)
    }

    fn read_share_state(&mut self, kept: &KeptPartition) -> Result<ShareStatesAt, BackupError> {
        let states = ShareStatesAt::read(&self.find(kept)?, self.at);
        let states = states.map_err(kept.io_error())?;
        self.summary.missing.extend(states.incomplete_groups().into_iter().map(|group| {
            format!("{}: the state of share group {group:?} at that time was pruned", kept.name)
        }));
        Ok(states)
    }

    fn find(&self, kept: &KeptPartition) -> Result<RestoredLog<'a>, BackupError> {
        RestoredLog::find(self.files, &kept.directory).map_err(kept.io_error())
    }

    /// Truncates a log to its end at the restore point.
    fn truncate(
        &mut self,
        kept: &KeptPartition,
        constraints: &Constraints,
    ) -> Result<RestoredLog<'a>, BackupError> {
        let log = self.find(kept)?;
        let mut finder = TruncationFinder::new(Evidence {
            at: self.at,
            is_coordinator_log: kept.role != Role::Records,
            committed: constraints.committed(&kept.name),
            decided: constraints.decided.get(&kept.name),
            ongoing: constraints.ongoing.get(&kept.name),
            issued_epochs: &constraints.issued_epochs,
        });
        log.for_each_batch(|place, batch| finder.observe(place, batch).map_err(WalkError::Clock))
            .map_err(|error| match error {
            WalkError::Io(source) => kept.io_error()(source),
            WalkError::Clock(step) => clock_set_back_error(step.before, step.after),
        })?;
        let end = finder.finish();
        if end.kept_later > 0 || end.discarded_earlier > 0 {
            self.summary.timestamp_conflicts.push(format!(
                "{}: {} records with later timestamps were kept, and {} with earlier \
                 timestamps were discarded",
                kept.name, end.kept_later, end.discarded_earlier
            ));
        }
        self.summary.missing.extend(end.ambiguous_marker.map(|offset| {
            format!(
                "{}: a repair has lost the time of the marker at offset {offset}, which may end \
                 either a transaction that was open then or the one before it",
                kept.name
            )
        }));
        self.check_compaction(kept, &log, end.position, constraints).map_err(kept.io_error())?;
        if end.discarded == 0 {
            return Ok(log);
        }
        self.summary.truncated_logs.insert(kept.name.to_string());
        self.summary.discarded_records += end.discarded;
        self.moved_records.discard(&log, end.position, self.at).map_err(kept.io_error())?;
        log.truncate(end.position).map_err(kept.io_error())?;
        self.find(kept)
    }

    /// Reports a log that may lack records before `end` because of later compaction.
    fn check_compaction(
        &mut self,
        kept: &KeptPartition,
        log: &RestoredLog<'_>,
        end: Option<LogPosition>,
        constraints: &Constraints,
    ) -> io::Result<()> {
        let name = &kept.name;
        let Some(cleaned) = self.cleaned.and_then(|cleaned| cleaned.get(&name.to_string())) else {
            return Ok(());
        };
        let start = kept.log_start.max(log.base_offset());
        let is_coordinator_log = kept.role != Role::Records;
        let mut check =
            CompactionCheck::new(self.at, is_coordinator_log, start, constraints.two_phase(name));
        let mut is_kept = end.is_some();
        log.for_each_batch(|position, batch| {
            match is_kept {
                true => check.keep(batch),
                false => check.discard(batch),
            }
            is_kept &= Some(position) != end;
            Ok::<_, io::Error>(())
        })?;
        if check.may_have_removed_records(*cleaned) {
            self.summary.missing.push(format!(
                "{name}: compaction may have removed records because of later writes or \
                 transaction outcomes"
            ));
        }
        Ok(())
    }

    /// Aborts the transactions that no coordinator knows, and truncates the producer snapshots and
    /// the leader epoch cache to match the log.
    fn finalize(
        &self,
        kept: &KeptPartition,
        log: &RestoredLog<'_>,
        image: &Image,
        constraints: &Constraints,
    ) -> io::Result<()> {
        let mut log_end = log.read_end()?;
        // The markers take offsets that the side files may describe as they were before.
        log.truncate_side_files(log_end.log_end_offset)?;
        // A snapshot can describe later batches that retention has deleted. Their epochs would
        // fence the producers to which the restored coordinator issues them again.
        log.forget_later_epochs(&constraints.issued_epochs)?;
        let open = std::mem::take(&mut log_end.open).into_values();
        let orphans = open.filter(|open| !constraints.is_known_to_coordinator(&kept.name, open));
        let orphans: Vec<_> = orphans.map(|open| open.producer).collect();
        let is_mirrored = image.is_read_only(kept.name.topic.as_str());
        if !orphans.is_empty() && kept.role != Role::Transactions && !is_mirrored {
            log.abort(&mut log_end, &orphans, self.at)?;
        }
        // The log start offset is not rewound: deleted records stay deleted.
        let start = kept.log_start;
        if start > log_end.log_end_offset { log.reset_to(start) } else { Ok(()) }
    }
}

#[derive(Debug)]
enum WalkError {
    Io(io::Error),
    Clock(ClockSetBack),
}

impl From<io::Error> for WalkError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Whether `image` has this partition under the same topic id.
fn existed_at_restore_point(
    files: &dyn FileSystem,
    directory: &Path,
    name: &TopicPartition,
    image: &Image,
) -> io::Result<bool> {
    let Some(topic) = image.topic(name.topic.as_str()) else { return Ok(false) };
    let id = topic_id_in(files, directory)?;
    Ok(topic.partition(name.partition).is_some() && id.is_none_or(|id| id == topic.id))
}

/// The entry of a log that was moved by hand is still in its previous directory.
fn read_log_starts(
    files: &dyn FileSystem,
    log_dirs: &[PathBuf],
) -> Result<OffsetCheckpoint, BackupError> {
    let mut all = OffsetCheckpoint::new();
    for root in log_dirs {
        for (name, offset) in
            Checkpoint::LogStart.read_in(files, root).map_err(BackupError::at(root))?
        {
            let highest = all.entry(name).or_insert(offset);
            *highest = offset.max(*highest);
        }
    }
    Ok(all)
}

/// Removes the log start offsets of the partitions that were deleted.
fn trim_log_starts(files: &dyn FileSystem, root: &Path, logs: &[KeptPartition]) -> io::Result<()> {
    let path = root.join(Checkpoint::LogStart.file_name());
    let Some(bytes) = files.read(&path)? else { return Ok(()) };
    // The broker also ignores a corrupt checkpoint.
    let Ok(mut starts) = decode_offsets(&bytes) else { return Ok(()) };
    starts.retain(|name, _| logs.iter().any(|log| log.name == *name));
    let trimmed = logs.iter().filter(|log| log.root == root && log.log_start > Offset::ZERO);
    starts.extend(trimmed.map(|log| (log.name.clone(), log.log_start)));
    Checkpoint::LogStart.write_in(files, root, &starts)
}
