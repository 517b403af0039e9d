//! Starts a broker of a cluster (`docs/internals/decisions/27-cluster.md`): it takes a node id,
//! reads the shared metadata, and then starts as a single node does on an empty directory.
//!
//! - `services` checks etcd and the store, and has those of a test cluster.
//! - `metadata` creates the cluster, or converts it from the format of a migration.

mod metadata;
mod services;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use highwater_broker::peers::PeerListener;
use highwater_broker::{Broker, Joining, OpenBroker, off_thread};
use highwater_config::{BrokerSettings, Durability};
use highwater_env::{Env, Mistake, Unsynced};
use highwater_kafka::intercept::Interception;
use highwater_metadata::Image;
use highwater_metadata::etcd::{Candidacy, Deposed, Incarnation, Member, NodeChoice};
use highwater_metadata::shared_log::{LastApplied, SharedLog};
use highwater_monitoring::StartupProbes;
use highwater_observe::{LogInterval, warn};
use highwater_storage::OpenDirectoryError;
use highwater_storage::remote::wal::WalId;
use highwater_storage::remote::{RemoteStorage, Store};

pub(crate) use self::services::JoinError;
pub use self::services::{InMemoryLink, InMemoryServices, Network, Services};
use super::cache_directory::CacheDirectory;
use super::{Running, StartArgs, StartError};

const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// The multiple of `highwater.wal.replay.bytes` that the logs take while uploads lag.
const DISK_FACTOR: u64 = 5;
/// A joining broker makes a running one write a snapshot, but may first get an entry that was begun
/// before it appeared.
const METADATA_RETRIES_MAX: usize = 2;
const PEER_SETTING: &str = "highwater.cluster.listen";

/// Whether the settings have worked in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Join {
    First,
    /// After leaving the cluster, a broker waits out a refusal by etcd or the store like an outage.
    Again,
}

/// What a process keeps outside its calls of [`join`].
#[derive(Clone, Debug, Default)]
pub struct JoinState {
    /// Holds the node id until the call returns.
    attempt: Arc<Mutex<Option<Arc<Incarnation>>>>,
    metadata: LastApplied,
}

impl JoinState {
    /// Gives the node id up, so that nobody waits for its lease to expire. For a `join` that has
    /// failed or was dropped.
    pub async fn abandon(&self) {
        if let Some(incarnation) = self.replace(None) {
            off_thread(move || incarnation.resign()).await;
        }
    }

    fn replace(&self, incarnation: Option<Arc<Incarnation>>) -> Option<Arc<Incarnation>> {
        let mut attempt = self.attempt.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut attempt, incarnation)
    }
}

/// As [`super::start`], for a broker of a cluster.
///
/// # Errors
///
/// Fails if a port, the directory or the metadata cannot be used.
pub async fn join(
    args: StartArgs,
    network: Network,
    join: Join,
    state: JoinState,
) -> Result<Running, StartError> {
    Box::pin(start(args, network, None, join, state)).await
}

/// Returns once this broker has joined. Outages of etcd and of the store are waited out.
pub(super) async fn start(
    StartArgs { env, settings }: StartArgs,
    network: Network,
    interception: Option<Interception>,
    join: Join,
    state: JoinState,
) -> Result<Running, StartError> {
    if settings.topic_defaults.durability != Durability::Fsync {
        warn!(
            "highwater.durability has no effect in a cluster; every response waits for the object store"
        );
    }
    let env = Env { files: Arc::new(Unsynced::for_cache(env.files)), ..env };
    let clock = Arc::clone(&network.clock);
    let mut starting = Starting { env, settings, network, join, state, cache: None };
    let failure_log = LogInterval::<10>::new();
    let mut probes = None;
    let mut metadata_retries = 0..METADATA_RETRIES_MAX;
    loop {
        if probes.is_none() {
            let bound = super::bind_http(starting.settings.http_listen.clone()).await?;
            let clock = Arc::clone(&starting.env.clock);
            probes = bound.map(|bound| bound.serve_startup(&starting.settings, clock));
        }
        let error = match starting.try_to_join(&mut probes, interception.clone()).await {
            Ok(running) => return Ok(running),
            Err(Failure::Final(error)) => return Err(error),
            Err(Failure::DamagedMetadata(_)) if metadata_retries.next().is_some() => continue,
            Err(Failure::Refused(error) | Failure::DamagedMetadata(error))
                if join == Join::First || Mistake::ExitWhenJoiningAgain.is_planted() =>
            {
                return Err(error);
            }
            Err(Failure::Refused(error) | Failure::DamagedMetadata(error)) => error.to_string(),
            Err(Failure::Transient(error)) => error,
            Err(Failure::Overtaken) => continue,
        };
        if failure_log.is_due(clock.monotonic().as_secs()) {
            warn!(error, "cannot join the cluster; retrying");
        }
        clock.sleep(RETRY_BACKOFF).await;
    }
}

