//! Starts and stops a broker.
//!
//! The documentation for embedders, with its examples, is that of the module `highwater::app`.

#![deny(unsafe_code)]

mod blueprint;
mod cache_directory;
pub mod cluster;
mod embedded;
mod gateway;
mod hosted;
pub mod journal;
#[cfg(test)]
mod metrics_page;
pub mod migrated;
mod mirror;
mod preflight;
pub mod sasl;
pub mod store;
mod tls;
mod unenforced;

use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::SessionFactory;
use highwater_broker::{Broker, CloseError, OpenBroker};
use highwater_config::BrokerSettings;
use highwater_env::{self as env, ByteBudget, Env, Shutdown};
use highwater_kafka::intercept::Interception;
use highwater_kafka::network::{self, BindError, Server};
use highwater_metadata::{ConfigResource, Endpoint, Image, OpenMetadataError};
use highwater_mirror::Mirror;
use highwater_monitoring::{BoundGateway, Gateway, StartupProbes};
use highwater_observe::{Health, Metrics, Phase, info, warn};
use highwater_storage::OpenDirectoryError;
use highwater_storage::remote::RemoteStorage;

pub use self::blueprint::Blueprint;
pub use self::blueprint::Topic;
use self::cluster::{Join, Network};
pub use self::embedded::{EmbeddedBroker, EmbeddedBrokerBuilder};
pub use self::hosted::BrokerError;
pub use self::hosted::{HostOptions, Hosted};
pub use self::preflight::{ClaimedStorage, Preflight};
use self::store::CheckedStore;
pub use self::{blueprint::create_topics, blueprint::log_notes, hosted::runtime_builder};

/// How long shutdown waits for in-flight requests to complete.
///
/// Container runtimes kill a process ten seconds after SIGTERM; the rest of that time is left for
/// syncing the logs.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The resident size is at most twice the memory budget, and this much.
const BASE_RESIDENT_BYTES: u64 = 16 << 20;
const BUDGET_BYTES_MIN: u64 = 1 << 20;
/// Below this memory limit, socket buffers get a fixed size. They count against the limit, and the
/// kernel would let each grow to several MiB.
const SOCKET_AUTOTUNING_MIN_BYTES: u64 = 1 << 30;
/// The fixed socket buffer size, which is Kafka's default.
const SOCKET_BUFFER_BYTES: i32 = 100 << 10;

/// The arguments of [`start`].
#[derive(Debug)]
pub struct StartArgs {
    /// The clock, random source and file system; normally [`Env::system`].
    pub env: Env,
    /// The settings, as returned by [`config::load`](highwater_config::load()).
    pub settings: BrokerSettings,
}

