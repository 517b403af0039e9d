//! Runs the requests to a WAL store on the runtime of the bucket and with a time limit, and reads
//! the objects of a write-ahead log that are there.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_config::WAL_STORE;
use serde_json::json;

use crate::remote::objects::{FORMAT, Request, StoreError, decode_object};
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

/// One read has objects up to this size, or a single larger one.
const READ_BYTES_MAX: u64 = 8 << 20;
/// As many as a reader requests from the bucket at a time.
const READS_AHEAD: u64 = 32;

/// The objects of one log in the WAL store. Their listing has every one that was confirmed before
/// it, so no other is looked for there.
pub(super) struct Rows<'a> {
    store: &'a Store,
    wal: WalId,
    /// That of the WAL store.
    id: Option<u64>,
    sizes: Sizes,
    read_ahead: BTreeMap<u64, Bytes>,
}

impl<'a> Rows<'a> {
    pub(super) fn none(store: &'a Store, wal: WalId) -> Self {
        Self { store, wal, id: None, sizes: Sizes::new(), read_ahead: BTreeMap::new() }
    }

    /// Returns `None` if the WAL store with this id is known to be lost. Blocks.
    pub(super) fn list(store: &'a Store, wal: WalId, id: u64) -> Result<Option<Self>, StoreError> {
        let Some(wal_store) = store.wal_store() else {
            let text = format!("the newest records of {wal} are in a WAL store; set {WAL_STORE}");
            return Err(StoreError::Unavailable(text));
        };
        let sizes = wal_store.list(store, id, wal)?;
        // A mistyped URL must not pass for a loss, which `cluster repair` would make final.
        if sizes.is_none() && !wal_store.is_previous_lost() {
            return Err(StoreError::Unavailable(format!(
                "the newest records of {wal} are not in {}, which is another WAL store or has been \
                 emptied; correct {WAL_STORE}, or if they are gone for good, run `highwater cluster \
                 repair --wal-store-is-lost`",
                wal_store.location
            )));
        }
        Ok(sizes.map(|sizes| Self { id: Some(id), sizes, ..Self::none(store, wal) }))
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.sizes.keys().copied()
    }

    pub(super) fn contains(&self, number: u64) -> bool {
        self.sizes.contains_key(&number)
    }

    /// Lists them again for one object. While a broker writes, a listing that is not atomic may
    /// have missed it and found later ones. Blocks.
    pub(super) fn find_again(&mut self, number: u64) -> Result<bool, StoreError> {
        let listed = self.id.map(|id| Self::list(self.store, self.wal, id)).transpose()?.flatten();
        self.sizes.extend(listed.and_then(|mut rows| rows.sizes.remove_entry(&number)));
        Ok(self.contains(number))
    }

    /// Returns `None` if the object was not listed. Blocks.
    pub(super) fn read(&mut self, number: u64) -> Result<Option<Bytes>, StoreError> {
        let Some(wal_store) = self.store.wal_store() else { return Ok(None) };
        if !self.contains(number) {
            return Ok(None);
        }
        if !self.read_ahead.contains_key(&number) {
            let mut run = Sizes::new();
            let mut bytes = 0;
            let objects_max = (READS_AHEAD * wal_store.objects_per_read()) as usize;
            for next in (number..=u64::MAX).take(objects_max) {
                let Some(&size) = self.sizes.get(&next) else { break };
                if !run.is_empty() && bytes + size > READ_BYTES_MAX {
                    break;
                }
                bytes += size;
                run.insert(next, size);
            }
            self.read_ahead =
                (number..=u64::MAX).zip(wal_store.get(self.store, self.wal, run)?).collect();
            self.store.metrics.downloaded_bytes.add(bytes);
        }
        Ok(self.read_ahead.remove(&number))
    }
}
