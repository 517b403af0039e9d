//! `highwater cluster dev`: runs etcd and three brokers as child processes, on a temporary
//! directory. The brokers share their addresses, because only the leader binds them.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use super::failed;
use crate::cli::CommandError;
use crate::cli::broker_arguments::{BrokerArguments, parse_key_value};
use crate::cli::serve::announce::write_line;
use crate::cli::serve::signals::Signals;
use crate::config::{ETCD, STORE};
use crate::env::{self, Clock, Env, Shutdown};

const BROKERS: usize = 3;
const ANY_LOOPBACK_PORT: &str = "127.0.0.1:0";
const CONNECT_BACKOFF: Duration = Duration::from_millis(50);
const RESTART_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(in crate::cli) struct DevArguments {
    /// Listener address; port 0 picks a free port
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9092")]
    listen: String,
    /// Address of the gateway: REST, gRPC, the schema registry and the console
    #[cfg(feature = "gateway")]
    #[arg(long, value_name = "ADDRESS", default_value = ANY_LOOPBACK_PORT)]
    gateway: String,
    /// The etcd server to run
    #[arg(long, value_name = "PROGRAM", default_value = "etcd")]
    etcd_program: PathBuf,
    /// Override a broker setting; may be repeated
    #[arg(long = "set", short = 's', value_name = "KEY=VALUE", value_parser = parse_key_value)]
    set: Vec<(String, String)>,
}

pub(super) fn run(env: &Env, arguments: &DevArguments) -> Result<(), CommandError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // Install the handlers first: a signal must not kill the process once it has a directory.
    let mut signals = runtime.block_on(async { Signals::new() })?;
    let root = tempfile::Builder::new().prefix("highwater-cluster-").tempdir()?;
    let plan = Plan::new(env, arguments, root.path())?;
    runtime.block_on(async {
        let mut etcd = plan.start_etcd(&arguments.etcd_program)?;
        let (clock, stopping) = (env.clock.as_ref(), Shutdown::default());
        let stop = async {
            let result = tokio::select! {
                biased;
                _ = signals.next() => Ok(()),
                status = etcd.wait() => status.map_err(failed).and_then(|status| {
                    Err(failed(format_args!("etcd has stopped with {status}")))
                }),
            };
            stopping.request();
            result
        };
        let brokers =
            join_all((1..=BROKERS).map(|number| plan.supervise(number, clock, &stopping)));
        let (result, _) = tokio::join!(stop, brokers);
        kill(&mut etcd).await;
        result
    })
}

struct Plan<'a> {
    root: &'a Path,
    highwater: PathBuf,
    etcd: SocketAddr,
    etcd_peer: SocketAddr,
    listen: SocketAddr,
    /// The same for every broker.
    settings: Vec<(String, String)>,
}

impl<'a> Plan<'a> {
    /// Chooses the ports and validates the settings, so that no broker fails for these reasons.
    fn new(env: &Env, arguments: &DevArguments, root: &'a Path) -> Result<Self, CommandError> {
        // All stay bound until the end of this function, so that they differ.
        let mut bound = Vec::new();
        let mut reserve = |address: &str| {
            let listener = TcpListener::bind(address)
                .map_err(|error| failed(format_args!("cannot listen on {address}: {error}")))?;
            let address = listener.local_addr().map_err(failed);
            bound.push(listener);
            address
        };
        let listen = reserve(&arguments.listen)?;
        let (etcd, etcd_peer) = (reserve(ANY_LOOPBACK_PORT)?, reserve(ANY_LOOPBACK_PORT)?);
        let store = root.join("store");
        env.files.create_dir_all(&store)?;
        let mut settings = vec![
            (STORE.to_owned(), format!("file://{}", store.display())),
            (ETCD.to_owned(), format!("http://{etcd}")),
            #[cfg(feature = "gateway")]
            ("highwater.gateway.listen".to_owned(), reserve(&arguments.gateway)?.to_string()),
        ];
        settings.extend(arguments.set.iter().cloned());
        let (set, address) = (settings.clone(), Some(listen.to_string()));
        let loaded = BrokerArguments { listen: address, set, ..Default::default() };
        loaded.load(env.files.as_ref()).map_err(|error| CommandError::Usage(error.to_string()))?;
        Ok(Self { root, highwater: std::env::current_exe()?, etcd, etcd_peer, listen, settings })
    }

    fn start_etcd(&self, program: &Path) -> Result<Child, CommandError> {
        let Self { etcd, etcd_peer, .. } = self;
        let mut command = child_command(program);
        // etcd refuses a variable that repeats a flag.
        for (name, _) in env::variables().iter().filter(|(name, _)| name.starts_with("ETCD_")) {
            command.env_remove(name);
        }
        command.arg("--data-dir").arg(self.root.join("etcd")).args([
            format!("--listen-client-urls=http://{etcd}"),
            format!("--advertise-client-urls=http://{etcd}"),
            format!("--listen-peer-urls=http://{etcd_peer}"),
            format!("--initial-advertise-peer-urls=http://{etcd_peer}"),
            format!("--initial-cluster=default=http://{etcd_peer}"),
        ]);
        command.args(["--auto-compaction-retention=10m", "--logger=zap", "--log-level=error"]);
        command.spawn().map_err(|error| {
            let remedy = "install etcd 3.4 or later, or name it with --etcd-program";
            failed(format_args!("cannot run {}: {error}; {remedy}", program.display()))
        })
    }

    /// Runs a broker, and again whenever it exits, until `stopping` is requested.
    async fn supervise(&self, number: usize, clock: &dyn Clock, stopping: &Shutdown) {
        let mut broker = None;
        let keep_running = async {
            while TcpStream::connect(self.etcd).await.is_err() {
                clock.sleep(CONNECT_BACKOFF).await;
            }
            loop {
                let outcome = match self.broker(number).spawn() {
                    Ok(started) => {
                        let pid = started.id().unwrap_or_default();
                        write_line(io::stderr, format!("broker {number} is process {pid}"));
                        broker.insert(started).wait().await
                    }
                    Err(error) => Err(error),
                };
                let outcome = outcome.map_or_else(|it| it.to_string(), |it| it.to_string());
                clock.sleep(RESTART_BACKOFF).await;
                write_line(io::stderr, format!("restarting broker {number} after {outcome}"));
            }
        };
        tokio::select! {
            biased;
            () = stopping.requested() => {}
            () = keep_running => {}
        }
        if let Some(broker) = &mut broker {
            kill(broker).await;
        }
    }

    fn broker(&self, number: usize) -> Command {
        let mut command = child_command(&self.highwater);
        command.arg("--data-dir").arg(self.root.join(format!("broker-{number}")));
        command.arg(format!("--listen={}", self.listen));
        command.args(self.settings.iter().map(|(key, value)| format!("--set={key}={value}")));
        command
    }
}

fn child_command(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Waits for the end of the process, so that its directory can be removed.
async fn kill(child: &mut Child) {
    // This fails only if it has exited already.
    let _ = child.kill().await;
}
