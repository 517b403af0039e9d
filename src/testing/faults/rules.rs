//! The faults of a test broker or cluster. They outlive its restarts.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Bytes, BytesMut};
use highwater_broker::Broker;
use highwater_env::Shutdown;
use highwater_kafka::intercept::Call;
use highwater_types::BrokerId;
use highwater_types::error_code::ErrorCode;
use parking_lot::Mutex;

use super::chaos::{self, Chaos, ChaosReport};
use super::fault::{Action, Fault, InvalidFault};
use super::plan::{self, Plan, Subject};
use crate::message::Message;

/// The most faults that a broker holds. Each request is compared with all of them.
const FAULTS_MAX: usize = 1024;

/// Identifies an injected [`Fault`].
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
    /// What was injected.
    pub fault: Fault,
    /// The number of requests that it has disturbed or counted.
    pub fired: u64,
}

/// The list of faults, in the order of injection.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    rules: Arc<Mutex<Rules>>,
    chaos: Option<Arc<Chaos>>,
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
struct Rule {
    status: FaultStatus,
    /// The matching requests that it has let pass, up to [`Fault::after`].
    passed: u64,
    /// Ends the delays that this rule has begun.
    release: Shutdown,
}

impl Rule {
    fn is_used_up(&self) -> bool {
        self.status.fault.times.is_some_and(|times| self.status.fired >= times)
    }

    fn needs_partitions(&self) -> bool {
        let fault = &self.status.fault;
        fault.topic.is_some()
            || (self.passed == fault.after && plan::needs_partitions(fault.action))
    }
}

/// What the faults make of a request.
#[derive(Debug, Default)]
pub(crate) struct Choice {
    /// Replaces the body of the request.
    pub(crate) body: Option<Bytes>,
    /// A response that no fault has caused, but that one needs.
    pub(crate) refusal: Option<BytesMut>,
    pub(crate) disturbance: Option<Disturbance>,
}

#[derive(Debug)]
pub(crate) struct Disturbance {
    pub(crate) fault: Fault,
    pub(crate) plan: Plan,
    /// Either ends a delay early: the removal of the fault, and the shutdown of the broker.
    pub(crate) releases: [Shutdown; 2],
}

impl Faults {
    pub(crate) fn new(chaos: Option<Chaos>) -> Self {
        Self { chaos: chaos.map(Arc::new), ..Self::default() }
    }

    /// The same list, for another broker.
    pub(crate) fn share(&self) -> Self {
        Self { rules: Arc::clone(&self.rules), chaos: self.chaos.clone(), ..Self::default() }
    }

    pub(crate) fn add(&self, fault: Fault) -> Result<FaultId, InvalidFault> {
        fault.validate()?;
        let mut rules = self.rules.lock();
        if rules.list.len() >= FAULTS_MAX {
            return Err(InvalidFault::TooMany(FAULTS_MAX));
        }
        rules.last_id += 1;
        let id = FaultId(rules.last_id);
        let status = FaultStatus { id, fault, fired: 0 };
        rules.list.push(Rule { status, passed: 0, release: Shutdown::default() });
        Ok(id)
    }

    pub(crate) fn list(&self) -> Vec<FaultStatus> {
        self.rules.lock().list.iter().map(|rule| rule.status.clone()).collect()
    }

    /// Removes the faults that `select` accepts, ends their delays and returns them.
    pub(crate) fn remove(&self, select: impl Fn(FaultId) -> bool) -> Vec<FaultStatus> {
        let mut rules = self.rules.lock();
        let removed = rules.list.extract_if(.., |rule| select(rule.status.id));
        removed.inspect(|rule| rule.release.request()).map(|rule| rule.status).collect()
    }

    pub(crate) fn chaos_report(&self) -> Option<ChaosReport> {
        self.chaos.as_deref().map(Chaos::report)
    }

    /// This broker responds to no further request, until it is stopped.
    pub(crate) fn silence(&self) {
        self.is_silenced.store(true, Ordering::Release);
    }

