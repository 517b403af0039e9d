//! One broker of a [`TestCluster`](super::TestCluster), which outlives its runs.

use std::net::SocketAddr;
use std::sync::Arc;

use highwater_app::BrokerError;
use highwater_app::cluster::InMemoryServices;
use highwater_broker::Broker;
use highwater_config::BrokerSettings;
use highwater_env::Env;
use parking_lot::Mutex;

use super::error::ControlError;
use super::port::ReservedPorts;
use super::run::Run;
use super::tap::Taps;

/// Whether a broker serves requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BrokerState {
    /// It serves requests.
    Running,
    /// It accepts connections, but cannot reach the rest of its cluster.
    Isolated,
    /// It was stopped or has crashed, and refuses connections.
    Stopped,
}

/// A broker of a [`TestCluster`](super::TestCluster). Its addresses stay the same across restarts.
#[derive(Debug)]
pub struct ClusterBroker {
    state: Mutex<State>,
    env: Env,
    taps: Taps,
    /// `None` for a single node.
    services: Option<InMemoryServices>,
    /// With the bound ports in place of 0.
    pub(super) settings: BrokerSettings,
    id: i32,
    address: String,
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) gateway_address: Option<SocketAddr>,
    http_address: Option<SocketAddr>,
    gateway_url: Option<String>,
    _ports: ReservedPorts,
}

#[derive(Debug)]
struct State {
    run: Option<Run>,
    /// While there is no run, also the ports that [`ReservedPorts::assign`] could not keep.
    reserved: Option<ReservedPorts>,
    /// The cluster is ending, so controls neither start nor end a run.
    is_frozen: bool,
}

impl ClusterBroker {
    pub(super) fn start(
        env: Env,
        mut settings: BrokerSettings,
        taps: Taps,
        services: Option<InMemoryServices>,
    ) -> Result<Self, BrokerError> {
        let ports = ReservedPorts::assign(&mut settings);
        let run = Run::start(&env, &settings, &taps, services.as_ref())?;
        let running = run.running();
        let mut settings = settings.with_bound_ports(running.addresses());
        settings.http_listen = running.http_address().map(|address| address.to_string());
        settings.set_gateway_address(running.gateway_address());
        Ok(Self {
            env,
            taps,
            services,
            settings,
            id: running.broker().settings.node_id.get(),
            address: running.bootstrap_servers(),
            addresses: running.addresses().to_vec(),
            gateway_address: running.gateway_address(),
            http_address: running.http_address(),
            gateway_url: running.gateway_url(),
            _ports: ports,
            state: Mutex::new(State { run: Some(run), reserved: None, is_frozen: false }),
        })
    }

    /// Returns its `node.id`.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// Returns the advertised `host:port` of its first listener.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the address of its HTTP listener, if `highwater.http.listen` is set.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http_address
    }

    /// Returns the URL of its gateway, if `highwater.gateway.listen` is set.
    pub fn gateway_url(&self) -> Option<&str> {
        self.gateway_url.as_deref()
    }

    /// Returns its settings, and the bound address of each of their listeners.
    pub fn listeners(&self) -> (&BrokerSettings, &[SocketAddr]) {
        (&self.settings, &self.addresses)
    }

    /// Returns whether it serves requests.
    pub fn state(&self) -> BrokerState {
        match &self.state.lock().run {
            None => BrokerState::Stopped,
            Some(run) if run.is_isolated() => BrokerState::Isolated,
            Some(_) => BrokerState::Running,
        }
    }

    /// Returns the internals of the running broker, which are not part of the documented API. They
    /// must be dropped before a crash.
    pub fn internals(&self) -> Option<Arc<Broker>> {
        self.with_run(|run| Arc::clone(run.broker()))
    }

    /// Returns `None` unless the broker is running. No other control acts on it meanwhile.
    pub(super) fn with_run<T>(&self, work: impl FnOnce(&Run) -> T) -> Option<T> {
        self.state.lock().run.as_ref().filter(|run| !run.is_isolated()).map(work)
    }

    /// Its lease does not end with time, so it would go on serving what needs no other broker.
    pub(super) fn isolate(&self) {
        self.with_run(|run| {
            self.taps.faults.silence();
            run.broker().health.set_offline("the broker", "a test has isolated it");
            run.isolate();
        });
    }

    /// Does nothing if the broker is stopped or frozen.
    pub(super) fn end(&self, end: fn(Run) -> Result<(), BrokerError>) -> Result<(), BrokerError> {
        let mut state = self.state.lock();
        let is_frozen = state.is_frozen;
        let Some(run) = state.run.take_if(|_| !is_frozen) else { return Ok(()) };
        let ended = self.taps.faults.without_delays(|| end(run));
        let http = self.http_address.iter().chain(&self.gateway_address);
        state.reserved = Some(ReservedPorts::bind(self.addresses.iter().chain(http)));
        ended
    }

    /// Waits for a start or stop that is in progress, and prevents later ones.
    pub(super) fn freeze(&self) {
        self.state.lock().is_frozen = true;
    }

    /// The broker must be frozen.
    pub(super) fn discard(&self) -> Result<(), BrokerError> {
        let run = self.state.lock().run.take();
        run.map_or(Ok(()), |run| self.taps.faults.without_delays(|| run.discard()))
    }

    /// The broker must be stopped.
    pub(super) fn start_again(&self) -> Result<(), ControlError> {
        let mut state = self.state.lock();
        if state.is_frozen {
            return Err(ControlError::Failed("the brokers are shutting down".to_owned()));
        }
        state.reserved = None;
        let run = Run::start(&self.env, &self.settings, &self.taps, self.services.as_ref())?;
        state.run = Some(run);
        Ok(())
    }
}
