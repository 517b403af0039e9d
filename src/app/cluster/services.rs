//! Checks that etcd and the object store belong together, before either is changed.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_broker::peers::Detour;
use highwater_config::{BrokerSettings, ETCD, STORE, WAL_STORE};
use highwater_env::{Clock, Mistake, Random, Shutdown, SystemClock};
use highwater_metadata::etcd::{
    ClusterState, Etcd, EtcdError, MemoryEtcd, MetadataRoot, Stored, View,
};
use highwater_metadata::transitions::wal_of;
use highwater_storage::remote::wal::{Cut, Entry};
use highwater_storage::remote::{
    Marker, MemoryStore, Store, StoreError, check, find_other_owner, wal,
};

/// Responses of S3 to wrong settings, which the client reports as it does an outage.
const CONFIG_ERROR_CODES: [&str; 6] = [
    "NoSuchBucket",
    "InvalidBucketName",
    "AuthorizationHeaderMalformed",
    "redirect without LOCATION",
    "ExpiredToken",
    "InvalidToken",
];

/// Why a broker could not join.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The operator must act.
    #[error("{subject}: {reason}")]
    Refused { subject: String, reason: String },
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    #[error("another broker has changed the cluster meanwhile")]
    Overtaken,
}

/// How a broker reaches etcd, the store and the other brokers. Only tests change it.
#[derive(Clone, Debug)]
pub struct Network {
    /// For leases, and for the timeouts and retries of requests.
    pub clock: Arc<dyn Clock>,
    /// Replaces the endpoint and the credentials in the environment.
    pub s3_endpoint: Option<String>,
    pub peer_detour: Option<Arc<dyn Detour>>,
    /// Replaces etcd and the store.
    pub in_memory: Option<InMemoryLink>,
}

impl Default for Network {
    fn default() -> Self {
        Self {
            clock: Arc::new(SystemClock::default()),
            s3_endpoint: None,
            peer_detour: None,
            in_memory: None,
        }
    }
}

/// The connections of one incarnation.
#[derive(Clone, Debug)]
pub struct Services {
    pub etcd: Arc<Etcd>,
    pub store: Arc<Store>,
}

impl Services {
    /// Sends no request. Blocks.
    pub fn connect(settings: &BrokerSettings, network: &Network) -> Result<Self, JoinError> {
        let refused = |subject: &str, reason: &dyn std::fmt::Display| JoinError::Refused {
            subject: subject.to_owned(),
            reason: reason.to_string(),
        };
        let (Some(etcd), Some(url)) = (settings.etcd(), settings.store_url()) else {
            return Err(refused(ETCD, &format_args!("a cluster needs this setting and {STORE}")));
        };
        let clock = || Arc::clone(&network.clock);
        let store = match &network.in_memory {
            None => Store::open_at(&url, network.s3_endpoint.as_deref(), clock()),
            Some(link) => link.services.store.open(link.cut.clone(), clock()),
        };
        let store = store.map_err(|error| refused(&url.to_string(), &error))?;
        if let Some(wal_store) = settings.wal_store() {
            let added = store.add_wal_store(&wal_store, network.s3_endpoint.as_deref());
            added.map_err(|error| refused(WAL_STORE, &error))?;
        }
        let etcd = match &network.in_memory {
            None => Etcd::new(etcd, clock()),
            Some(link) => Etcd::in_memory(link.services.etcd.link(link.cut.clone()), etcd, clock()),
        };
        let etcd = etcd.map_err(|error| refused(ETCD, &error))?;
        Ok(Self { etcd, store })
    }

