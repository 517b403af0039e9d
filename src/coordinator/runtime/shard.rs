//! A shard's mailbox, and its state between two runners.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use highwater_env as env;
use highwater_metadata::Image;
use highwater_observe::Label as _;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::log::ShardLog;
use super::memory::StateShare;
use super::{CallError, CallResult, Inspection, ShardRef, Shared, Written};
use crate::machine::{Machine, Timers, Token};

/// The most commands queued per shard. Further ones fail with a retriable error.
const MAILBOX_MAX: usize = 16_384;

/// One partition of the coordinator's internal topic, in one leader epoch.
pub(super) struct Shard<M: Machine> {
    pub(super) number: PartitionIndex,
    pub(super) shared: Arc<Shared<M>>,
    log: Arc<dyn ShardLog>,
    mailbox: Mutex<Mailbox<M>>,
    has_arrived: AtomicBool,
    has_departed: AtomicBool,
    /// The estimated memory used by the state, which callers read to size large responses.
    pub(super) state_bytes: Arc<AtomicUsize>,
    /// The metadata image from before the first load, kept until that load. A topic created during
    /// replay must not be mistaken for a deleted topic of the same name.
    pub(super) image_before_load: Mutex<Option<Arc<Image>>>,
    /// Holds the state while no runner owns it.
    idle_state: Mutex<LoadState<M>>,
}

/// The load state of a shard, which passes from one runner to the next.
pub(super) struct LoadState<M: Machine> {
    /// `None` while the shard is not loaded.
    pub(super) state: Option<Box<State<M>>>,
    pub(super) failed_at: Option<Duration>,
}

pub(super) struct Mailbox<M: Machine> {
    commands: VecDeque<Queued<M>>,
    inspections: Vec<Inspection<M>>,
    events: PendingEvents,
    running: bool,
    closed: bool,
    /// The earliest wakeup scheduled for the shard.
    next_wakeup: Option<Duration>,
}

/// Events for the runner other than commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PendingEvents {
    /// Timers may have expired.
    pub(super) timers: bool,
    pub(super) image: bool,
    pub(super) load: bool,
    /// Memory is nearly exhausted.
    pub(super) evict: bool,
}

pub(super) struct Queued<M: Machine> {
    pub(super) command: M::Command,
    pub(super) sender: oneshot::Sender<CallResult<M>>,
}

/// The work that a runner takes from the mailbox at once.
pub(super) struct Burst<M: Machine> {
    pub(super) commands: VecDeque<Queued<M>>,
    pub(super) inspections: Vec<Inspection<M>>,
    pub(super) events: PendingEvents,
}

/// A loaded shard. It is passed in a box to keep the runner's future small.
pub(super) struct State<M: Machine> {
    pub(super) machine: M,
    pub(super) hard: M::Hard,
    pub(super) timers: Timers<M::Timer>,
    pub(super) waiting: HashMap<Token, oneshot::Sender<CallResult<M>>>,
    pub(super) next_token: u64,
    /// The end offset of the last metadata image that the state machine processed.
    pub(super) image_end: Offset,
    /// The append that must be durable before any response is sent.
    pub(super) written: Option<Written>,
    /// The shard's share of the memory pool.
    pub(super) memory: StateShare,
}

impl<M: Machine> Mailbox<M> {
    fn len(&self) -> usize {
        self.commands.len() + self.inspections.len()
    }

    /// The error for a new command if the mailbox is closed or full.
    fn rejection(&self) -> Option<CallError> {
        if self.closed {
            Some(CallError::GivenUp)
        } else {
            (self.len() >= MAILBOX_MAX).then_some(CallError::Overloaded)
        }
    }
}

impl<M: Machine> Shard<M> {
    pub(super) fn new(
        number: PartitionIndex,
        log: Arc<dyn ShardLog>,
        shared: Arc<Shared<M>>,
    ) -> Arc<Self> {
        let mailbox = Mutex::new(Mailbox {
            commands: VecDeque::new(),
            inspections: Vec::new(),
            events: PendingEvents::default(),
            running: false,
            closed: false,
            next_wakeup: None,
        });
        let may_have_records = !log.is_served() || log.exists();
        let image_before_load = Mutex::new(may_have_records.then(|| (shared.parts.image)()));
        Arc::new(Self {
            number,
            image_before_load,
            shared,
            log,
            mailbox,
            has_arrived: AtomicBool::new(false),
            has_departed: AtomicBool::new(false),
            state_bytes: Arc::default(),
            idle_state: Mutex::new(LoadState { state: None, failed_at: None }),
        })
    }

    pub(super) fn log(&self) -> &Arc<dyn ShardLog> {
        &self.log
    }

    pub(super) fn reference(&self) -> ShardRef {
        ShardRef { index: self.number, epoch: self.log.leader_epoch() }
    }

    /// [`LeaderEpoch::NONE`] matches any epoch, on either side.
    pub(super) fn is_in(&self, epoch: LeaderEpoch) -> bool {
        epoch == LeaderEpoch::NONE || [epoch, LeaderEpoch::NONE].contains(&self.log.leader_epoch())
    }

