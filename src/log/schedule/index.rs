//! The index of the pending records of one schedule partition.
//!
//! It belongs to the partition's scheduler, and changes only by replaying the log (`replay`). A
//! checkpoint is written from a snapshot on another thread, while the index goes on changing.

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{Env, FileSystem, write_atomically};
use highwater_types::{Offset, Timestamp, TopicId};

use super::checkpoint::{CHECKPOINT_FILE, Checkpoint, ReplayState, SavedClock};
use super::firing_log::Intent;
use super::reading::header_at;
use super::replay::UndecidedBatches;
use super::run::{FILE_PREFIX, RUN_SUFFIX, Run, damage};
use super::table::{Flush, Kind, Table};
use super::timer::{Timer, TimerKey, Wheel};
use crate::read::view::LogView;

#[derive(Debug)]
pub struct ScheduleIndex {
    pub(super) state: ReplayState,
    pub(super) by_due_time: Table,
    pub(super) by_id: Table,
    pub(super) wheel: Wheel,
    pub(super) undecided: UndecidedBatches,
    /// The log bytes that were replayed since the last checkpoint was taken.
    pub(super) unsaved_bytes: usize,
    /// The timestamp of the last batch that was replayed since the index was loaded.
    pub(super) last_append: Option<Timestamp>,
    /// Compaction may have removed offsets below this one before this became a schedule topic.
    pub(super) gaps_below: Offset,
    topic_id: TopicId,
}

/// A snapshot of an index, to be written once the log is durable up to its position.
#[derive(Debug)]
pub struct CheckpointWork {
    checkpoint: Checkpoint,
    tables: [Table; 2],
}

#[derive(Debug)]
pub struct WrittenRuns {
    runs: [Vec<Arc<Run>>; 2],
}

impl ScheduleIndex {
    /// An index that has yet to replay the whole log.
    pub fn empty(topic_id: TopicId) -> Self {
        Self {
            state: ReplayState::default(),
            by_due_time: Table::new(Kind::ByDueTime),
            by_id: Table::new(Kind::ById),
            wheel: Wheel::new(),
            undecided: UndecidedBatches::default(),
            unsaved_bytes: 0,
            last_append: None,
            gaps_below: Offset::ZERO,
            topic_id,
        }
    }

    /// Loads the checkpoint in a partition directory, if there is one. One that is damaged or does
    /// not belong to the log is an error for which `is_index_damage` holds. Blocks.
    pub fn load(
        files: &Arc<dyn FileSystem>,
        directory: &Path,
        topic_id: TopicId,
        view: &LogView,
    ) -> io::Result<(Self, SavedClock)> {
        let mut index = Self::empty(topic_id);
        let Some(bytes) = files.read(&directory.join(CHECKPOINT_FILE))? else {
            return Ok((index, SavedClock::default()));
        };
        let Checkpoint { topic_id: found_id, clock, state, runs } = Checkpoint::decode(&bytes)?;
        if found_id != topic_id || state.position > view.log_end {
            return Err(damage("the checkpoint belongs to another log, or is ahead of this one"));
        }
        if state.position <= view.log_start {
            // Everything that it describes has been deleted.
            return Ok((index, clock));
        }
        let last = header_at(view, state.last_batch.0.max(view.log_start))?;
        if last.map(|header| (header.base_offset, header.crc)) != Some(state.last_batch) {
            return Err(damage("the log has changed below the checkpoint"));
        }
        for (table, ids) in [&mut index.by_due_time, &mut index.by_id].into_iter().zip(runs) {
            let runs = ids.into_iter().map(|id| Run::open(files, directory, id).map(Arc::new));
            table.install(runs.collect::<io::Result<_>>()?);
        }
        index.undecided = UndecidedBatches::of(&state);
        index.state = state;
        Ok((index, clock))
    }

    /// True if everything below `end` has been applied.
    pub fn has_replayed(&self, end: Offset) -> bool {
        self.state.position >= end && self.state.commit.is_none()
    }

    /// The offset up to which the log has been read.
    pub fn position(&self) -> Offset {
        self.state.position
    }

    /// The first offset that is pending or may become so.
    pub fn first_needed(&self) -> Offset {
        let ReplayState { position, commit, open, pending, .. } = &self.state;
        let undecided = open.values().copied().chain(commit.map(|(_, next)| next));
        undecided.chain(pending.first()).fold(*position, Offset::min)
    }

    pub fn pending_len(&self) -> usize {
        self.state.pending.len()
    }

    /// The intents that have no outcome.
    pub fn intents(&self) -> &[Intent] {
        &self.state.intents
    }

    pub fn last_append(&self) -> Option<Timestamp> {
        self.last_append
    }

