//! The scheduler of one partition: keeps its index up to date, and decides what its task does next.
//! Everything here blocks.
//!
//! The scheduler appends to the firing log, but learns of its own appends only by replaying them.
//! It fires nothing until it has replayed the log as of the moment whose due records it takes. So a
//! record that was cancelled or replaced before its due time never fires.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::partition::{
    DAMAGE_REMEDY, FiringToken, Partition, ScheduleProgress,
};
use highwater_broker_peers::router::PartitionRef;
use highwater_env::BytePermit;
use highwater_log::Origin;
use highwater_log::schedule::firing_log::{Event, Intent, Target};
use highwater_log::schedule::{
    CheckpointWork, ScheduleIndex, TimerKey, WrittenRuns, is_index_damage,
};
use highwater_observe::{error, info, warn};
use highwater_types::{LeaderEpoch, Offset};

use super::Schedules;
use super::blocked::{BlockedTargets, Scope};
use super::clock::ScheduleClock;
use super::leaders::{Resolved, Searched};
use super::messages::{FiringBatches, LeasedHold, partition_of};
use super::round::{Firing, Planner, Round};
use super::term::{Goal, IndexSource, Term};

/// Due records wait for at most this many index queries.
const QUERIES_IN_ROW_MAX: usize = 64;

/// What the task does after a step.
#[derive(Debug)]
pub(super) enum Next {
    Again,
    BeginCheckpoint(Box<CheckpointWork>),
    AwaitCheckpoint,
    Sync,
    Fire(Round),
    /// These intents are in doubt.
    Search(Vec<Intent>),
    /// The outcomes of these firings are durable.
    Release(Vec<LeasedHold>),
    /// Nothing is due before the monotonic time `until`, unless the log grows beyond `position`.
    Idle {
        position: Offset,
        until: Option<Duration>,
    },
}

#[derive(Debug)]
pub(super) struct Scheduler {
    schedules: Arc<Schedules>,
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    term: Option<Term>,
    /// The result of a checkpoint, for the next step to install.
    pub(super) written: Option<WrittenRuns>,
    /// Set once the log has been replayed for the first time.
    clock: Option<ScheduleClock>,
    blocked: BlockedTargets,
    /// Set while a retry waits for the records that are due by this time.
    retry_after_ms: Option<i64>,
    /// The holds that keep fired records in their targets until their outcome is durable. They
    /// outlast the scheduler, because its successor may need them.
    leased: HashMap<PartitionRef, FiringToken>,
    index_source: IndexSource,
    has_failed: bool,
    /// The queries that have run since the last attempt to fire.
    queries_in_row: usize,
    /// This partition's part of the pending gauge.
    counted: usize,
    memory: BytePermit,
    descriptors: BytePermit,
}

impl Scheduler {
    pub(super) fn new(schedules: Arc<Schedules>, partition: Arc<Partition>) -> Self {
        Self {
            blocked: BlockedTargets::new(Arc::clone(&schedules), partition.name()),
            memory: schedules.context.memory.empty_permit(),
            descriptors: schedules.descriptors.empty_permit(),
            leader_epoch: partition.leader_epoch(),
            schedules,
            partition,
            term: None,
            written: None,
            clock: None,
            retry_after_ms: None,
            leased: HashMap::new(),
            index_source: IndexSource::Checkpoint,
            has_failed: false,
            queries_in_row: 0,
            counted: 0,
        }
    }

    /// Does a bounded amount of work.
    pub(super) fn step(&mut self) -> io::Result<Next> {
        let is_current = self.is_current();
        let mut term = match self.term.take() {
            Some(term) if is_current => term,
            Some(term) if term.is_checkpointing && self.written.is_none() => {
                self.term = Some(term);
                return Ok(Next::AwaitCheckpoint);
            }
            _ => self.begin_term()?,
        };
        if let Some(written) = self.written.take() {
            term.end_checkpoint(written);
            self.index_source = IndexSource::Checkpoint;
        }
        let next = self.advance(&mut term)?;
        self.partition.run_index_query(&term.index);
        self.limit_descriptors(&term.index);
        self.term = Some(term);
        Ok(next)
    }

