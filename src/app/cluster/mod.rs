//! Starts a broker of a cluster (`docs/decisions/27-cluster.md`): it stands by until no other
//! broker leads, fences the previous leader, restores the data from the store, and then starts as a
//! single node does after a crash.
//!
//! - `services` checks etcd and the store.
//! - `restore` fills the local directory.

mod restore;
mod services;

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::restore::restore;
pub(crate) use self::services::{JoinError, Services};
use super::cache_directory::CacheDirectory;
use super::{Running, StartArgs, StartError};
use crate::broker::peers::PeerListener;
use crate::broker::{Broker, OpenBroker, Term, off_thread};
use crate::config::{BrokerSettings, Durability, Overrides};
use crate::env::{Clock, Env, SystemClock, Unsynced};
use crate::gateway::StandbyProbes;
use crate::kafka::faults::Faults;
use crate::metadata::etcd::{Candidacy, ClusterState, Incarnation};
use crate::observe::LogInterval;
use crate::security::sasl::SaslListeners;
use crate::security::tls::TlsListeners;
use crate::storage::OpenDirectoryError;
use crate::storage::remote::wal::{self, LogId, WalId};
use crate::storage::remote::{Marker, RemoteStorage, Store};
use crate::types::Offset;

const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// The multiple of `highwater.wal.replay.bytes` that the logs take while uploads lag.
const DISK_FACTOR: u64 = 5;
const OUTDATED_ETCD: &str = "The store has a newer summary: if etcd was restored from a backup, \
                             stop all brokers, and run `highwater cluster recover`";

/// Returns once this broker leads. Outages of etcd and of the store are waited out.
pub(super) async fn start(
    StartArgs { env, settings }: StartArgs,
    faults: Option<Arc<Faults>>,
) -> Result<Running, StartError> {
    if settings.topic_defaults.durability != Durability::Fsync {
        tracing::warn!(
            "highwater.durability has no effect in a cluster; every response waits for the object store"
        );
    }
    let env = Env { files: Arc::new(Unsynced(env.files)), ..env };
    let mut member = Member { env, settings, cache: None };
    let (clock, failure_log) = (SystemClock::default(), LogInterval::<10>::new());
    let mut probes = None;
    loop {
        if probes.is_none() {
            let bound = super::bind_http(member.settings.http_listen.clone()).await?;
            probes = bound.map(|bound| bound.serve_standby(Arc::clone(&member.env.clock)));
        }
        match member.try_to_lead(&mut probes, faults.clone()).await {
            Ok(running) => return Ok(running),
            Err(Failure::Final(error)) => return Err(error),
            Err(Failure::Transient(error)) if failure_log.is_due(clock.monotonic().as_secs()) => {
                tracing::warn!(error, "cannot join the cluster; retrying");
            }
            Err(Failure::Transient(_)) => {}
        }
        clock.sleep(RETRY_BACKOFF).await;
    }
}

enum Failure {
    Final(StartError),
    Transient(String),
}

