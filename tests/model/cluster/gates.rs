//! The gates at which every request of a broker stops before its effect, and again before its
//! response, and the clock of the network.
//!
//! A request's fate is a hash of the seed, its sender, its service and its number, so it does not
//! depend on the order of arrival. The clock runs at about real speed, and much faster while the
//! cluster is disturbed and nothing passes the gates. If that is too early, it is one more pause.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_env::{ManualClock, SeededRandom};
use highwater_types::Timestamp;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::calls::{Call, Object};
use super::traps::{Gate, TrapId, Traps};
use crate::support::fake_etcd::FakeEtcd;
use crate::support::simulated_disk::below;
use crate::trace;

pub const LEASE_MS: i64 = 6_000;
/// Without trouble, the lease of a running process lasts this much longer, because a busy machine
/// delays its renewals. It must still end: the process may have given it up without revoking it.
const LEASE_GRACE_MS: i64 = 5 * LEASE_MS;

const TICK: Duration = Duration::from_millis(1);
const QUIET_TICKS_MIN: u32 = 2;
/// What a quiet tick adds during trouble, and afterwards until the cluster has settled.
const TROUBLED_STEP_MS: i64 = 50;
const RECOVERING_STEP_MS: i64 = 10;
const TICKS_PER_SLOW_MS: u64 = 10;
const DELAYS_MS: [i64; 8] = [5, 20, 100, 300, 1_000, 2_500, 8_000, 20_000];

/// Counts the processes of a case. A broker that joins again keeps it.
pub type ProcessId = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Service {
    Etcd,
    Store,
    Peers,
}

/// What stands between a broker and a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// About every third request meets some fault.
    Storm,
    /// Half of them arrive when it ends, and the others are lost.
    HoldRequests,
    HoldResponses,
    Refuse(Refusal),
    /// As `Refuse`, only for the reads of one kind of object.
    RefuseReads(Object, Refusal),
    /// Holds requests and responses, and stops the broker's timers.
    Freeze,
}

/// A response that does not come from the service's normal operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// From a proxy without a route.
    NotFound,
    BadGateway,
    Throttled,
    InternalError,
    /// From a store whose credentials have expired.
    Forbidden,
}

impl Refusal {
    pub const OF_OUTAGES: [Self; 4] =
        [Self::NotFound, Self::BadGateway, Self::Throttled, Self::InternalError];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Pass,
    DelayRequest(i64),
    DelayResponse(i64),
    LoseRequest,
    LoseResponse,
    Refuse(Refusal),
}

/// `None` stands for all.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    pub sender: Option<ProcessId>,
    pub service: Option<Service>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Passage {
    pub sender: ProcessId,
    pub service: Service,
    pub call: Call,
    /// Tells its repetitions from other requests: a hash of its URL, or the port of its connection.
    pub target: u64,
}

impl Passage {
    /// Of a request that cannot be told from others.
    pub fn opaque(sender: ProcessId, service: Service) -> Self {
        Self { sender, service, call: Call::Other, target: 0 }
    }
}

/// How fast the clock runs while the cluster is disturbed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pace {
    #[default]
    SkipIdleTime,
    Real,
    /// So slow that a busy machine takes up little of it.
    Slow,
}

pub struct Gates {
    seed: u64,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    now_ms: i64,
    /// Each with the time at which it ends.
    troubles: Vec<(Scope, Trouble, i64)>,
    /// Raised when all trouble is ended, which ends the delays too.
    calms: u64,
    traps: Traps,
    is_disturbed: bool,
    pace: Pace,
    ticks: u64,
    quiet_ticks: u32,
    requests: HashMap<(ProcessId, Service), u64>,
    /// By process id.
    clocks: Vec<Arc<ManualClock>>,
    dead: HashSet<ProcessId>,
    /// The owner and the expiry of each lease.
    leases: HashMap<String, (ProcessId, i64)>,
    is_closed: bool,
}

impl Gates {
    pub fn new(seed: u64) -> Self {
        Self { seed, state: Mutex::default(), changed: Condvar::new() }
    }

    pub fn add_process(&self) -> (ProcessId, Arc<ManualClock>) {
        let clock = Arc::new(ManualClock::with_timers(Timestamp::new(0)));
        let mut state = self.state.lock();
        state.clocks.push(Arc::clone(&clock));
        (state.clocks.len() - 1, clock)
    }

    /// Its further requests are lost. Those at a gate may still arrive.
    pub fn kill(&self, process: ProcessId) {
        self.state.lock().dead.insert(process);
    }

