//! The handle of a throwaway broker, which outlives its restarts.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use std::time::Duration;

use highwater_app::{BrokerError, StartArgs, Topic};
use highwater_broker::Broker;
use highwater_config::BrokerSettings;
use highwater_env::{self as env, Env};
use highwater_kafka::faults::{Fault, FaultId, FaultStatus, Faults, InvalidFault};
use highwater_observe::warn;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::TestBrokerBuilder;
use super::clock::AdvancingClock;
use super::port::ReservedPorts;
use super::run::Run;
use super::security::{ClientSettings, Security, SecurityFiles};

/// A throwaway broker. Dropping it stops the broker and removes its data.
///
/// The controls take `&self`, so a test can share the broker between threads.
#[derive(Debug)]
pub struct TestBroker {
    state: Mutex<State>,
    env: Env,
    /// The clock of `env`.
    clock: Arc<AdvancingClock>,
    faults: Arc<Faults>,
    /// The settings, with the bound ports in place of 0.
    settings: BrokerSettings,
    bootstrap_servers: String,
    addresses: Vec<SocketAddr>,
    http_address: Option<SocketAddr>,
    gateway_address: Option<SocketAddr>,
    gateway_url: Option<String>,
    /// `None` if the caller owns the data directory.
    directory: Option<TempDir>,
    client_settings: ClientSettings,
    security_files: Option<SecurityFiles>,
    _ports: ReservedPorts,
}

#[derive(Debug)]
struct State {
    run: Option<Run>,
    /// While there is no run, also the ports that [`ReservedPorts::assign`] could not keep.
    reserved: Option<ReservedPorts>,
}

impl TestBroker {
    /// Starts a broker with the default settings. It accepts requests once this returns.
    ///
    /// # Panics
    ///
    /// Panics if the broker cannot start. [`TestBrokerBuilder::start`] returns the error instead.
    pub fn start() -> Self {
        Self::builder().start().unwrap_or_else(|error| panic!("cannot start a broker: {error}"))
    }

    /// Begins to configure a broker.
    pub fn builder() -> TestBrokerBuilder {
        TestBrokerBuilder::default()
    }

    /// Starts a broker with exactly these settings and this environment, in directories that the
    /// caller owns. For Highwater's own tests.
    #[doc(hidden)]
    pub fn start_with(args: StartArgs) -> Result<Self, BrokerError> {
        Self::launch(args, Vec::new())
    }

    pub(super) fn start_in_temporary_directory(
        settings: BrokerSettings,
        topics: Vec<Topic>,
    ) -> Result<Self, BrokerError> {
        let directory = TempDir::with_prefix("highwater-")
            .map_err(BrokerError::system("create a temporary directory"))?;
        let path = PathBuf::from(directory.path());
        let settings =
            BrokerSettings { log_dirs: vec![path.clone()], metadata_log_dir: path, ..settings };
        let mut broker = Self::launch(StartArgs { env: Env::system(), settings }, topics)?;
        broker.directory = Some(directory);
        Ok(broker)
    }

    /// Keeps the files that the broker has started with, and adds those of its clients.
    pub(super) fn secured(
        mut self,
        security: &Security,
        files: SecurityFiles,
    ) -> Result<Self, BrokerError> {
        files.write_for_client(security, &self.settings, &mut self.client_settings)?;
        self.security_files = Some(files);
        Ok(self)
    }

    fn launch(args: StartArgs, topics: Vec<Topic>) -> Result<Self, BrokerError> {
        raise_descriptor_limit();
        let StartArgs { env, mut settings } = args;
        let ports = ReservedPorts::assign(&mut settings);
        let clock = Arc::new(AdvancingClock::new(env.clock));
        let env = Env { clock: Arc::<AdvancingClock>::clone(&clock), ..env };
        let faults = Arc::default();
        let run = Run::start(&env, &settings, &faults, topics)?;
        let running = run.running();
        let mut settings = settings.with_bound_ports(running.addresses());
        settings.http_listen = running.http_address().map(|address| address.to_string());
        settings.set_gateway_address(running.gateway_address());
        Ok(Self {
            env,
            clock,
            faults,
            settings,
            bootstrap_servers: running.bootstrap_servers(),
            addresses: running.addresses().to_vec(),
            http_address: running.http_address(),
            gateway_address: running.gateway_address(),
            gateway_url: running.gateway_url(),
            directory: None,
            client_settings: ClientSettings::plaintext(&running.bootstrap_servers()),
            security_files: None,
            _ports: ports,
            state: Mutex::new(State { run: Some(run), reserved: None }),
        })
    }

    /// Returns the value for a client's `bootstrap.servers`. It stays the same across restarts.
    pub fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    /// Returns `bootstrap.servers` and what [`TestBrokerBuilder::tls`] and
    /// [`TestBrokerBuilder::user`] require of a client.
    pub fn client_settings(&self) -> &ClientSettings {
        &self.client_settings
    }

