//! The few calls of etcd that a cluster needs, to a real one or to the one in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_config::EtcdSettings;
use highwater_env::{Clock, IoRuntime};

use super::gateway::Gateway;
use super::memory::MemoryLink;

/// The pause before a failed call is repeated.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// How long a command waits out an outage, as it does one of the store.
const PATIENCE: Duration = Duration::from_secs(180);

/// Why a call failed. A change may still have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EtcdError {
    /// The settings or the credentials are wrong.
    #[error("{0}")]
    Rejected(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// A lease has expired, or exists already. The member itself is available.
    #[error("{0}")]
    Lease(String),
    /// Reads, deletions and the renewal of leases still work.
    #[error(
        "etcd has exceeded its space quota and refuses writes; compact and defragment it, and run \
         `etcdctl alarm disarm`"
    )]
    NoSpace,
}

/// A connection to etcd. Its futures must run on `Etcd::runtime`.
#[derive(Debug)]
pub struct Etcd {
    pub(super) settings: EtcdSettings,
    pub(super) runtime: IoRuntime,
    /// The network's, which runs on real time whichever clock the broker has.
    pub(super) clock: Arc<dyn Clock>,
    server: Server,
    /// Until a call has succeeded, a failure may mean that the settings are wrong.
    has_worked: AtomicBool,
    reports_outages_early: AtomicBool,
}

#[derive(Debug)]
enum Server {
    Gateway(Box<Gateway>),
    Memory(MemoryLink),
}

#[derive(Debug)]
pub struct Found {
    pub value: Option<Vec<u8>>,
    pub revision: i64,
}

pub type Pairs = Vec<(String, Vec<u8>)>;

impl Etcd {
    /// Sends no request. Blocks to read certificates.
    pub fn new(settings: EtcdSettings, clock: Arc<dyn Clock>) -> Result<Arc<Self>, EtcdError> {
        let gateway = Gateway::new(settings.clone(), Arc::clone(&clock))?;
        Self::of(Server::Gateway(Box::new(gateway)), settings, clock)
    }

    pub fn in_memory(
        link: MemoryLink,
        settings: EtcdSettings,
        clock: Arc<dyn Clock>,
    ) -> Result<Arc<Self>, EtcdError> {
        Self::of(Server::Memory(link), settings, clock)
    }

    fn of(
        server: Server,
        settings: EtcdSettings,
        clock: Arc<dyn Clock>,
    ) -> Result<Arc<Self>, EtcdError> {
        let runtime = IoRuntime::start("etcd", 1)
            .map_err(|error| EtcdError::Rejected(format!("cannot start a thread: {error}")))?;
        Ok(Arc::new(Self {
            settings,
            runtime,
            clock,
            server,
            has_worked: AtomicBool::new(false),
            reports_outages_early: AtomicBool::new(false),
        }))
    }

    /// The endpoints and the prefix, for messages.
    pub fn location(&self) -> String {
        format!("{} ({}/)", self.settings.endpoints.join(","), self.settings.prefix)
    }

    /// Makes the blocking calls fail at once, for a broker, which repeats them itself.
    pub fn report_outages_early(&self) {
        self.reports_outages_early.store(true, Ordering::Relaxed);
    }

    /// Repeats a call while etcd is unavailable, once the settings have worked. Blocks.
    pub(super) fn call_patiently<T, F>(&self, call: impl Fn() -> F) -> Result<T, EtcdError>
    where
        F: Future<Output = Result<T, EtcdError>>,
    {
        let is_patient = self.has_worked.load(Ordering::Relaxed)
            && !self.reports_outages_early.load(Ordering::Relaxed);
        let deadline = self.clock.monotonic() + PATIENCE;
        let result = self.runtime.block_on(async {
            loop {
                match call().await {
                    Err(EtcdError::Unavailable(_))
                        if is_patient && self.clock.monotonic() < deadline =>
                    {
                        self.back_off().await;
                    }
                    result => return result,
                }
            }
        });
        result.inspect(|_| self.has_worked.store(true, Ordering::Relaxed))
    }

    /// A linearizable read.
    pub async fn get(&self, key: &str) -> Result<Found, EtcdError> {
        match &self.server {
            Server::Gateway(gateway) => gateway.get(key).await,
            Server::Memory(memory) => memory.get(key),
        }
    }

    /// A linearizable read of several keys at one revision.
    pub async fn get_each<const N: usize>(
        &self,
        keys: [&str; N],
    ) -> Result<[Option<Vec<u8>>; N], EtcdError> {
        match &self.server {
            Server::Gateway(gateway) => gateway.get_each(keys).await,
            Server::Memory(memory) => memory.get_each(keys),
        }
    }

    /// A linearizable read of the whole prefix. Returns the keys without it, and the revision.
    pub async fn get_all(&self) -> Result<(Pairs, i64), EtcdError> {
        match &self.server {
            Server::Gateway(gateway) => gateway.get_all().await,
            Server::Memory(memory) => memory.get_all(),
        }
    }

    /// Sets or deletes `key` if its value is `old`, and returns its value afterwards. A lease of 0
    /// means none.
    pub async fn compare_and_swap(
        &self,
        key: &str,
        old: Option<&[u8]>,
        new: Option<&[u8]>,
        lease: i64,
    ) -> Result<Option<Vec<u8>>, EtcdError> {
        match &self.server {
            Server::Gateway(gateway) => gateway.compare_and_swap(key, old, new, lease).await,
            Server::Memory(memory) => memory.compare_and_swap(key, old, new, lease),
        }
    }

    /// Renews a lease, or creates it if it does not exist. Returns true if it existed.
    pub async fn renew(&self, lease: i64) -> Result<bool, EtcdError> {
        self.renew_for(lease, self.settings.lease).await
    }

    /// As [`Self::renew`]. A new lease lasts for `period`.
    pub(super) async fn renew_for(&self, lease: i64, period: Duration) -> Result<bool, EtcdError> {
        match &self.server {
            Server::Gateway(gateway) => gateway.renew(lease, period).await,
            Server::Memory(memory) => memory.renew(lease),
        }
    }

    /// Ends a lease, which deletes its keys. If this fails, the lease expires.
    pub async fn revoke(&self, lease: i64) {
        match &self.server {
            Server::Gateway(gateway) => gateway.revoke(lease).await,
            Server::Memory(memory) => memory.revoke(lease),
        }
    }

    /// Returns when any key may have changed after `revision`, and at the latest after one lease
    /// period, because a watch can stall silently.
    pub async fn watch(&self, revision: i64) {
        let changed = async {
            match &self.server {
                Server::Gateway(gateway) => gateway.watch(revision).await,
                Server::Memory(memory) => memory.watch(revision).await,
            }
        };
        if let Ok(false) = self.clock.timeout(self.settings.lease, changed).await {
            self.back_off().await;
        }
    }

    pub(super) async fn back_off(&self) {
        self.clock.sleep(RETRY_BACKOFF).await;
    }
}
