//! The handle of several throwaway brokers. A [`TestBroker`](super::TestBroker) wraps one that has
//! a single node.
//!
//! - `launch` chooses the ports and starts the brokers, and `members` stops, isolates and
//!   restarts them.
//! - `topics` moves and compacts partitions, `records` writes and reads them, and `groups` waits
//!   for consumers.
//! - `history` tells what clients have done.

mod groups;
mod history;
pub(crate) mod launch;
mod members;
mod records;
mod topics;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_app::cluster::InMemoryServices;
use highwater_env::{Clock, SystemClock};
use highwater_observe::warn;
use parking_lot::Mutex;
use tempfile::TempDir;

pub(crate) use self::launch::Launch;
pub use self::records::{Header, NewRecord, Record};
use crate::clock::AdvancingClock;
use crate::error::ControlError;
use crate::faults::{Action, Fault, FaultId, FaultStatus, Faults, InvalidFault};
use crate::history::History;
use crate::node::ClusterBroker;
use crate::run::Run;
use crate::security::{ClientSettings, SecurityFiles};

/// How long a control waits for the brokers. They need milliseconds.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// Real brokers with the ids 1 to N, on an etcd and an object store in this process. Dropping it
/// stops them and removes their data.
///
/// The controls take `&self`, so a test can share the cluster between threads. Each returns when
/// every partition is served by the broker that should lead it.
#[derive(Debug)]
pub struct TestCluster {
    /// Ordered by id.
    brokers: Vec<ClusterBroker>,
    /// `None` for a single node.
    services: Option<InMemoryServices>,
    clock: Arc<AdvancingClock>,
    faults: Faults,
    history: Option<Arc<History>>,
    /// Held by the controls that change the brokers, their partitions or their clock.
    changes: Mutex<()>,
    bootstrap_servers: String,
    client_settings: ClientSettings,
    data_dir: PathBuf,
    security_files: Option<SecurityFiles>,
    /// `None` if the caller owns the data directory.
    _directory: Option<TempDir>,
}

/// What a control waits for, or else a description of what is missing.
type Progress<T> = Result<Result<T, String>, ControlError>;

impl TestCluster {
    /// How far the clock can be advanced in all.
    pub const CLOCK_OFFSET_MAX: Duration = AdvancingClock::OFFSET_MAX;

    /// Returns the value for a client's `bootstrap.servers`, which lists every broker.
    pub fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    /// Returns `bootstrap.servers` and what TLS and SASL require of a client.
    pub fn client_settings(&self) -> &ClientSettings {
        &self.client_settings
    }

    /// Returns a `--command-config` file with the client settings, if there are TLS or users.
    pub fn command_config(&self) -> Option<PathBuf> {
        self.security_files.as_ref().map(SecurityFiles::client_properties)
    }

    /// Returns all brokers, ordered by id.
    pub fn brokers(&self) -> &[ClusterBroker] {
        &self.brokers
    }

    /// Returns the broker with this id.
    ///
    /// # Errors
    ///
    /// Fails if there is none.
    pub fn broker(&self, id: i32) -> Result<&ClusterBroker, ControlError> {
        self.brokers.iter().find(|broker| broker.id() == id).ok_or(ControlError::UnknownBroker(id))
    }

    /// Returns the id of the controller, which is the oldest broker, unless no broker is running.
    pub fn controller(&self) -> Option<i32> {
        let image = self.with_any_run(|run| run.broker().metadata.image()).ok()?;
        match self.services {
            Some(_) => image.controller().map(|id| id.get()),
            None => Some(self.brokers[0].id()),
        }
    }

    /// Returns the directory that holds the brokers' files.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Makes the brokers' clock jump ahead by `step`; it then keeps running in real time.
    ///
    /// When this returns, retention has been applied, and whatever was due to expire within `step`
    /// has expired: group members, transactions, committed offsets and producer ids. The markers of
    /// aborted transactions and compaction follow in the background. A period that begins with one
    /// of these events, such as the offset retention of a group that has just lost its last member,
    /// begins after the jump. Connections, waiting fetches and injected delays are not affected.
    ///
    /// If a broker is not running, its restart does all this. The clock keeps its lead across
    /// restarts. The lead is capped at a thousand years.
    pub fn advance_clock(&self, step: Duration) {
        let _changes = self.changes.lock();
        self.clock.advance(step);
        self.catch_up();
    }