    /// Returns a `--command-config` file with the client settings, if the broker has TLS or users.
    pub fn command_config(&self) -> Option<PathBuf> {
        self.security_files.as_ref().map(SecurityFiles::client_properties)
    }

    /// Returns the bound addresses of the Kafka listeners, in the order of the settings.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Returns the address of the HTTP listener, if `highwater.http.listen` is set.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http_address
    }

    /// Returns the address of the gateway, if `highwater.gateway.listen` is set.
    pub fn gateway_address(&self) -> Option<SocketAddr> {
        self.gateway_address
    }

    /// Returns the URL of the gateway, such as `http://127.0.0.1:40123`, if it is enabled.
    pub fn gateway_url(&self) -> Option<String> {
        self.gateway_url.clone()
    }

    /// Returns the directory that holds the data.
    pub fn data_dir(&self) -> &Path {
        &self.settings.metadata_log_dir
    }

    /// True unless the broker is stopped or has crashed.
    pub fn is_running(&self) -> bool {
        self.state.lock().run.is_some()
    }

    /// Shuts down cleanly, keeping the data and the ports. Connections are refused until
    /// [`restart`](Self::restart). Does nothing if the broker is not running.
    ///
    /// # Errors
    ///
    /// Fails if the logs cannot be closed. The broker is stopped nevertheless.
    pub fn stop(&self) -> Result<(), BrokerError> {
        self.end_run(&mut self.state.lock(), Run::stop)
    }

    /// Stops like a killed process: requests in flight get no response, nothing is closed, and
    /// [`restart`](Self::restart) runs log recovery. Acknowledged records are kept, and so are the
    /// ports. Does nothing if the broker is not running.
    ///
    /// # Errors
    ///
    /// Fails if the broker's threads do not exit.
    pub fn crash(&self) -> Result<(), BrokerError> {
        self.end_run(&mut self.state.lock(), Run::crash)
    }

    /// Starts the broker again on the same data and ports, after stopping it if it is running.
    ///
    /// # Errors
    ///
    /// Fails if the broker cannot be stopped or started.
    pub fn restart(&self) -> Result<(), BrokerError> {
        let mut state = self.state.lock();
        self.end_run(&mut state, Run::stop)?;
        state.reserved = None;
        let run = Run::start(&self.env, &self.settings, &self.faults, Vec::new())?;
        if !self.clock.offset().is_zero() {
            run.catch_up();
        }
        state.run = Some(run);
        Ok(())
    }

    /// Makes the broker's clock jump ahead by `step`; it then keeps running in real time.
    ///
    /// When this returns, retention has been applied, and whatever was due to expire within `step`
    /// has expired: group members, transactions, committed offsets and producer ids. The markers of
    /// aborted transactions and compaction follow in the background. A period that begins with one
    /// of these events, such as the offset retention of a group that has just lost its last member,
    /// begins after the jump. Connections, waiting fetches and injected delays are not affected.
    ///
    /// If the broker is not running, the restart does all this. The clock keeps its lead across
    /// restarts. The lead is capped at a thousand years.
    pub fn advance_clock(&self, step: Duration) {
        let state = self.state.lock();
        self.clock.advance(step);
        if let Some(run) = &state.run {
            run.catch_up();
        }
    }

    /// Returns how far the broker's clock is ahead of the real one.
    pub fn clock_offset(&self) -> Duration {
        self.clock.offset()
    }

    /// Disturbs the matching requests that arrive from now on, also after a restart. If several
    /// faults match a request, only the earliest fires.
    ///
    /// # Errors
    ///
    /// Fails if the fault is invalid, or the broker already holds 1,024 faults.
    pub fn inject(&self, fault: Fault) -> Result<FaultId, InvalidFault> {
        self.faults.add(fault)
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

    /// Returns the internals of the running broker, which are not part of the documented API.
    /// They must be dropped before [`crash`](Self::crash).
    #[doc(hidden)]
    pub fn internals(&self) -> Option<Arc<Broker>> {
        self.state.lock().run.as_ref().map(|run| Arc::clone(run.running().broker()))
    }

    fn end_run(
        &self,
        state: &mut State,
        end: fn(Run) -> Result<(), BrokerError>,
    ) -> Result<(), BrokerError> {
        let Some(run) = state.run.take() else { return Ok(()) };
        let ended = self.faults.without_delays(|| end(run));
        let http = self.http_address.iter().chain(&self.gateway_address);
        state.reserved = Some(ReservedPorts::bind(self.addresses.iter().chain(http)));
        ended
    }
}

impl Drop for TestBroker {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.state.get_mut().run.take().map(Run::discard) {
            warn!(%error, "failed to stop a test broker");
        }
    }
}

/// A broker needs about ten descriptors, so the usual soft limit of 1024 would allow only 100.
fn raise_descriptor_limit() {
    static RAISED: Once = Once::new();
    RAISED.call_once(|| {
        if let Err(error) = env::raise_descriptor_limit() {
            warn!(%error, "failed to raise the open file limit; continuing with the current limit");
        }
    });
}
