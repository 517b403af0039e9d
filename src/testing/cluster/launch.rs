//! Gives each broker its id, directory and ports, and starts it.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Once};

use highwater_app::cluster::InMemoryServices;
use highwater_app::{BrokerError, StartArgs, Topic, create_topics};
use highwater_config::{BrokerSettings, Listener, SecurityProtocol};
use highwater_env::{self as env, Env};
use highwater_observe::warn;
use highwater_types::BrokerId;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::TestCluster;
use crate::clock::AdvancingClock;
use crate::faults::{Chaos, Faults};
use crate::history::History;
use crate::node::ClusterBroker;
use crate::security::{ClientSettings, Security, SecurityFiles};
use crate::tap::Taps;

/// What a builder has validated.
pub(crate) struct Launch {
    pub(crate) args: StartArgs,
    /// The listeners of each broker; `None` for a single node.
    pub(crate) brokers: Option<Vec<Vec<Listener>>>,
    pub(crate) topics: Vec<Topic>,
    /// Holds the log directory of `args`, unless the caller owns that.
    pub(crate) directory: Option<TempDir>,
    pub(crate) chaos_seed: Option<u64>,
    pub(crate) history: Option<Arc<History>>,
}

impl Launch {
    /// A single node in the caller's directories.
    pub(crate) fn of(args: StartArgs) -> Self {
        let history = Some(Arc::new(History::new(args.settings.memory_bytes)));
        Self { args, brokers: None, topics: Vec::new(), directory: None, chaos_seed: None, history }
    }

    pub(crate) fn start(self) -> Result<TestCluster, BrokerError> {
        raise_descriptor_limit();
        let StartArgs { env, settings } = self.args;
        let clock = Arc::new(AdvancingClock::new(env.clock));
        let env = Env { clock: Arc::<AdvancingClock>::clone(&clock), ..env };
        let store = settings.metadata_log_dir.join("store");
        let count = self.brokers.as_ref().map_or(1, Vec::len);
        let mut cluster = TestCluster {
            brokers: Vec::new(),
            services: self.brokers.as_ref().map(|_| InMemoryServices::new(store)),
            clock,
            faults: Faults::new(self.chaos_seed.map(|seed| Chaos::new(seed, count))),
            history: self.history,
            changes: Mutex::default(),
            bootstrap_servers: String::new(),
            client_settings: ClientSettings::default(),
            data_dir: settings.metadata_log_dir.clone(),
            security_files: None,
            _directory: self.directory,
        };
        let each = match self.brokers {
            Some(listeners) => settings_of_each(&settings, listeners),
            None => vec![settings],
        };
        for settings in each {
            let faults = Arc::new(cluster.faults.share());
            let taps = Taps { faults, history: cluster.history.clone() };
            let services = cluster.services.clone();
            cluster.brokers.push(ClusterBroker::start(env.clone(), settings, taps, services)?);
        }
        let addresses = Vec::from_iter(cluster.brokers.iter().map(ClusterBroker::address));
        cluster.bootstrap_servers = addresses.join(",");
        cluster.client_settings = ClientSettings::plaintext(&cluster.bootstrap_servers);
        cluster.create_topics(self.topics)?;
        Ok(cluster)
    }
}

impl TestCluster {
    /// Keeps the files that the brokers have started with, and adds those of their clients.
    pub(crate) fn secured(
        mut self,
        security: &Security,
        files: SecurityFiles,
    ) -> Result<Self, BrokerError> {
        files.write_for_client(security, &self.brokers[0].settings, &mut self.client_settings)?;
        self.security_files = Some(files);
        Ok(self)
    }

    /// The broker that has joined last knows all others, among which it places the partitions.
    fn create_topics(&self, topics: Vec<Topic>) -> Result<(), BrokerError> {
        let newest = self.brokers.last().filter(|_| !topics.is_empty());
        let create = |broker: Arc<_>| create_topics(&broker, topics);
        newest.and_then(|broker| broker.with_run(|run| run.call_blocking(create))).transpose()?;
        let failed = |error| BrokerError::system("form the cluster")(std::io::Error::other(error));
        self.settle().map_err(failed)
    }
}

