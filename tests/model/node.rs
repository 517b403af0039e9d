//! The simulated machine: a disk, a manual clock, the broker process, and injected faults.
//!
//! A crash takes a snapshot of the disk. The old broker keeps running on the abandoned disk until
//! the test notices, and its responses after the snapshot count as lost.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_app::{Running, StartArgs};
use highwater_broker::DeadLetterCounts;
use highwater_broker::session::{Caller, ListenerId, Session};
use highwater_env::{Clock, Env, ManualClock, Random, SeededRandom};
use highwater_types::Timestamp;
use kafka_protocol::protocol::Request;
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::client::{Failure, Reply, http};
use crate::cluster::{self, Brokers, Cluster, Recipient};
use crate::settings::{self, Flags, Profile};
use crate::support::raw::Connection;
use crate::support::simulated_disk::{self, DiskOp, SimulatedDisk};
use crate::{access, trace};

pub const LOG_DIRS: [&str; 2] = ["/data/first", "/data/second"];
/// Where the manual clock starts.
pub const START_TIME: Timestamp = Timestamp::new(1_700_000_000_000);

/// A broker without faults that takes this long to respond or to stop is hanging.
const HANG_TIMEOUT: Duration = Duration::from_secs(30);
/// Under a fault a request may wait for the fault to end. After this time the broker is killed.
const WAIT_UNDER_FAULT: Duration = Duration::from_millis(300);

/// How a broker process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shutdown {
    Clean,
    CleanThenPowerCut,
    /// The page cache survives.
    Kill,
    PowerCut,
}

impl Shutdown {
    pub fn is_clean(self) -> bool {
        matches!(self, Self::Clean | Self::CleanThenPowerCut)
    }

    pub fn loses_page_cache(self) -> bool {
        matches!(self, Self::CleanThenPowerCut | Self::PowerCut)
    }
}

/// `after` counts disk operations of the kind that fails.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// Interrupts whatever the broker is doing at that moment.
    Crash { after: usize, shutdown: Shutdown },
    /// The broker may take directories offline or stop, and needs a restart.
    IoError { op: DiskOp, after: usize, persistent: bool, errno: i32 },
    /// The broker must continue without a restart once there is space.
    DiskFull { free_bytes: usize },
    /// The broker must continue without a restart once there are descriptors.
    NoDescriptors { after: usize, persistent: bool },
}

/// The faults injected into the current process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Injected {
    pub io_error: bool,
    pub exhaustion: bool,
    crash: Option<Shutdown>,
    /// A request got no response and may still take effect, out of order, unless the broker dies.
    request_in_flight: bool,
}

/// A single node, or a cluster.
pub struct Node {
    /// In a cluster, that of the broker that was started last.
    pub disk: SimulatedDisk,
    pub profile: Profile,
    pub injected: Injected,
    clock: Arc<ManualClock>,
    random: SeededRandom,
    flags: Flags,
    process: Option<Process>,
    /// Takes the place of `process`.
    cluster: Option<Cluster>,
    /// By the first address of a broker, each with its listener and its read timeout.
    connections: HashMap<SocketAddr, (Connection, (Listener, Duration))>,
    /// The directory of the object store.
    pub store: Option<TempDir>,
}

impl Node {
    pub fn new(seed: u64, profile: Profile, store: Option<TempDir>) -> Self {
        let random = SeededRandom::new(seed);
        let disk = SimulatedDisk::new();
        if seed % 2 == 1 {
            disk.enable_boot_ids();
        }
        Self {
            disk,
            profile,
            injected: Injected::default(),
            clock: Arc::new(ManualClock::new(START_TIME)),
            flags: settings::of_broker(seed, &random, profile, store.as_ref()),
            random,
            process: None,
            cluster: None,
            connections: HashMap::new(),
            store,
        }
    }

    /// `more` overrides the drawn settings.
    pub fn into_cluster(self, seed: u64, more: &[(&str, &str)]) -> Self {
        let flags = [self.flags.clone(), settings::owned(more.iter().copied())].concat();
        let brokers = Brokers::new(seed, flags, Arc::clone(&self.clock));
        Self { cluster: Some(Cluster::new(brokers)), ..self }
    }

