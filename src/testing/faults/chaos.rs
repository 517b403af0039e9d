//! Invents the faults that a healthy Kafka cluster has now and then.
//!
//! A decision is a hash of the seed, the client id, the API and the number of such requests so far.
//! No clock takes part, so the same requests get the same faults. A client's first requests are
//! disturbed most often, so that a short test meets faults and a long one stays quick.

use std::collections::HashMap;

use highwater_kafka::intercept::Call;
use highwater_types::error_code::ErrorCode::{
    ConcurrentTransactions, CoordinatorLoadInProgress, NotCoordinator, NotEnoughReplicas,
    NotEnoughReplicasAfterAppend, NotLeaderOrFollower, RebalanceInProgress, RequestTimedOut,
};
use parking_lot::Mutex;
use serde::Serialize;
use twox_hash::XxHash3_64;

use super::fault::Action::{Disconnect, Error, ExpireMember, MoveLeader};
use super::fault::Timing::{AfterEffect, BeforeEffect};
use super::fault::{Action, Fault, Timing};
use crate::message::Message;

/// One request in this many is disturbed at first. The gap grows by one with every third request.
const GAP_MIN: u64 = 2;
const GAP_MAX: u64 = 40;

/// Clients lengthen their back-off with each failure in a row, and give some requests up after a
/// few, so this many requests pass after each fault.
const REST: u64 = 2;

/// With more pairs of client id and API, all counts start again.
const COUNTS_MAX: usize = 10_000;

/// The number of faults that the report lists.
const LISTED_MAX: usize = 10_000;

/// What can happen to the requests of an API. Each entry has a weight. The first one finds the
/// most mistakes, so a client always gets it first.
struct Menu {
    /// Multiplies the gap, for requests that clients send without pause or recover from slowly.
    rarity: u64,
    faults: &'static [(u64, Action, Timing)],
}

/// Disconnects have little weight, because a client's back-off for reconnecting grows to seconds.
fn menu(api: &str) -> Option<Menu> {
    let (rarity, faults): (u64, &[_]) = match api {
        "Produce" => (
            1,
            &[
                (6, Error(RequestTimedOut), AfterEffect),
                (3, Error(NotEnoughReplicasAfterAppend), AfterEffect),
                (3, Error(NotEnoughReplicas), BeforeEffect),
                (2, MoveLeader, BeforeEffect),
                (1, Disconnect, AfterEffect),
                (1, Disconnect, BeforeEffect),
            ],
        ),
        "Fetch" => (6, &[(3, MoveLeader, BeforeEffect), (1, Disconnect, AfterEffect)]),
        "Heartbeat" => (
            1,
            &[
                (3, Error(RebalanceInProgress), BeforeEffect),
                (2, ExpireMember, BeforeEffect),
                (1, MoveLeader, BeforeEffect),
            ],
        ),
        "ConsumerGroupHeartbeat" | "ShareGroupHeartbeat" | "StreamsGroupHeartbeat" => {
            (4, &[(3, ExpireMember, BeforeEffect), (1, MoveLeader, BeforeEffect)])
        }
        "OffsetCommit" => (
            1,
            &[
                (4, ExpireMember, BeforeEffect),
                (2, ExpireMember, AfterEffect),
                (1, Error(CoordinatorLoadInProgress), BeforeEffect),
                (1, MoveLeader, BeforeEffect),
            ],
        ),
        "TxnOffsetCommit" => (
            1,
            &[
                (2, ExpireMember, BeforeEffect),
                (2, ExpireMember, AfterEffect),
                (1, Error(CoordinatorLoadInProgress), BeforeEffect),
            ],
        ),
        "AddPartitionsToTxn" | "AddOffsetsToTxn" => {
            (3, &[(1, Error(ConcurrentTransactions), BeforeEffect)])
        }
        "EndTxn" => (
            3,
            &[(2, Error(CoordinatorLoadInProgress), AfterEffect), (1, MoveLeader, BeforeEffect)],
        ),
        "ShareFetch" | "ShareAcknowledge" => (10, &[(1, Disconnect, BeforeEffect)]),
        _ => return None,
    };
    Some(Menu { rarity, faults })
}

/// What chaos has done.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct ChaosReport {
    /// The seed that repeats these decisions.
    pub seed: u64,
    /// The number of faults.
    pub count: u64,
    /// The first 10,000 of them. On a new broker, each disturbs the same request again.
    pub faults: Vec<Fault>,
}