impl From<JoinError> for Failure {
    /// The released [`StartError`] cannot gain a variant, so the services count as directories.
    fn from(error: JoinError) -> Self {
        match error {
            JoinError::Unavailable(text) => Self::Transient(text),
            JoinError::Refused { subject, reason } => {
                OpenDirectoryError::Io { path: subject.into(), source: io::Error::other(reason) }
                    .into()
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
struct Member {
    env: Env,
    settings: BrokerSettings,
    /// Set once etcd and the store have been accepted.
    cache: Option<Arc<CacheDirectory>>,
}

/// A restored directory, and the right to serve it.
#[derive(Debug)]
pub(super) struct Takeover {
    incarnation: Arc<Incarnation>,
    store: Arc<Store>,
    log_ends: HashMap<LogId, Offset>,
}

impl Member {
    async fn try_to_lead(
        &mut self,
        probes: &mut Option<StandbyProbes>,
        faults: Option<Arc<Faults>>,
    ) -> Result<Running, Failure> {
        let mut this = self.clone();
        let (prepared, this) = off_thread(move || (this.prepare(), this)).await;
        self.cache = this.cache;
        let (services, candidacy, directory) = prepared?;
        let won = candidacy.win(&services.etcd).await;
        let incarnation = Arc::new(won.map_err(|error| services.etcd_error(error))?);
        let started = self.lead(services, &incarnation, directory, probes, faults).await;
        if started.is_err() {
            off_thread(move || incarnation.resign()).await;
        }
        started
    }

    /// Runs the checks that need no incarnation, and empties the cache. Blocks.
    fn prepare(&mut self) -> Result<(Services, Candidacy, PathBuf), Failure> {
        let (env, path) = (&self.env, &self.settings.metadata_log_dir);
        if self.settings.log_dirs != [path.clone()] {
            let reason = "a broker of a cluster has one directory, which is a cache; list one in \
                          log.dirs, and do not set metadata.log.dir";
            let (path, reason) = (path.clone(), reason.to_owned());
            return Err(OpenDirectoryError::CannotServe { path, reason }.into());
        }
        CacheDirectory::check(env, path)?;
        let services = Services::connect(&self.settings)?;
        match (services.inspect()?, &self.settings.cluster_id) {
            (None, _) => services.check_store(env.random.as_ref())?,
            (Some(stored), Some(expected)) if stored.state.cluster_id != *expected => {
                let found = stored.state.cluster_id.escape_debug();
                let reason =
                    format!("it holds the cluster {found}, not highwater.cluster.id={expected}");
                return Err(services.refusal(reason).into());
            }
            (Some(_), _) => {}
        }
        let cache = match &mut self.cache {
            Some(cache) => cache,
            none => {
                let cache = CacheDirectory::lock(env, path)?;
                cache.warn_if_below(self.settings.wal().replay_bytes.saturating_mul(DISK_FACTOR));
                warn_about_listeners(env, &self.settings);
                none.insert(Arc::new(cache))
            }
        };
        let lease = (env.random.next_u64() >> 1).max(1).cast_signed();
        let listener = self.settings.listeners.first();
        let address = listener.map(|it| match it.advertised_port {
            0 => format!("{}:{}", it.advertised_host, it.port),
            port => format!("{}:{port}", it.advertised_host),
        });
        let stale_lease = cache.replace_lease(lease)?;
        let candidacy = Candidacy { lease, stale_lease, address: address.unwrap_or_default() };
        Ok((services, candidacy, cache.renew()?))
    }

    async fn lead(
        &self,
        services: Services,
        incarnation: &Arc<Incarnation>,
        directory: PathBuf,
        probes: &mut Option<StandbyProbes>,
        faults: Option<Arc<Faults>>,
    ) -> Result<Running, Failure> {
        let (this, held) = (self.clone(), Arc::clone(incarnation));
        let (settings, takeover) =
            off_thread(move || this.take_over(&services, held, directory)).await?;
        let args = StartArgs { env: self.env.clone(), settings };
        match super::start_node(args, faults, Some(takeover), probes).await {
            Ok(running) => {
                let id = running.broker.settings.node_id;
                if self.settings.node_id_given && self.settings.node_id != id {
                    tracing::warn!(%id, "node.id has no effect; every leader has the id of the cluster's first");
                }
                Ok(Running { _cache: self.cache.clone(), ..running })
            }
            Err(error) if incarnation.was_lost() => Err(Failure::Transient(error.to_string())),
            Err(error) => Err(Failure::Final(error)),
        }
    }

    /// Fences the previous leader, and only then reads what it has written. Blocks.
    fn take_over(
        &self,
        services: &Services,
        incarnation: Arc<Incarnation>,
        directory: PathBuf,
    ) -> Result<(BrokerSettings, Takeover), JoinError> {
        let found = services.inspect()?;
        let state = self.next_state(found.as_ref().map(|stored| &stored.state));
        incarnation.fence(found, state.clone())?;
        tracing::info!(term = state.wal.term, "taking the lead of the cluster");
        let ClusterState { cluster_id, store_id, summary, .. } = state;
        let (store, target) = (&services.store, (self.env.files.as_ref(), directory.as_path()));
        let newest = wal::newest_summary(store).map_err(|error| services.store_error(error))?;
        // Only the store can prove that the cluster is empty, because etcd may be from a backup.
        let log_ends = match summary.or(newest) {
            None => {
                let marker =
                    Marker { cluster_id: cluster_id.clone(), store_id, is_of_cluster: true };
                marker.write(store).map_err(|error| services.store_error(error))?;
                HashMap::new()
            }
            Some(summary) => {
                let restored = restore(target, (store, summary), self.settings.memory_bytes / 2);
                // A successor may have deleted objects meanwhile, which is not a loss.
                incarnation.confirm_blocking()?;
                restored.map_err(|error| match services.restore_error(error) {
                    JoinError::Refused { subject, reason } if newest > Some(summary) => {
                        let reason = format!("{reason}. {OUTDATED_ETCD}");
                        JoinError::Refused { subject, reason }
                    }
                    error => error,
                })?
            }
        };
        let settings = BrokerSettings {
            cluster_id: Some(cluster_id),
            node_id_given: false,
            log_dirs: vec![directory.clone()],
            metadata_log_dir: directory,
            ..self.settings.clone()
        };
        Ok((settings, Takeover { incarnation, store: Arc::clone(store), log_ends }))
    }

    fn next_state(&self, found: Option<&ClusterState>) -> ClusterState {
        let random = &self.env.random;
        let term = found.map_or(1, |state| state.wal.term.saturating_add(1));
        let wal = WalId { term, random: random.next_u64() };
        let new_id = || random.uuid().to_string();
        match found {
            Some(state) => ClusterState { wal, ..state.clone() },
            None => {
                let cluster_id = self.settings.cluster_id.clone().unwrap_or_else(new_id);
                ClusterState { cluster_id, store_id: new_id(), wal, summary: None }
            }
        }
    }
}

/// A standby would otherwise find out only when it is needed. It is not refused, because the
/// dynamic configs, which it cannot read yet, may replace the faulty setting. Blocks.
fn warn_about_listeners(env: &Env, settings: &BrokerSettings) {
    let none = Overrides::new();
    let layers = settings.layers(&none, &none);
    let tls = TlsListeners::new(settings, Arc::clone(&env.clock)).prepare(layers, |_| true);
    let tls = tls.err().map(|(index, error)| (index, error.to_string()));
    let sasl = SaslListeners::load(settings, layers).err();
    for (index, error) in tls.into_iter().chain(sasl.map(|(index, it)| (index, it.to_string()))) {
        let listener = &settings.listeners[index].name;
        tracing::warn!(%listener, error, "this broker cannot lead unless a dynamic config corrects its listener");
    }
}

impl Takeover {
    /// Blocks.
    pub(super) fn open(self, args: OpenBroker) -> Result<Arc<Broker>, OpenDirectoryError> {
        let Self { incarnation, store, log_ends } = self;
        let storage = attach(&args, store)?;
        let path = args.settings.metadata_log_dir.clone();
        let peers = PeerListener::bind(&args.settings)
            .map_err(|source| OpenDirectoryError::Io { path, source })?;
        Broker::open_in_cluster(args, Term { incarnation, storage, log_ends, peers })
    }
}

/// Opens a broker that can read and upload the segments of a cluster, for the commands. It has no
/// write-ahead log, and so never deletes an object.
#[cfg(feature = "cli")]
pub(crate) async fn open_detached(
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
    let cache = (path, args.settings.store_cache_bytes());
    RemoteStorage::of_cluster(&args.env, store, cache, &args.budget)
        .map_err(|source| OpenDirectoryError::Io { path: path.to_owned(), source })
}