    /// Logs the intents of the firings that have got a token, and drops the others.
    pub(super) fn log_begun(
        &mut self,
        mut round: Round,
        begun: Vec<Result<(FiringToken, Offset), String>>,
    ) -> io::Result<Round> {
        for (mut firing, begun) in std::mem::take(&mut round.firings).into_iter().zip(begun) {
            match begun {
                Ok((token, log_end)) => {
                    firing.begin(token, log_end);
                    self.log_event(&Event::Intent(firing.intent.clone()))?;
                    round.firings.push(firing);
                }
                Err(reason) => self.block_partition(&firing, &reason),
            }
        }
        Ok(round)
    }

    /// Returns the appends of a round whose intents are now durable, and the holds that are no
    /// longer needed. An append takes over the hold on its own target.
    pub(super) fn take_requests(
        &mut self,
        round: &mut Round,
    ) -> io::Result<(Vec<FiringBatches>, Vec<LeasedHold>)> {
        self.check_leader_epoch()?;
        let requests = round.firings.iter_mut().map(Firing::take_request);
        let firings = requests.collect::<io::Result<Vec<_>>>()?;
        firings.iter().for_each(|firing| _ = self.leased.remove(&firing.target));
        let settled = self.term.as_ref().map(|term| take_settled(&mut self.leased, term));
        self.leased.extend(firings.iter().map(|firing| (firing.target, firing.token.clone())));
        Ok((firings, settled.unwrap_or_default()))
    }

    /// Logs what a round has made durable, given the offsets of each firing in its target. The
    /// rest stays in doubt.
    pub(super) fn complete(
        &mut self,
        round: &Round,
        results: Vec<Result<Vec<Offset>, String>>,
    ) -> io::Result<()> {
        for (firing, result) in round.firings.iter().zip(results) {
            match result {
                Ok(appended) => {
                    firing.observe_lateness(&self.schedules.context);
                    let fired = firing.intent.offsets.iter().copied().zip(appended).collect();
                    self.log_outcome(firing.intent.target.clone(), fired)?;
                }
                Err(reason) => {
                    let scope = Scope::Topic(firing.intent.target.topic.as_str());
                    self.blocked.block(scope, firing.first_key, &reason);
                }
            }
        }
        Ok(())
    }

    /// Logs what the leaders of the targets have found of the firings in doubt.
    pub(super) fn resolve(&mut self, searched: Vec<Searched>) -> io::Result<()> {
        for (target, result) in searched {
            match result {
                Ok(Resolved { fired, token }) => {
                    self.leased.extend(token.map(|token| (partition_of(&target), token)));
                    // The outcome must be replayed before anything is fired.
                    self.term.iter_mut().for_each(|term| term.goal = None);
                    self.log_outcome(target, fired)?;
                }
                Err(reason) => {
                    self.blocked.block(Scope::Topic(target.topic.as_str()), TimerKey::MAX, &reason)
                }
            }
        }
        Ok(())
    }

    /// False if the leader epoch or the topic's config has changed.
    pub(super) fn is_current(&self) -> bool {
        self.term.as_ref().is_some_and(|term| {
            self.leader_epoch == self.partition.leader_epoch()
                && self.partition.topic().policy().delivery.schedule() == Some(&term.settings)
        })
    }

    /// Drops the state after an error. Returns true if loading it again should succeed at once.
    pub(super) fn reset_after(&mut self, error: &io::Error) -> bool {
        self.term = None;
        self.written = None;
        self.descriptors.resize(0);
        let name = self.partition.name();
        if is_index_damage(error) && self.index_source == IndexSource::Checkpoint {
            self.index_source = IndexSource::WholeLog;
            warn!(partition = %name, %error, "rebuilding the schedule index from the log");
            return true;
        }
        if !std::mem::replace(&mut self.has_failed, true) {
            error!(partition = %name, %error, "cannot fire scheduled records; they stay pending, and the attempt is repeated every second");
        }
        // No retry repairs a damaged batch.
        if error.kind() == io::ErrorKind::InvalidData {
            let reason = format!("{error}; {DAMAGE_REMEDY}");
            self.schedules.health.set_offline(self.subject(), reason);
        } else {
            self.schedules.health.note(self.subject(), format!("fires no records: {error}"));
        }
        false
    }

