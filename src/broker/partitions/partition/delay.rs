//! Delay topics: hides each record from consumers until `highwater.delivery.delay.ms` after its
//! append.
//!
//! The partition keeps a queue of its hidden offsets with their append times on the monotonic
//! clock, so steps of the wall clock have no effect. The first offset that is not due is the
//! delivery watermark. Readers compute it from the clock; a task, which exists only while the queue
//! is not empty, drops the due entries and wakes the delayed fetches.
//!
//! Nothing is stored. A delay topic has LogAppendTime timestamps, so the queue is rebuilt from the
//! time index when the log is opened.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_env::{self as env, BytePermit, ClockReading, Mistake, off_thread};
use highwater_log::{Isolation, LogView, TimeQuery};
use highwater_observe::warn;
use highwater_storage::remote::{is_cache_miss, is_store_error};
use highwater_types::{Offset, Timestamp};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{OffsetSnapshot, Partition};
use crate::delivery_context::DeliveryContext;

/// Appends within this fraction of the delay share an entry, and become visible with the last of
/// them. This bounds the queue.
const ENTRIES_PER_DELAY: i64 = 1024;

const RESTORE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct DelayQueue {
    context: Arc<DeliveryContext>,
    state: Mutex<State>,
    delay_changed: Notify,
}

#[derive(Debug)]
struct State {
    delay_ms: i64,
    /// Ascending in both fields.
    entries: VecDeque<Entry>,
    has_task: bool,
    memory: BytePermit,
}

/// The offsets from `first` to the next entry.
#[derive(Clone, Copy, Debug)]
struct Entry {
    first: Offset,
    /// The last of their appends, on the monotonic clock. Negative for an earlier run.
    appended_micros: i64,
}

impl Partition {
    /// Returns the exclusive upper bound of what a consumer of any kind may read. `offsets` must
    /// have been taken before this call.
    pub fn readable_end(&self, offsets: &OffsetSnapshot, isolation: Isolation) -> Offset {
        let end = offsets.upper_bound(isolation);
        self.delivery_watermark().map_or(end, |watermark| watermark.min(end))
    }

    /// Returns the first offset that the delay hides, if there is one. It never decreases.
    pub fn delivery_watermark(&self) -> Option<Offset> {
        let queue = self.delay.get()?;
        let state = queue.state.lock();
        state.entries.get(state.count_due(queue.now_micros())).map(|entry| entry.first)
    }

    /// Hides the records that are not due. They were all appended before `started`. Called before
    /// the partition is published. Blocks. If it runs `without_waiting` and needs a download, all
    /// records are hidden until that has ended.
    pub(crate) fn restore_delay(&self, started: ClockReading) {
        self.update_delay();
        let Some(queue) = self.delay.get() else { return };
        let view = self.view();
        let mut state = queue.state.lock();
        let hidden = find_hidden(&view, view.log_end, started, queue.now_micros(), state.delay_ms);
        state.entries = hidden.unwrap_or_else(|error| {
            let is_reported = !is_cache_miss(&error);
            if is_reported {
                self.report_unreadable_delay(&error);
            }
            let is_transient = is_cache_miss(&error) || is_store_error(&error);
            if is_transient && !Mistake::KeepFailedDelayLookup.is_planted() {
                let queue = Arc::clone(queue);
                let retry =
                    queue.retry_restore(self.downgrade(), view.log_end, started, is_reported);
                drop(env::spawn(retry));
            }
            // Later appends join the second entry, so that a retry can replace the first.
            let appended_micros = micros(started.monotonic);
            [view.log_start, view.log_end].map(|first| Entry { first, appended_micros }).into()
        });
        self.watch_queue(queue, &mut state);
        drop(state);
        view.close_files();
    }

    fn report_unreadable_delay(&self, error: &io::Error) {
        warn!(partition = %self.name(), %error, "cannot read the append times of a delay topic; its records stay hidden until they can be read, or until one delay after startup");
    }

    /// Applies the topic's current delay to the records that are still hidden, and to later ones.
    pub(super) fn update_delay(&self) {
        let delay_ms = self.topic.policy().delivery.delay_ms();
        if delay_ms == 0 && self.delay.get().is_none() {
            return;
        }
        let queue = self.delay.get_or_init(|| DelayQueue::new(&self.topic.delivery_context));
        let mut state = queue.state.lock();
        // A longer delay must not hide what has been visible.
        state.drop_due(queue.now_micros());
        state.delay_ms = delay_ms;
        drop(state);
        queue.delay_changed.notify_one();
    }

    /// Hides a batch that was just appended. Requires the partition's lock, and must precede the
    /// advance of the high watermark.
    pub(super) fn delay_append(&self, base_offset: Offset) {
        let Some(queue) = self.delay.get() else { return };
        let mut state = queue.state.lock();
        if state.delay_ms == 0 {
            return;
        }
        let now = queue.now_micros();
        let width = resolution_ms(state.delay_ms).saturating_mul(1_000);
        match state.entries.back_mut() {
            // The width is at most the delay, so this entry is not due.
            Some(last) if last.appended_micros.div_euclid(width) == now / width => {
                last.appended_micros = now;
            }
            _ => state.entries.push_back(Entry { first: base_offset, appended_micros: now }),
        }
        self.watch_queue(queue, &mut state);
    }