/// Broker 1 gets the HTTP ports of `first`, and the others get any free ones.
fn settings_of_each(first: &BrokerSettings, listeners: Vec<Vec<Listener>>) -> Vec<BrokerSettings> {
    let of_broker = |(id, listeners)| {
        let mut settings = with_identity(first, id, &first.metadata_log_dir);
        settings.listeners = listeners;
        if id > 1 {
            settings.http_listen =
                first.http_listen.as_deref().map(|given| any_port(given).to_string());
            settings.set_gateway_address(first.gateway_listen().as_deref().map(any_port));
        }
        settings
    };
    (1..).zip(listeners).map(of_broker).collect()
}

fn with_identity(settings: &BrokerSettings, id: u16, root: &Path) -> BrokerSettings {
    let directory = root.join(format!("broker-{id}"));
    BrokerSettings {
        node_id: BrokerId::new(id.into()),
        node_id_given: true,
        log_dirs: vec![directory.clone()],
        metadata_log_dir: directory,
        ..settings.clone()
    }
}

/// A host name becomes loopback.
fn any_port(address: &str) -> SocketAddr {
    let address = address.parse().unwrap_or(SocketAddr::from(([127, 0, 0, 1], 0)));
    SocketAddr::new(address.ip(), 0)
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

/// Broker 1 gets the ports of `first`, and the others get the next ones.
pub(crate) fn consecutive(
    first: &[Listener],
    count: u16,
) -> Result<Vec<Vec<Listener>>, BrokerError> {
    let bound = Vec::from_iter(first.iter().map(|listener| listener.port));
    let advertised = Vec::from_iter(first.iter().map(|listener| listener.advertised_port));
    let stride = (1..=u16::MAX).find(|stride| {
        [&bound, &advertised].iter().all(|ports| are_series_distinct(ports, *stride, count))
    });
    let reason = || format!("the ports leave no room for those of {count} brokers");
    let stride = stride.ok_or_else(|| BrokerError::setting("listeners", reason()))?;
    let of_broker = |index: u16| {
        let mut listeners = first.to_vec();
        for listener in &mut listeners {
            let ports = [&mut listener.port, &mut listener.advertised_port];
            ports.into_iter().filter(|port| **port != 0).for_each(|port| *port += index * stride);
        }
        listeners
    };
    Ok((0..count).map(of_broker).collect())
}

/// True if each port but 0 can begin a series of `count` ports that are `stride` apart.
fn are_series_distinct(ports: &[u16], stride: u16, count: u16) -> bool {
    let firsts: HashSet<u16> = ports.iter().copied().filter(|port| *port != 0).collect();
    let mut taken = HashSet::new();
    firsts.into_iter().all(|first| {
        let port = |index: u16| first.checked_add(index.checked_mul(stride)?);
        (0..count).all(|index| port(index).is_some_and(|port| taken.insert(port)))
    })
}

/// Puts listeners that were meant for separate hosts on all addresses of this one. A port that
/// several have stays with the first, where it still serves as the bootstrap address of all. The
/// others get free ports.
pub(crate) fn on_one_host(
    mut brokers: Vec<Vec<Listener>>,
) -> Result<Vec<Vec<Listener>>, BrokerError> {
    let mut owners: HashMap<u16, String> = HashMap::new();
    for listener in brokers.iter_mut().flatten() {
        "0.0.0.0".clone_into(&mut listener.host);
        match owners.get(&listener.port) {
            None if listener.port == 0 => {}
            None => drop(owners.insert(listener.port, listener.name.clone())),
            Some(owner) if *owner == listener.name => {
                listener.port = 0;
                listener.advertised_port = 0;
            }
            // A client would get the addresses and the security of another listener.
            Some(owner) => {
                let Listener { name, port, .. } = listener;
                let reason = format!("the listeners {owner} and {name} both have the port {port}");
                return Err(BrokerError::setting("advertised.listeners", reason));
            }
        }
    }
    Ok(brokers)
}

/// Returns a `listener.security.protocol.map` for the lists of listeners in `advertised`. A name
/// that is not that of a protocol gets `default`.
pub(crate) fn protocol_map(advertised: &[String], default: SecurityProtocol) -> String {
    let entries = advertised.iter().flat_map(|list| list.split(','));
    let names = entries.filter_map(|entry| Some(entry.split_once("://")?.0.trim()));
    let names = BTreeSet::from_iter(names.map(str::to_ascii_uppercase));
    let pair =
        |name: &String| format!("{name}:{}", SecurityProtocol::named(name).unwrap_or(default));
    Vec::from_iter(names.iter().map(pair)).join(",")
}
