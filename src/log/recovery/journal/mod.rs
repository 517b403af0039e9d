//! Restores journaled batches to their segments after a crash, before any log is opened. Recovery
//! then finds the logs as if every acknowledged batch had been synced in its segment
//! (`docs/internals/decisions/25-write-ahead-journal.md`).
//!
//! `highwater repair` restores what is left of a damaged journal in the same way.

mod new_log;
mod plan;
mod segment;
mod source;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{FileSystem, is_disk_full};
use highwater_observe::{error, warn};
use highwater_records::batch::BatchHeader;
use highwater_storage::journal::held::{self, HeldLogs};
use highwater_storage::journal::{
    ExistenceMark, JournalDamage, JournalFiles, JournalReader, guard,
};
use highwater_storage::manifest::{Entries, Manifest};
use highwater_storage::{Checkpoint, OffsetCheckpoint, boot_mark, new_logs, quarantine};
use highwater_types::{Offset, TopicId, TopicPartition};

use self::plan::{Batches, Found, Mode, Pass, SegmentId};
use self::segment::{Difference, Gaps};
use self::source::{Source, SourceKind};

/// What the cluster metadata says about a log directory.
pub trait DirectoryHistory: Sync {
    /// True if a broker has used the logs after the one with this epoch.
    fn was_used_since(&self, broker_epoch: i64) -> bool;
    /// True if no broker has started after the one with this epoch.
    fn is_last_broker(&self, broker_epoch: i64) -> bool {
        !self.was_used_since(broker_epoch)
    }
    /// True if the last broker was Kafka, which does not keep logs with held batches offline.
    fn was_last_used_by_kafka(&self) -> bool;
    /// True if the topic exists and the partition has not moved to another directory.
    fn is_assigned(&self, partition: &TopicPartition, topic: TopicId) -> bool;
    /// The log directories to which an operator has moved partitions that are assigned to this one.
    fn moved_logs(&self) -> HashMap<TopicPartition, PathBuf> {
        HashMap::new()
    }
}

/// The journal of a log directory that no broker writes to. All methods block.
pub struct StoredJournal<'a> {
    pub files: &'a Arc<dyn FileSystem>,
    pub directory: &'a Path,
    pub history: &'a dyn DirectoryHistory,
}

#[derive(Default)]
struct Replayed {
    /// The batches that their segments lacked.
    batches: u64,
    /// The batches that could not be written to their place.
    conflicting: u64,
    /// The logs that still need the source.
    waiting: HeldLogs,
    is_disk_full: bool,
    damage: Option<JournalDamage>,
    /// A log with a segment that ends before its journaled batches.
    gap: Option<TopicPartition>,
}

