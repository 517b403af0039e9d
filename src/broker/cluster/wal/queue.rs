//! What waits for the write-ahead log, how much of the log is confirmed, and how much a successor
//! would have to replay. Producers are held back while the log cannot keep up.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::partition::Partition;
use highwater_env::Clock;
use highwater_metadata::etcd::Deposed;
use highwater_observe::StoreMetrics;
use highwater_storage::remote::wal::{Adoption, IN_FLIGHT_MAX};
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::watch;

/// A summary is due after this many objects, because a successor reads each of them.
const REPLAY_OBJECTS_MAX: u64 = 1_024;
/// An object with adopted logs counts as this many, because a successor does not read those ahead.
const OBJECTS_PER_ADOPTION: u64 = 32;
/// Producers wait while a replay would read this many times `highwater.wal.replay.bytes`.
const REPLAY_FACTOR_MAX: u64 = 4;

/// The changes that are written together.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(super) partitions: Vec<Arc<Partition>>,
    pub(super) adoptions: Vec<Adoption>,
    is_pending: bool,
}

/// An amount of the log, counted from its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) objects: u64,
    /// Those of the objects that are in the WAL store.
    pub(super) rows: u64,
    pub(super) bytes: u64,
}

#[derive(Debug)]
pub(crate) struct WalQueue {
    state: Mutex<State>,
    pushed: Condvar,
    confirmed: Condvar,
    summary_due: Condvar,
    accepts_appends: watch::Sender<bool>,
    replay_bytes: u64,
    /// How many objects in the WAL store count as one.
    rows_per_read: u64,
    metrics: Arc<StoreMetrics>,
    clock: Arc<dyn Clock>,
}

#[derive(Debug, Default)]
struct State {
    waiting: Group,
    groups_taken: u64,
    groups_confirmed: u64,
    confirmed: Position,
    /// What the committed summary has replaced, and the size of the batches in it.
    summarized: Position,
    summary_bytes: u64,
    /// The objects with adopted logs since that summary.
    adoptions: u64,
    /// The numbers of the last summary that has begun, and of the last one that is committed.
    last_begun: u64,
    last_committed: u64,
    /// A summary is due until this one or a later one is committed.
    last_requested: u64,
    /// The writer has had to wait for an upload since it took its group.
    is_congested: bool,
    /// The summary thread has other work; see [`WalQueue::wake`].
    is_woken: bool,
    is_closed: bool,
}

impl WalQueue {
    pub(super) fn new(
        replay_bytes: u64,
        rows_per_read: u64,
        metrics: Arc<StoreMetrics>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let accepts_appends = watch::Sender::new(true);
        Self {
            state: Mutex::default(),
            pushed: Condvar::new(),
            confirmed: Condvar::new(),
            summary_due: Condvar::new(),
            accepts_appends,
            replay_bytes,
            rows_per_read,
            metrics,
            clock,
        }
    }

    /// The caller queues a partition only once ([`Partition::queue_sync`]).
    pub fn push(&self, partition: Arc<Partition>) {
        self.push_awaited(|group| group.partitions.push(partition));
    }

    /// Adds an adoption whose object has `bytes` of batches to the next group, and returns its
    /// number.
    pub(crate) fn push_adoption(&self, adoption: Adoption, bytes: u64) -> u64 {
        let mut state = self.state.lock();
        state.adoptions += 1;
        state.confirmed.bytes += bytes;
        self.publish(&state);
        drop(state);
        self.push_awaited(|group| group.adoptions.push(adoption))
    }

    /// Adds to the next group, and returns its number.
    pub(super) fn push_awaited(&self, add: impl FnOnce(&mut Group)) -> u64 {
        let mut state = self.state.lock();
        if !state.is_closed {
            add(&mut state.waiting);
        }
        if !std::mem::replace(&mut state.waiting.is_pending, true) {
            self.pushed.notify_one();
        }
        state.groups_taken
    }