    /// While this broker is silenced, returns the signal of its shutdown.
    pub(crate) fn silenced_until(&self) -> Option<Shutdown> {
        self.is_silenced.load(Ordering::Acquire).then(|| self.stopping.lock().clone())
    }

    /// Runs `work` with this broker's delays suspended, so that they cannot hold up a shutdown.
    pub(crate) fn without_delays<T>(&self, work: impl FnOnce() -> T) -> T {
        self.stopping.lock().request();
        let result = work();
        *self.stopping.lock() = Shutdown::default();
        self.is_silenced.store(false, Ordering::Release);
        result
    }

    /// Counts the request for every fault that it matches, and fires the earliest that is due.
    /// Chaos comes last.
    pub(crate) fn choose(&self, call: &Call, broker: &Broker) -> Choice {
        let mut rules = self.candidates(call, broker.settings.node_id);
        let invented = self.chaos.as_ref().and_then(|chaos| chaos.decide(call));
        if rules.is_empty() && invented.is_none() {
            return Choice::default();
        }
        let Ok(request) = Message::request(call) else { return Choice::default() };
        let image = broker.metadata.image();
        let mut subject = Subject::new(call.api().name, request, &image);
        let mut body = None;
        if call.api().name == "Fetch"
            && (rules.iter().any(Rule::needs_partitions)
                || invented.as_ref().is_some_and(|fault| plan::needs_partitions(fault.action)))
        {
            if !subject.leave_fetch_session() {
                let refusal = subject.error_response(ErrorCode::FetchSessionIdNotFound);
                return Choice { refusal, ..Choice::default() };
            }
            body = Some(subject.request.encode().freeze());
        }
        rules.retain(|rule| subject.matches(&rule.status.fault) && self.is_due(rule.status.id));
        for counter in rules.iter().filter(|rule| rule.status.fault.action == Action::Count) {
            self.try_fire(counter.status.id);
        }
        let disturbance = self.fire_earliest(rules, &subject).or_else(|| {
            let fault = chaos::adapt(invented?, &subject.request)?;
            let plan = subject.plan(&fault)?;
            let is_first = self.chaos.as_ref()?.try_fire(call, &fault);
            is_first.then(|| self.disturbance(fault, plan, Shutdown::default()))
        });
        Choice { body, refusal: None, disturbance }
    }

    fn fire_earliest(&self, rules: Vec<Rule>, subject: &Subject) -> Option<Disturbance> {
        rules.into_iter().find_map(|Rule { status, release, .. }| {
            let plan = subject.plan(&status.fault)?;
            self.try_fire(status.id).then(|| self.disturbance(status.fault, plan, release))
        })
    }

    fn disturbance(&self, fault: Fault, plan: Plan, removal: Shutdown) -> Disturbance {
        Disturbance { fault, plan, releases: [removal, self.stopping.lock().clone()] }
    }

    /// Returns the rules that can still fire on a request of this API and client to `broker`.
    fn candidates(&self, call: &Call, broker: BrokerId) -> Vec<Rule> {
        let rules = self.rules.lock();
        let candidates = rules.list.iter().filter(|rule| {
            let fault = &rule.status.fault;
            !rule.is_used_up()
                && fault.client_id.as_deref().is_none_or(|wanted| wanted == &**call.client_id())
                && fault.broker.is_none_or(|wanted| wanted == broker.get())
                && fault.applies_to(call.api())
        });
        candidates.cloned().collect()
    }

    /// Counts a matching request. Returns false while the rule lets requests pass.
    fn is_due(&self, id: FaultId) -> bool {
        let mut rules = self.rules.lock();
        let Some(rule) = rules.list.iter_mut().find(|rule| rule.status.id == id) else {
            return false;
        };
        let is_due = rule.passed == rule.status.fault.after;
        rule.passed += u64::from(!is_due);
        is_due
    }

    /// Counts one use of a rule. Returns false if it was used up or removed in the meantime.
    fn try_fire(&self, id: FaultId) -> bool {
        let mut rules = self.rules.lock();
        let rule = rules.list.iter_mut().find(|rule| rule.status.id == id && !rule.is_used_up());
        rule.map(|rule| rule.status.fired += 1).is_some()
    }
}