    /// Ends the responsibility for the partition. Returns the holds that no successor will need.
    pub(super) fn stop(&mut self) -> Vec<LeasedHold> {
        let is_schedule = self.partition.topic().policy().delivery.schedule().is_some();
        if !is_schedule && self.counted > 0 {
            warn!(partition = %self.partition.name(), pending = self.counted, "the topic is no longer a schedule topic; its pending records do not fire, and retention may delete them");
        }
        self.count_pending(0);
        self.partition.set_schedule_progress(None);
        self.partition.drop_index_queries();
        self.schedules.health.forget(self.subject());
        let is_deleted =
            self.schedules.metadata.image().topic_by_id(self.partition.topic().id).is_none();
        let leased = if is_deleted { std::mem::take(&mut self.leased) } else { HashMap::new() };
        *self = Self::new(Arc::clone(&self.schedules), Arc::clone(&self.partition));
        leased.into_iter().map(|(target, token)| LeasedHold { target, token }).collect()
    }

    fn begin_term(&mut self) -> io::Result<Term> {
        self.written = None;
        self.blocked.clear();
        self.leader_epoch = self.partition.leader_epoch();
        Term::begin(&self.schedules, &self.partition, self.index_source)
    }

    /// Replays the log towards the goal, and fires once it is reached.
    fn advance(&mut self, term: &mut Term) -> io::Result<Next> {
        let is_fresh = term.goal.is_none();
        let goal = term.goal.unwrap_or_else(|| self.next_goal(term));
        term.goal = Some(goal);
        let schedules = &self.schedules;
        let partition = &self.partition;
        let now = goal.clocks.monotonic;
        if let Some(work) = term.begin_checkpoint_if_due(schedules, partition, self.clock, now) {
            return Ok(Next::BeginCheckpoint(Box::new(work)));
        }
        if term.is_full(schedules) {
            return Ok(Next::AwaitCheckpoint);
        }
        if !term.index.has_replayed(goal.log_end) {
            term.replay(partition, goal, self.clock.map_or(0, ScheduleClock::lead_ms))?;
        }
        // Before anything is written, so that retention can make room on a full disk.
        self.publish(&term.index);
        if !term.index.has_replayed(goal.log_end) {
            return Ok(Next::Again);
        }
        term.goal = None;
        if self.queries_in_row < QUERIES_IN_ROW_MAX && self.partition.run_index_query(&term.index) {
            self.queries_in_row += 1;
            return Ok(Next::Again);
        }
        self.queries_in_row = 0;
        match self.fire_due(term, goal)? {
            // Records may have come due while the log was being replayed.
            Next::Idle { .. } if !is_fresh => Ok(Next::Again),
            next => Ok(next),
        }
    }

    /// The clock is read first, so the log includes every append that was acknowledged by then.
    fn next_goal(&mut self, term: &Term) -> Goal {
        let clocks = self.schedules.context.read_clocks();
        if let Some(clock) = &mut self.clock {
            clock.tick(clocks, term.earliest_due_ms());
        }
        Goal { clocks, log_end: self.partition.offsets().view.log_end }
    }

    fn fire_due(&mut self, term: &mut Term, goal: Goal) -> io::Result<Next> {
        let context = &self.schedules.context;
        let last_append = term.index.last_append();
        let clock = *self.clock.get_or_insert_with(|| {
            ScheduleClock::resume(context, goal.clocks, term.saved, last_append)
        });
        self.retry_blocked(&mut term.index, goal.clocks.monotonic, clock.now_ms());
        // An outcome ends the newest intent of its target.
        let mut targets = HashSet::new();
        let mut intents = Vec::new();
        for intent in term.index.intents().iter().rev() {
            let is_due = !self.blocked.contains(intent.target.topic.as_str());
            if is_due && targets.insert(partition_of(&intent.target)) {
                intents.push(intent.clone());
            }
        }
        if !intents.is_empty() {
            // With a later goal, slow failures could take turns, and starve the other targets.
            term.goal = Some(goal);
            return Ok(Next::Search(intents));
        }
        let planner =
            Planner::new(&self.schedules, &self.partition, &term.settings, &mut self.blocked);
        match planner.plan(&mut term.index, clock)? {
            Some(round) => self.begin_round(round),
            None if self.retry_after_ms.is_some() => Ok(Next::Again),
            None => Ok(self.idle(term, clock)),
        }
    }

    /// Rewinds the index for the targets whose pause is over, but only after everything that was
    /// due by then. A backlog that takes longer to skip than the pause would otherwise starve the
    /// records behind it.
    fn retry_blocked(&mut self, index: &mut ScheduleIndex, now: Duration, now_ms: i64) {
        let is_over = self.blocked.next_retry().is_some_and(|retry| retry <= now);
        let after_ms = self.retry_after_ms.take().unwrap_or(now_ms).min(now_ms);
        if is_over && index.next_due_ms().is_some_and(|due_ms| due_ms <= after_ms) {
            self.retry_after_ms = Some(after_ms);
        } else if let Some(first_skipped) = self.blocked.take_due(now) {
            index.rewind(first_skipped);
        }
    }