    /// Waits until a group is confirmed. Blocks.
    pub(crate) fn wait_for_group(
        &self,
        group: u64,
        limit: Option<Duration>,
    ) -> Result<(), Deposed> {
        let mut state = self.state.lock();
        let is_pending = |state: &mut State| state.groups_confirmed <= group && !state.is_closed;
        match limit {
            Some(limit) => self.wait_while(&self.confirmed, &mut state, is_pending, limit),
            None => self.confirmed.wait_while(&mut state, is_pending),
        }
        if state.groups_confirmed > group { Ok(()) } else { Err(Deposed) }
    }

    /// Waits for `pause`, and then for a group. One that begins only then is given `linger` to
    /// grow. Returns `None` once the queue is closed. Blocks.
    pub(super) fn take(&self, pause: Duration, linger: Duration) -> Option<Group> {
        let mut state = self.state.lock();
        state.is_congested = false;
        self.publish(&state);
        self.wait_while(&self.pushed, &mut state, |state| !state.is_closed, pause);
        if !state.waiting.is_pending {
            let is_empty = |state: &mut State| !state.waiting.is_pending && !state.is_closed;
            self.pushed.wait_while(&mut state, is_empty);
            self.wait_while(&self.pushed, &mut state, |state| !state.is_closed, linger);
        }
        if state.is_closed {
            return None;
        }
        state.groups_taken += 1;
        Some(std::mem::take(&mut state.waiting))
    }

    /// Waits until the upload of object `number` may start. Blocks.
    pub(super) fn wait_for_slot(&self, number: u64) -> Result<(), Deposed> {
        let mut state = self.state.lock();
        while number >= state.confirmed.objects + IN_FLIGHT_MAX && !state.is_closed {
            state.is_congested = true;
            self.publish(&state);
            self.confirmed.wait(&mut state);
        }
        if state.is_closed { Err(Deposed) } else { Ok(()) }
    }

    /// Records that more of the log is confirmed, and that this completes `groups`.
    pub(super) fn advance(&self, amount: Position, groups: u64) {
        let mut state = self.state.lock();
        state.confirmed.objects += amount.objects;
        state.confirmed.rows += amount.rows;
        state.confirmed.bytes += amount.bytes;
        state.groups_confirmed += groups;
        assert!(state.groups_confirmed <= state.groups_taken, "only a written group is confirmed");
        self.publish(&state);
        self.confirmed.notify_all();
        if self.is_summary_due(&state) {
            self.summary_due.notify_all();
        }
    }

    /// The confirmed part of the log.
    pub fn position(&self) -> Position {
        self.state.lock().confirmed
    }

    /// The size of the log that a summary would replace now.
    pub(crate) fn unsummarized_bytes(&self) -> u64 {
        let state = self.state.lock();
        state.confirmed.bytes - state.summarized.bytes
    }

    /// Returns the part of the log that the summary will replace.
    pub(crate) fn begin_summary(&self) -> Position {
        let mut state = self.state.lock();
        state.last_begun += 1;
        state.confirmed
    }

    /// Records that a summary with `bytes` of batches has replaced the log up to `position`.
    pub(super) fn summarized(&self, position: Position, bytes: u64) {
        let mut state = self.state.lock();
        let replaceable = state.summarized.objects..=state.confirmed.objects;
        assert!(
            replaceable.contains(&position.objects),
            "a summary replaces only confirmed objects"
        );
        state.summarized = position;
        state.summary_bytes = bytes;
        state.adoptions = 0;
        state.last_committed = state.last_begun;
        self.publish(&state);
        self.confirmed.notify_all();
    }

    /// Makes a summary due. One that has begun already will do.
    pub(super) fn request_summary(&self) {
        let mut state = self.state.lock();
        state.last_requested = state.last_requested.max(state.last_committed + 1);
        self.summary_due.notify_all();
    }

