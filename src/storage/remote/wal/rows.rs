//! The objects of a write-ahead log that are in the WAL store. Their listing has every one that was
//! confirmed before it, so no other is looked for there.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_config::WAL_STORE;

use crate::remote::wal_names::WalId;
use crate::remote::wal_store::Sizes;
use crate::remote::{Store, StoreError};

/// One read has objects up to this size, or a single larger one.
const READ_BYTES_MAX: u64 = 8 << 20;
/// As many as a reader requests from the bucket at a time.
const READS_AHEAD: u64 = 32;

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
