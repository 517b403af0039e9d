//! The port of the controls.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use highwater_cli_base::CommandError;
use highwater_env::Env;
use highwater_monitoring::BoundGateway;
use highwater_testing::TestCluster;
use tokio::runtime::{self, Runtime};

/// It is bound before the brokers start, so that a port that is in use fails early.
pub(crate) struct ControlPort(BoundGateway);

impl ControlPort {
    /// A runtime that serves the controls and waits for signals. Each broker has its own.
    pub(crate) fn runtime() -> Result<Runtime, CommandError> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(|error| CommandError::Failed(format!("cannot start a runtime: {error}")))
    }

    pub(crate) async fn bind(address: &str) -> Result<Self, CommandError> {
        BoundGateway::bind(address).await.map(Self).map_err(|error| {
            CommandError::Failed(format!("the control port {address} cannot be bound: {error}"))
        })
    }

    /// Serves the controls until the runtime is dropped, and returns their URL.
    pub(crate) fn serve(self, cluster: Arc<TestCluster>) -> String {
        let execute = Arc::new(move |request| super::execute(&cluster, &request));
        url(self.0.serve_controls(execute, Env::system().clock).address())
    }
}

/// A listener on all interfaces is reached through loopback.
pub(crate) fn url(mut address: SocketAddr) -> String {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    format!("http://{address}")
}