    fn watch_queue(&self, queue: &Arc<DelayQueue>, state: &mut State) {
        state.count_memory();
        if !state.entries.is_empty() && !std::mem::replace(&mut state.has_task, true) {
            drop(env::spawn(Arc::clone(queue).wake_fetches(self.downgrade())));
        }
    }
}

impl DelayQueue {
    fn new(context: &Arc<DeliveryContext>) -> Arc<Self> {
        let memory = context.memory.empty_permit();
        let state = State { delay_ms: 0, entries: VecDeque::new(), has_task: false, memory };
        let context = Arc::clone(context);
        Arc::new(Self { context, state: Mutex::new(state), delay_changed: Notify::new() })
    }

    /// Must be read under the queue's lock, so that its users see the time in order.
    fn now_micros(&self) -> i64 {
        micros(self.context.clock.monotonic())
    }

    /// Runs until the queue is empty, or the partition is found closed.
    async fn wake_fetches(self: Arc<Self>, partition: Weak<Partition>) {
        loop {
            // Only to report steps.
            self.context.read_clocks();
            let next_due = self.drop_due();
            match partition.upgrade() {
                Some(partition) => partition.purgatory().wake_all(),
                None => return,
            }
            let Some(next_due) = next_due else { return };
            tokio::select! {
                () = self.context.clock.sleep_until(next_due) => {}
                () = self.delay_changed.notified() => {}
            }
        }
    }

    /// Replaces the entry that hides all offsets below `end`, once their append times can be read.
    async fn retry_restore(
        self: Arc<Self>,
        partition: Weak<Partition>,
        end: Offset,
        started: ClockReading,
        mut is_reported: bool,
    ) {
        let hides_all =
            |state: &State| state.entries.front().is_some_and(|entry| entry.first < end);
        loop {
            let Some(partition) = partition.upgrade().filter(|open| !open.is_retired()) else {
                return;
            };
            let (delay_ms, now_micros) = {
                let state = self.state.lock();
                if !hides_all(&state) {
                    return;
                }
                (state.delay_ms, self.now_micros())
            };
            let find = move || {
                let hidden = find_hidden(&partition.view(), end, started, now_micros, delay_ms);
                if !is_reported && let Err(error) = &hidden {
                    partition.report_unreadable_delay(error);
                }
                hidden
            };
            let Ok(hidden) = off_thread(find).await else {
                is_reported = true;
                self.context.clock.sleep(RESTORE_RETRY_INTERVAL).await;
                continue;
            };
            let mut state = self.state.lock();
            if hides_all(&state) && state.delay_ms == delay_ms {
                state.entries.pop_front();
                hidden.into_iter().rev().for_each(|entry| state.entries.push_front(entry));
                state.count_memory();
                return self.delay_changed.notify_one();
            }
        }
    }

    /// Returns when the next entry is due. If there is none, the task must end.
    fn drop_due(&self) -> Option<Duration> {
        let mut state = self.state.lock();
        state.drop_due(self.now_micros());
        state.has_task = !state.entries.is_empty();
        let due = state.entries.front().map(|entry| state.due_micros(entry));
        due.map(|due| Duration::from_micros(due.unsigned_abs()))
    }
}

impl State {
    fn due_micros(&self, entry: &Entry) -> i64 {
        entry.appended_micros.saturating_add(self.delay_ms.saturating_mul(1_000))
    }

    fn count_due(&self, now_micros: i64) -> usize {
        self.entries.partition_point(|entry| self.due_micros(entry) <= now_micros)
    }

    fn drop_due(&mut self, now_micros: i64) {
        let due = self.count_due(now_micros);
        self.entries.drain(..due);
        if self.entries.is_empty() {
            self.entries.shrink_to_fit();
            self.count_memory();
        }
    }

    fn count_memory(&mut self) {
        self.memory.resize(self.entries.capacity() * size_of::<Entry>());
    }
}

/// Builds the queue for the records of earlier runs, which are below `end`, with one lookup by time
/// for each entry. A timestamp after `started`, as a backward step leaves it, counts as that time.
/// Blocks.
fn find_hidden(
    view: &LogView,
    end: Offset,
    started: ClockReading,
    now_micros: i64,
    delay_ms: i64,
) -> io::Result<VecDeque<Entry>> {
    let lookup = |query| view.offset_at(query, end);
    let started_ms = started.wall.get();
    let started_micros = micros(started.monotonic);
    let uptime_ms = (now_micros - started_micros) / 1_000;
    let mut entries = VecDeque::new();
    let mut from_ms = (started_ms + uptime_ms).saturating_sub(delay_ms).max(0);
    // Unlike the search for the newest record, this reads no remote segment whose records are due.
    if lookup(TimeQuery::At(Timestamp::new(from_ms)))?.is_none() {
        return Ok(entries);
    }
    let Some(newest) = view.offset_at(TimeQuery::Max, view.log_end)? else { return Ok(entries) };
    let newest_ms = newest.timestamp.get().min(started_ms);
    while from_ms <= newest_ms
        && let Some(found) = lookup(TimeQuery::At(Timestamp::new(from_ms)))?
    {
        from_ms = found.timestamp.get().saturating_add(resolution_ms(delay_ms));
        let age_ms = started_ms - (from_ms - 1).min(newest_ms);
        let appended_micros = started_micros - age_ms * 1_000;
        entries.push_back(Entry { first: found.offset, appended_micros });
    }
    Ok(entries)
}

fn resolution_ms(delay_ms: i64) -> i64 {
    (delay_ms / ENTRIES_PER_DELAY).max(1)
}

fn micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}