    /// Another machine with the same settings and its own clock.
    pub fn twin_on(&self, disk: SimulatedDisk) -> Self {
        Self {
            disk,
            clock: Arc::new(ManualClock::new(self.clock.wall())),
            flags: self.flags.clone(),
            ..Self::new(self.random.next_u64(), self.profile, None)
        }
    }

    /// Takes effect at the next start.
    pub fn set(&mut self, key: &str, value: &str) {
        self.flags.push((key.to_owned(), value.to_owned()));
    }

    /// That of the plaintext listener of a single node.
    pub fn address(&self) -> SocketAddr {
        self.running().addresses()[0]
    }

    pub fn is_cluster(&self) -> bool {
        self.cluster.is_some()
    }

    pub fn brokers(&mut self) -> &mut Brokers {
        &mut self.cluster.as_mut().expect("a case with a cluster").brokers
    }

    /// Starts a broker, or returns the startup error.
    pub fn start(&mut self) -> Result<(), String> {
        if let Some(cluster) = &mut self.cluster {
            cluster.start(self.disk.clone());
            return Ok(());
        }
        if self.store.is_some() {
            self.disk.fail_after_power_cut();
        }
        self.disk.date_writes_by(&self.clock);
        let env = Env {
            clock: Arc::<ManualClock>::clone(&self.clock),
            random: Arc::new(SeededRandom::new(self.random.next_u64())),
            files: Arc::new(self.disk.clone()),
        };
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let args = StartArgs { env, settings: settings::parse(self.flags.clone()) };
        let running = runtime.block_on(highwater_app::start(args)).map_err(|e| e.to_string())?;
        self.process = Some(Process { broker: Some((runtime, running)) });
        Ok(())
    }

    /// Ends the process, if any, and clears all injected faults. Returns how the process actually
    /// ended, since an injected crash may come first.
    pub fn shut_down(&mut self, mut shutdown: Shutdown) -> Shutdown {
        let has_disk_fault = self.has_disk_fault();
        // A killed broker must not see its clients leave.
        let connections = std::mem::take(&mut self.connections);
        if let Some(cluster) = &mut self.cluster {
            // A request without a response may wait on any broker.
            let shutdown =
                if self.injected.request_in_flight { Shutdown::PowerCut } else { shutdown };
            cluster.shut_down(shutdown, has_disk_fault, &self.random);
            self.disk = SimulatedDisk::new();
            self.injected = Injected::default();
            return shutdown;
        }
        let mut process = self.process.take();
        if shutdown.is_clean() && !self.has_crashed() {
            drop(connections);
            let stopped = process.as_mut().map_or(Ok(()), Process::stop);
            if let Err(error) = stopped {
                assert!(self.is_impaired(), "a clean shutdown failed without a fault: {error}");
                shutdown =
                    if shutdown.loses_page_cache() { Shutdown::PowerCut } else { Shutdown::Kill };
            }
        }
        let disk = match self.disk.after_kill() {
            Some(disk) => {
                trace::cover("crashes in the middle of an operation");
                shutdown = self.injected.crash.expect("a crash was injected");
                disk
            }
            None => self.disk.abandon(),
        };
        trace::detail(format_args!("the process has ended: {shutdown:?}"));
        self.disk =
            if shutdown.loses_page_cache() { disk.crashed(self.random.next_u64()) } else { disk };
        self.injected = Injected::default();
        drop(process);
        shutdown
    }

    pub fn inject(&mut self, fault: Fault) {
        self.cluster.iter().for_each(Cluster::expect_disk_faults);
        let break_at = |what, after, lasting, errno| {
            self.disk.inject_fault(Some(simulated_disk::Fault {
                op: what,
                after,
                persistent: lasting,
                errno,
            }));
        };
        match fault {
            Fault::Crash { after, shutdown } => {
                self.injected.crash = Some(shutdown);
                self.disk.cut_power_at(after);
            }
            Fault::IoError { op: what, after, persistent: lasting, errno } => {
                self.injected.io_error = true;
                break_at(what, after, lasting, errno);
            }
            Fault::DiskFull { free_bytes } => {
                self.injected.exhaustion = true;
                self.disk.set_capacity(self.disk.used_bytes() + free_bytes);
            }
            Fault::NoDescriptors { after, persistent: lasting } => {
                self.injected.exhaustion = true;
                break_at(DiskOp::Open, after, lasting, libc::EMFILE);
            }
        }
    }