impl StoredJournal<'_> {
    /// Replays and deletes the journal, and returns the number of batches that their segments
    /// lacked. After an error the journal is kept, also after a [`JournalDamage`] that may have
    /// cost records.
    pub fn replay(&self) -> io::Result<u64> {
        new_log::list_removed(self)?;
        let mut restored = 0;
        let mut has_journal = false;
        self.for_each_source(|source, pass, is_stale| {
            has_journal = true;
            if is_stale {
                return self.discard(source, &pass);
            }
            let replayed = self.restore(source, &pass, Gaps::Conflict, |_, _| Ok(()))?;
            self.check(source, &pass, &replayed)?;
            restored += replayed.batches;
            match source.kind {
                _ if replayed.waiting.is_empty() => self.remove(source),
                SourceKind::Held => Ok(()),
                SourceKind::Deferred | SourceKind::LastRun => self.defer(source, &replayed.waiting),
            }
        })?;
        if has_journal || guard::exists(self.files.as_ref(), self.directory)? {
            self.update_guard()?;
        }
        Ok(restored)
    }

    /// Returns what [`Self::replay`] would, and changes nothing.
    pub fn count_lacking(&self) -> io::Result<u64> {
        let mut lacking = 0;
        self.for_each_source(|source, pass, is_stale| {
            if is_stale {
                return Ok(());
            }
            let compared = compare(&pass)?;
            lacking += compared.batches;
            self.check(source, &pass, &compared)
        })?;
        Ok(lacking)
    }

    fn update_guard(&self) -> io::Result<()> {
        guard::update(self.files.as_ref(), self.directory)?;
        self.files.sync_dir(self.directory)
    }

    fn for_each_source(
        &self,
        mut visit: impl FnMut(&Source, Pass<'_>, bool) -> io::Result<()>,
    ) -> io::Result<()> {
        let files = self.files.as_ref();
        let sources = Source::all(files, JournalFiles::list(files, self.directory)?, self.history)?;
        if sources.is_empty() {
            return Ok(());
        }
        let manifest = &Manifest::load(self.files, self.directory)?;
        let moved = &self.history.moved_logs();
        for mut source in sources {
            let reader = JournalReader::open(files, &source.paths)?;
            let broker_epoch = source.broker_epoch(&reader);
            let is_stale = match source.kind {
                SourceKind::Held | SourceKind::Deferred => self.history.was_last_used_by_kafka(),
                SourceKind::LastRun => {
                    broker_epoch.is_some_and(|epoch| self.history.was_used_since(epoch))
                }
            };
            if source.deferred.logs.is_empty() {
                source.deferred.broker_epoch = broker_epoch.unwrap_or_default();
            }
            let only = (source.kind == SourceKind::Deferred).then_some(&source.deferred.logs);
            let Self { directory, history, .. } = *self;
            let is_cached =
                source.kind == SourceKind::LastRun && boot_mark::is_current(files, directory);
            let cached_new_logs =
                if is_cached { new_logs::read(self.files, directory)? } else { Entries::new() };
            let pass = Pass {
                files,
                directory,
                moved,
                manifest,
                history,
                is_cached,
                cached_new_logs,
                reader,
                only,
            };
            visit(&source, pass, is_stale)?;
        }
        Ok(())
    }

    /// Fails if a part of the journal is lost that the segments may lack, or if no power failure
    /// explains a gap in a log.
    fn check(&self, source: &Source, pass: &Pass<'_>, replayed: &Replayed) -> io::Result<()> {
        if let Some(partition) = replayed.gap.as_ref().filter(|_| pass.is_cached) {
            return Err(JournalDamage::Gap { partition: partition.to_string() }.into());
        }
        let damage = replayed.damage.clone().or_else(|| self.lost_file(source, pass));
        let Some(damage) = damage else { return Ok(()) };
        if !pass.is_cached {
            return Err(damage.into());
        }
        error!(%damage, "the journal is damaged; no record is lost, because the machine has not rebooted");
        Ok(())
    }

    fn lost_file(&self, source: &Source, pass: &Pass<'_>) -> Option<JournalDamage> {
        source.lost_file(self.directory, &pass.reader, self.history)
    }

    /// Calls `on_complete` for each segment that has all of its journaled batches afterwards.
    fn restore(
        &self,
        source: &Source,
        pass: &Pass<'_>,
        gaps: Gaps,
        mut on_complete: impl FnMut(&SegmentId, &Batches) -> io::Result<()>,
    ) -> io::Result<Replayed> {
        let mut replayed = Replayed::default();
        let mode = Mode::Restore(gaps);
        let damage = pass.run(mode, |(segment, batches, found)| {
            // The log is durable now, so its later loss must be noticed.
            if matches!(found, Found::Segment(_)) && pass.is_new_log(mode, &segment, &batches) {
                list(pass.manifest, segment.topic_id, &segment.partition)?;
            }
            match found {
                Found::Segment(difference @ Difference { conflicting, .. }) => {
                    replayed.add(&segment, difference);
                    if conflicting == 0 {
                        on_complete(&segment, &batches)?;
                    } else if !replayed.waiting.contains(&segment.log()) {
                        warn!(partition = %segment.partition, segment = %segment.base_offset, batches = conflicting, "not replaying journaled batches: the segment has a gap before them or other batches in their place. They were never acknowledged, unless the journal is damaged or the segment was changed after the crash");
                    }
                }
                Found::NoLog if self.history.is_assigned(&segment.partition, segment.topic_id) => {
                    if source.kind != SourceKind::LastRun {
                        replayed.waiting.insert(segment.log());
                        return Ok(());
                    }
                    match self.hold(&pass.reader, &segment, &batches) {
                        Err(error) if is_disk_full(&error) => replayed.lacks_space(&segment),
                        held => held?,
                    }
                }
                Found::NoSpace => replayed.lacks_space(&segment),
                Found::NoLog | Found::NoSegment => {}
            }
            Ok(())
        })?;
        pass.manifest.sync()?;
        Ok(Replayed { damage, ..replayed })
    }

    fn hold(
        &self,
        reader: &JournalReader,
        segment: &SegmentId,
        batches: &Batches,
    ) -> io::Result<()> {
        warn!(partition = %segment.partition, batches = batches.len(), "the log is missing or inaccessible; keeping its journaled batches for the next startup");
        let first = segment.location(batches.first().map_or(0, |(position, _)| *position));
        held::hold(self.files.as_ref(), self.directory, reader, &first, batches)?;
        self.files.sync_dir(self.directory)
    }

    /// Keeps the source for the logs that are `waiting`, and makes way for a new journal.
    fn defer(&self, source: &Source, waiting: &HeldLogs) -> io::Result<()> {
        let files = self.files.as_ref();
        source.deferred.mark(files, self.directory, waiting)?;
        ExistenceMark::remove(files, self.directory, &source.marks)?;
        source.deferred.take_over(files, self.directory, &source.paths)
    }

    /// Saves a stale journal if it may have the only copy of a batch, and otherwise deletes it.
    fn discard(&self, source: &Source, pass: &Pass<'_>) -> io::Result<()> {
        let Replayed { batches: lacking, conflicting, .. } = compare(pass)?;
        if lacking + conflicting == 0 {
            return self.remove(source);
        }
        warn!(directory = %self.directory.display(), batches = lacking + conflicting, "another broker has used the logs, and they lack journaled batches; unless it compacted them, they were lost in a power failure. Saving the journal as highwater-cut.* instead of replaying it");
        self.save(source)
    }

    fn save(&self, source: &Source) -> io::Result<()> {
        self.dispose(source, |path| quarantine::move_journal(self.files.as_ref(), path))
    }

    fn remove(&self, source: &Source) -> io::Result<()> {
        self.dispose(source, |path| self.files.remove_file(path))
    }

    /// The marks go first, because a mark without its file means damage.
    fn dispose(
        &self,
        source: &Source,
        dispose: impl Fn(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let files = self.files.as_ref();
        source.deferred.mark(files, self.directory, &HeldLogs::new())?;
        ExistenceMark::remove(files, self.directory, &source.marks)?;
        source.paths.iter().try_for_each(|path| dispose(path))?;
        files.sync_dir(self.directory)
    }
}

impl Replayed {
    fn add(&mut self, segment: &SegmentId, difference: Difference) {
        self.batches += difference.lacking;
        self.conflicting += difference.conflicting;
        if difference.has_gap {
            self.gap = Some(segment.partition.clone());
        }
    }

    fn lacks_space(&mut self, segment: &SegmentId) {
        self.is_disk_full = true;
        if self.waiting.insert(segment.log()) {
            warn!(partition = %segment.partition, "the disk is too full to restore journaled batches; the partition is offline until the broker starts with more space");
        }
    }
}

/// On a full disk, the log is listed when it is opened.
fn list(manifest: &Manifest, topic: TopicId, partition: &TopicPartition) -> io::Result<()> {
    match manifest.record(topic, std::slice::from_ref(partition)) {
        Err(error) if is_disk_full(&error) => Ok(()),
        recorded => recorded,
    }
}

/// Sums up the differences of all segments.
fn compare(pass: &Pass<'_>) -> io::Result<Replayed> {
    let mut total = Replayed::default();
    let damage = pass.run(Mode::Compare, |(segment, _, found)| {
        if let Found::Segment(difference) = found {
            total.add(&segment, difference);
        }
        Ok(())
    })?;
    Ok(Replayed { damage, ..total })
}

impl StoredJournal<'_> {
    /// Writes every intact batch to its place, and saves the journal as `highwater-cut.*`. Lost
    /// batches leave holes below the recovery point, so their logs are offline until they are
    /// repaired. May be repeated after a crash.
    pub fn salvage(&self) -> io::Result<()> {
        self.for_each_source(|source, pass, is_stale| {
            if is_stale {
                return self.discard(source, &pass);
            }
            let mut ends = OffsetCheckpoint::new();
            let mut batch = Vec::new();
            let replayed = self.restore(source, &pass, Gaps::Leave, |segment, batches| {
                let Some((_, last)) = batches.last() else { return Ok(()) };
                pass.reader.read(*last, &mut batch)?;
                let header = BatchHeader::parse(&batch).ok_or(io::ErrorKind::InvalidData)?;
                raise(&mut ends, segment.partition.clone(), header.last_offset().plus(1));
                Ok(())
            })?;
            if replayed.is_disk_full {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.raise_recovery_points(ends)?;
            let is_intact = replayed.damage.is_none() && self.lost_file(source, &pass).is_none();
            if is_intact && !replayed.waiting.is_empty() { Ok(()) } else { self.save(source) }
        })?;
        self.update_guard()
    }

    fn raise_recovery_points(&self, ends: OffsetCheckpoint) -> io::Result<()> {
        let files = self.files.as_ref();
        let mut points = Checkpoint::RecoveryPoint.read_in(files, self.directory)?;
        ends.into_iter().for_each(|(partition, end)| raise(&mut points, partition, end));
        Checkpoint::RecoveryPoint.write_in(files, self.directory, &points)
    }
}

fn raise(offsets: &mut OffsetCheckpoint, partition: TopicPartition, to: Offset) {
    let offset = offsets.entry(partition).or_insert(to);
    *offset = to.max(*offset);
}
