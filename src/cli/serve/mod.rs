//! Runs a broker as the process: logging, the runtime, signals and shutdown.

pub(super) mod container;
mod downtime;
mod otlp;
mod systemd;

use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use highwater_app::cluster::{self, Join, JoinState, Network};
use highwater_app::{self as app, Running, StartArgs, StartError};
use highwater_cli_base::broker_arguments::BrokerArguments;
use highwater_cli_base::process::{Signals, write_line};
use highwater_cli_base::{CommandError, failed, usage};
use highwater_config::{BrokerSettings, Durability, Loaded};
use highwater_env::{self as env, Clock, Env};
use highwater_observe::{self as observe, Logging, info, warn};

use self::systemd::{Stage, Systemd};

/// A clean shutdown is abandoned after this time, and the next startup runs recovery.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);
/// A broker that is stopped while it joins waits this long for etcd to end its lease.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a broker until it is stopped.
pub(super) fn run(env: &Env, arguments: &BrokerArguments) -> Result<ExitCode, CommandError> {
    let loaded = arguments.load(env.files.as_ref()).map_err(usage)?;
    let durability = loaded.settings.topic_defaults.durability;
    run_loaded(env, loaded, async |running| {
        announce(env, running, durability);
        Ok(())
    })
}

/// Runs a broker until it is stopped. `on_started` announces it; if that fails, the broker stops.
fn run_loaded(
    env: &Env,
    loaded: Loaded,
    on_started: impl AsyncFnOnce(&Running) -> Result<(), CommandError>,
) -> Result<ExitCode, CommandError> {
    let logging = start_logging(&loaded.settings, io::stdout)?;
    app::log_notes(&loaded);
    if let Err(error) = env::raise_descriptor_limit() {
        warn!(%error, "failed to raise the open file limit; continuing with the current limit");
    }
    downtime::distrust_if_long(env, &loaded.settings);
    let settings = app::within_memory_limit(loaded.settings, env::memory_limit());
    // This must run before threads are spawned, because each would get its own arena.
    env::tune_allocator(settings.memory_bytes);
    let runtime = app::runtime_builder(&settings)
        .build()
        .map_err(|e| CommandError::Failed(format!("failed to start the async runtime: {e}")))?;
    let result = runtime.block_on(serve(env, settings, on_started));
    // Do not wait for tasks that have outlived the shutdown timeout.
    env::shut_down_in_background(runtime);
    drop(logging);
    result
}

/// Also logs panics from now on. `RUST_LOG` takes precedence over `highwater.log.level`.
pub(super) fn start_logging<W: Write + 'static>(
    settings: &BrokerSettings,
    stream: fn() -> W,
) -> Result<Logging, CommandError> {
    let (origin, filter) = match std::env::var("RUST_LOG") {
        Ok(filter) => ("RUST_LOG", filter),
        Err(_) => ("highwater.log.level", settings.log_level.clone()),
    };
    let logging = observe::start_logging_to(&filter, stream)
        .map_err(|e| CommandError::Usage(format!("{origin}: {e}")))?;
    observe::log_panics();
    Ok(logging)
}

