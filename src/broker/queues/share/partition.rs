//! A loaded share-partition: the state machine under a lock, and the writes that make it durable.
//!
//! A change takes effect in memory at once and is sent to the share coordinator under the same
//! lock, so writes are pipelined and arrive in order. The response to an acknowledgement waits
//! until all writes up to its own are durable.
//!
//! A write that fails may still have been stored, and later changes build on it, so nothing is
//! rolled back. The share-partition is closed instead: all waiting responses fail, all locks end,
//! and the next fetch loads whatever was stored.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::partition::{FetchPurgatory, Hold, HoldReason};
use highwater_broker_partitions::registry::Lookup;
use highwater_coordinator::share_state::{SharePartitionKey, ShareState};
use highwater_env::{BoxFuture, BytePermit};
use highwater_observe::{Warning, warn};
use highwater_types::{LeaderEpoch, Offset};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::acquisition::{Acquisitions, DeliveryCounts, Policy, UNFINISHED_RANGES_MAX};
use super::group::Group;
use super::state::ShareStateError;
use super::{SharePartitionError, TopicIdPartition};
use crate::dead_letters::Undeliverable;

/// The memory of a share-partition without ranges, with its task.
const BASE_BYTES: usize = 4 << 10;

/// The granularity in which ranges are charged to the budget.
const CHARGE_STEP_BYTES: usize = 4 << 10;

/// A share-partition that no session uses is unloaded after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct SharePartition {
    pub(super) group: Arc<Group>,
    pub(super) id: TopicIdPartition,
    pub(super) leader_epoch: LeaderEpoch,
    /// The fetches that wait for the load, for released records or for room in the window.
    pub(super) waiters: FetchPurgatory,
    /// Tells the task that it has a new write or an earlier deadline, or must end.
    pub(super) has_work: Notify,
    durability: watch::Sender<Durability>,
    guarded: Mutex<Guarded>,
}

/// Numbers the writes of one share-partition, from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WriteNumber(u64);

#[derive(Debug, Default)]
struct Durability {
    durable: WriteNumber,
    /// The write that has the dead letters of the loaded state, or a later one.
    restored: Option<WriteNumber>,
    /// Why later writes will not be confirmed.
    failure: Option<SharePartitionError>,
}

#[derive(Debug)]
struct Guarded {
    phase: Phase,
    attachments: usize,
    /// When to unload the share-partition; `None` while it has attachments.
    idle_at: Option<Duration>,
    timer_at: Option<Duration>,
    memory: BytePermit,
}

#[derive(Debug)]
enum Phase {
    Loading,
    Active(Box<Active>),
    Closed(SharePartitionError),
}

#[derive(Debug)]
struct Active {
    records: Acquisitions,
    state_epoch: i32,
    last_write: WriteNumber,
    /// The write after which a restart resumes at or below every delivered record. `None` while the
    /// start offset exists only in memory.
    start_write: Option<WriteNumber>,
    /// The writes that the task has not taken yet.
    writes: VecDeque<PendingWrite>,
    /// Keeps retention from the records that wait for a redelivery.
    hold: Option<Hold>,
    /// Set while the limit on unfinished ranges holds back new records.
    stall: Option<Warning>,
}

/// A write that the share coordinator has not confirmed yet.
pub(super) struct PendingWrite {
    pub(super) number: WriteNumber,
    pub(super) result: BoxFuture<Result<(), ShareStateError>>,
    /// What was sent, if the share coordinator can move.
    state: Option<ShareState>,
    /// The dead letters that may be written once it is durable.
    pub(super) undeliverable: Vec<Undeliverable>,
}

/// Why the records of a share-partition cannot be used.
#[derive(Clone, Copy, Debug)]
pub(super) enum Inactive {
    Loading,
    Closed(SharePartitionError),
}

/// Whether a restart would choose the same start offset, or a lower one, without a write.
#[derive(Clone, Copy, Debug)]
pub(super) enum StartOffset {
    Repeatable,
    Volatile,
}

impl SharePartition {
    /// Creates a share-partition that its task has yet to load.
    pub(super) fn create(
        group: &Arc<Group>,
        id: TopicIdPartition,
        leader_epoch: LeaderEpoch,
    ) -> Result<Attachment, SharePartitionError> {
        let memory = group.delivery.memory.try_take(BASE_BYTES);
        let memory = memory.ok_or(SharePartitionError::NoMemory)?;
        let guarded = Guarded {
            phase: Phase::Loading,
            attachments: 1,
            idle_at: None,
            timer_at: None,
            memory,
        };
        let this = Arc::new(Self {
            group: Arc::clone(group),
            id,
            leader_epoch,
            waiters: FetchPurgatory::default(),
            has_work: Notify::new(),
            durability: watch::Sender::default(),
            guarded: Mutex::new(guarded),
        });
        Ok(Attachment(this))
    }