    /// Takes the first timer that is due. Its record stays pending until the firing log says
    /// otherwise, but the timer is not returned again without a [`Self::rewind`]. Blocks.
    pub fn pop_due(&mut self, now_ms: i64) -> io::Result<Option<Timer>> {
        loop {
            if let Some(from) = self.wheel.needs_load(now_ms) {
                let entries = self.by_due_time.scan(from.0, &self.state.pending);
                self.wheel.load(entries.map(|entry| entry.map(Timer::from_entry)))?;
            }
            match self.wheel.pop_due(now_ms) {
                Some(timer) if !self.state.pending.contains(timer.key.offset()) => {}
                timer => return Ok(timer),
            }
        }
    }

    /// No timer is due before this time. `None` if there is no timer to wait for.
    pub fn next_due_ms(&self) -> Option<i64> {
        let key = self.wheel.next_key();
        (key != TimerKey::MAX && self.pending_len() > 0).then(|| key.due_ms())
    }

    /// Makes the timers of pending records from `key` on due again.
    pub fn rewind(&mut self, key: TimerKey) {
        self.wheel.rewind(key);
    }

    /// Drops a record that is no longer in the log.
    pub fn forget(&mut self, offset: Offset) {
        self.state.pending.remove(offset);
    }

    /// The entries that only the memory holds and no checkpoint has taken.
    pub fn unsaved_entries(&self) -> usize {
        self.by_due_time.unsaved_len() + self.by_id.unsaved_len()
    }

    /// The log bytes that a restart would have to replay.
    pub fn unsaved_bytes(&self) -> usize {
        self.unsaved_bytes
    }

    pub fn memory_bytes(&self) -> usize {
        let tables = self.by_due_time.memory_bytes() + self.by_id.memory_bytes();
        let pending = self.state.pending.memory_bytes() + self.undecided.memory_bytes();
        tables + pending + self.wheel.memory_bytes()
    }

    /// The number of descriptors that the index holds.
    pub fn open_files(&self) -> usize {
        self.runs().filter(|run| run.is_open()).count()
    }

    /// Closes the files until they are read again. If the partition moves meanwhile, the index
    /// counts as damaged.
    pub fn close_files(&self) {
        self.runs().for_each(|run| run.close());
    }

    fn runs(&self) -> impl Iterator<Item = &Arc<Run>> {
        self.by_due_time.runs().iter().chain(self.by_id.runs())
    }

    /// Takes a snapshot. Its result must be passed to [`Self::install`] before the next one is
    /// taken.
    pub fn begin_checkpoint(&mut self, clock: SavedClock) -> CheckpointWork {
        self.unsaved_bytes = 0;
        let state = self.state.clone();
        let checkpoint =
            Checkpoint { topic_id: self.topic_id, clock, state, runs: Default::default() };
        CheckpointWork { checkpoint, tables: [self.by_due_time.freeze(), self.by_id.freeze()] }
    }

    pub fn install(&mut self, written: WrittenRuns) {
        let [by_due_time, by_id] = written.runs;
        self.by_due_time.install(by_due_time);
        self.by_id.install(by_id);
    }
}

impl CheckpointWork {
    /// Writes the checkpoint to the partition's current directory, and removes the runs that it
    /// supersedes. Blocks.
    pub fn write(
        mut self,
        env: &Env,
        directory: &Path,
        is_cancelled: &dyn Fn() -> bool,
    ) -> io::Result<WrittenRuns> {
        let files = env.files.as_ref();
        let before = run_files(files, directory)?;
        let pending = &self.checkpoint.state.pending;
        let flush = Flush { env, directory, present: &before, pending, is_cancelled };
        let flushed = self.tables[0]
            .flush(&flush)
            .and_then(|first| Ok([first, self.tables[1].flush(&flush)?]));
        // Partial runs must not pile up while the disk is full.
        let runs = flushed.inspect_err(|_| drop(remove_runs_except(files, directory, &before)))?;
        self.checkpoint.runs = runs.each_ref().map(|runs| runs.iter().map(|run| run.id).collect());
        files.sync_dir(directory)?;
        write_atomically(files, &directory.join(CHECKPOINT_FILE), &self.checkpoint.encode())?;
        remove_runs_except(files, directory, &self.checkpoint.run_files())?;
        Ok(WrittenRuns { runs })
    }
}

fn run_files(files: &dyn FileSystem, directory: &Path) -> io::Result<Vec<String>> {
    let names = files.list(directory)?.into_iter().map(|entry| entry.name);
    Ok(names.filter(|name| name.starts_with(FILE_PREFIX) && name.ends_with(RUN_SUFFIX)).collect())
}

fn remove_runs_except(files: &dyn FileSystem, directory: &Path, kept: &[String]) -> io::Result<()> {
    let mut obsolete = run_files(files, directory)?.into_iter().filter(|name| !kept.contains(name));
    obsolete.try_for_each(|name| files.remove_if_there(&directory.join(name)))
}
