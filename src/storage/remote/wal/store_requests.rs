//! Runs the requests to a WAL store on the runtime of the bucket, and with a time limit.

use bytes::Bytes;
use serde_json::json;

use crate::remote::objects::{Request, StoreError};
use crate::remote::small_object::{FORMAT, decode_object};
use crate::remote::store::{Pending, Store};
use crate::remote::wal_names::WalId;
use crate::remote::wal_store::{Session, Sizes, Status, TIMEOUT, WalStore};

/// The object in the bucket with the `location` of the WAL store that was last in use.
const LAST_USED: &str = "wal-store";

/// These methods block, and get the bucket that the WAL store belongs to.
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

fn limited<T: Send + 'static>(bucket: &Store, request: Request<T>) -> Request<T> {
    bucket.unless_closed(bucket.within(TIMEOUT, request))
}
