//! Restores journaled batches to their segments after a crash, before any log is opened. Recovery
//! then finds the logs as if every acknowledged batch had been synced in its segment
//! (`docs/internals/decisions/25-write-ahead-journal.md`).

mod plan;
mod salvage;
mod segment;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::FileSystem;
use highwater_observe::{error, warn};
use highwater_storage::journal::{self, ExistenceMark, JournalDamage, JournalReader, held};
use highwater_storage::manifest::Manifest;
use highwater_storage::{boot_mark, quarantine};
use highwater_types::{TopicId, TopicPartition};

use self::plan::{Batches, Found, Mode, Pass, SegmentId};
use self::segment::{Difference, Gaps};

/// What the cluster metadata says about a log directory.
pub trait DirectoryHistory {
    /// True if a broker has used the logs after the one with this epoch.
    fn was_used_since(&self, broker_epoch: i64) -> bool;
    /// True if the last broker was Kafka, which does not keep logs with held batches offline.
    fn was_last_used_by_kafka(&self) -> bool;
    /// True if the topic exists and the partition has not moved to another directory.
    fn is_assigned(&self, partition: &TopicPartition, topic: TopicId) -> bool;
}

/// The journal of a log directory that no broker writes to. All methods block.
pub struct StoredJournal<'a> {
    pub files: &'a Arc<dyn FileSystem>,
    pub directory: &'a Path,
    pub history: &'a dyn DirectoryHistory,
}

/// Files that are read as one journal.
struct Source {
    paths: Vec<PathBuf>,
    /// Empty for held batches.
    marks: Vec<ExistenceMark>,
    is_held: bool,
}

struct Replayed {
    /// The batches that their segments lacked.
    batches: u64,
    /// The source has held batches whose log is still missing.
    is_needed: bool,
    damage: Option<JournalDamage>,
}

