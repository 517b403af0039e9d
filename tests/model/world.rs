//! The state of one test case: the node, the ledger and the random source.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use highwater_env::SeededRandom;

use crate::client::{Failure, Reply};
use crate::ledger::{Ledger, TWO_PHASE_CLIENT};
use crate::node::Node;
use crate::support::simulated_disk::{SimulatedDisk, below};
use crate::trace;

/// How long a client retries on a broker without faults.
const RETRY_FOR: Duration = Duration::from_secs(10);
/// The number of attempts after which a retrying client also advances the broker's clock.
const ATTEMPTS_BEFORE_CLOCK_ADVANCE: u32 = 10;

pub struct World {
    pub node: Node,
    pub ledger: Ledger,
    /// The disk restored from the last backup, and the ledger at the time of that backup.
    pub backup: Option<(SimulatedDisk, Ledger)>,
    pub disk_copy: Option<SimulatedDisk>,
    /// A time for `restore --at`, and the ledger at that time.
    pub restore_point: Option<(i64, Ledger)>,
    /// Data that the broker cannot rebuild was damaged, so it may report errors.
    pub damaged: bool,
    /// The warning count before damage that loses records was injected. The broker must log a
    /// warning before it skips those records.
    pub unreported_damage: Option<usize>,
    /// The number of requests and startups that failed under a fault or damage.
    pub failures: usize,
    /// The age that producers give their records.
    pub record_age_ms: i64,
    random: SeededRandom,
    last_id: i64,
}

impl World {
    pub fn new(seed: u64, mut node: Node) -> Self {
        node.start().expect("startup on an empty disk");
        let mut ledger = Ledger::default();
        ledger.transactional_clients[TWO_PHASE_CLIENT].is_two_phase = node.profile.has_two_phase;
        Self {
            node,
            ledger,
            backup: None,
            disk_copy: None,
            restore_point: None,
            damaged: false,
            unreported_damage: None,
            failures: 0,
            record_age_ms: 0,
            random: SeededRandom::new(!seed),
            last_id: 0,
        }
    }

    /// Returns a unique id for a record or an offset commit. Ids are not reused after a restore.
    pub fn next_id(&mut self) -> i64 {
        self.last_id += 1;
        self.last_id
    }

    pub fn below(&self, bound: usize) -> usize {
        below(&self.random, bound)
    }

    pub fn pick<T: Clone>(&self, choices: &[T]) -> Option<T> {
        (!choices.is_empty()).then(|| choices[self.below(choices.len())].clone())
    }

    pub fn may_fail(&self) -> bool {
        self.damaged || self.node.is_impaired()
    }

    /// Repeats `attempt` after retriable errors, as a client does. Under a fault, a single node's
    /// errors are retried only if they are transient.
    pub fn retry<T>(&mut self, mut attempt: impl FnMut(&mut Self) -> Reply<T>) -> Reply<T> {
        let deadline = Instant::now() + RETRY_FOR;
        let mut attempts = 0;
        loop {
            let failure = match attempt(self) {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            attempts += 1;
            let again = if self.may_fail() {
                let may_move = self.node.is_cluster() && failure.is_retriable();
                (failure.is_transient() || may_move) && attempts < ATTEMPTS_BEFORE_CLOCK_ADVANCE
            } else {
                failure.is_retriable() && Instant::now() < deadline
            };
            if !again {
                return Err(failure);
            }
            if attempts > ATTEMPTS_BEFORE_CLOCK_ADVANCE {
                self.advance_clock(1_000);
            }
            // The protocol offers nothing to wait on: this is the client's retry.backoff.ms.
            std::thread::sleep(Duration::from_micros(100 << attempts.min(10)));
        }
    }

    /// The progress oracle: a request may fail only under a fault.
    #[track_caller]
    pub fn expect<T>(&mut self, what: impl Debug, reply: Result<T, Failure>) -> Option<T> {
        if let Err(failure) = &reply {
            assert!(self.may_fail(), "{what:?} failed without a fault: {failure:?}");
            trace::detail(format_args!("{what:?}: {failure:?}"));
            self.failures += 1;
            trace::cover("requests that failed under a fault");
        }
        reply.ok()
    }

    /// [`World::retry`], then [`World::expect`].
    #[track_caller]
    pub fn request<T>(
        &mut self,
        what: impl Debug,
        attempt: impl FnMut(&mut Self) -> Reply<T>,
    ) -> Option<T> {
        let reply = self.retry(attempt);
        self.expect(what, reply)
    }

    pub fn advance_clock(&mut self, step_ms: i64) {
        self.node.advance_clock(step_ms);
        self.ledger.apply_retention(self.node.now_ms());
    }
}
