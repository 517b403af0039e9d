//! One broker process. Like `highwater` itself, it joins again whenever it has left the cluster.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use highwater_app::cluster::{self, Join, JoinState, Network};
use highwater_app::{Running, StartArgs};
use highwater_broker::Broker;
use highwater_config::BrokerSettings;
use highwater_env::Env;
use parking_lot::Mutex;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::watch;

use super::gates::ProcessId;
use super::links::{Outside, Relays};
use crate::trace;

const RESTART_DELAY_MS: i64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Stop,
    Kill,
}

pub struct Process {
    pub id: ProcessId,
    pub status: Arc<Status>,
    ending: watch::Sender<Option<Ending>>,
    thread: JoinHandle<()>,
    outside: Arc<Outside>,
}

#[derive(Default)]
pub struct Status {
    serving: Mutex<Option<Arc<Incarnation>>>,
    /// How often it has left the cluster against its will.
    pub departures: AtomicUsize,
    /// With a faulty disk, joining may fail at any time.
    pub has_faulty_disk: AtomicBool,
    /// Why the last first start has failed. A supervisor then starts it again.
    pub refusal: Mutex<Option<String>>,
}

/// A broker that has joined, and has not noticed that it has left.
pub struct Incarnation {
    pub broker: Arc<Broker>,
    pub addresses: Vec<SocketAddr>,
    pub gateway: Option<SocketAddr>,
    pub runtime: Handle,
}

impl Process {
    /// `settings` gets the URL of etcd. Does not wait for the broker to join.
    pub fn start(
        outside: &Arc<Outside>,
        env: Env,
        settings: impl FnOnce(String) -> BrokerSettings,
    ) -> Self {
        let (id, clock) = outside.gates.add_process();
        let front = outside.front(id);
        let (ending, ordered) = watch::channel(None);
        let supervisor = Supervisor {
            env,
            settings: settings(front.url()),
            network: Network {
                in_memory: None,
                clock,
                s3_endpoint: Some(front.url()),
                peer_detour: Some(Relays::new(Arc::clone(outside), id)),
            },
            status: Arc::default(),
            ending: ordered,
            outside: Arc::clone(outside),
        };
        trace::detail(format_args!(
            "process {id} starts as broker {}",
            supervisor.settings.node_id
        ));
        let status = Arc::clone(&supervisor.status);
        let thread = thread::spawn(move || {
            supervisor.run();
            supervisor.outside.gates.kill(id);
            drop(front);
        });
        Self { id, status, ending, thread, outside: Arc::clone(outside) }
    }

    /// Does not wait. A killed process acknowledges nothing more that it has not stored.
    pub fn end(&self, ending: Ending) {
        trace::detail(format_args!("process {}: {ending:?}", self.id));
        if ending == Ending::Kill {
            self.outside.gates.kill(self.id);
            self.status.serving.lock().take();
        }
        self.ending.send_replace(Some(ending));
    }

    pub fn has_ended(&self) -> bool {
        self.thread.is_finished()
    }
}

impl Status {
    pub fn serving(&self) -> Option<Arc<Incarnation>> {
        self.serving.lock().clone()
    }
}

struct Supervisor {
    env: Env,
    settings: BrokerSettings,
    network: Network,
    status: Arc<Status>,
    ending: watch::Receiver<Option<Ending>>,
    outside: Arc<Outside>,
}

impl Supervisor {
    fn run(&self) {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let mut join = Join::First;
        let state = JoinState::default();
        loop {
            let args = StartArgs { env: self.env.clone(), settings: self.settings.clone() };
            let joining = cluster::join(args, self.network.clone(), join, state.clone());
            let running = match runtime.block_on(self.unless_ended(joining)) {
                Err(_) => return runtime.shutdown_background(),
                Ok(Ok(running)) => running,
                Ok(Err(error)) => {
                    self.report_refusal(join, error.to_string());
                    continue;
                }
            };
            join = Join::Again;
            match self.serve(&runtime, &running) {
                Some(Ending::Kill) => return kill(runtime, running),
                // Its outcome depends on faults that are not known here.
                Some(Ending::Stop) | None => drop(runtime.block_on(running.stop())),
            }
        }
    }

    /// Returns `None` if the broker has left the cluster.
    fn serve(&self, runtime: &Runtime, running: &Running) -> Option<Ending> {
        *self.status.serving.lock() = Some(Arc::new(Incarnation {
            broker: Arc::clone(running.broker()),
            addresses: running.addresses().to_vec(),
            gateway: running.gateway_address(),
            runtime: runtime.handle().clone(),
        }));
        let ending = runtime.block_on(self.unless_ended(running.failed())).err();
        if ending.is_none() {
            trace::cover("brokers that left the cluster");
            self.status.departures.fetch_add(1, Ordering::AcqRel);
        }
        self.status.serving.lock().take();
        ending
    }

    fn report_refusal(&self, join: Join, error: String) {
        let is_killed = self.ending.borrow().is_some();
        let is_explained = self.status.has_faulty_disk.load(Ordering::Acquire) || is_killed;
        assert!(join == Join::First || is_explained, "a broker that had joined exits: {error}");
        trace::detail(format_args!("broker {} fails to start: {error}", self.settings.node_id));
        *self.status.refusal.lock() = Some(error);
        self.outside.gates.wait(RESTART_DELAY_MS, Duration::from_secs(1));
    }

    async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Result<T, Ending> {
        let mut ending = self.ending.clone();
        tokio::select! {
            biased;
            ending = ending.wait_for(Option::is_some) => {
                Err(ending.ok().and_then(|ending| *ending).unwrap_or(Ending::Kill))
            }
            result = work => Ok(result),
        }
    }
}

/// Closes the ports at once. The threads end later, and nothing that they send arrives.
fn kill(runtime: Runtime, running: Running) {
    let broker = Arc::clone(running.broker());
    let handle = runtime.handle().clone();
    runtime.shutdown_background();
    let _context = handle.enter();
    drop(running);
    drop(broker.close());
}