    fn begin_round(&mut self, round: Round) -> io::Result<Next> {
        if !round.expired.is_empty() {
            self.log_event(&Event::Expired(round.expired.clone()))?;
            self.schedules.context.metrics.expired.add(round.expired.len() as u64);
        }
        Ok(if round.firings.is_empty() { Next::Again } else { Next::Fire(round) })
    }

    fn idle(&mut self, term: &Term, clock: ScheduleClock) -> Next {
        let position = term.index.position();
        if self.leased.keys().any(|target| !term.is_in_doubt(*target)) {
            if self.partition.synced_offset() < position {
                return Next::Sync;
            }
            return Next::Release(take_settled(&mut self.leased, term));
        }
        self.blocked.clear_reports();
        self.clear_failure();
        let checkpoint_due = term.next_checkpoint();
        let next_due = term.index.next_due_ms().map(|due_ms| clock.wake_time(due_ms));
        let until =
            [next_due, checkpoint_due, self.blocked.next_retry()].into_iter().flatten().min();
        Next::Idle { position, until }
    }

    /// For a firing without an intent, which need not hold back the topic's other partitions.
    fn block_partition(&mut self, firing: &Firing, reason: &str) {
        let Target { topic, partition, .. } = &firing.intent.target;
        self.blocked.block(Scope::Partition(topic.as_str(), *partition), firing.first_key, reason);
        if let Some(key) = firing.first_rotated {
            self.blocked.block(Scope::Keyless(topic.as_str()), key, reason);
        }
    }

    fn log_outcome(&mut self, target: Target, fired: Vec<(Offset, Offset)>) -> io::Result<()> {
        let count = fired.len();
        self.log_event(&Event::Outcome { target: target.clone(), fired })?;
        if count > 0 {
            self.schedules.context.metrics.fired.add(count as u64);
            self.blocked.clear_report(&target);
            self.clear_failure();
        }
        Ok(())
    }

    fn log_event(&self, event: &Event) -> io::Result<()> {
        self.check_leader_epoch()?;
        self.partition.wait_for_descriptors();
        // A backup relies on this time being later than everything that the event reports.
        let now = self.schedules.env.clock.wall();
        let appended = self.partition.append_built(event.to_batch(now)?, Origin::Coordinator, now);
        appended.map(drop).map_err(io::Error::other)
    }

    /// Another leader may have fired records that this term takes for pending.
    fn check_leader_epoch(&self) -> io::Result<()> {
        match self.leader_epoch == self.partition.leader_epoch() {
            true => Ok(()),
            false => Err(io::Error::other("the leader epoch has changed")),
        }
    }

    fn publish(&mut self, index: &ScheduleIndex) {
        let progress = ScheduleProgress {
            replayed: index.position(),
            first_needed: index.first_needed(),
            pending: index.pending_len(),
        };
        self.partition.set_schedule_progress(Some(progress));
        self.count_pending(index.pending_len());
        self.memory.resize(index.memory_bytes());
    }

    fn limit_descriptors(&mut self, index: &ScheduleIndex) {
        if !self.descriptors.try_grow(index.open_files()) {
            index.close_files();
        }
        self.descriptors.resize(index.open_files());
    }

    fn count_pending(&mut self, pending: usize) {
        let before = std::mem::replace(&mut self.counted, pending);
        self.schedules.context.metrics.pending.add(pending as i64 - before as i64);
    }

    fn clear_failure(&mut self) {
        if std::mem::take(&mut self.has_failed) {
            info!(partition = %self.partition.name(), "firing scheduled records again");
            self.schedules.health.forget(self.subject());
        }
    }

    fn subject(&self) -> String {
        format!("the scheduler of {}", self.partition.name())
    }
}

/// Removes the holds whose outcome `term` has replayed. The caller has synced that much of the log.
fn take_settled(leased: &mut HashMap<PartitionRef, FiringToken>, term: &Term) -> Vec<LeasedHold> {
    let settled = leased.extract_if(|target, _| !term.is_in_doubt(*target));
    settled.map(|(target, token)| LeasedHold { target, token }).collect()
}