    /// Returns `None` if the share-partition is closed, or belongs to an earlier leader epoch.
    pub(super) fn attach(self: &Arc<Self>, leader_epoch: LeaderEpoch) -> Option<Attachment> {
        self.fence_before(leader_epoch);
        let mut guarded = self.guarded.lock();
        if matches!(guarded.phase, Phase::Closed(_)) {
            return None;
        }
        guarded.attachments += 1;
        guarded.idle_at = None;
        Some(Attachment(Arc::clone(self)))
    }

    pub(super) fn key(&self) -> SharePartitionKey {
        self.group.key(self.id)
    }

    /// Closes the share-partition if it was loaded before `leader_epoch`: another leader may have
    /// changed the stored state since.
    pub(super) fn fence_before(&self, leader_epoch: LeaderEpoch) {
        if self.leader_epoch < leader_epoch {
            self.close(SharePartitionError::Fenced);
        }
    }

    pub(super) fn record_states(&self) -> Option<super::RecordStates> {
        let Phase::Active(active) = &self.guarded.lock().phase else { return None };
        Some(active.records.record_states())
    }

    /// Ends the locks and back-offs that are due, runs `change`, starts writing what has changed,
    /// and wakes the waiting fetches if they may now get records. Also returns the last write.
    pub(super) fn change<T>(
        &self,
        policy: &Policy,
        change: impl FnOnce(&mut Acquisitions, &Policy, Duration) -> T,
    ) -> Result<(T, WriteNumber), Inactive> {
        let policy = &*self.within_memory(policy);
        let mut guarded = self.guarded.lock();
        let active = guarded.active()?;
        let now = self.now();
        let next_before = active.records.next_offset(Offset::ZERO, policy);
        active.records.expire(policy, now);
        let result = change(&mut active.records, policy, now);
        let next = active.records.next_offset(Offset::ZERO, policy);
        if active.records.has_update() {
            self.write(active);
        }
        let last_write = active.last_write;
        self.report_stall(active);
        let hold_until = self.update_hold(active, now);
        let deadline = active.records.next_deadline().into_iter().chain(hold_until).min();
        let counts = active.records.take_counts();
        let bytes = active.records.memory_bytes();
        guarded.memory.resize(BASE_BYTES + bytes - bytes % CHARGE_STEP_BYTES);
        self.set_timer(&mut guarded, deadline);
        drop(guarded);
        if next.is_some_and(|next| next_before.is_none_or(|before| next < before)) {
            self.waiters.wake_all();
        }
        if counts != DeliveryCounts::default() {
            *self.group.counts.lock() += counts;
        }
        Ok((result, last_write))
    }

    /// The warning ends somewhat below the limit, because new records replace each finished range.
    fn report_stall(&self, active: &mut Active) {
        let ranges = active.records.unfinished_ranges();
        if ranges < UNFINISHED_RANGES_MAX / 8 * 7 {
            active.stall = None;
        } else if ranges >= UNFINISHED_RANGES_MAX && active.stall.is_none() {
            let delivery = &self.group.delivery;
            let image = delivery.metadata.image();
            let Some(topic) = image.topic_by_id(self.id.topic_id) else { return };
            let queue =
                format!("queue {} in {}-{}", self.group.name, topic.name, self.id.partition);
            let cause = format!(
                "{UNFINISHED_RANGES_MAX} separate ranges of records are unfinished, which is the \
                 limit; new records wait until some of those are finished"
            );
            warn!(queue, cause, "a queue delivers no new records");
            active.stall = Some(Warning::new(&delivery.health, queue, cause));
        }
    }

    /// Returns when the hold ends at the latest.
    fn update_hold(&self, active: &mut Active, now: Duration) -> Option<Duration> {
        let Some((from, until)) = active.records.retained(now) else {
            active.hold = None;
            return None;
        };
        let TopicIdPartition { topic_id, partition } = self.id;
        if active.hold.as_ref().is_none_or(|hold| hold.first_offset() != from)
            && let Lookup::Open(log) =
                self.group.delivery.partitions.find_by_id(topic_id, partition)
        {
            active.hold = Some(log.hold(HoldReason::Redelivery, from));
        }
        Some(until)
    }