    /// The coordinator's name for log lines, since shard numbers repeat across coordinators.
    pub(super) fn coordinator_name(&self) -> &'static str {
        self.shared.parts.coordinates.text()
    }

    /// Queues a command, or fails it immediately if the mailbox is closed or full.
    pub(super) fn queue(
        self: &Arc<Self>,
        command: M::Command,
        sender: oneshot::Sender<CallResult<M>>,
    ) {
        let mut mailbox = self.mailbox.lock();
        if let Some(refusal) = mailbox.rejection() {
            // A caller that has dropped its future needs no response.
            let _ = sender.send(Err(refusal));
            return;
        }
        mailbox.commands.push_back(Queued { command, sender });
        self.start(&mut mailbox);
    }

    /// Queues an inspection, or fails it immediately if the mailbox is closed or full.
    pub(super) fn queue_inspection(self: &Arc<Self>, inspection: Inspection<M>) {
        let mut mailbox = self.mailbox.lock();
        if let Some(refusal) = mailbox.rejection() {
            return inspection(Err(refusal));
        }
        mailbox.inspections.push(inspection);
        self.start(&mut mailbox);
    }

    /// Requests early expiration of some idle state.
    pub(super) fn evict_idle(self: &Arc<Self>) {
        self.signal(|mailbox| mailbox.events.evict = true);
    }

    pub(super) fn load(self: &Arc<Self>) {
        self.signal(|mailbox| mailbox.events.load = true);
    }

    /// Requests a load the first time that the log is found to be served, if there is one.
    pub(super) fn load_on_arrival(self: &Arc<Self>) {
        if self.has_arrived.load(Ordering::Relaxed) || !self.log.is_served() {
            return;
        }
        self.has_arrived.store(true, Ordering::Relaxed);
        if self.log.exists() {
            self.load();
        } else {
            *self.image_before_load.lock() = None;
        }
    }

    /// Closes a shard whose log is no longer local.
    pub(super) fn depart(self: &Arc<Self>) {
        if !self.has_departed.swap(true, Ordering::AcqRel) {
            self.close();
            *self.image_before_load.lock() = None;
            self.log.forget_reports();
        }
    }

    pub(super) fn has_departed(&self) -> bool {
        self.has_departed.load(Ordering::Acquire)
    }

    pub(super) fn on_wakeup(self: &Arc<Self>) {
        self.signal(|mailbox| {
            mailbox.next_wakeup = None;
            mailbox.events.timers = true;
        });
    }

    pub(super) fn image_changed(self: &Arc<Self>) {
        self.signal(|mailbox| mailbox.events.image = true);
    }

    /// Rejects further commands and drops the state. Pending callers get [`CallError::GivenUp`].
    pub(super) fn close(self: &Arc<Self>) {
        let mut mailbox = self.mailbox.lock();
        mailbox.closed = true;
        mailbox.commands.clear();
        mailbox.inspections.clear();
        if !mailbox.running {
            self.idle_state.lock().state = None;
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.mailbox.lock().closed
    }

    /// Schedules a wakeup at `due`, unless an earlier one is scheduled.
    pub(super) fn schedule_wakeup(&self, due: Duration) {
        let mut mailbox = self.mailbox.lock();
        if mailbox.next_wakeup.is_none_or(|next_wakeup| due < next_wakeup) {
            mailbox.next_wakeup = Some(due);
            self.shared.scheduler.schedule(due, self.number);
        }
    }

    /// Takes the next burst of at most `commands_max` commands. If there is none, stores the state
    /// in the shard and returns `None`, and the runner must exit. A closed shard drops its state.
    pub(super) fn next_burst(
        &self,
        commands_max: usize,
        load_state: &mut LoadState<M>,
    ) -> Option<Burst<M>> {
        let mut mailbox = self.mailbox.lock();
        if mailbox.len() == 0 && mailbox.events == PendingEvents::default() || mailbox.closed {
            mailbox.running = false;
            if mailbox.closed {
                load_state.state = None;
            }
            let state = load_state.state.take();
            *self.idle_state.lock() = LoadState { state, failed_at: load_state.failed_at };
            return None;
        }
        let events = std::mem::take(&mut mailbox.events);
        let commands = if mailbox.commands.len() <= commands_max {
            std::mem::take(&mut mailbox.commands)
        } else {
            mailbox.commands.drain(..commands_max).collect()
        };
        Some(Burst { commands, inspections: std::mem::take(&mut mailbox.inspections), events })
    }

    /// Drops the commands whose callers have given up. After a long wait, they could fence a
    /// producer that has started since, or leave a group with a dead member.
    pub(super) fn drop_abandoned(&self, burst: &mut Burst<M>) {
        let is_awaited = |queued: &Queued<M>| !queued.sender.is_closed();
        burst.commands.retain(is_awaited);
        self.mailbox.lock().commands.retain(is_awaited);
    }

    /// Transfers the state to a starting runner, which owns it until it exits.
    pub(super) fn take_state(&self) -> LoadState<M> {
        let mut idle_state = self.idle_state.lock();
        LoadState { state: idle_state.state.take(), failed_at: idle_state.failed_at }
    }

    /// Cleans up after a runner that panicked and lost the state. Queued commands fail, and the
    /// next one reloads the shard.
    pub(super) fn reset_after_panic(&self) {
        let mut mailbox = self.mailbox.lock();
        mailbox.running = false;
        mailbox.commands.clear();
        mailbox.inspections.clear();
    }

    fn signal(self: &Arc<Self>, set: impl FnOnce(&mut Mailbox<M>)) {
        let mut mailbox = self.mailbox.lock();
        set(&mut mailbox);
        if !mailbox.closed {
            self.start(&mut mailbox);
        }
    }

    fn start(self: &Arc<Self>, mailbox: &mut Mailbox<M>) {
        if !mailbox.running {
            mailbox.running = true;
            // Detached: the task ends when the mailbox is empty, and its guard handles a panic.
            drop(env::spawn(Arc::clone(self).run()));
        }
    }
}