    /// Returns the keys in etcd, which have no state if the store is unused too. Blocks.
    pub fn inspect(&self) -> Result<View, JoinError> {
        // The store is read first, because etcd is changed first.
        let marker = self.marker()?;
        let has_logs = !wal::list(&self.store).map_err(|error| self.store_error(error))?.is_empty();
        let entries = Entry::list(&self.store).map_err(|error| self.store_error(error))?;
        let newest = entries.last();
        let other_owner = match marker {
            None => find_other_owner(&self.store, &[]).map_err(|error| self.store_error(error))?,
            Some(_) => None,
        };
        let view = self.read_view()?;
        let state = view.state.as_ref().map(|stored| &stored.value);
        let marker = marker.or_else(|| view.marker_proven_by(&entries));
        let etcd = self.etcd.location();
        let reason = match (state, &marker) {
            (None, None) if Mistake::TakeStoreWithoutMarker.is_planted() => return Ok(view),
            (None, None) if !has_logs => match other_owner {
                Some(reason) => format!("{reason}. If `highwater cluster migrate` was interrupted, repeat it"),
                None => return Ok(view),
            },
            (None, None) => "it holds an unfinished migration; repeat `highwater cluster migrate`, \
                             or use an empty prefix"
                .to_owned(),
            (None, Some(marker)) if marker.is_of_cluster => format!(
                "it holds the cluster {}, and etcd at {etcd} holds none. Correct {ETCD} and its \
                 prefix, or choose an empty store. If etcd was lost, stop all brokers, and run \
                 `highwater cluster recover`",
                marker.cluster_id.escape_debug()
            ),
            (Some(state), Some(marker)) if marker.store_id == state.store_id => match newest {
                // An entry is stored before it is committed.
                Some(stored) if stored.sequence > state.head().unwrap_or_default().sequence + 1 => format!(
                    "it is newer than etcd at {etcd}, which may have been restored from a backup. \
                     Stop all brokers, and run `highwater cluster recover`"
                ),
                _ => return Ok(view),
            },
            (_, Some(marker)) if !marker.is_of_cluster => {
                "it belongs to a single node; run `highwater cluster migrate`, or use an empty prefix"
                    .to_owned()
            }
            (_, Some(marker)) => format!(
                "it belongs to the cluster {}; use an empty prefix",
                marker.cluster_id.escape_debug()
            ),
            // The marker of a new cluster follows its state, perhaps while this was being read.
            (Some(state), None) if is_new(state) && other_owner.is_none() => return Ok(view),
            (Some(_), None) if self.marker()?.is_some() => return self.inspect(),
            (Some(state), None) => format!(
                "it does not hold the cluster {}, which is in etcd at {etcd}. Correct the URL or \
                 the endpoint, or choose another {ETCD}.prefix for a new cluster",
                state.cluster_id.escape_debug()
            ),
        };
        Err(self.refusal(format!("{reason}. Nothing was changed")))
    }

    pub fn read_view(&self) -> Result<View, JoinError> {
        self.etcd.read_view().map_err(|error| self.etcd_error(error))
    }

    /// Blocks.
    pub fn replace_state(
        &self,
        found: Option<&Stored<ClusterState>>,
        new: ClusterState,
    ) -> Result<Stored<ClusterState>, JoinError> {
        let replaced = self.etcd.replace_state(found, new);
        replaced.map_err(|error| self.etcd_error(error))?.ok_or(JoinError::Overtaken)
    }

    pub fn marker(&self) -> Result<Option<Marker>, JoinError> {
        Marker::read(&self.store).map_err(|error| self.store_error(error))
    }

    /// Tests a store before its first use. Blocks.
    pub(crate) fn check_store(&self, random: &dyn Random) -> Result<(), JoinError> {
        check::run(&self.store, random, |_, _| ()).map_err(|failure| match failure.cause {
            StoreError::Unavailable(_) => self.store_error(failure.cause),
            _ => self.refusal(format!(
                "{failure}; check that the bucket exists, and run `highwater store check {}`. \
                 Nothing was changed",
                self.store.url()
            )),
        })
    }

    /// Refuses wrong settings of the WAL store. One that has worked before may be down, because the
    /// bucket takes its place. Blocks.
    pub(crate) fn check_wal_store(
        &self,
        view: &View,
        settings: &BrokerSettings,
    ) -> Result<(), JoinError> {
        let Some(wal_store) = self.store.wal_store() else { return Ok(()) };
        let state = view.state.as_ref().map(|stored| &stored.value);
        let has_been_used =
            || wal_store.has_been_used(&self.store).map_err(|error| self.store_error(error));
        let reason = match wal_store.status(&self.store, state.map(|state| &*state.store_id)) {
            Ok(_) if state.is_none() || has_been_used()? => return Ok(()),
            Ok(_) => match self.list_logs_to_adopt(view, settings) {
                Ok(()) => return Ok(()),
                Err(error) => error.to_string(),
            },
            Err(StoreError::Unavailable(_)) if has_been_used()? => return Ok(()),
            Err(error @ StoreError::Unavailable(_)) => {
                format!("{error}; start the primary, or correct {WAL_STORE}")
            }
            // Another broker has created the cluster since its state was read.
            Err(_) if state.is_none() && self.read_view()?.state.is_some() => {
                return Err(JoinError::Overtaken);
            }
            Err(error) => error.to_string(),
        };
        let subject = wal_store.location.clone();
        Err(JoinError::Refused { subject, reason: format!("{reason}. Nothing was changed") })
    }

