//! The broker of a container as a test broker, for Testcontainers' modules, which start the image
//! in Kafka's way.

use std::io;
use std::process::ExitCode;
use std::sync::Arc;

use highwater_app::{self as app, StartArgs};
use highwater_cli_base::process::Signals;
use highwater_cli_base::{CommandError, failed, usage};
use highwater_config::Loaded;
use highwater_env::{self as env, Env};
use highwater_observe::warn;
use highwater_testing::{ClusterBroker, TestBroker};

use crate::controls::ControlPort;
use crate::serve::start_logging;

/// The address of the controls. A container without it has none.
pub(super) const VARIABLE: &str = "HIGHWATER_CONTROL";

/// Runs until a signal arrives. The data stays where the settings put it.
pub(super) fn run(
    env: &Env,
    address: &str,
    loaded: Loaded,
    on_started: impl AsyncFnOnce(&ClusterBroker) -> Result<(), CommandError>,
) -> Result<ExitCode, CommandError> {
    if loaded.settings.etcd().is_some() {
        return Err(usage(format!(
            "{VARIABLE} needs a single node; run `dev --brokers N` instead"
        )));
    }
    let _logging = start_logging(&loaded.settings, io::stdout)?;
    app::log_notes(&loaded);
    let settings = app::within_memory_limit(loaded.settings, env::memory_limit());
    ControlPort::runtime()?.block_on(async {
        let mut signals = Signals::new().map_err(failed)?;
        let port = ControlPort::bind(address).await?;
        let started = TestBroker::start_recording(StartArgs { env: env.clone(), settings });
        let cluster = Arc::new(started.map_err(failed)?);
        let controls = port.serve(Arc::clone(&cluster));
        warn!(controls, "this is a test broker: its controls need no login, and nothing is synced");
        let broker = &cluster.brokers()[0];
        on_started(broker).await?;
        signals.next().await;
        let stopped = cluster.stop(broker.id());
        // The runtime would wait for the controls in progress.
        cluster.discard_brokers();
        stopped.map(|()| ExitCode::SUCCESS).map_err(failed)
    })
}