    pub fn trouble(&self, scope: Scope, trouble: Trouble, duration_ms: i64) {
        let mut state = self.state.lock();
        let end_ms = state.now_ms + duration_ms;
        state.troubles.push((scope, trouble, end_ms));
    }

    pub fn end_trouble(&self) {
        let mut state = self.state.lock();
        state.troubles.clear();
        state.traps.open_all();
        state.pace = Pace::default();
        state.calms += 1;
        self.changed.notify_all();
    }

    pub fn with_traps<T>(&self, change: impl FnOnce(&mut Traps) -> T) -> T {
        let result = change(&mut self.state.lock().traps);
        self.changed.notify_all();
        result
    }

    /// Lasts until [`Self::end_trouble`].
    pub fn set_pace(&self, pace: Pace) {
        self.state.lock().pace = pace;
    }

    pub fn now_ms(&self) -> i64 {
        self.state.lock().now_ms
    }

    pub fn next_process(&self) -> ProcessId {
        self.state.lock().clocks.len()
    }

    pub fn set_disturbed(&self, is_disturbed: bool) {
        self.state.lock().is_disturbed = is_disturbed;
    }

    pub fn is_disturbed(&self) -> bool {
        self.state.lock().is_disturbed
    }

    /// Waits until the clock has advanced by `duration_ms`, or `limit` of real time has passed.
    pub fn wait(&self, duration_ms: i64, limit: Duration) {
        let mut state = self.state.lock();
        let end_ms = state.now_ms + duration_ms;
        let is_early = |state: &mut State| state.now_ms < end_ms && !state.is_closed;
        self.changed.wait_while_for(&mut state, is_early, limit);
    }

    pub fn renew_lease(&self, owner: ProcessId, lease: String) {
        let mut state = self.state.lock();
        let expiry_ms = state.now_ms + LEASE_MS;
        state.leases.insert(lease, (owner, expiry_ms));
    }

    /// The first gate. The request takes effect unless it is lost or refused.
    pub fn admit(&self, passage: Passage, what: &dyn std::fmt::Display) -> Fate {
        let mut state = self.state.lock();
        if state.dead.contains(&passage.sender) {
            return Fate::LoseRequest;
        }
        state.quiet_ticks = 0;
        let random = self.random_for(&mut state, passage);
        let is_held = |trouble| matches!(trouble, Trouble::HoldRequests | Trouble::Freeze);
        let was_cut = state.troubles_of(passage).any(|trouble| trouble == Trouble::HoldRequests);
        let fate =
            match state.troubles_of(passage).find_map(|trouble| trouble.fate(passage, &random)) {
                _ if was_cut && below(&random, 2) == 0 => Fate::LoseRequest,
                fate => fate.unwrap_or(Fate::Pass),
            };
        if fate != Fate::Pass {
            trace::detail(format_args!(
                "{} ms, process {}: {what}: {fate:?}",
                state.now_ms, passage.sender
            ));
        }
        let delay_ms = if let Fate::DelayRequest(delay_ms) = fate { delay_ms } else { 0 };
        let trap = state.traps.catch(passage, Gate::Request);
        self.hold(&mut state, passage, delay_ms, trap, is_held);
        if state.dead.contains(&passage.sender) && fate != Fate::LoseRequest {
            trace::cover("requests that arrived after their sender's death");
        }
        fate
    }

    /// The second gate. Returns false if the response is lost.
    pub fn release(&self, passage: Passage, fate: Fate) -> bool {
        let delay_ms = if let Fate::DelayResponse(delay_ms) = fate { delay_ms } else { 0 };
        let is_held = |trouble| matches!(trouble, Trouble::HoldResponses | Trouble::Freeze);
        let mut state = self.state.lock();
        let trap = state.traps.catch(passage, Gate::Response);
        self.hold(&mut state, passage, delay_ms, trap, is_held);
        fate != Fate::LoseResponse && !state.dead.contains(&passage.sender)
    }

    /// Runs the clock and expires the leases, until [`Self::close`].
    pub fn drive(&self, etcd: &FakeEtcd) {
        loop {
            // A tick of the clock, which waits for nothing.
            std::thread::sleep(TICK);
            let mut state = self.state.lock();
            if state.is_closed {
                return;
            }
            let expired = state.tick();
            drop(state);
            self.changed.notify_all();
            for (lease, (owner, _)) in expired {
                trace::detail(format_args!("the lease of process {owner} expires"));
                etcd.expire_lease(&lease);
            }
        }
    }