    /// Makes a new summary due, and returns whether it is committed within `limit`. Blocks.
    pub(crate) fn summarize_now(&self, limit: Duration) -> bool {
        let mut state = self.state.lock();
        let number = state.last_begun + 1;
        state.last_requested = number;
        self.summary_due.notify_all();
        let is_pending = |state: &mut State| state.last_committed < number && !state.is_closed;
        self.wait_while(&self.confirmed, &mut state, is_pending, limit);
        state.last_committed >= number
    }

    /// Waits up to `limit` until the log needs a summary or [`Self::wake`] is called, and returns
    /// whether it needs one. Blocks.
    pub(crate) fn wait_for_summary(&self, limit: Duration) -> Result<bool, Deposed> {
        let mut state = self.state.lock();
        let is_waiting =
            |state: &mut State| !self.is_summary_due(state) && !state.is_woken && !state.is_closed;
        self.wait_while(&self.summary_due, &mut state, is_waiting, limit);
        if state.is_closed { Err(Deposed) } else { Ok(self.is_summary_due(&state)) }
    }

    /// Tells the summary thread that brokers or partitions have changed.
    pub(crate) fn wake(&self) {
        self.state.lock().is_woken = true;
        self.summary_due.notify_all();
    }

    /// Returns whether [`Self::wake`] was called since the last call.
    pub(crate) fn take_woken(&self) -> bool {
        std::mem::take(&mut self.state.lock().is_woken)
    }

    /// As [`Self::take_woken`], without resetting it.
    pub(crate) fn is_woken(&self) -> bool {
        self.state.lock().is_woken
    }

    /// Waits for `pause`, unless the queue is closed. Blocks.
    pub fn pause(&self, pause: Duration) {
        self.wait_while(&self.summary_due, &mut self.state.lock(), |state| !state.is_closed, pause);
    }

    /// Returns `None` if producers may append now, and otherwise the wait until they may.
    pub(crate) fn backpressure(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        let mut accepts_appends =
            (!*self.accepts_appends.borrow()).then(|| self.accepts_appends.subscribe())?;
        Some(
            async move { drop(accepts_appends.wait_for(|accepts_appends| *accepts_appends).await) },
        )
    }

    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        // The partitions refer to this queue.
        let _waiting = std::mem::take(&mut state.waiting);
        self.publish(&state);
        drop(state);
        for condition in [&self.pushed, &self.confirmed, &self.summary_due] {
            condition.notify_all();
        }
    }

    fn wait_while(
        &self,
        signal: &Condvar,
        state: &mut MutexGuard<'_, State>,
        condition: impl Fn(&mut State) -> bool,
        limit: Duration,
    ) {
        self.clock.block_for(limit, |step| {
            (!signal.wait_while_for(state, &condition, step).timed_out()).then_some(())
        });
    }

    fn is_summary_due(&self, state: &State) -> bool {
        let rows = state.confirmed.rows - state.summarized.rows;
        let objects =
            state.confirmed.objects - state.summarized.objects - rows + rows / self.rows_per_read;
        state.last_requested > state.last_committed
            || state.confirmed.bytes - state.summarized.bytes >= self.replay_bytes
            || objects + state.adoptions * OBJECTS_PER_ADOPTION >= REPLAY_OBJECTS_MAX
            || self.is_replay_too_long(state)
    }

    fn is_replay_too_long(&self, state: &State) -> bool {
        state.replay_bytes() > self.replay_bytes.saturating_mul(REPLAY_FACTOR_MAX)
    }

    fn publish(&self, state: &State) {
        self.metrics.wal.replay_bytes.set(i64::try_from(state.replay_bytes()).unwrap_or(i64::MAX));
        let accepts_appends =
            state.is_closed || !(state.is_congested || self.is_replay_too_long(state));
        self.accepts_appends
            .send_if_modified(|known| std::mem::replace(known, accepts_appends) != accepts_appends);
    }
}

impl State {
    fn replay_bytes(&self) -> u64 {
        self.summary_bytes + self.confirmed.bytes - self.summarized.bytes
    }
}
