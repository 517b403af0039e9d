//! The runner: the task that executes a shard's commands while its mailbox is not empty.

use std::sync::Arc;
use std::time::Duration;

use highwater_env as env;
use highwater_metadata::Image;
use highwater_observe::error;
use highwater_types::Uuid;
use tokio::sync::oneshot;

use super::append::TurnOutput;
use super::shard::{Burst, LoadState, PendingEvents, Queued, Shard, State};
use super::{CallError, CallResult, Host, Inspection, ShardView, Written};
use crate::machine::{Growth, Machine, Now, SizeLimits, Token, Turn, TurnParts};

/// The most commands per burst: enough to amortize the append, few enough not to starve other
/// tasks.
const BURST_MAX: usize = 512;

/// A burst appends early once this many records are buffered.
const PENDING_WRITES_MAX: usize = 16_384;

/// After a failed load, commands are rejected for this long without another attempt, to spare a
/// failing disk.
const LOAD_BACKOFF: Duration = Duration::from_secs(1);

/// After a failed append, the shard is reloaded after this long even if no command arrives.
const RELOAD_DELAY_AFTER_APPEND_FAILURE: Duration = Duration::from_secs(2);

/// The same delay after a failed load or a panic of the runner.
const RELOAD_DELAY_AFTER_LOAD_FAILURE: Duration = Duration::from_secs(30);

type PendingResponse<M> = (oneshot::Sender<CallResult<M>>, <M as Machine>::Reply);

impl<M: Machine> Shard<M> {
    /// Processes bursts until the mailbox is empty.
    pub(super) async fn run(self: Arc<Self>) {
        let guard = CrashGuard(&self);
        let mut work = self.take_state();
        while let Some(mut burst) = self.next_burst(BURST_MAX, &mut work) {
            // A metadata change does not load a shard. A wakeup does, because the shard had timers
            // before it was unloaded.
            let PendingEvents { load, timers, .. } = burst.events;
            let has_requests = !burst.commands.is_empty() || !burst.inspections.is_empty();
            let needed = load || timers || has_requests;
            let is_moving = !self.log().is_served();
            if is_moving {
                // Another broker may be about to write to the log.
                work.state = None;
            }
            if work.state.is_none() && needed {
                work = self.try_load(work.failed_at).await;
                if is_moving {
                    self.drop_abandoned(&mut burst);
                }
            }
            match work.state.take() {
                Some(state) => work.state = self.process_burst(state, burst).await,
                None => reject_burst(burst),
            }
            if work.state.is_none() && needed {
                self.schedule_reload(&work);
            }
            // Let other tasks run, and more commands accumulate, between two bursts.
            tokio::task::yield_now().await;
        }
        std::mem::forget(guard);
    }

    /// Schedules a reload. Even if no command arrives, open transactions must time out and prepared
    /// ones must complete.
    fn schedule_reload(&self, work: &LoadState<M>) {
        let due = match work.failed_at {
            Some(at) => at.saturating_add(RELOAD_DELAY_AFTER_LOAD_FAILURE),
            None => self.now().monotonic.saturating_add(RELOAD_DELAY_AFTER_APPEND_FAILURE),
        };
        self.schedule_wakeup(due);
    }

    /// Loads the shard, unless a load has failed within [`LOAD_BACKOFF`].
    async fn try_load(self: &Arc<Self>, failed_at: Option<Duration>) -> LoadState<M> {
        self.log().until_settled().await;
        let now = self.now().monotonic;
        if failed_at.is_some_and(|at| now < at + LOAD_BACKOFF) {
            return LoadState { state: None, failed_at };
        }
        // A log that is moving looks empty or unreadable. One without a leader may have been local
        // twice in its epoch, and then has another shard.
        let is_usable = || self.log().is_served() && !self.has_departed();
        let replayed = if is_usable() { self.replay_log().await } else { None };
        if !is_usable() {
            return LoadState { state: None, failed_at: None };
        }
        let Some(mut state) = replayed else {
            return LoadState { state: None, failed_at: Some(now) };
        };
        let pinned = self.image_before_load.lock().take();
        let image = pinned.unwrap_or_else(|| (self.shared.parts.image)());
        state.image_end = image.end_offset;
        let mut output = TurnOutput::default();
        self.turn(&mut state, &image, self.now(), &mut output, M::loaded);
        LoadState { state: self.flush(state, output).await, failed_at: None }
    }

    /// Executes a burst, appends its records and responds. Returns `None` if an append failed.
    async fn process_burst(
        self: &Arc<Self>,
        state: Box<State<M>>,
        mut burst: Burst<M>,
    ) -> Option<Box<State<M>>> {
        let Some(state) = self.execute_commands(state, &mut burst).await else {
            reject_burst(burst);
            return None;
        };
        if burst.inspections.is_empty() {
            return Some(state);
        }
        let now = self.now();
        on_blocking_pool(move || inspect(state, burst.inspections, now)).await
    }

