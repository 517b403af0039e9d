//! Gives each broker its id, directory and ports, and starts it.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Once};

use highwater_app::cluster::InMemoryServices;
use highwater_app::{BrokerError, StartArgs, Topic, create_topics};
use highwater_config::{BrokerSettings, Listener};
use highwater_env::{self as env, Env};
use highwater_kafka::faults::Faults;
use highwater_observe::warn;
use highwater_types::BrokerId;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::TestCluster;
use crate::clock::AdvancingClock;
use crate::node::ClusterBroker;
use crate::security::{ClientSettings, Security, SecurityFiles};

/// What a builder has validated.
pub(crate) struct Launch {
    pub(crate) args: StartArgs,
    /// The listeners of each broker; `None` for a single node.
    pub(crate) brokers: Option<Vec<Vec<Listener>>>,
    pub(crate) topics: Vec<Topic>,
    /// Holds the log directory of `args`, unless the caller owns that.
    pub(crate) directory: Option<TempDir>,
}

impl Launch {
    pub(crate) fn start(self) -> Result<TestCluster, BrokerError> {
        raise_descriptor_limit();
        let StartArgs { env, settings } = self.args;
        let clock = Arc::new(AdvancingClock::new(env.clock));
        let env = Env { clock: Arc::<AdvancingClock>::clone(&clock), ..env };
        let store = settings.metadata_log_dir.join("store");
        let mut cluster = TestCluster {
            brokers: Vec::new(),
            services: self.brokers.as_ref().map(|_| InMemoryServices::new(store)),
            clock,
            faults: Faults::default(),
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
            let faults = cluster.faults.share();
            let services = cluster.services.clone();
            cluster.brokers.push(ClusterBroker::start(env.clone(), settings, faults, services)?);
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
