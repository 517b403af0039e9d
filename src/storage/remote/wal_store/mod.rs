//! A faster place than the bucket for log objects (`docs/internals/decisions/29-wal-store.md`).
//! Summaries, segments and metadata are never there.
//!
//! - `postgres` keeps them as rows, over the `connections` to a primary.
//! - `bucket` keeps them in another object store.

mod bucket;
#[cfg(feature = "store")]
mod connections;
#[cfg(feature = "store")]
mod postgres;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_config::{PostgresUrl, WalStoreSettings};
use highwater_env::{Clock, IoRuntime};

use super::objects::{Objects, Request, StoreError, within};
use super::wal_names::WalId;

/// For each request. A server that waits for its standby, or is frozen, gives no error.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// The size of each object of a write-ahead log, by its number.
pub(super) type Sizes = BTreeMap<u64, u64>;

pub(super) trait Backend: Debug + Send + Sync {
    /// Changes nothing.
    fn status(&self) -> Request<Status>;
    /// Makes it the store of the cluster `owner` with this id, unless it has an owner.
    fn claim(&self, owner: &str, id: u64) -> Request<()>;
    /// Fails unless the store is still that of `session`.
    fn put(&self, session: &Session, wal: WalId, number: u64, bytes: Bytes) -> Request<()>;
    /// Has every object whose `put` has succeeded. Returns `None` if the store lacks this id.
    fn list(&self, id: u64, wal: WalId) -> Request<Option<Sizes>>;
    /// The objects have consecutive numbers. Returns fewer if some are gone.
    fn get(&self, wal: WalId, objects: Sizes) -> Request<Vec<Bytes>>;
    fn wals(&self) -> Request<Vec<WalId>>;
    fn delete_below(&self, wal: WalId, end: u64) -> Request<()>;
    /// How many objects a reader gets in the time of one request to the bucket.
    fn objects_per_read(&self) -> u64;
}

#[derive(Clone, Debug, Default)]
pub struct Status {
    /// The id in the marker of its cluster's bucket.
    pub(super) owner: Option<String>,
    /// A store that is emptied and claimed again has other ids.
    pub(super) ids: Vec<u64>,
    /// Changes when the server is restarted or replaced, which may have lost objects.
    pub(super) run: String,
    /// False if a write is known not to wait for a standby.
    pub is_synchronous: bool,
    /// The space that its objects take, if it tells that.
    pub bytes: u64,
}

/// One run of a WAL store, to which a broker may attach.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Session {
    /// What a summary names.
    pub id: u64,
    pub(super) run: String,
}

#[derive(Debug)]
pub struct WalStore {
    pub(super) backend: Box<dyn Backend>,
    /// Its URL without the login.
    pub location: String,
    previous_is_lost: AtomicBool,
}

impl WalStore {
    /// Asks the primary of `url` for its status, without a bucket. Changes nothing. Blocks.
    pub fn check_postgres(
        settings: &WalStoreSettings,
        url: &PostgresUrl,
        clock: Arc<dyn Clock>,
    ) -> Result<Status, StoreError> {
        let store = Self::in_postgres(settings, url, Arc::clone(&clock))?;
        let runtime = IoRuntime::start("store", 1)
            .map_err(|error| StoreError::Unavailable(format!("cannot start a thread: {error}")))?;
        runtime.block_on(async { within(clock.as_ref(), TIMEOUT, store.backend.status()).await })
    }

    /// Makes a log that names another WAL store damaged, instead of unreadable.
    pub fn assume_previous_is_lost(&self) {
        self.previous_is_lost.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_previous_lost(&self) -> bool {
        self.previous_is_lost.load(Ordering::Relaxed)
    }

    fn new(settings: &WalStoreSettings, backend: Box<dyn Backend>) -> Self {
        Self { backend, location: settings.url.to_string(), previous_is_lost: false.into() }
    }

    pub(super) fn in_bucket(settings: &WalStoreSettings, objects: Arc<dyn Objects>) -> Self {
        Self::new(settings, Box::new(bucket::Bucket(objects)))
    }

    #[cfg(feature = "store")]
    pub(super) fn in_postgres(
        settings: &WalStoreSettings,
        url: &PostgresUrl,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, StoreError> {
        let backend = postgres::Postgres(connections::Connections::new(url, settings, clock)?);
        Ok(Self::new(settings, Box::new(backend)))
    }

    #[cfg(not(feature = "store"))]
    pub(super) fn in_postgres(
        _: &WalStoreSettings,
        _: &PostgresUrl,
        _: Arc<dyn Clock>,
    ) -> Result<Self, StoreError> {
        Err(StoreError::Rejected(highwater_config::NO_CLIENT.to_owned()))
    }
}

impl Status {
    /// Whether a cluster has begun to use the store.
    pub fn is_claimed(&self) -> bool {
        self.owner.is_some()
    }

    /// False if the store may have lost objects of `session`.
    pub fn continues(&self, session: &Session) -> bool {
        self.ids.contains(&session.id) && self.run == session.run
    }
}