    /// Returns the write that must be durable before records are delivered. Without it, a restart
    /// would apply the reset rule again, and could skip records that were never acknowledged.
    pub(super) fn store_start_offset(&self) -> Result<WriteNumber, Inactive> {
        let mut guarded = self.guarded.lock();
        let active = guarded.active()?;
        Ok(active.start_write.unwrap_or_else(|| self.write(active)))
    }

    pub(super) fn is_durable(&self, write: WriteNumber) -> bool {
        self.durability.borrow().durable >= write
    }

    /// Waits until `write` and all earlier writes are durable. Cancel safe.
    pub(super) async fn wait_until_durable(
        &self,
        write: WriteNumber,
    ) -> Result<(), SharePartitionError> {
        let mut durability = self.durability.subscribe();
        let known = durability
            .wait_for(|durability| durability.durable >= write || durability.failure.is_some())
            .await;
        let known = known.expect("the share-partition owns the sender");
        match known.failure {
            Some(error) if known.durable < write => Err(error),
            _ => Ok(()),
        }
    }

    /// Waits until the dead letters of the stored state hold their records, or the share-partition
    /// is closed. Returns why it was. Cancel safe.
    pub(super) async fn wait_until_restored(&self) -> Option<SharePartitionError> {
        let is_over = |durability: &Durability| {
            durability.failure.is_some()
                || durability.restored.is_some_and(|write| durability.durable >= write)
        };
        // The share-partition owns the sender, so this cannot fail.
        self.durability.subscribe().wait_for(is_over).await.ok()?.failure
    }

    /// Discards the state in memory. Only the first reason is kept.
    pub(super) fn close(&self, reason: SharePartitionError) {
        self.close_locked(&mut self.guarded.lock(), reason);
    }

    fn close_locked(&self, guarded: &mut Guarded, reason: SharePartitionError) {
        if !matches!(guarded.phase, Phase::Closed(_)) {
            guarded.phase = Phase::Closed(reason);
            guarded.memory.resize(0);
            self.durability.send_modify(|durability| durability.failure = Some(reason));
            // Sessions that have parked an unused share-partition need only watch its log.
            if guarded.attachments > 0 || reason != SharePartitionError::NotLoaded {
                self.waiters.wake_all();
            }
            self.has_work.notify_one();
        }
    }

    /// Returns true if it has closed the share-partition.
    pub(super) fn unload_if_unused(&self) -> bool {
        self.unload_locked(&mut self.guarded.lock())
    }

    fn unload_locked(&self, guarded: &mut Guarded) -> bool {
        let is_attached = guarded.attachments > 0;
        let Ok(active) = guarded.active() else { return false };
        if is_attached || !active.records.is_idle() || active.hold.is_some() {
            return false;
        }
        // The next load must not apply the reset rule again, or it would skip records.
        if active.start_write.is_none() {
            self.write(active);
        }
        let is_durable = self.is_durable(active.last_write);
        if is_durable {
            self.close_locked(guarded, SharePartitionError::NotLoaded);
        }
        is_durable
    }

    fn write(&self, active: &mut Active) -> WriteNumber {
        let update = active.records.take_update(self.group.delivery.env.clock.wall());
        let state = ShareState {
            state_epoch: active.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: Some(update.start_offset),
            delivery_complete_count: Some(update.delivery_complete_count),
            batches: update.batches,
        };
        let delivery = &self.group.delivery;
        let kept = delivery.persistence.can_be_deposed().then(|| state.clone());
        let result = delivery.states.write(self.key(), state);
        let number = WriteNumber(active.last_write.0 + 1);
        active.last_write = number;
        active.start_write.get_or_insert(number);
        let undeliverable = update.undeliverable;
        active.writes.push_back(PendingWrite { number, result, state: kept, undeliverable });
        self.has_work.notify_one();
        number
    }

    /// While the pool is over its limit, new records are handed out only when all others are
    /// finished.
    fn within_memory<'a>(&self, policy: &'a Policy) -> Cow<'a, Policy> {
        if !self.group.delivery.memory.is_overdrawn() {
            return Cow::Borrowed(policy);
        }
        Cow::Owned(Policy { unfinished_ranges_max: 1, ..policy.clone() })
    }

    /// The timer is never postponed, so that an acknowledgement need not reset it.
    fn set_timer(&self, guarded: &mut Guarded, deadline: Option<Duration>) {
        if deadline.is_some_and(|deadline| guarded.timer_at.is_none_or(|at| deadline < at)) {
            guarded.timer_at = deadline;
            self.has_work.notify_one();
        }
    }

    fn start_idle_timer(&self, guarded: &mut Guarded) {
        let idle_at = Some(self.now() + IDLE_TIMEOUT);
        guarded.idle_at = idle_at;
        self.set_timer(guarded, idle_at);
    }

    fn now(&self) -> Duration {
        self.group.delivery.env.clock.monotonic()
    }
}