enum Failure {
    Final(StartError),
    /// By etcd or the store.
    Refused(StartError),
    /// An entry of the metadata log is lost or invalid.
    DamagedMetadata(StartError),
    Transient(String),
    /// Another broker has created or converted the cluster.
    Overtaken,
}

impl From<JoinError> for Failure {
    fn from(error: JoinError) -> Self {
        match error {
            JoinError::Unavailable(text) => Self::Transient(text),
            JoinError::Overtaken => Self::Overtaken,
            JoinError::Refused { subject, reason } => {
                Self::Refused(StartError::Cluster { subject, reason })
            }
        }
    }
}

impl From<OpenDirectoryError> for Failure {
    fn from(error: OpenDirectoryError) -> Self {
        Self::Final(error.into())
    }
}

#[derive(Clone, Debug)]
struct Starting {
    env: Env,
    settings: BrokerSettings,
    network: Network,
    join: Join,
    state: JoinState,
    /// Set once etcd and the store have been accepted.
    cache: Option<Arc<CacheDirectory>>,
}

/// What one attempt has before it takes a node id.
struct Prepared {
    services: Services,
    cluster_id: String,
    directory: PathBuf,
    peers: PeerListener,
}

/// What a broker with a node id needs to open.
#[derive(Debug)]
pub(super) struct Admission {
    incarnation: Arc<Incarnation>,
    store: Arc<Store>,
    peers: PeerListener,
}

/// The metadata log of the cluster, and its image at startup.
pub(super) type SharedMetadata = (SharedLog, Image);

impl Starting {
    async fn try_to_join(
        &mut self,
        probes: &mut Option<StartupProbes>,
        interception: Option<Interception>,
    ) -> Result<Running, Failure> {
        let mut this = self.clone();
        let (prepared, this) = off_thread(move || (this.prepare(), this)).await;
        self.cache = this.cache;
        let (prepared, candidacy) = prepared?;
        let joined = candidacy.join(&prepared.services.etcd).await;
        let incarnation = Arc::new(joined.map_err(|error| prepared.services.etcd_error(error))?);
        self.state.replace(Some(Arc::clone(&incarnation)));
        let this = self.clone();
        let held = Arc::clone(&incarnation);
        let started = async {
            let (settings, admitted) = off_thread(move || this.admit(prepared, held)).await?;
            let args = StartArgs { env: self.env.clone(), settings };
            super::start_node(args, interception, Some(admitted), probes)
                .await
                .map_err(Failure::Final)
        };
        let failure = match started.await {
            Ok(running) => {
                self.state.replace(None);
                return Ok(Running { _cache: self.cache.clone(), ..running });
            }
            // The cause has been logged, and the error names only the step that has noticed it.
            Err(Failure::Final(_) | Failure::Refused(_) | Failure::DamagedMetadata(_))
                if incarnation.was_lost() =>
            {
                Failure::Transient(Deposed.to_string())
            }
            Err(failure) => failure,
        };
        self.state.abandon().await;
        Err(failure)
    }