    /// Fails if a log that no other running broker has continues in another WAL store. Blocks.
    fn list_logs_to_adopt(&self, view: &View, settings: &BrokerSettings) -> io::Result<()> {
        let Some(state) = &view.state else { return Ok(()) };
        let image = self.read_image(&state.value, settings.memory_bytes)?;
        let partitions = image.topics.values().flat_map(|topic| topic.partitions.iter());
        let mut wals = BTreeSet::from_iter(partitions.filter_map(|state| wal_of(&image, state)));
        for (_, member) in view.members.iter().filter(|(node, _)| **node != settings.node_id) {
            wals.remove(&member.wal);
        }
        wals.into_iter().try_for_each(|wal| {
            let key = view.wal(wal);
            Cut::of_listing(&self.store, wal, key.summary, key.confirmed_end).map(drop)
        })
    }

    pub fn refusal(&self, reason: String) -> JoinError {
        JoinError::Refused { subject: self.store.url().to_string(), reason }
    }

    pub(crate) fn store_error(&self, error: StoreError) -> JoinError {
        match error {
            StoreError::Unavailable(text)
                if !CONFIG_ERROR_CODES.iter().any(|code| text.contains(code)) =>
            {
                JoinError::Unavailable(format!("{}: {text}", self.store.url()))
            }
            error => self.refusal(format!(
                "{error}; check the bucket, the endpoint, the region and the credentials"
            )),
        }
    }

    pub fn etcd_error(&self, error: EtcdError) -> JoinError {
        let subject = format!("etcd at {}", self.etcd.location());
        match error {
            EtcdError::Unavailable(_) | EtcdError::Lease(_) | EtcdError::NoSpace => {
                JoinError::Unavailable(format!("{subject}: {error}"))
            }
            EtcdError::Rejected(reason) if reason.contains("user name is empty") => {
                JoinError::Refused { subject, reason: format!("{reason}; set {ETCD}.username") }
            }
            EtcdError::Rejected(reason) => JoinError::Refused { subject, reason },
        }
    }

    /// For a failure to read the cluster's data.
    pub fn restore_error(&self, error: io::Error) -> JoinError {
        match error.downcast() {
            Ok(error) => self.store_error(error),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => self.refusal(format!(
                "{error}. If this store is a copy, set {STORE} to the original. If a broker has run \
                 on a copy, or the object is lost, see docs/operations/cluster-runbook.md. Nothing \
                 was deleted"
            )),
            Err(error) => self.refusal(format!("cannot read the cluster's data: {error}")),
        }
    }
}

fn is_new(state: &ClusterState) -> bool {
    matches!(state.metadata, MetadataRoot::Summary { summary: None, .. })
}

/// Further objects go to files.
const STORE_MEMORY_BYTES: usize = 32 << 20;

/// The etcd and the object store of a test cluster, which its brokers reach without a socket. Its
/// clones share the keys and the objects.
#[derive(Clone, Debug)]
pub struct InMemoryServices {
    etcd: MemoryEtcd,
    store: MemoryStore,
}

/// The connection of one run of a broker to its [`InMemoryServices`].
#[derive(Clone, Debug)]
pub struct InMemoryLink {
    services: InMemoryServices,
    cut: Shutdown,
}

impl InMemoryServices {
    /// What makes a broker a member of such a cluster.
    pub const SETTINGS: [(&str, &str); 4] = [
        ("highwater.store", "memory://"),
        ("highwater.etcd", "http://memory:0"),
        // No lease expires with time, but this is also how long a broker waits for etcd.
        ("highwater.etcd.lease.ms", "600000"),
        ("highwater.cluster.listen", "127.0.0.1:0"),
    ];

    /// `directory` takes the objects that do not fit into memory.
    pub fn new(directory: PathBuf) -> Self {
        Self { etcd: MemoryEtcd::default(), store: MemoryStore::new(STORE_MEMORY_BYTES, directory) }
    }

    pub fn link(&self) -> InMemoryLink {
        InMemoryLink { services: self.clone(), cut: Shutdown::default() }
    }

    /// Lets the other brokers take over from those whose links are cut.
    pub fn expire_leases(&self) {
        self.etcd.expire_leases();
    }
}

impl InMemoryLink {
    /// For good. The other brokers do not notice it until the lease has expired.
    pub fn cut(&self) {
        self.cut.request();
    }

    pub fn is_cut(&self) -> bool {
        self.cut.is_requested()
    }
}