    /// Makes disk space and file descriptors available again.
    pub fn end_exhaustion(&mut self) {
        self.disk.set_capacity(usize::MAX);
        self.disk.inject_fault(None);
        self.injected.exhaustion = false;
    }

    pub fn has_crashed(&self) -> bool {
        !self.disk.has_power() || self.injected.request_in_flight
    }

    /// Whether requests may fail because of an injected fault.
    pub fn is_impaired(&self) -> bool {
        self.has_failing_disk()
            || self.cluster.as_ref().is_some_and(|cluster| cluster.brokers.is_disturbed())
    }

    /// Includes a crash that is still to come.
    pub fn has_disk_fault(&self) -> bool {
        self.has_failing_disk() || self.injected.crash.is_some()
    }

    fn has_failing_disk(&self) -> bool {
        self.injected.io_error || self.injected.exhaustion || self.has_crashed()
    }

    /// Whether the broker has decided to exit. That of a cluster joins again by itself.
    pub fn wants_to_exit(&self) -> bool {
        let Some(process) = &self.process else { return false };
        let (runtime, running) = process.broker.as_ref().unwrap();
        runtime.block_on(async {
            tokio::select! {
                biased;
                () = running.failed() => true,
                () = std::future::ready(()) => false,
            }
        })
    }

    pub fn now_ms(&self) -> i64 {
        self.clock.wall().get()
    }

    pub fn step_wall_clock(&self, step_ms: i64) {
        self.clock.step_wall_ms(step_ms);
    }

    /// Advances the clock and runs the retention, checkpoints and file removals that become due.
    pub fn advance_clock(&self, step_ms: i64) {
        self.clock.advance_ms(step_ms);
        if let Some(cluster) = &self.cluster {
            return cluster.run_due_jobs();
        }
        let (runtime, running) = self.process.as_ref().unwrap().broker.as_ref().unwrap();
        let _context = runtime.enter();
        running.broker().background.run_due_jobs();
    }

    pub fn await_moves(&self) {
        let (runtime, running) = self.process.as_ref().unwrap().broker.as_ref().unwrap();
        let moves = Arc::clone(&running.broker().moves);
        let wait = move || moves.all().iter().for_each(|job| moves.wait_for(job.name()));
        assert!(finishes(runtime, wait), "a move hangs");
    }

    pub fn await_tiering(&self) {
        self.advance_clock(0);
        let (runtime, running) = self.process.as_ref().unwrap().broker.as_ref().unwrap();
        let broker = Arc::clone(running.broker());
        assert!(finishes(runtime, move || broker.wait_for_tiering()), "tiering hangs");
    }

    /// Those of the only share group with a dead-letter topic, since the last startup.
    pub fn dead_letter_counts(&self) -> DeadLetterCounts {
        let running = &self.process.as_ref().unwrap().broker.as_ref().unwrap().1;
        let caller = Caller::anonymous(running.addresses()[0], ListenerId::Http);
        let counts = Session::new(Arc::clone(running.broker()), caller).dead_letter_counts();
        counts.first().map(|(_, counts)| *counts).unwrap_or_default()
    }

    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> Reply<R::Response> {
        self.call_to(Recipient::Any, version, request)
    }

    pub fn call_to<R: Request>(
        &mut self,
        recipient: Recipient,
        version: i16,
        request: &R,
    ) -> Reply<R::Response> {
        self.exchange(&format!("API {}", R::KEY), |node, wait| {
            node.connection(recipient, Listener::Plaintext, wait)?.call(version, request)
        })
    }

    pub fn call_logged_in<R: Request>(&mut self, version: i16, request: &R) -> Reply<R::Response> {
        self.exchange(&format!("API {}", R::KEY), |node, wait| {
            node.connection(Recipient::Any, Listener::Sasl, wait)?.call(version, request)
        })
    }