#[derive(Debug)]
pub(crate) struct Chaos {
    seed: u64,
    /// Without a second broker, a client only gets the error that a move would cause.
    can_move: bool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// By the hash of the client id, and the API key.
    clients: HashMap<(u64, i16), Requests>,
    count: u64,
    fired: Vec<Fault>,
}

/// The requests of one client id to one API.
#[derive(Debug, Default)]
struct Requests {
    count: u64,
    /// None is disturbed before this count.
    rests_until: u64,
    /// A decision that has not met a request to which it applies.
    pending: Option<(Action, Timing)>,
}

impl Chaos {
    pub(crate) fn new(seed: u64, brokers: usize) -> Self {
        Self { seed, can_move: brokers > 1, state: Mutex::default() }
    }

    /// Counts the request, and returns the fault that would disturb it.
    pub(super) fn decide(&self, call: &Call) -> Option<Fault> {
        let api = call.api();
        let menu = menu(api.name)?;
        let key = self.key(call);
        let mut state = self.state.lock();
        if state.clients.len() >= COUNTS_MAX && !state.clients.contains_key(&key) {
            state.clients.clear();
        }
        let requests = state.clients.entry(key).or_default();
        let earlier = requests.count;
        requests.count += 1;
        if requests.pending.is_none() && earlier >= requests.rests_until {
            let input = [i64::from(api.key).to_be_bytes(), earlier.to_be_bytes()];
            let random = XxHash3_64::oneshot_with_seed(key.0, input.as_flattened());
            requests.pending = menu.choose(earlier, random, requests.rests_until == 0);
        }
        let (action, timing) = requests.pending?;
        let action = match (action, api.name) {
            (MoveLeader, "Produce" | "Fetch") if !self.can_move => Error(NotLeaderOrFollower),
            // Java's heartbeat thread would make the client abandon a join, which then holds the
            // group up for a session timeout. After a real move, the coordinator has forgotten it.
            (MoveLeader, "Heartbeat") if !self.can_move => Error(RebalanceInProgress),
            (MoveLeader, _) if !self.can_move => Error(NotCoordinator),
            _ => action,
        };
        let fault = Fault { timing, ..Fault::new(action) };
        Some(fault.api(api.name).client_id(call.client_id()).after(earlier))
    }

    /// Returns false if another connection of the client has taken the decision.
    pub(super) fn try_fire(&self, call: &Call, fault: &Fault) -> bool {
        let mut state = self.state.lock();
        let Some(requests) = state.clients.get_mut(&self.key(call)) else { return false };
        if requests.pending.take().is_none() {
            return false;
        }
        requests.rests_until = requests.count + REST;
        state.count += 1;
        if state.fired.len() < LISTED_MAX {
            state.fired.push(fault.clone());
        }
        true
    }

    pub(super) fn report(&self) -> ChaosReport {
        let state = self.state.lock();
        ChaosReport { seed: self.seed, count: state.count, faults: state.fired.clone() }
    }

    fn key(&self, call: &Call) -> (u64, i16) {
        (XxHash3_64::oneshot_with_seed(self.seed, call.client_id().as_bytes()), call.api().key)
    }
}

/// Fits a decision to its request. Returns `None` if the request must be spared.
pub(super) fn adapt(fault: Fault, request: &Message) -> Option<Fault> {
    /// From this version of Produce on, each transaction has an epoch of its own (KIP-890).
    const EPOCH_PER_TRANSACTION_FROM: i16 = 12;
    match request.root.number("acks") {
        // There is no response to lose.
        Some(0) => Some(Fault { timing: BeforeEffect, ..fault }),
        // If librdkafka aborts while it retries a batch, it may hang, or use the batch's sequence
        // numbers again in the same epoch. No application can prevent that.
        Some(_) if request.version < EPOCH_PER_TRANSACTION_FROM => {
            request.root.text("transactional_id").is_none().then_some(fault)
        }
        _ => Some(fault),
    }
}

impl Menu {
    fn choose(&self, earlier: u64, random: u64, is_first: bool) -> Option<(Action, Timing)> {
        let gap = (GAP_MIN + earlier / 3).min(GAP_MAX) * self.rarity;
        if !random.is_multiple_of(gap) {
            return None;
        }
        let mut ticket = random / gap % self.faults.iter().map(|entry| entry.0).sum::<u64>();
        for &(weight, action, timing) in self.faults {
            if is_first || ticket < weight {
                return Some((action, timing));
            }
            ticket -= weight;
        }
        unreachable!("the ticket is below the sum of the weights")
    }
}