    /// Checks the directory, etcd and the store, and only then changes any of them. Blocks.
    fn prepare(&mut self) -> Result<(Prepared, Candidacy), Failure> {
        let env = &self.env;
        let settings = &self.settings;
        let path = &settings.metadata_log_dir;
        if settings.log_dirs != [path.clone()] {
            let reason = "a broker of a cluster has one directory, which is a cache; list one in \
                log.dirs, and do not set metadata.log.dir";
            let reason = reason.to_owned();
            return Err(OpenDirectoryError::CannotServe { path: path.clone(), reason }.into());
        }
        CacheDirectory::check(env, path)?;
        let services = Services::connect(settings, &self.network)?;
        services.store.report_outages_early();
        services.etcd.report_outages_early();
        let view = services.inspect()?;
        // A broker that joins again can do without it, whatever has happened to it.
        if self.cache.is_none() && self.join == Join::First {
            services.check_wal_store(&view, settings)?;
        }
        let found = view.state;
        match (&found, &settings.cluster_id) {
            (None, _) if self.network.in_memory.is_some() => {}
            (None, _) => services.check_store(env.random.as_ref())?,
            (Some(stored), Some(expected)) if stored.value.cluster_id != *expected => {
                let found = stored.value.cluster_id.escape_debug();
                let reason =
                    format!("it holds the cluster {found}, not highwater.cluster.id={expected}");
                return Err(services.refusal(reason).into());
            }
            (Some(_), _) => {}
        }
        let peers = PeerListener::bind(settings, self.network.peer_detour.clone())
            .map_err(|source| OpenDirectoryError::Io { path: PEER_SETTING.into(), source })?;
        let needed_bytes = settings.wal().replay_bytes.saturating_mul(DISK_FACTOR);
        let cache = match &mut self.cache {
            Some(cache) => cache,
            none => {
                let cache = CacheDirectory::lock(env, path)?;
                cache.warn_if_below(needed_bytes);
                none.insert(Arc::new(cache))
            }
        };
        let state = services.initialize(env, settings, found)?;
        let wal = WalId {
            term: state.head().unwrap_or_default().sequence,
            random: env.random.next_u64(),
        };
        let lease = (env.random.next_u64() >> 1).max(1).cast_signed();
        let wal_store = services.store.wal_store().map(|store| store.location.clone());
        let candidacy = Candidacy {
            member: Member { wal, lease, peer: peers.advertisement(), wal_store },
            node: match settings.node_id_given {
                true => NodeChoice::Configured(settings.node_id),
                false => NodeChoice::Preferred(cache.node_id()?),
            },
            stale_lease: cache.replace_lease(lease)?,
        };
        let directory = cache.renew(needed_bytes)?;
        Ok((Prepared { services, cluster_id: state.cluster_id, directory, peers }, candidacy))
    }

    /// Blocks.
    fn admit(
        &self,
        Prepared { services, cluster_id, directory, peers }: Prepared,
        incarnation: Arc<Incarnation>,
    ) -> Result<(BrokerSettings, (Admission, SharedMetadata)), Failure> {
        let node_id = incarnation.node_id();
        let store = Arc::clone(&services.store);
        self.cache.iter().try_for_each(|cache| cache.set_node_id(node_id))?;
        let metadata = SharedLog::open(
            &self.env,
            Arc::clone(&incarnation),
            Arc::clone(&store),
            &cluster_id,
            self.state.metadata.clone(),
        );
        let metadata = metadata.map_err(|error| {
            let is_damage = error.kind() == io::ErrorKind::InvalidData;
            match services.restore_error(error).into() {
                Failure::Refused(error) if is_damage => Failure::DamagedMetadata(error),
                failure => failure,
            }
        })?;
        let settings = BrokerSettings {
            cluster_id: Some(cluster_id),
            node_id,
            log_dirs: vec![directory.clone()],
            metadata_log_dir: directory,
            ..self.settings.clone()
        };
        Ok((settings, (Admission { incarnation, store, peers }, metadata)))
    }
}

impl Admission {
    /// Blocks.
    pub(super) fn open(self, args: OpenBroker) -> Result<Arc<Broker>, OpenDirectoryError> {
        let Self { incarnation, store, peers } = self;
        let storage = attach(&args, store)?;
        let joining = Joining { incarnation: Arc::clone(&incarnation), storage, peers };
        let broker = Broker::open_in_cluster(args, joining)?;
        super::unenforced::leave_on_acls(&broker, incarnation);
        Ok(broker)
    }
}

/// Opens a broker that can read and upload the segments of a cluster, for the commands. It has no
/// write-ahead log, and so never deletes an object.
pub async fn open_detached(
    env: Env,
    preflight: super::Preflight,
    store: Arc<Store>,
) -> Result<Arc<Broker>, StartError> {
    super::blocking(move || {
        let (args, _) = super::claim(env, preflight, None, Arc::default(), Default::default())?;
        let storage = attach(&args, store)?;
        Ok(Broker::open_for_inspection(args, Some(storage))?)
    })
    .await
}

fn attach(args: &OpenBroker, store: Arc<Store>) -> Result<Arc<RemoteStorage>, OpenDirectoryError> {
    let path = args.directories[0].path();
    let cache_bytes = args.settings.store_cache_bytes();
    RemoteStorage::of_cluster(&args.env, store, path, cache_bytes, &args.budget)
        .map_err(|source| OpenDirectoryError::Io { path: path.to_owned(), source })
}