    pub fn call_raw(
        &mut self,
        recipient: Recipient,
        key: i16,
        version: i16,
        body: &[u8],
    ) -> Reply<bytes::Bytes> {
        self.exchange(&format!("API {key}"), |node, wait| {
            let connection = node.connection(recipient, Listener::Plaintext, wait)?;
            connection.call_raw(key, version, body)
        })
    }

    /// Sends `request`, such as `GET /subjects`, to the gateway.
    pub fn http(&mut self, request: &str, body: Option<&Value>) -> Reply<Value> {
        self.exchange(request, |node, wait| {
            let address = match &node.cluster {
                Some(cluster) => cluster.choose(Recipient::Any)?.gateway,
                None => node.running().gateway_address(),
            };
            http::exchange(address.unwrap(), request, body, wait)
        })?
    }

    /// A later broker may get the port of one that has ended.
    pub fn close_connections(&mut self) {
        self.connections.clear();
    }

    fn running(&self) -> &Running {
        &self.process.as_ref().unwrap().broker.as_ref().unwrap().1
    }

    /// A client keeps one connection to each broker, for as long as its kind is the same.
    fn connection(
        &mut self,
        recipient: Recipient,
        listener: Listener,
        wait: Duration,
    ) -> io::Result<&mut Connection> {
        let addresses = match &self.cluster {
            Some(cluster) => cluster.choose(recipient)?.addresses.clone(),
            None => self.running().addresses().to_vec(),
        };
        let kind = (listener, wait);
        if self.connections.get(&addresses[0]).is_none_or(|(_, current)| *current != kind) {
            self.connections.remove(&addresses[0]);
            let mut connection = Connection::open(&addresses[listener as usize].to_string(), wait)?;
            if listener == Listener::Sasl {
                access::log_in(&mut connection)?;
            }
            self.connections.insert(addresses[0], (connection, kind));
        }
        Ok(&mut self.connections.get_mut(&addresses[0]).unwrap().0)
    }

    fn exchange<T>(
        &mut self,
        what: &str,
        send: impl FnOnce(&mut Self, Duration) -> io::Result<T>,
    ) -> Reply<T> {
        if self.has_crashed() {
            return Err(Failure::NoResponse);
        }
        let may_wait = self.has_failing_disk() || self.is_cluster() && self.has_disk_fault();
        let hang_timeout = if self.is_cluster() { cluster::HANG_TIMEOUT } else { HANG_TIMEOUT };
        match send(self, if may_wait { WAIT_UNDER_FAULT } else { hang_timeout }) {
            Ok(response) if self.disk.has_power() => Ok(response),
            Ok(_) => Err(Failure::NoResponse),
            Err(error) => {
                trace::detail(format_args!("no response to {what}: {error}"));
                self.connections.clear();
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) {
                    assert!(may_wait || self.has_failing_disk(), "{what} hangs without a fault");
                    trace::cover("requests that waited under a fault");
                    self.injected.request_in_flight = true;
                }
                Err(Failure::NoResponse)
            }
        }
    }
}

/// In the order of the `listeners` setting.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listener {
    Plaintext,
    Sasl,
}

struct Process {
    /// `None` once stopped.
    broker: Option<(Runtime, Running)>,
}

impl Process {
    fn stop(&mut self) -> Result<(), String> {
        let Some((runtime, running)) = self.broker.take() else { return Ok(()) };
        let stopped =
            runtime.block_on(async { tokio::time::timeout(HANG_TIMEOUT, running.stop()).await });
        runtime.shutdown_background();
        stopped.expect("the shutdown hangs").map_err(|error| error.to_string())
    }
}

impl Drop for Process {
    /// Ends the threads of a broker whose disk was abandoned.
    fn drop(&mut self) {
        let Some((runtime, running)) = self.broker.take() else { return };
        let broker = Arc::clone(running.broker());
        drop(running);
        finishes(&runtime, move || drop(broker.close()));
        runtime.shutdown_background();
    }
}

/// Runs blocking work and returns `false` if it hangs.
fn finishes(runtime: &Runtime, work: impl FnOnce() + Send + 'static) -> bool {
    let work = runtime.spawn_blocking(work);
    runtime.block_on(async { tokio::time::timeout(HANG_TIMEOUT, work).await.is_ok() })
}