/// Why the broker failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A log directory is locked by another process, belongs to another node, or is corrupt or
    /// unreadable.
    #[error(transparent)]
    Directory(#[from] OpenDirectoryError),
    /// A Kafka listener cannot be bound, or its TLS or SASL settings are invalid.
    #[error(transparent)]
    Listener(#[from] BindError),
    /// The HTTP listener or the gateway cannot be bound.
    #[error("the HTTP port {address} cannot be bound: {source}")]
    Http {
        /// The configured address.
        address: String,
        /// The underlying error.
        source: io::Error,
    },
    /// The metadata log is unreadable, corrupt or not supported.
    #[error(transparent)]
    Metadata(#[from] OpenMetadataError),
    /// The object store of a single node cannot be used.
    #[error("{url} cannot be read or written: {source}")]
    Store {
        /// The address of the store.
        url: highwater_config::StoreUrl,
        /// The underlying error.
        source: io::Error,
    },
    /// The store or the etcd of a cluster does not admit this broker.
    #[error("{subject}: {reason}")]
    Cluster {
        /// The address of the store or of etcd.
        subject: String,
        /// The cause and the remedy.
        reason: String,
    },
    /// The mirror cannot run on this node.
    #[error("{}: {reason}", path.display())]
    Mirror {
        /// The properties file of the mirror.
        path: std::path::PathBuf,
        /// The cause and the remedy.
        reason: String,
    },
}

/// A running broker.
///
/// Dropping it without calling [`Running::stop`] leaves the log directories as a crash would, and
/// the next startup recovers them.
#[derive(Debug)]
pub struct Running {
    /// First, so that a broker that is dropped ends its mirror before anything else.
    mirror: Option<Mirror>,
    broker: Arc<Broker>,
    server: Server,
    http: Option<Gateway>,
    gateway: gateway::Serving,
    addresses: Vec<SocketAddr>,
    health: Arc<Health>,
    shutdown: Shutdown,
    _key_refresh: sasl::KeyRefresh,
    _cache: Option<Arc<cache_directory::CacheDirectory>>,
}

/// Starts a broker on the current Tokio runtime. It accepts requests once this returns.
///
/// A broker of a cluster (`highwater.etcd`) waits for etcd and the object store, which may take any
/// time. Dropping the future ends that wait.
///
/// # Errors
///
/// Fails if a port cannot be bound, or if the log directories or the metadata log cannot be opened.
pub async fn start(args: StartArgs) -> Result<Running, StartError> {
    start_intercepted(args, None, None).await
}

/// Like [`start`]. Only a test broker has an `interception`, and only one of a test cluster is
/// `in_memory`.
async fn start_intercepted(
    args: StartArgs,
    interception: Option<Interception>,
    in_memory: Option<cluster::InMemoryLink>,
) -> Result<Running, StartError> {
    match args.settings.etcd() {
        None => start_node(args, interception, None, &mut None).await,
        Some(_) => {
            let state = cluster::JoinState::default();
            let network = Network { in_memory, ..Network::default() };
            Box::pin(cluster::start(args, network, interception, Join::First, state)).await
        }
    }
}

/// Starts a single node, or a broker that was `admitted` to a cluster. Its `probes` keep the HTTP
/// port until the logs are open, so that liveness probes keep passing.
async fn start_node(
    args: StartArgs,
    interception: Option<Interception>,
    admitted: Option<(cluster::Admission, cluster::SharedMetadata)>,
    probes: &mut Option<StartupProbes>,
) -> Result<Running, StartError> {
    let StartArgs { env, settings } = args;
    let health = Arc::new(Health::default());
    let shutdown = Shutdown::default();
    let bound = network::bind(&settings).await?.intercepted_by(interception);
    let http_listen = if probes.is_none() { settings.http_listen.clone() } else { None };
    let mut http = bind_http(http_listen).await?;
    let gateway = bind_http(settings.gateway_listen()).await?;
    let addresses = bound.addresses().to_vec();
    let settings = settings.with_bound_ports(&addresses);
    let (broker, mirror) = blocking({
        let health = Arc::clone(&health);
        let shutdown = shutdown.clone();
        let addresses = addresses.clone();
        move || {
            migrated::reject(env.files.as_ref(), &settings.metadata_log_dir)?;
            let mirror_config = mirror::read_config(&settings)?;
            let (admission, metadata) = admitted.unzip();
            let preflight = Preflight::read(&env, settings.clone())?.sharing(metadata)?;
            let stores =
                tls::load(&env, &settings, &addresses, preflight.image(), preflight.node_id())?;
            let sasl = sasl::load(&env, &settings, &addresses, &preflight)?;
            let broker = if let Some(admission) = admission {
                admission.open(claim(env, preflight, None, health, shutdown)?.0)?
            } else {
                let store = CheckedStore::configured(&env, &settings, &preflight)?;
                let (args, store) = claim(env, preflight, store, health, shutdown)?;
                Broker::open_with_store(args, store)?
            };
            broker.tls.install(stores);
            sasl.install(&broker)?;
            let mirror = mirror::start(&broker, mirror_config)?;
            Ok((broker, mirror))
        }
    })
    .await?;
    if let Some(probes) = probes.take() {
        probes.stop().await;
        http = bind_http(broker.settings.http_listen.clone()).await?;
    }
    let http = http.map(|bound| bound.serve(SessionFactory::new(Arc::clone(&broker))));
    let key_refresh = sasl::KeyRefresh::start(&broker).await;
    let server = network::serve(bound, Arc::clone(&broker));
    let gateway = gateway::Serving::start(gateway, &broker);
    health.enter(Phase::Ready);
    write_auxiliary_metadata(&broker);
    Ok(Running {
        mirror,
        broker,
        server,
        http,
        gateway,
        addresses,
        health,
        shutdown,
        _key_refresh: key_refresh,
        _cache: None,
    })
}

/// Writes the metadata files that only Kafka needs, in the background so as not to delay startup.
fn write_auxiliary_metadata(broker: &Arc<Broker>) {
    let metadata = Arc::clone(&broker.metadata);
    drop(env::spawn_blocking(move || {
        if let Err(error) = metadata.write_auxiliary_files() {
            warn!(%error, "failed to write the auxiliary files of the metadata log; only Kafka needs them, and it recreates them");
        }
    }));
}

impl Running {
    /// Returns the bound addresses of the Kafka listeners, in the order of the settings.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Returns the advertised `host:port` of the first listener, for `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> String {
        let Some(listener) = self.broker.settings.listeners.first() else { return String::new() };
        let host = &listener.advertised_host;
        let port = listener.advertised_port;
        match host.parse::<Ipv6Addr>() {
            Ok(address) => format!("[{address}]:{port}"),
            Err(_) => format!("{host}:{port}"),
        }
    }

    /// Returns the bound address of the HTTP listener, if it is enabled.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http.as_ref().map(Gateway::address)
    }

    /// Returns the bound address of the gateway, if `highwater.gateway.listen` is set.
    pub fn gateway_address(&self) -> Option<SocketAddr> {
        self.gateway.address()
    }

    /// Returns the URL under which this machine reaches the gateway, if it is enabled.
    pub fn gateway_url(&self) -> Option<String> {
        self.gateway.url()
    }

    /// Returns the broker's internals, which are not part of the documented API.
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Completes when the broker has failed and must be stopped, because no log directory is
    /// online, or because its cluster has fenced it. Cancel safe.
    pub async fn failed(&self) {
        self.shutdown.requested().await;
    }

    /// Shuts down cleanly: stops accepting connections, completes in-flight requests, syncs all
    /// logs and writes the clean shutdown marker.
    ///
    /// Waits at most [`DRAIN_TIMEOUT`] for the requests, and as long as the disk needs for the
    /// rest.
    ///
    /// # Errors
    ///
    /// Fails if a log directory or the metadata log cannot be synced and closed. The next startup
    /// then runs recovery.
    pub async fn stop(self) -> Result<(), CloseError> {
        self.health.enter(Phase::Stopping);
        if let Some(mirror) = self.mirror {
            // The mirror's thread has reported a panic itself.
            let _ = env::spawn_blocking(move || drop(mirror)).await;
        }
        self.broker.prepare_handover().await;
        self.gateway.end_tasks().await;
        // Group members waiting for a rebalance would delay the shutdown.
        self.broker.stop_groups();
        self.broker.stop_transactions();
        tokio::join!(
            self.server.stop(DRAIN_TIMEOUT),
            self.gateway.stop(DRAIN_TIMEOUT),
            self.broker.stop_dead_letters(DRAIN_TIMEOUT),
        );
        let broker = self.broker;
        let closed = env::spawn_blocking(move || broker.close()).await;
        if let Some(http) = self.http {
            http.stop().await;
        }
        closed.unwrap_or(Err(CloseError::Panicked))
    }
}