    async fn execute_commands(
        self: &Arc<Self>,
        mut state: Box<State<M>>,
        burst: &mut Burst<M>,
    ) -> Option<Box<State<M>>> {
        let mut output = TurnOutput::default();
        let image = (self.shared.parts.image)();
        let Host { metrics, coordinates, .. } = &self.shared.parts;
        metrics.coordinator_bursts.of(*coordinates).increment();
        metrics.coordinator_commands.of(*coordinates).add(burst.commands.len() as u64);
        self.handle_events(&mut state, &image, burst.events, &mut output);
        while let Some(Queued { command, sender }) = burst.commands.pop_front() {
            if !self.may_execute(&state, &command) {
                respond(sender, Err(CallError::NoMemory));
                continue;
            }
            let token = Token(state.next_token);
            state.next_token += 1;
            state.waiting.insert(token, sender);
            let now = self.now();
            let is_slow = state.machine.is_slow(&state.hard, &command, now);
            let decide =
                move |machine: &mut M, turn: &mut Turn<'_, M>| machine.decide(turn, command, token);
            if is_slow {
                let shard = Arc::clone(self);
                let image = Arc::clone(&image);
                (state, output) = on_blocking_pool(move || {
                    shard.turn(&mut state, &image, now, &mut output, decide);
                    (state, output)
                })
                .await?;
            } else {
                self.turn(&mut state, &image, now, &mut output, decide);
            }
            if output.effects.writes.len() >= PENDING_WRITES_MAX {
                state = self.flush(state, std::mem::take(&mut output)).await?;
            }
        }
        self.flush(state, output).await
    }

    /// False if the command would grow the state while the memory pool is full.
    fn may_execute(&self, state: &State<M>, command: &M::Command) -> bool {
        let Host { memory, coordinates, .. } = &self.shared.parts;
        let new_group = Growth::Lasting(0);
        if !memory.has_room_for(new_group) && state.machine.adds_group(&state.hard, command) {
            return self.admit_growth(new_group);
        }
        memory.may_grow(*coordinates)
            || !state.machine.grows(&state.hard, command)
            || self.admit_growth(Growth::Small)
    }

    /// False while the memory pool is full. A rejection is counted and logged.
    fn admit_growth(&self, growth: Growth) -> bool {
        let Host { memory, metrics, coordinates, .. } = &self.shared.parts;
        if memory.may_grow(*coordinates) && memory.has_room_for(growth) {
            return true;
        }
        metrics.coordinator_refusals.of(*coordinates).increment();
        memory.report_rejection();
        false
    }

    /// Handles metadata changes, expired timers and memory pressure.
    fn handle_events(
        &self,
        state: &mut State<M>,
        image: &Image,
        events: PendingEvents,
        output: &mut TurnOutput<M>,
    ) {
        let now = self.now();
        // A new image is published before its event arrives. No command may see it before
        // `image_changed` has run.
        if events.image || state.image_end != image.end_offset {
            state.image_end = image.end_offset;
            self.turn(state, image, now, output, M::image_changed);
        }
        // Fire expired timers on every burst, so that they precede the commands that arrived after
        // their deadline.
        while let Some(timer) = state.timers.take_due(now.monotonic) {
            self.turn(state, image, self.now(), output, |machine, turn| {
                machine.expired(turn, timer);
            });
        }
        let memory = &self.shared.parts.memory;
        if events.evict && memory.needs_eviction() {
            let evicted = self.turn(state, image, now, output, M::evict_idle);
            memory.report_evictions(evicted, now.monotonic);
        }
    }

    /// Appends the records of the turns and releases their responses. Returns `None` if the append
    /// failed.
    async fn flush(
        self: &Arc<Self>,
        mut state: Box<State<M>>,
        output: TurnOutput<M>,
    ) -> Option<Box<State<M>>> {
        let TurnOutput { effects, turn_ends } = output;
        let address = |(token, reply)| Some((state.waiting.remove(&token)?, reply));
        let responses: Vec<PendingResponse<M>> =
            effects.replies.into_iter().filter_map(address).collect();
        if !effects.writes.is_empty() {
            match self.append(effects.writes, &turn_ends).await {
                Ok(written) => state.written = Some(self.to_wait_for(state.written, written)),
                Err(error) => {
                    if self.log().is_served() {
                        let coordinator = self.coordinator_name();
                        let shard = self.number.get();
                        error!(coordinator, shard, %error, "failed to append to the coordinator's log; reloading the shard");
                    }
                    for (sender, _) in responses {
                        respond(sender, Err(CallError::NotAvailable));
                    }
                    return None;
                }
            }
        }
        let written = state.written;
        responses.into_iter().for_each(|(sender, reply)| respond(sender, Ok((reply, written))));
        self.emit_effects(effects.emitted, written);
        if let Some(due) = state.timers.next_due() {
            self.schedule_wakeup(due);
        }
        Some(state)
    }

