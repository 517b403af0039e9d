//! `highwater cluster dev`: runs etcd and three brokers as child processes, on a temporary
//! directory. Each broker keeps its id and its ports when it is restarted.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use highwater_cli_base::broker_arguments::{BrokerArguments, parse_key_value};
use highwater_cli_base::process::{Signals, write_line};
use highwater_cli_base::{CommandError, connect, failed, usage};
use highwater_config::{ETCD, STORE};
use highwater_env::{self as env, Clock, Env, Shutdown};
use highwater_testing::ReservedPorts;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

const BROKERS: usize = 3;
const ANY_LOOPBACK_PORT: &str = "127.0.0.1:0";
const CONNECT_BACKOFF: Duration = Duration::from_millis(50);
const RESTART_BACKOFF: Duration = Duration::from_secs(1);
const GATEWAY_LISTEN: &str = "highwater.gateway.listen";
/// No two brokers can have the same value for these.
const PER_BROKER_SETTINGS: [&str; 5] =
    ["node.id", "broker.id", "listeners", "advertised.listeners", GATEWAY_LISTEN];

#[derive(Debug, Args)]
pub struct DevArguments {
    /// Listener address of the first broker; port 0 picks a free port
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9092")]
    listen: String,
    /// Address of the first broker's gateway: REST, gRPC, the schema registry and the console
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
    let runtime = connect::runtime()?;
    // Install the handlers first: a signal must not kill the process once it has a directory.
    let mut signals = runtime.block_on(async { Signals::new() })?;
    let root = tempfile::Builder::new().prefix("highwater-cluster-").tempdir()?;
    let plan = Plan::new(env, arguments, root.path())?;
    runtime.block_on(async {
        let mut etcd = plan.start_etcd(&arguments.etcd_program)?;
        let clock = env.clock.as_ref();
        let stopping = Shutdown::default();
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
            join_all(plan.brokers.iter().map(|broker| plan.supervise(broker, clock, &stopping)));
        let (result, ..) = tokio::join!(stop, brokers, plan.announce(clock, &stopping));
        kill(&mut etcd).await;
        result
    })
}

struct Plan<'a> {
    root: &'a Path,
    highwater: PathBuf,
    etcd: SocketAddr,
    etcd_peer: SocketAddr,
    brokers: Vec<BrokerPlan>,
    /// An outgoing connection could otherwise take the port of a broker that is not running.
    _ports: ReservedPorts,
}

struct BrokerPlan {
    id: usize,
    listen: SocketAddr,
    settings: Vec<(String, String)>,
}

