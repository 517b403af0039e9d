//! The handle of a throwaway single node, which outlives its restarts.

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;

use highwater_app::{BrokerError, StartArgs};
use highwater_broker::Broker;

use super::TestBrokerBuilder;
use super::cluster::{Launch, TestCluster};
use super::error::ControlError;
use super::node::{BrokerState, ClusterBroker};

/// A throwaway broker. Dropping it stops the broker and removes its data.
///
/// It is a [`TestCluster`] of one node, and has all its controls. They take `&self`, so a test can
/// share the broker between threads.
#[derive(Debug)]
pub struct TestBroker(pub(super) TestCluster);

impl Deref for TestBroker {
    type Target = TestCluster;

    fn deref(&self) -> &TestCluster {
        &self.0
    }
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
    /// caller owns. For Highwater's own tests: it keeps no requests, and has an empty report.
    pub fn start_with(args: StartArgs) -> Result<Self, BrokerError> {
        Launch { history: None, ..Launch::of(args) }.start().map(Self)
    }

    /// Like [`start_with`](Self::start_with), with the requests and the report. For the image.
    pub fn start_recording(args: StartArgs) -> Result<TestCluster, BrokerError> {
        Launch::of(args).start()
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

    /// See [`ClusterBroker::internals`].
    pub fn internals(&self) -> Option<Arc<Broker>> {
        self.node().internals()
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