    /// A response may depend on any earlier write, so one that needs no sync does not end the wait
    /// for one that does.
    fn to_wait_for(&self, earlier: Option<Written>, latest: Written) -> Written {
        let is_pending = |earlier: &Written| {
            earlier.must_sync && !latest.must_sync && self.log().durable(*earlier).is_some()
        };
        earlier.filter(is_pending).unwrap_or(latest)
    }

    /// Emits effects once the log is durable up to `written`.
    fn emit_effects(self: &Arc<Self>, effects: Vec<M::Effect>, written: Option<Written>) {
        if effects.is_empty() {
            return;
        }
        let Some(durable) = written.and_then(|written| self.log().durable(written)) else {
            return self.send(effects);
        };
        let shard = Arc::clone(self);
        // Detached: the task ends with the sync. If the sync fails, the log directory and the shard
        // are offline.
        drop(env::spawn(async move {
            if durable.await.is_ok() {
                shard.send(effects);
            }
        }));
    }

    fn send(&self, effects: Vec<M::Effect>) {
        effects
            .into_iter()
            .for_each(|effect| (self.shared.parts.effects)(self.reference(), effect));
    }

    fn turn<T>(
        &self,
        state: &mut State<M>,
        image: &Image,
        now: Now,
        output: &mut TurnOutput<M>,
        step: impl FnOnce(&mut M, &mut Turn<'_, M>) -> T,
    ) -> T {
        let ids = || -> Uuid { self.shared.parts.env.random.uuid() };
        let limits = || self.size_limits();
        let admit_growth = |growth| self.admit_growth(growth);
        let turn = Turn::new(TurnParts {
            now,
            image,
            ids: &ids,
            hard: &mut state.hard,
            effects: &mut output.effects,
            timers: &mut state.timers,
        });
        let result = step(&mut state.machine, &mut turn.with_limits(&limits, &admit_growth));
        state.memory.set(state.machine.state_bytes(&state.hard));
        output.turn_ends.push(output.effects.writes.len());
        result
    }

    fn size_limits(&self) -> SizeLimits {
        let message_bytes_max = self.log().message_bytes_max();
        let memory = &self.shared.parts.memory;
        SizeLimits {
            message_bytes_max,
            record_bytes_max: message_bytes_max.max(memory.record_bytes_max()),
            response_bytes_max: memory.response_bytes_max(),
        }
    }

    pub(super) fn now(&self) -> Now {
        let clock = &self.shared.parts.env.clock;
        let time = clock.steady();
        let clocks = time.clocks();
        Now { wall: clocks.wall, expiry: time.expiry_time(), monotonic: clocks.monotonic }
    }
}

/// Runs `work` off the async threads. `None` if the runtime is shutting down.
pub(super) async fn on_blocking_pool<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    match env::spawn_blocking(work).await {
        Ok(result) => Some(result),
        Err(failed) if failed.is_panic() => std::panic::resume_unwind(failed.into_panic()),
        Err(_) => None,
    }
}

fn inspect<M: Machine>(
    state: Box<State<M>>,
    inspections: Vec<Inspection<M>>,
    now: Now,
) -> Box<State<M>> {
    for inspection in inspections {
        let State { machine, hard, written, .. } = &*state;
        inspection(Ok(ShardView { machine, hard, now, written: *written }));
    }
    state
}

fn reject_burst<M: Machine>(burst: Burst<M>) {
    let error = CallError::NotAvailable;
    burst.commands.into_iter().for_each(|queued| respond(queued.sender, Err(error)));
    burst.inspections.into_iter().for_each(|inspection| inspection(Err(error)));
}

/// A caller that has dropped its future needs no response.
fn respond<T>(sender: oneshot::Sender<T>, value: T) {
    drop(sender.send(value));
}

/// Releases a shard whose runner panics. A runner that exits normally forgets the guard.
struct CrashGuard<'a, M: Machine>(&'a Arc<Shard<M>>);

impl<M: Machine> Drop for CrashGuard<'_, M> {
    fn drop(&mut self) {
        // Without a panic, the guard is dropped only when the async runtime shuts down.
        if std::thread::panicking() {
            let coordinator = self.0.coordinator_name();
            let shard = self.0.number.get();
            error!(coordinator, shard, "coordinator panicked; reloading the shard");
            self.0.schedule_wakeup(
                self.0.now().monotonic.saturating_add(RELOAD_DELAY_AFTER_LOAD_FAILURE),
            );
        }
        self.0.reset_after_panic();
    }
}