/// Runs `work` on the blocking pool, propagating its panic.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    match env::spawn_blocking(work).await {
        Ok(result) => result,
        Err(panic) => std::panic::resume_unwind(panic.into_panic()),
    }
}

/// Claims the validated directories and opens a broker on them, without any listener.
pub async fn open_checked(env: Env, preflight: Preflight) -> Result<Arc<Broker>, StartError> {
    open_without_listeners(env, preflight, None, Broker::open_with_store).await
}

/// As [`open_checked`], for commands that examine or change the logs: no interrupted move is
/// resumed, and nothing is tiered.
pub async fn open_for_inspection(
    env: Env,
    preflight: Preflight,
    store: Option<CheckedStore>,
) -> Result<Arc<Broker>, StartError> {
    open_without_listeners(env, preflight, store, Broker::open_for_inspection).await
}

type Open = fn(OpenBroker, Option<Arc<RemoteStorage>>) -> Result<Arc<Broker>, OpenDirectoryError>;

async fn open_without_listeners(
    env: Env,
    preflight: Preflight,
    store: Option<CheckedStore>,
    open: Open,
) -> Result<Arc<Broker>, StartError> {
    blocking(move || {
        let (args, store) = claim(env, preflight, store, Arc::default(), Shutdown::default())?;
        Ok(open(args, store)?)
    })
    .await
}

