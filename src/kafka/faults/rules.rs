//! The faults of a test broker or cluster. They outlive its restarts.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_env::Shutdown;
use highwater_types::BrokerId;
use parking_lot::Mutex;

use super::fault::{Fault, InvalidFault};

/// The most faults that a broker holds. Each request is compared with all of them.
const FAULTS_MAX: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FaultId(pub u64);

impl fmt::Display for FaultId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An injected [`Fault`] and its use so far.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FaultStatus {
    /// The id that injecting it returned.
    pub id: FaultId,
    pub fault: Fault,
    /// The number of requests that it has disturbed or counted.
    pub fired: u64,
}

/// The list of faults, in the order of injection.
#[derive(Debug, Default)]
pub struct Faults {
    rules: Arc<Mutex<Rules>>,
    /// Ends the delays of one broker.
    stopping: Mutex<Shutdown>,
    is_silenced: AtomicBool,
}

#[derive(Debug, Default)]
struct Rules {
    list: Vec<Rule>,
    last_id: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Rule {
    pub(super) status: FaultStatus,
    /// Ends the delays that this rule has begun.
    release: Shutdown,
}

impl Rule {
    fn is_used_up(&self) -> bool {
        self.status.fault.times.is_some_and(|times| self.status.fired >= times)
    }
}

impl Faults {
    /// The same list, for another broker.
    pub fn share(&self) -> Self {
        Self { rules: Arc::clone(&self.rules), ..Self::default() }
    }

    pub fn add(&self, fault: Fault) -> Result<FaultId, InvalidFault> {
        fault.validate()?;
        let mut rules = self.rules.lock();
        if rules.list.len() >= FAULTS_MAX {
            return Err(InvalidFault::TooMany(FAULTS_MAX));
        }
        rules.last_id += 1;
        let id = FaultId(rules.last_id);
        let status = FaultStatus { id, fault, fired: 0 };
        rules.list.push(Rule { status, release: Shutdown::default() });
        Ok(id)
    }

    pub fn list(&self) -> Vec<FaultStatus> {
        self.rules.lock().list.iter().map(|rule| rule.status.clone()).collect()
    }

    /// Removes the faults that `select` accepts, ends their delays and returns them.
    pub fn remove(&self, select: impl Fn(FaultId) -> bool) -> Vec<FaultStatus> {
        let mut rules = self.rules.lock();
        let removed = rules.list.extract_if(.., |rule| select(rule.status.id));
        removed.inspect(|rule| rule.release.request()).map(|rule| rule.status).collect()
    }

    /// This broker responds to no further request, until it is stopped.
    pub fn silence(&self) {
        self.is_silenced.store(true, Ordering::Release);
    }

    /// While this broker is silenced, returns the signal of its shutdown.
    pub(super) fn silenced_until(&self) -> Option<Shutdown> {
        self.is_silenced.load(Ordering::Acquire).then(|| self.stopping.lock().clone())
    }

    /// Runs `work` with this broker's delays suspended, so that they cannot hold up a shutdown.
    pub fn without_delays<T>(&self, work: impl FnOnce() -> T) -> T {
        self.stopping.lock().request();
        let result = work();
        *self.stopping.lock() = Shutdown::default();
        self.is_silenced.store(false, Ordering::Release);
        result
    }

    /// Completes when a delay that begins now must end early.
    pub(super) fn released(&self, rule: Rule) -> impl Future<Output = ()> + use<> {
        let stopping = self.stopping.lock().clone();
        async move {
            tokio::select! {
                () = rule.release.requested() => {}
                () = stopping.requested() => {}
            }
        }
    }

    /// Returns the rules that can still fire on a request of this API and client to `broker`.
    pub(super) fn candidates(&self, api: &str, client_id: &str, broker: BrokerId) -> Vec<Rule> {
        let accepts =
            |filter: &Option<String>, value| filter.as_deref().is_none_or(|wanted| wanted == value);
        let is_candidate = |rule: &&Rule| {
            let fault = &rule.status.fault;
            !rule.is_used_up()
                && accepts(&fault.api, api)
                && accepts(&fault.client_id, client_id)
                && fault.broker.is_none_or(|wanted| wanted == broker.get())
        };
        self.rules.lock().list.iter().filter(is_candidate).cloned().collect()
    }

    /// Counts one use of a rule. Returns false if it was used up or removed in the meantime.
    pub(super) fn try_fire(&self, id: FaultId) -> bool {
        let mut rules = self.rules.lock();
        let rule = rules.list.iter_mut().find(|rule| rule.status.id == id && !rule.is_used_up());
        rule.map(|rule| rule.status.fired += 1).is_some()
    }
}