impl<'a> Plan<'a> {
    /// Chooses the ports and validates the settings, so that no broker fails for these reasons.
    fn new(env: &Env, arguments: &DevArguments, root: &'a Path) -> Result<Self, CommandError> {
        refuse_per_broker_settings(&arguments.set)?;
        let mut ports = Ports::default();
        let first = ports.reserve(&arguments.listen)?;
        #[cfg(feature = "gateway")]
        let gateway = ports.reserve(&arguments.gateway)?;
        let listeners = ports.series(first)?;
        #[cfg(feature = "gateway")]
        let gateways = ports.series(gateway)?;
        let etcd = ports.reserve(ANY_LOOPBACK_PORT)?;
        let etcd_peer = ports.reserve(ANY_LOOPBACK_PORT)?;
        let store = root.join("store");
        env.files.create_dir_all(&store)?;
        let mut brokers = Vec::new();
        for (id, listen) in (1..=BROKERS).zip(listeners) {
            let mut settings = vec![
                ("node.id".to_owned(), id.to_string()),
                (STORE.to_owned(), format!("file://{}", store.display())),
                (ETCD.to_owned(), format!("http://{etcd}")),
                #[cfg(feature = "gateway")]
                (GATEWAY_LISTEN.to_owned(), gateways[id - 1].to_string()),
            ];
            settings.extend(arguments.set.iter().cloned());
            let broker = BrokerPlan { id, listen, settings };
            broker.validate(env)?;
            brokers.push(broker);
        }
        let highwater = std::env::current_exe()?;
        Ok(Self { root, highwater, etcd, etcd_peer, brokers, _ports: ports.share()? })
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

    /// Prints the bootstrap servers once all of them accept connections.
    async fn announce(&self, clock: &dyn Clock, stopping: &Shutdown) {
        let addresses = || self.brokers.iter().map(|broker| broker.listen);
        tokio::select! {
            biased;
            () = stopping.requested() => {}
            _ = join_all(addresses().map(|address| until_listening(address, clock))) => {
                let servers: Vec<_> = addresses().map(|address| address.to_string()).collect();
                write_line(io::stderr, format!("bootstrap.servers={}", servers.join(",")));
            }
        }
    }

    /// Runs a broker, and again whenever it exits, until `stopping` is requested.
    async fn supervise(&self, plan: &BrokerPlan, clock: &dyn Clock, stopping: &Shutdown) {
        let id = plan.id;
        let mut broker = None;
        let keep_running = async {
            until_listening(self.etcd, clock).await;
            loop {
                let outcome = match self.command(plan).spawn() {
                    Ok(started) => {
                        let pid = started.id().unwrap_or_default();
                        write_line(io::stderr, format!("broker {id} is process {pid}"));
                        broker.insert(started).wait().await
                    }
                    Err(error) => Err(error),
                };
                let outcome =
                    outcome.map_or_else(|error| error.to_string(), |status| status.to_string());
                clock.sleep(RESTART_BACKOFF).await;
                write_line(io::stderr, format!("restarting broker {id} after {outcome}"));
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

    fn command(&self, broker: &BrokerPlan) -> Command {
        let mut command = child_command(&self.highwater);
        command.arg("--data-dir").arg(self.root.join(format!("broker-{}", broker.id)));
        command.arg(format!("--listen={}", broker.listen));
        command.args(broker.settings.iter().map(|(key, value)| format!("--set={key}={value}")));
        command
    }
}

impl BrokerPlan {
    fn validate(&self, env: &Env) -> Result<(), CommandError> {
        let listen = Some(self.listen.to_string());
        let arguments =
            BrokerArguments { listen, set: self.settings.clone(), ..Default::default() };
        arguments.load(env.files.as_ref()).map(drop).map_err(usage)
    }
}

/// Keeps each port bound until it is dropped, so that all differ.
#[derive(Default)]
struct Ports(Vec<TcpListener>);

impl Ports {
    fn reserve(&mut self, address: &str) -> Result<SocketAddr, CommandError> {
        let listener = TcpListener::bind(address)
            .map_err(|error| failed(format_args!("cannot listen on {address}: {error}")))?;
        let address = listener.local_addr().map_err(failed);
        self.0.push(listener);
        address
    }

    /// Lets the servers listen on the ports.
    fn share(self) -> io::Result<ReservedPorts> {
        let addresses = self.0.into_iter().map(|listener| listener.local_addr());
        Ok(ReservedPorts::bind_shared(addresses.collect::<io::Result<Vec<_>>>()?.iter()))
    }

    /// An address for each broker: `first`, then the next ports, or any in place of a used one.
    fn series(&mut self, first: SocketAddr) -> Result<Vec<SocketAddr>, CommandError> {
        let on_port = |port| SocketAddr::new(first.ip(), port).to_string();
        let mut addresses = vec![first];
        for distance in (1..).take(BROKERS - 1) {
            let next = on_port(first.port().checked_add(distance).unwrap_or(0));
            addresses.push(self.reserve(&next).or_else(|_| self.reserve(&on_port(0)))?);
        }
        Ok(addresses)
    }
}

/// An empty value, which turns a port off, suits all brokers.
fn refuse_per_broker_settings(settings: &[(String, String)]) -> Result<(), CommandError> {
    let conflict = settings
        .iter()
        .find(|(key, value)| PER_BROKER_SETTINGS.contains(&key.as_str()) && !value.is_empty());
    conflict.map_or(Ok(()), |(key, _)| {
        Err(usage(format!("cannot set {key}: each broker needs its own value")))
    })
}

async fn until_listening(address: SocketAddr, clock: &dyn Clock) {
    while TcpStream::connect(address).await.is_err() {
        clock.sleep(CONNECT_BACKOFF).await;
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