/// Runs the broker until a signal or a fatal failure, then shuts it down. A broker of a cluster
/// joins again after a failure.
async fn serve(
    env: &Env,
    settings: BrokerSettings,
    on_started: impl AsyncFnOnce(&Running) -> Result<(), CommandError>,
) -> Result<ExitCode, CommandError> {
    // Install the handlers first, so that a signal during a long startup is not lost.
    let mut signals = Signals::new().map_err(failed)?;
    let systemd = Systemd::starting(&env.clock);
    let is_in_cluster = settings.etcd().is_some();
    let mut on_started = Some(on_started);
    let state = JoinState::default();
    loop {
        let args = StartArgs { env: env.clone(), settings: settings.clone() };
        let join = if on_started.is_some() { Join::First } else { Join::Again };
        let started = match is_in_cluster {
            true => join_unless_stopped(args, join, &state, &mut signals).await,
            false => Some(app::start(args).await),
        };
        let Some(started) = started else { return Ok(ExitCode::SUCCESS) };
        let running = started.map_err(failed)?;
        match on_started.take() {
            Some(on_started) => {
                if let Err(error) = on_started(&running).await {
                    return stop(&*env.clock, running, &mut signals).await.and(Err(error));
                }
            }
            None => info!("joined the cluster again"),
        }
        let stop_exporting = otlp::start(env, &running).await;
        let broker = running.broker();
        systemd.enter(Stage::Ready(Arc::clone(&broker.health), Arc::clone(&broker.metrics)));
        let code = tokio::select! {
            name = signals.next() => {
                info!(signal = name, "stopping");
                ExitCode::SUCCESS
            }
            () = running.failed() => ExitCode::FAILURE,
        };
        let is_final = code == ExitCode::SUCCESS || !is_in_cluster;
        systemd.enter(if is_final { Stage::Stopping } else { Stage::JoiningAgain });
        stop_exporting.await;
        if is_final {
            return stop(&*env.clock, running, &mut signals).await.map(|()| code);
        }
        // The next incarnation starts from the store, so an error of this cache does not matter.
        if env.clock.timeout(SHUTDOWN_TIMEOUT, running.stop()).await.is_err() {
            return Err(CommandError::Failed(format!(
                "shutdown timed out after {SHUTDOWN_TIMEOUT:?}"
            )));
        }
    }
}

/// Returns `None` after a signal.
async fn join_unless_stopped(
    args: StartArgs,
    join: Join,
    state: &JoinState,
    signals: &mut Signals,
) -> Option<Result<Running, StartError>> {
    let network = Network::default();
    let signal = tokio::select! {
        joined = cluster::join(args, network.clone(), join, state.clone()) => return Some(joined),
        signal = signals.next() => signal,
    };
    let _ = network.clock.timeout(RESIGN_TIMEOUT, state.abandon()).await;
    info!(signal, "stopped");
    None
}

async fn stop(
    clock: &dyn Clock,
    running: Running,
    signals: &mut Signals,
) -> Result<(), CommandError> {
    tokio::select! {
        stopped = running.stop() => {
            stopped.map_err(|e| CommandError::Failed(format!("clean shutdown failed; the next startup will run recovery: {e}")))?;
            info!("stopped");
            Ok(())
        }
        name = signals.repeated(clock) => Err(CommandError::Failed(format!("received {name} again; exiting without a clean shutdown"))),
        () = clock.sleep(SHUTDOWN_TIMEOUT) => {
            Err(CommandError::Failed(format!("shutdown timed out after {SHUTDOWN_TIMEOUT:?}; exiting without a clean shutdown")))
        }
    }
}

/// Prints the startup line with the broker's addresses, regardless of the log level.
fn announce(env: &Env, running: &Running, durability: Durability) {
    let listed = |items: Vec<String>| items.join(", ");
    let settings = &running.broker().settings;
    let addresses = listed(running.addresses().iter().map(ToString::to_string).collect());
    let directories =
        listed(settings.log_dirs.iter().map(|path| path.display().to_string()).collect());
    let http =
        running.http_address().map(|address| format!(", http on {address}")).unwrap_or_default();
    let gateway = running.gateway_address().map(|address| format!(", gateway on {address}"));
    let http = http + &gateway.unwrap_or_default();
    let durability = match durability {
        Durability::Fsync => "fsync",
        Durability::Os => "os",
        Durability::Interval { .. } => "interval",
    };
    let (directories, durability) = match settings.etcd().and(settings.store_url()) {
        Some(store) => (store.to_string(), "cluster"),
        None => (directories, durability),
    };
    let version = env!("CARGO_PKG_VERSION");
    let ready_ms = env.clock.monotonic().as_millis();
    let line = format!(
        "highwater {version} listening on {addresses}{http}, data in {directories}, durability {durability}, ready in \
         {ready_ms} ms"
    );
    write_line(io::stdout, line);
}
