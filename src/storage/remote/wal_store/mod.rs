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
use std::time::Duration;

use bytes::Bytes;
use highwater_config::{WalStoreSettings, WalStoreUrl};
use serde_json::json;

use super::marker::{FORMAT, decode_object};
use super::objects::{Request, StoreError};
use super::store::{Pending, Store};
use super::wal::WalId;

/// A server that waits for its standby, or is frozen, gives no error.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The object in the bucket with the `location` of the WAL store that was last in use.
const LAST_USED: &str = "wal-store";

/// The size of each object of a write-ahead log, by its number.
pub(super) type Sizes = BTreeMap<u64, u64>;

trait Backend: Debug + Send + Sync {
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
    owner: Option<String>,
    /// A store that is emptied and claimed again has other ids.
    ids: Vec<u64>,
    /// Changes when the server is restarted or replaced, which may have lost objects.
    run: String,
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
    run: String,
}

/// Its methods block, and get the bucket that it belongs to.
#[derive(Debug)]
pub struct WalStore {
    backend: Box<dyn Backend>,
    /// Its URL without the login.
    pub location: String,
}

impl Store {
    /// Sends no request. `s3_endpoint` is as for [`Self::open_at`]. Blocks.
    pub fn add_wal_store(
        &self,
        settings: &WalStoreSettings,
        s3_endpoint: Option<&str>,
    ) -> Result<(), StoreError> {
        let clock = Arc::clone(&self.clock);
        let backend: Box<dyn Backend> = match &settings.url {
            WalStoreUrl::Objects(url) => {
                let store = Self::open_at(url, s3_endpoint, clock)?;
                store.report_outages_early();
                Box::new(bucket::Bucket(Arc::clone(&store.objects)))
            }
            #[cfg(feature = "store")]
            WalStoreUrl::Postgres(url) => {
                Box::new(postgres::Postgres(connections::Connections::new(url, settings, clock)?))
            }
            #[cfg(not(feature = "store"))]
            WalStoreUrl::Postgres(_) => {
                return Err(StoreError::Rejected(highwater_config::NO_CLIENT.to_owned()));
            }
        };
        let location = settings.url.to_string();
        self.wal_store.get_or_init(|| Arc::new(WalStore { backend, location }));
        Ok(())
    }

    pub fn wal_store(&self) -> Option<&Arc<WalStore>> {
        self.wal_store.get()
    }
}

impl WalStore {
    /// Fails if it belongs to another cluster than `owner`. Changes nothing.
    pub fn status(&self, bucket: &Store, owner: Option<&str>) -> Result<Status, StoreError> {
        let status = self.wait(bucket, self.backend.status())?;
        match &status.owner {
            Some(found) if Some(found.as_str()) != owner => Err(StoreError::Rejected(
                "it belongs to another cluster; use an empty database or prefix".to_owned(),
            )),
            _ => Ok(status),
        }
    }

    /// Claims an empty store with `new_id`, and proves that a write succeeds.
    pub fn open(&self, bucket: &Store, owner: &str, new_id: u64) -> Result<Session, StoreError> {
        self.status(bucket, Some(owner))?;
        self.wait(bucket, self.backend.claim(owner, new_id))?;
        let Status { ids, run, .. } = self.status(bucket, Some(owner))?;
        let id = ids.into_iter().min();
        let id = id.ok_or_else(|| StoreError::Unavailable("its marker is gone".to_owned()))?;
        if !self.has_been_used(bucket)? {
            let object = json!({ "format": FORMAT, "location": self.location });
            bucket.put(LAST_USED, object.to_string().into())?;
        }
        Ok(Session { id, run })
    }

    /// If so, a failure to reach it is an outage, and not a wrong address.
    pub fn has_been_used(&self, bucket: &Store) -> Result<bool, StoreError> {
        let object = bucket.get_small(LAST_USED, bucket.patience.get())?;
        let object = object.and_then(|bytes| decode_object(&bytes));
        Ok(object.is_some_and(|object| object["location"] == self.location))
    }

    /// The write-ahead logs that have objects.
    pub fn wals(&self, bucket: &Store) -> Result<Vec<WalId>, StoreError> {
        self.wait(bucket, self.backend.wals())
    }

    /// No summary that needs these objects may be left.
    pub fn delete_below(&self, bucket: &Store, wal: WalId, end: u64) -> Result<(), StoreError> {
        self.wait(bucket, self.backend.delete_below(wal, end))
    }

    /// How many of its objects take as long to read as one in the bucket. Does not block.
    pub fn objects_per_read(&self) -> u64 {
        self.backend.objects_per_read()
    }

    /// For a reader that has lost the id in a summary.
    pub(super) fn any_id(&self, bucket: &Store) -> Result<Option<u64>, StoreError> {
        let status = self.wait(bucket, self.backend.status()).map_err(|error| self.name_in(&error));
        Ok(status?.ids.first().copied())
    }

    /// Does not block.
    pub(super) fn put(
        &self,
        bucket: &Store,
        session: &Session,
        wal: WalId,
        number: u64,
        bytes: Bytes,
    ) -> Request<()> {
        limited(bucket, self.backend.put(session, wal, number, bytes))
    }

    pub(super) fn list(
        &self,
        bucket: &Store,
        id: u64,
        wal: WalId,
    ) -> Result<Option<Sizes>, StoreError> {
        self.wait(bucket, self.backend.list(id, wal)).map_err(|error| self.name_in(&error))
    }

    pub(super) fn get(
        &self,
        bucket: &Store,
        wal: WalId,
        objects: Sizes,
    ) -> Result<Vec<Bytes>, StoreError> {
        let count = objects.len();
        match self.wait(bucket, self.backend.get(wal, objects)) {
            Ok(found) if found.len() == count => Ok(found),
            Ok(_) => {
                Err(self.name_in(&format_args!("it has listed an object of {wal} that is gone")))
            }
            Err(error) => Err(self.name_in(&error)),
        }
    }

    /// No failure of a read says that an object does not exist.
    fn name_in(&self, error: &dyn std::fmt::Display) -> StoreError {
        StoreError::Unavailable(format!("cannot read {}: {error}", self.location))
    }

    fn wait<T: Send + 'static>(
        &self,
        bucket: &Store,
        request: Request<T>,
    ) -> Result<T, StoreError> {
        bucket.wait_for_read(Pending(bucket.runtime.spawn(limited(bucket, request))))
    }
}

impl Status {
    /// False if the store may have lost objects of `session`.
    pub fn continues(&self, session: &Session) -> bool {
        self.ids.contains(&session.id) && self.run == session.run
    }
}

fn limited<T: Send + 'static>(bucket: &Store, request: Request<T>) -> Request<T> {
    bucket.unless_closed(bucket.within(TIMEOUT, request))
}