    pub fn close(&self) {
        self.state.lock().is_closed = true;
        self.end_trouble();
    }

    fn random_for(&self, state: &mut State, passage: Passage) -> SeededRandom {
        let number = state.requests.entry((passage.sender, passage.service)).or_default();
        *number += 1;
        let stream = (passage.sender as u64) << 2 | passage.service as u64;
        SeededRandom::new(self.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ (stream << 40) ^ *number)
    }

    fn hold(
        &self,
        state: &mut MutexGuard<'_, State>,
        passage: Passage,
        delay_ms: i64,
        trap: Option<TrapId>,
        is_held: impl Fn(Trouble) -> bool,
    ) {
        let end_ms = state.now_ms + delay_ms;
        let calms = state.calms;
        self.changed.wait_while(state, |state| {
            state.calms == calms
                && (state.now_ms < end_ms
                    || trap.is_some_and(|trap| !state.traps.is_open(trap))
                    || state.troubles_of(passage).any(&is_held))
        });
        state.quiet_ticks = 0;
    }
}

impl State {
    fn troubles_of(&self, passage: Passage) -> impl Iterator<Item = Trouble> {
        let covers = move |scope: &Scope| {
            scope.sender.is_none_or(|sender| sender == passage.sender)
                && scope.service.is_none_or(|service| service == passage.service)
        };
        self.troubles
            .iter()
            .filter(move |(scope, ..)| covers(scope))
            .map(|(_, trouble, _)| *trouble)
    }

    /// Returns the leases that expire. Without trouble, a slow machine ends no lease of a running
    /// process.
    fn tick(&mut self) -> Vec<(String, (ProcessId, i64))> {
        self.quiet_ticks += 1;
        let has_trouble = !self.troubles.is_empty();
        self.ticks += 1;
        let is_idle = self.is_disturbed && self.quiet_ticks > QUIET_TICKS_MIN;
        let step_ms = match self.pace {
            Pace::SkipIdleTime if is_idle && (has_trouble || self.is_lease_abandoned()) => {
                TROUBLED_STEP_MS
            }
            Pace::SkipIdleTime if is_idle => RECOVERING_STEP_MS,
            Pace::SkipIdleTime | Pace::Real => 1,
            Pace::Slow => i64::from(self.ticks.is_multiple_of(TICKS_PER_SLOW_MS)),
        };
        self.now_ms += step_ms;
        let now_ms = self.now_ms;
        self.troubles.retain(|(.., end_ms)| *end_ms > now_ms);
        for (sender, clock) in self.clocks.iter().enumerate() {
            let passage = Passage::opaque(sender, Service::Etcd);
            if self.troubles_of(passage).all(|trouble| trouble != Trouble::Freeze) {
                clock.advance_ms(step_ms);
            }
        }
        let dead = &self.dead;
        let is_disturbed = self.is_disturbed;
        let expired = self.leases.extract_if(|_, (owner, expiry_ms)| {
            let is_given_up = is_disturbed && *expiry_ms + LEASE_GRACE_MS <= now_ms;
            *expiry_ms <= now_ms && (has_trouble || dead.contains(owner) || is_given_up)
        });
        expired.collect()
    }

    fn is_lease_abandoned(&self) -> bool {
        self.leases.values().any(|(owner, _)| self.dead.contains(owner))
    }
}

impl Trouble {
    fn fate(self, passage: Passage, random: &SeededRandom) -> Option<Fate> {
        let delay_ms = || DELAYS_MS[below(random, DELAYS_MS.len())];
        match self {
            Self::Refuse(refusal) => Some(Fate::Refuse(refusal)),
            Self::RefuseReads(object, refusal) => {
                (passage.call == Call::Read(object)).then_some(Fate::Refuse(refusal))
            }
            Self::HoldRequests | Self::HoldResponses | Self::Freeze => None,
            Self::Storm => match below(random, 30) {
                0..3 => Some(Fate::DelayRequest(delay_ms())),
                3..5 => Some(Fate::DelayResponse(delay_ms())),
                5 => Some(Fate::LoseRequest),
                6 | 7 => Some(Fate::LoseResponse),
                8 | 9 => Some(Fate::Refuse(
                    Refusal::OF_OUTAGES[below(random, Refusal::OF_OUTAGES.len())],
                )),
                _ => None,
            },
        }
    }
}
