//! The handle of a throwaway single node, which outlives its restarts.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_app::{BrokerError, StartArgs};
use highwater_broker::Broker;
use highwater_kafka::faults::{Fault, FaultId, FaultStatus, InvalidFault};

use super::TestBrokerBuilder;
use super::cluster::{Launch, TestCluster};
use super::error::ControlError;
use super::node::{BrokerState, ClusterBroker};
use super::security::ClientSettings;

/// A throwaway broker. Dropping it stops the broker and removes its data.
///
/// The controls take `&self`, so a test can share the broker between threads.
#[derive(Debug)]
pub struct TestBroker(pub(super) TestCluster);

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
    pub fn start_with(args: StartArgs) -> Result<Self, BrokerError> {
        Launch { args, brokers: None, topics: Vec::new(), directory: None }.start().map(Self)
    }

    /// Returns the value for a client's `bootstrap.servers`. It stays the same across restarts.
    pub fn bootstrap_servers(&self) -> &str {
        self.0.bootstrap_servers()
    }

    /// Returns `bootstrap.servers` and what [`TestBrokerBuilder::tls`] and
    /// [`TestBrokerBuilder::user`] require of a client.
    pub fn client_settings(&self) -> &ClientSettings {
        self.0.client_settings()
    }

    /// Returns a `--command-config` file with the client settings, if the broker has TLS or users.
    pub fn command_config(&self) -> Option<PathBuf> {
        self.0.command_config()
    }

    /// Returns the bound addresses of the Kafka listeners, in the order of the settings.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.node().addresses
    }

    /// Returns the address of the HTTP listener, if `highwater.http.listen` is set.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.node().http_address()
    }

    /// Returns the address of the gateway, if `highwater.gateway.listen` is set.
    pub fn gateway_address(&self) -> Option<SocketAddr> {
        self.node().gateway_address
    }

    /// Returns the URL of the gateway, such as `http://127.0.0.1:40123`, if it is enabled.
    pub fn gateway_url(&self) -> Option<String> {
        self.node().gateway_url().map(str::to_owned)
    }

    /// Returns the directory that holds the data.
    pub fn data_dir(&self) -> &Path {
        self.0.data_dir()
    }

    /// True unless the broker is stopped or has crashed.
    pub fn is_running(&self) -> bool {
        self.node().state() == BrokerState::Running
    }

    /// Shuts down cleanly, keeping the data and the ports. Connections are refused until
    /// [`restart`](Self::restart). Does nothing if the broker is not running.
    ///
    /// # Errors
    ///
    /// Fails if the logs cannot be closed. The broker is stopped nevertheless.
    pub fn stop(&self) -> Result<(), BrokerError> {
        self.control(TestCluster::stop)
    }

    /// Stops like a killed process: requests in flight get no response, nothing is closed, and
    /// [`restart`](Self::restart) runs log recovery. Acknowledged records are kept, and so are the
    /// ports. Does nothing if the broker is not running.
    ///
    /// # Errors
    ///
    /// Fails if the broker's threads do not exit.
    pub fn crash(&self) -> Result<(), BrokerError> {
        self.control(TestCluster::crash)
    }

    /// Starts the broker again on the same data and ports, after stopping it if it is running.
    ///
    /// # Errors
    ///
    /// Fails if the broker cannot be stopped or started.
    pub fn restart(&self) -> Result<(), BrokerError> {
        self.control(TestCluster::restart)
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
        self.0.advance_clock(step);
    }

    /// Returns how far the broker's clock is ahead of the real one.
    pub fn clock_offset(&self) -> Duration {
        self.0.clock_offset()
    }

    /// Disturbs the matching requests that arrive from now on, also after a restart. If several
    /// faults match a request, only the earliest fires.
    ///
    /// # Errors
    ///
    /// Fails if the fault is invalid, or the broker already holds 1,024 faults.
    pub fn inject(&self, fault: Fault) -> Result<FaultId, InvalidFault> {
        self.0.inject(fault)
    }

    /// Lists the faults in the order of injection, including those that are used up.
    pub fn faults(&self) -> Vec<FaultStatus> {
        self.0.faults()
    }

    /// Returns one fault, unless it has been removed.
    pub fn fault(&self, id: FaultId) -> Option<FaultStatus> {
        self.0.fault(id)
    }

    /// Removes and returns a fault. The requests that it is delaying continue at once.
    pub fn remove_fault(&self, id: FaultId) -> Option<FaultStatus> {
        self.0.remove_fault(id)
    }

    /// Like [`remove_fault`](Self::remove_fault), for all faults.
    pub fn clear_faults(&self) -> Vec<FaultStatus> {
        self.0.clear_faults()
    }

    /// See [`TestCluster::compact`].
    ///
    /// # Errors
    ///
    /// Fails if there is no such topic, or it is not compacted.
    pub fn compact(&self, topic: &str) -> Result<(), ControlError> {
        self.0.compact(topic)
    }

    /// See [`TestCluster::wait_until_stable`].
    ///
    /// # Errors
    ///
    /// Fails after `timeout`, or if the broker is not running.
    pub fn wait_until_stable(
        &self,
        group: &str,
        members: usize,
        timeout: Duration,
    ) -> Result<(), ControlError> {
        self.0.wait_until_stable(group, members, timeout)
    }

    /// See [`TestCluster::wait_until_consumed`].
    ///
    /// # Errors
    ///
    /// Fails after `timeout`, or if there is no such topic.
    pub fn wait_until_consumed(
        &self,
        group: &str,
        topic: &str,
        timeout: Duration,
    ) -> Result<(), ControlError> {
        self.0.wait_until_consumed(group, topic, timeout)
    }

    /// Returns the internals of the running broker, which are not part of the documented API.
    /// They must be dropped before [`crash`](Self::crash).
    pub fn internals(&self) -> Option<Arc<Broker>> {
        self.node().with_run(|run| Arc::clone(run.broker()))
    }

    fn node(&self) -> &ClusterBroker {
        &self.0.brokers()[0]
    }

    fn control(
        &self,
        control: fn(&TestCluster, i32) -> Result<(), ControlError>,
    ) -> Result<(), BrokerError> {
        control(&self.0, self.node().id()).map_err(|error| match error {
            ControlError::Broker(error) => error,
            other => unreachable!("a single node has its id, and waits for no other: {other}"),
        })
    }
}
