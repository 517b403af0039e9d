//! The simulated machine: a disk, a manual clock, the broker process, and injected faults.
//!
//! A crash takes a snapshot of the disk. The old broker keeps running on the abandoned disk until
//! the test notices, and its responses after the snapshot count as lost.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use highwater::app::{Running, StartArgs};
use highwater::config::BrokerSettings;
use highwater::env::{Clock, Env, ManualClock, Random, SeededRandom};
use highwater::types::Timestamp;
use highwater_broker::DeadLetterCounts;
use highwater_broker::session::{Caller, ListenerId, Session};
use kafka_protocol::protocol::Request;
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::client::{Failure, Reply, http};
use crate::settings::{self, Profile};
use crate::support::fake_etcd::FakeEtcd;
use crate::support::raw::Connection;
use crate::support::simulated_disk::{self, DiskOp, SimulatedDisk};
use crate::{access, trace};

pub const LOG_DIRS: [&str; 2] = ["/data/first", "/data/second"];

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

pub struct Node {
    pub disk: SimulatedDisk,
    pub profile: Profile,
    pub injected: Injected,
    clock: Arc<ManualClock>,
    random: SeededRandom,
    settings: BrokerSettings,
    process: Option<Process>,
    /// A leader that has crashed as far as clients can tell, but has not been fenced yet.
    deposed: Option<Process>,
    /// The directory of the object store.
    pub store: Option<TempDir>,
    pub etcd: Option<FakeEtcd>,
}

impl Node {
    pub fn new(
        seed: u64,
        profile: Profile,
        store: Option<TempDir>,
        etcd: Option<FakeEtcd>,
    ) -> Self {
        let random = SeededRandom::new(seed);
        let cluster = etcd.as_ref().map(|etcd| crate::cluster::settings(seed, etcd));
        Self {
            disk: SimulatedDisk::new(),
            profile,
            injected: Injected::default(),
            clock: Arc::new(ManualClock::new(Timestamp::new(1_700_000_000_000))),
            settings: settings::of_broker(
                seed,
                &random,
                profile,
                store.as_ref(),
                &cluster.unwrap_or_default(),
            ),
            random,
            process: None,
            deposed: None,
            store,
            etcd,
        }
    }

    /// Starts a broker, or returns the startup error.
    pub fn start(&mut self) -> Result<(), String> {
        if self.store.is_some() {
            self.disk.fail_after_power_cut();
        }
        let env = Env {
            clock: Arc::<ManualClock>::clone(&self.clock),
            random: Arc::new(SeededRandom::new(self.random.next_u64())),
            files: Arc::new(self.disk.clone()),
        };
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let args = StartArgs { env, settings: self.settings.clone() };
        let running = runtime.block_on(highwater::app::start(args)).map_err(|e| e.to_string())?;
        self.process = Some(Process { broker: Some((runtime, running)), connection: None });
        self.deposed = None;
        Ok(())
    }

    /// Ends the process, if any, and clears all injected faults. Returns how the process actually
    /// ended, since an injected crash may come first.
    pub fn shut_down(&mut self, mut shutdown: Shutdown) -> Shutdown {
        let mut process = self.process.take();
        if shutdown.is_clean() && !self.has_crashed() {
            let stopped = process.as_mut().map_or(Ok(()), Process::stop);
            if let Err(error) = stopped {
                assert!(self.is_impaired(), "a clean shutdown failed without a fault: {error}");
                shutdown =
                    if shutdown.loses_page_cache() { Shutdown::PowerCut } else { Shutdown::Kill };
            }
        }
        if let Some(etcd) = &self.etcd {
            let is_clean = shutdown.is_clean() && !self.is_impaired();
            etcd.expire_leases();
            self.disk = SimulatedDisk::new();
            self.injected = Injected::default();
            self.deposed = process;
            trace::cover("takeovers");
            return if is_clean { Shutdown::Clean } else { Shutdown::PowerCut };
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
        self.injected.io_error || self.injected.exhaustion || self.has_crashed()
    }

    /// Whether the broker has decided to exit.
    pub fn wants_to_exit(&self) -> bool {
        let (runtime, running) = self.process.as_ref().unwrap().broker.as_ref().unwrap();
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

    /// Advances the clock and runs the retention, checkpoints and file removals that become due.
    pub fn advance_clock(&self, step_ms: i64) {
        self.clock.advance_ms(step_ms);
        let (runtime, running) = self.process.as_ref().unwrap().broker.as_ref().unwrap();
        let _context = runtime.enter();
        running.broker().run_due_jobs();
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
        self.call_on(Listener::Plaintext, version, request)
    }

    pub fn call_logged_in<R: Request>(&mut self, version: i16, request: &R) -> Reply<R::Response> {
        self.call_on(Listener::Sasl, version, request)
    }

    pub fn call_raw(&mut self, key: i16, version: i16, body: &[u8]) -> Reply<bytes::Bytes> {
        self.exchange(&format!("API {key}"), |process, wait| {
            process.connection(Listener::Plaintext, wait)?.call_raw(key, version, body)
        })
    }

    fn call_on<R: Request>(
        &mut self,
        listener: Listener,
        version: i16,
        request: &R,
    ) -> Reply<R::Response> {
        self.exchange(&format!("API {}", R::KEY), |process, wait| {
            process.connection(listener, wait)?.call(version, request)
        })
    }

    /// Sends `request`, such as `GET /subjects`, to the gateway.
    pub fn http(&mut self, request: &str, body: Option<&Value>) -> Reply<Value> {
        self.exchange(request, |process, wait| {
            let address = process.broker.as_ref().unwrap().1.gateway_address().unwrap();
            http::exchange(address, request, body, wait)
        })?
    }

    fn exchange<T>(
        &mut self,
        what: &str,
        send: impl FnOnce(&mut Process, Duration) -> io::Result<T>,
    ) -> Reply<T> {
        if self.has_crashed() {
            return Err(Failure::NoResponse);
        }
        let wait = if self.is_impaired() { WAIT_UNDER_FAULT } else { HANG_TIMEOUT };
        let process = self.process.as_mut().unwrap();
        match send(process, wait) {
            Ok(response) if self.disk.has_power() => Ok(response),
            Ok(_) => Err(Failure::NoResponse),
            Err(error) => {
                trace::detail(format_args!("no response to {what}: {error}"));
                process.connection = None;
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) {
                    assert!(self.is_impaired(), "{what} hangs without a fault");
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
    /// The connection, its listener and its read timeout.
    connection: Option<(Connection, (Listener, Duration))>,
}

impl Process {
    fn connection(&mut self, listener: Listener, wait: Duration) -> io::Result<&mut Connection> {
        self.connection.take_if(|(_, current)| *current != (listener, wait));
        if self.connection.is_none() {
            let address = self.broker.as_ref().unwrap().1.addresses()[listener as usize];
            let mut connection = Connection::open(&address.to_string(), wait).unwrap();
            if listener == Listener::Sasl {
                access::log_in(&mut connection)?;
            }
            self.connection = Some((connection, (listener, wait)));
        }
        Ok(&mut self.connection.as_mut().unwrap().0)
    }

    fn stop(&mut self) -> Result<(), String> {
        self.connection = None;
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