/// The methods for the share-partition's task.
impl SharePartition {
    pub(super) fn activate(&self, records: Acquisitions, state_epoch: i32, start: StartOffset) {
        let last_write = WriteNumber::default();
        let start_write = matches!(start, StartOffset::Repeatable).then_some(last_write);
        let writes = VecDeque::new();
        let mut guarded = self.guarded.lock();
        if matches!(guarded.phase, Phase::Loading) {
            let active = Active {
                records,
                state_epoch,
                last_write,
                start_write,
                writes,
                hold: None,
                stall: None,
            };
            guarded.phase = Phase::Active(Box::new(active));
            self.waiters.wake_all();
        }
    }

    /// Moves the new writes to `writes`, and returns when the timer must fire.
    pub(super) fn take_work(
        &self,
        writes: &mut VecDeque<PendingWrite>,
    ) -> Result<Option<Duration>, Inactive> {
        let mut guarded = self.guarded.lock();
        writes.append(&mut guarded.active()?.writes);
        Ok(guarded.timer_at)
    }

    /// Sends the unconfirmed writes again, in order. Any of them may be stored already, so each has
    /// the latest start offset, which must not go back.
    pub(super) fn repeat_writes(
        &self,
        writes: &mut VecDeque<PendingWrite>,
    ) -> Result<(), Inactive> {
        let mut guarded = self.guarded.lock();
        writes.append(&mut guarded.active()?.writes);
        let start_offset = writes.back().and_then(|last| last.state.as_ref()?.start_offset);
        for write in writes {
            let state =
                write.state.clone().expect("only a coordinator that can move gets a repeat");
            let state = ShareState { start_offset, ..state };
            write.result = self.group.delivery.states.write(self.key(), state);
        }
        Ok(())
    }

    /// Resumes the dead letters that the stored state has.
    pub(super) fn resume(&self) -> Result<(), Inactive> {
        self.on_timer()?;
        let last_write = self.guarded.lock().active()?.last_write;
        self.durability.send_modify(|durability| durability.restored = Some(last_write));
        Ok(())
    }

    pub(super) fn confirm(&self, write: WriteNumber) {
        self.durability.send_modify(|durability| durability.durable = write);
    }

    /// Handles what is due, and closes the share-partition if it has been idle for long enough.
    pub(super) fn on_timer(&self) -> Result<(), Inactive> {
        self.guarded.lock().timer_at = None;
        self.change(&self.group.settings().policy, |_, _, _| ())?;
        let mut guarded = self.guarded.lock();
        guarded.active()?;
        let idle_at = guarded.idle_at;
        match idle_at {
            Some(at) if at > self.now() => self.set_timer(&mut guarded, Some(at)),
            Some(_) if !self.unload_locked(&mut guarded) => self.start_idle_timer(&mut guarded),
            Some(_) | None => {}
        }
        Ok(())
    }
}

impl Guarded {
    fn active(&mut self) -> Result<&mut Active, Inactive> {
        match &mut self.phase {
            Phase::Loading => Err(Inactive::Loading),
            Phase::Active(active) => Ok(active),
            Phase::Closed(reason) => Err(Inactive::Closed(*reason)),
        }
    }
}

/// Keeps a share-partition from being unloaded as idle.
#[derive(Debug)]
pub(super) struct Attachment(Arc<SharePartition>);

impl Attachment {
    pub(super) fn partition(&self) -> &Arc<SharePartition> {
        &self.0
    }

    /// Returns false if the share-partition must be loaded again.
    pub(super) fn is_current(&self, leader_epoch: LeaderEpoch) -> bool {
        self.0.fence_before(leader_epoch);
        !matches!(self.0.guarded.lock().phase, Phase::Closed(_))
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        let mut guarded = self.0.guarded.lock();
        guarded.attachments -= 1;
        if guarded.attachments == 0 {
            self.0.start_idle_timer(&mut guarded);
        }
    }
}

impl From<Inactive> for SharePartitionError {
    fn from(inactive: Inactive) -> Self {
        match inactive {
            Inactive::Loading => Self::NotLoaded,
            Inactive::Closed(reason) => reason,
        }
    }
}

impl std::fmt::Debug for PendingWrite {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.number.fmt(f)
    }
}
