//! A term: the index of a schedule partition while its leader epoch and its config stay the same.
//! It replays the log, and decides when a checkpoint is due. Everything here blocks.

use std::io;
use std::time::Duration;

use highwater_broker_partitions::partition::Partition;
use highwater_broker_peers::router::PartitionRef;
use highwater_config::ScheduleSettings;
use highwater_env::{ClockReading, STEP_MS_MIN};
use highwater_log::compaction::unfinished_round_end;
use highwater_log::schedule::{CheckpointWork, SavedClock, ScheduleIndex, WrittenRuns};
use highwater_records::batch::BatchHeader;
use highwater_types::{DirectoryId, Offset};

use super::Schedules;
use super::clock::ScheduleClock;
use super::messages::partition_of;

/// A checkpoint is taken after this much of the log, which bounds the replay after a restart.
const CHECKPOINT_LOG_BYTES: usize = 32 << 20;
/// And at the latest this long after a change.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);
/// The memory pool of all schedulers divided by this is the number of index entries at which they
/// take checkpoints. That number also bounds the replay after a crash, so it has a maximum.
const POOL_BYTES_PER_UNSAVED_ENTRY: usize = 1024;
const UNSAVED_ENTRIES_MAX: usize = 65_536;
/// That number is divided among this many schedulers at most.
const SHARES_MAX: usize = 16;
/// With this many times its share, a scheduler stops reading until its checkpoint is written.
const UNSAVED_FACTOR_MAX: usize = 3;

#[derive(Debug)]
pub(super) struct Term {
    pub(super) settings: ScheduleSettings,
    pub(super) index: ScheduleIndex,
    /// The clock as of the last checkpoint.
    pub(super) saved: SavedClock,
    /// The moment whose log is being replayed.
    pub(super) goal: Option<Goal>,
    /// The log end offset when the term began.
    start: Offset,
    /// The log directory of the last checkpoint.
    directory: DirectoryId,
    checkpoint_due: Option<Duration>,
    pub(super) is_checkpointing: bool,
}

/// A moment, and an offset above every append that was acknowledged by then.
#[derive(Clone, Copy, Debug)]
pub(super) struct Goal {
    pub(super) clocks: ClockReading,
    pub(super) log_end: Offset,
}

/// Where a term takes its index from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IndexSource {
    Checkpoint,
    /// The checkpoint is damaged.
    WholeLog,
}

impl Term {
    pub(super) fn begin(
        schedules: &Schedules,
        partition: &Partition,
        source: IndexSource,
    ) -> io::Result<Self> {
        let topic = partition.topic();
        let files = &schedules.env.files;
        let settings = topic.policy().delivery.schedule().cloned();
        let settings = settings.ok_or_else(|| io::Error::other("not a schedule topic"))?;
        let view = partition.offsets().view;
        let directory = partition.directory().id();
        let (mut index, saved) = match source {
            IndexSource::Checkpoint => {
                ScheduleIndex::load(files, &partition.path(), topic.id, &view)?
            }
            IndexSource::WholeLog => (ScheduleIndex::empty(topic.id), SavedClock::default()),
        };
        let round_end = unfinished_round_end(files.as_ref(), &partition.path())?;
        let cleaned_to = round_end.max(partition.cleaning().cleaned_to());
        index.expect_gaps_below(cleaned_to.unwrap_or(Offset::ZERO));
        let start = view.log_end;
        Ok(Self {
            settings,
            index,
            saved,
            goal: None,
            start,
            directory,
            checkpoint_due: None,
            is_checkpointing: false,
        })
    }

    /// Applies the next few batches below the goal. `lead_ms` is that of the scheduler's clock.
    pub(super) fn replay(
        &mut self,
        partition: &Partition,
        goal: Goal,
        lead_ms: i64,
    ) -> io::Result<()> {
        let start = self.start;
        let saved_lead_ms = self.saved.lead_ms;
        // After a backward step, new records are stamped by a clock that is behind the scheduler's.
        let lead = |header: &BatchHeader| match header.base_offset < start {
            true => saved_lead_ms.max(0),
            false if header.max_timestamp.get() > goal.clocks.wall.get() + STEP_MS_MIN => 0,
            false => lead_ms.max(0),
        };
        let replayed = self.index.replay(&partition.offsets().view, goal.log_end, &lead);
        partition.files_were_read();
        self.checkpoint_due.get_or_insert(goal.clocks.monotonic + CHECKPOINT_INTERVAL);
        replayed
    }

    /// No pending record is due before this time; `None` if there is certainly none.
    pub(super) fn earliest_due_ms(&self) -> Option<i64> {
        if self.index.position() < self.start {
            return Some(0);
        }
        (self.index.pending_len() > 0).then(|| self.index.next_due_ms().unwrap_or(i64::MAX))
    }

    pub(super) fn is_in_doubt(&self, target: PartitionRef) -> bool {
        self.index.intents().iter().any(|intent| partition_of(&intent.target) == target)
    }

    /// True if the index must not grow until its checkpoint is written.
    pub(super) fn is_full(&self, schedules: &Schedules) -> bool {
        self.is_checkpointing
            && self.index.unsaved_entries() > UNSAVED_FACTOR_MAX * unsaved_share(schedules)
    }

    /// The monotonic time by which the next checkpoint begins.
    pub(super) fn next_checkpoint(&self) -> Option<Duration> {
        if self.is_checkpointing { None } else { self.checkpoint_due }
    }

    pub(super) fn begin_checkpoint_if_due(
        &mut self,
        schedules: &Schedules,
        partition: &Partition,
        clock: Option<ScheduleClock>,
        now: Duration,
    ) -> Option<CheckpointWork> {
        let directory = partition.directory().id();
        let is_due = self.index.unsaved_entries() > unsaved_share(schedules)
            || self.index.unsaved_bytes() > CHECKPOINT_LOG_BYTES
            || self.checkpoint_due.is_some_and(|due| due <= now)
            || clock.is_some_and(|clock| clock.has_stepped_since(self.saved))
            // A move leaves the index behind.
            || directory != self.directory;
        if self.is_checkpointing || !is_due {
            return None;
        }
        self.saved = clock.map_or(self.saved, ScheduleClock::saved);
        self.directory = directory;
        self.checkpoint_due = None;
        self.is_checkpointing = true;
        Some(self.index.begin_checkpoint(self.saved))
    }

    pub(super) fn end_checkpoint(&mut self, written: WrittenRuns) {
        self.index.install(written);
        self.is_checkpointing = false;
    }
}

/// The index entries in memory at which one scheduler takes a checkpoint.
fn unsaved_share(schedules: &Schedules) -> usize {
    let shares = schedules.tasks.lock().len().clamp(1, SHARES_MAX);
    let entries = schedules.context.memory.limit_bytes() / POOL_BYTES_PER_UNSAVED_ENTRY;
    entries.min(UNSAVED_ENTRIES_MAX) / shares
}