impl StoredJournal<'_> {
    /// Replays and deletes the journal, and returns the number of batches that their segments
    /// lacked. After an error the journal is kept, also after a [`JournalDamage`] that may have
    /// cost records.
    pub fn replay(&self) -> io::Result<u64> {
        let mut restored = 0;
        self.for_each_source(|source, pass, is_stale| {
            if is_stale {
                return self.discard(source, &pass);
            }
            let replayed = self.restore(source, &pass, Gaps::Conflict, |_, _| Ok(()))?;
            self.check(source, replayed.damage)?;
            restored += replayed.batches;
            if replayed.is_needed { Ok(()) } else { self.remove(source) }
        })?;
        Ok(restored)
    }

    /// Returns what [`Self::replay`] would, and changes nothing.
    pub fn count_lacking(&self) -> io::Result<u64> {
        let mut lacking = 0;
        self.for_each_source(|source, pass, is_stale| {
            if is_stale {
                return Ok(());
            }
            let (difference, damage) = compare(&pass)?;
            lacking += difference.lacking;
            self.check(source, damage)
        })?;
        Ok(lacking)
    }

    /// Visits the held batches first, because they are older.
    fn for_each_source(
        &self,
        mut visit: impl FnMut(&Source, Pass<'_>, bool) -> io::Result<()>,
    ) -> io::Result<()> {
        let held = held::list(self.files.as_ref(), self.directory)?;
        let held = held.into_iter().map(|path| Source {
            paths: vec![path],
            marks: Vec::new(),
            is_held: true,
        });
        let paths = journal::existing_files(self.files.as_ref(), self.directory)?;
        let marks = ExistenceMark::list(self.files.as_ref(), self.directory)?;
        let exists = !paths.is_empty() || !marks.is_empty();
        let main = exists.then_some(Source { paths, marks, is_held: false });
        let mut loaded = None;
        for source in held.chain(main) {
            let manifest = match &loaded {
                Some(manifest) => manifest,
                None => loaded.insert(Manifest::load(self.files, self.directory)?),
            };
            let reader = JournalReader::open(self.files.as_ref(), &source.paths)?;
            let is_stale = match source.is_held {
                true => self.history.was_last_used_by_kafka(),
                false => {
                    let marked = source.marks.iter().map(|mark| mark.broker_epoch);
                    let epoch = marked.chain(reader.broker_epoch()).max();
                    epoch.is_some_and(|epoch| self.history.was_used_since(epoch))
                }
            };
            visit(
                &source,
                Pass { files: self.files.as_ref(), directory: self.directory, manifest, reader },
                is_stale,
            )?;
        }
        Ok(())
    }

    /// Fails if a part of the journal is lost that the segments may lack.
    fn check(&self, source: &Source, damage: Option<JournalDamage>) -> io::Result<()> {
        let Some(damage) = damage.or_else(|| self.missing_file(source)) else { return Ok(()) };
        if source.is_held || !boot_mark::is_current(self.files.as_ref(), self.directory) {
            return Err(damage.into());
        }
        error!(%damage, "the journal is damaged; no record is lost, because the machine has not rebooted");
        Ok(())
    }

    fn missing_file(&self, source: &Source) -> Option<JournalDamage> {
        let mut current =
            source.marks.iter().filter(|mark| !self.history.was_used_since(mark.broker_epoch));
        current.find_map(|mark| mark.check(self.directory, &source.paths))
    }

    /// Calls `on_complete` for each segment that has all of its journaled batches afterwards.
    fn restore(
        &self,
        source: &Source,
        pass: &Pass<'_>,
        gaps: Gaps,
        mut on_complete: impl FnMut(&SegmentId, &Batches) -> io::Result<()>,
    ) -> io::Result<Replayed> {
        let mut restored = 0;
        let mut is_needed = false;
        let damage = pass.run(Mode::Restore(gaps), |(segment, batches, found)| {
            match found {
                Found::Segment(Difference { lacking, conflicting }) => {
                    restored += lacking;
                    if conflicting == 0 {
                        on_complete(&segment, &batches)?;
                    } else {
                        warn!(partition = %segment.partition, segment = %segment.base_offset, batches = conflicting, "not replaying journaled batches: the segment has a gap before them or other batches in their place. They were never acknowledged, unless the journal is damaged or the segment was changed after the crash");
                    }
                }
                Found::NoLog if self.history.is_assigned(&segment.partition, segment.topic_id) => {
                    match source.is_held {
                        true => is_needed = true,
                        false => self.hold(&pass.reader, &segment, &batches)?,
                    }
                }
                Found::NoLog | Found::NoSegment => {}
            }
            Ok(())
        })?;
        Ok(Replayed { batches: restored, is_needed, damage })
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

    /// Saves a stale journal if it may have the only copy of a batch, and otherwise deletes it.
    fn discard(&self, source: &Source, pass: &Pass<'_>) -> io::Result<()> {
        let (Difference { lacking, conflicting }, _) = compare(pass)?;
        if lacking + conflicting == 0 {
            return self.remove(source);
        }
        warn!(directory = %self.directory.display(), batches = lacking + conflicting, "another broker has used the logs, and they lack journaled batches; unless it compacted them, they were lost in a power failure. Saving the journal as highwater-cut.* instead of replaying it");
        self.save(source)
    }

    fn save(&self, source: &Source) -> io::Result<()> {
        ExistenceMark::remove(self.files.as_ref(), self.directory, &source.marks)?;
        let save = |path: &PathBuf| quarantine::move_journal(self.files.as_ref(), path);
        source.paths.iter().try_for_each(save)?;
        self.files.sync_dir(self.directory)
    }

    fn remove(&self, source: &Source) -> io::Result<()> {
        ExistenceMark::remove(self.files.as_ref(), self.directory, &source.marks)?;
        source.paths.iter().try_for_each(|path| self.files.remove_file(path))?;
        self.files.sync_dir(self.directory)
    }
}

/// Sums up the differences of all segments.
fn compare(pass: &Pass<'_>) -> io::Result<(Difference, Option<JournalDamage>)> {
    let mut total = Difference::default();
    let damage = pass.run(Mode::Compare, |(_, _, found)| {
        if let Found::Segment(difference) = found {
            total.lacking += difference.lacking;
            total.conflicting += difference.conflicting;
        }
        Ok(())
    })?;
    Ok((total, damage))
}