    /// Returns how far the brokers' clock is ahead of the real one.
    pub fn clock_offset(&self) -> Duration {
        self.clock.offset()
    }

    /// Disturbs the matching requests that arrive from now on, also after a restart. The brokers
    /// share a fault's count. If several faults match a request, only the earliest fires.
    ///
    /// # Errors
    ///
    /// Fails if the fault is invalid or can never fire, or there are 1,024 faults already.
    pub fn inject(&self, fault: Fault) -> Result<FaultId, InvalidFault> {
        match fault.broker.filter(|id| self.broker(*id).is_err()) {
            Some(id) => Err(InvalidFault::UnknownBroker(id)),
            None if fault.action == Action::MoveLeader && self.brokers.len() == 1 => {
                Err(InvalidFault::OneBroker)
            }
            None => self.faults.add(fault),
        }
    }

    /// Waits until a fault has fired at least `times` times, such as one that holds a request.
    ///
    /// # Errors
    ///
    /// Fails after `timeout`, or if there is no such fault.
    pub fn wait_until_fired(
        &self,
        id: FaultId,
        times: u64,
        timeout: Duration,
    ) -> Result<(), ControlError> {
        wait_for(timeout, || {
            Ok(match self.fault(id).ok_or(ControlError::UnknownFault(id.0))?.fired {
                fired if fired < times => Err(format!("the fault {id} has fired {fired} time(s)")),
                _ => Ok(()),
            })
        })
    }

    /// Lists the faults in the order of injection, including those that are used up.
    pub fn faults(&self) -> Vec<FaultStatus> {
        self.faults.list()
    }

    /// Returns one fault, unless it has been removed.
    pub fn fault(&self, id: FaultId) -> Option<FaultStatus> {
        self.faults().into_iter().find(|status| status.id == id)
    }

    /// Removes and returns a fault. The requests that it is delaying continue at once.
    pub fn remove_fault(&self, id: FaultId) -> Option<FaultStatus> {
        self.faults.remove(|found| found == id).pop()
    }

    /// Like [`remove_fault`](Self::remove_fault), for all faults.
    pub fn clear_faults(&self) -> Vec<FaultStatus> {
        self.faults.remove(|_| true)
    }

    /// True for one broker without etcd and an object store.
    pub fn is_single_node(&self) -> bool {
        self.services.is_none()
    }

    /// Ends all brokers, and so the waits of other threads.
    pub fn discard_brokers(&self) {
        // A broker that is starting or stopping would wait forever for an isolated one.
        self.brokers.iter().for_each(ClusterBroker::freeze);
        // All at once, so that none takes over from another.
        self.brokers.iter().for_each(|broker| _ = broker.with_run(Run::isolate));
        for broker in &self.brokers {
            if let Err(error) = broker.discard() {
                warn!(%error, "failed to stop a test broker");
            }
        }
    }

    fn catch_up(&self) {
        self.brokers.iter().for_each(|broker| _ = broker.with_run(Run::catch_up));
    }

    fn with_any_run<T>(&self, work: impl FnOnce(&Run) -> T) -> Result<T, ControlError> {
        let mut work = Some(work);
        let mut results =
            self.brokers.iter().filter_map(|broker| broker.with_run(|run| Some(work.take()?(run))));
        results.next().flatten().ok_or(ControlError::NoneRunning)
    }

    fn with_run<T>(&self, id: i32, work: impl FnOnce(&Run) -> T) -> Result<T, ControlError> {
        self.broker(id)?.with_run(work).ok_or(ControlError::NotRunning(id))
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        self.discard_brokers();
    }
}

/// The conditions span brokers, coordinators and logs, which have no common notification. The pause
/// grows with the time that has passed, so a long wait costs little.
fn wait_for<T>(
    timeout: Duration,
    mut check: impl FnMut() -> Progress<T>,
) -> Result<T, ControlError> {
    let clock = SystemClock::default();
    loop {
        let progress = match check() {
            Err(error @ ControlError::Unreadable(..)) => Err(error.to_string()),
            checked => checked?,
        };
        match progress {
            Ok(value) => return Ok(value),
            Err(state) if clock.monotonic() >= timeout => {
                return Err(ControlError::TimedOut { timeout, state });
            }
            Err(_) => {
                let pause = (clock.monotonic() / 20).clamp(CHECK_INTERVAL, 20 * CHECK_INTERVAL);
                std::thread::park_timeout(pause);
            }
        }
    }
}