fn claim(
    env: Env,
    preflight: Preflight,
    store: Option<CheckedStore>,
    health: Arc<Health>,
    shutdown: Shutdown,
) -> Result<(OpenBroker, Option<Arc<RemoteStorage>>), StartError> {
    let ClaimedStorage { settings, directories, failed, metadata } = preflight.claim(&env)?;
    unenforced::warn(&settings, &metadata.image());
    let settings = with_overrides(&settings, &metadata.image());
    let budget = ByteBudget::new(settings.memory_bytes);
    let args = OpenBroker {
        env,
        settings: Arc::new(settings),
        metadata: Arc::new(metadata),
        directories,
        failed_directories: failed,
        budget,
        metrics: Arc::new(Metrics::default()),
        health,
        shutdown,
    };
    let store = store.map(|store| store.attach(&args)).transpose()?;
    Ok((args, store))
}

async fn bind_http(address: Option<String>) -> Result<Option<BoundGateway>, StartError> {
    let Some(address) = address else { return Ok(None) };
    match BoundGateway::bind(&address).await {
        Ok(bound) => Ok(Some(bound)),
        Err(source) => Err(StartError::Http { address, source }),
    }
}

/// Adapts `settings` to a hard memory limit, such as that of [`env::memory_limit`].
///
/// Lowers the memory budget until the resident size that it implies fits into `limit_bytes`.
/// Below 1 GiB it also gives socket buffers a fixed size.
pub fn within_memory_limit(settings: BrokerSettings, limit_bytes: Option<u64>) -> BrokerSettings {
    let mut settings = BrokerSettings { memory_limit_bytes: limit_bytes, ..settings };
    let Some(limit) = limit_bytes else { return settings };
    let budget_max = (limit.saturating_sub(BASE_RESIDENT_BYTES) / 2).max(BUDGET_BYTES_MIN);
    let budget_max = usize::try_from(budget_max).unwrap_or(usize::MAX);
    if settings.memory_bytes > budget_max {
        info!(
            configured = settings.memory_bytes,
            budget = budget_max,
            limit,
            "lowering highwater.memory.bytes to fit the memory limit of the container or machine"
        );
        settings.memory_bytes = budget_max;
    }
    if limit < SOCKET_AUTOTUNING_MIN_BYTES {
        let bounded = |bytes| if bytes > 0 { bytes } else { SOCKET_BUFFER_BYTES };
        settings.socket_receive_buffer_bytes = bounded(settings.socket_receive_buffer_bytes);
        settings.socket_send_buffer_bytes = bounded(settings.socket_send_buffer_bytes);
    }
    settings
}

/// Returns the recommended size limit for Tokio's blocking pool.
///
/// Further work waits in the pool's queue, at most a few items per connection. Recovery threads are
/// added on top, because they are occupied for a long time.
pub fn blocking_threads_max(settings: &BrokerSettings) -> usize {
    let recovering = settings.num_recovery_threads_per_data_dir * settings.log_dirs.len();
    settings.request_threads_max() + recovering
}

/// Applies the dynamic broker configs stored in the metadata, including those that only take effect
/// at startup.
fn with_overrides(settings: &BrokerSettings, image: &Image) -> BrokerSettings {
    let of_this_broker = image.overrides(&ConfigResource::Broker(settings.node_id));
    let of_all_brokers = image.overrides(&ConfigResource::ClusterDefault);
    if of_this_broker.is_empty() && of_all_brokers.is_empty() {
        return settings.clone();
    }
    settings.with_dynamic(&of_this_broker, &of_all_brokers)
}

fn endpoints(settings: &BrokerSettings) -> Vec<Endpoint> {
    let endpoint = |listener: &highwater_config::Listener| Endpoint {
        name: listener.name.clone(),
        host: listener.advertised_host.clone(),
        port: listener.advertised_port,
        security_protocol: settings.security_protocol(listener) as i16,
    };
    settings.listeners.iter().map(endpoint).collect()
}
