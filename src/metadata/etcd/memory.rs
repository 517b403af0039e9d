//! The keys of a test cluster, in the memory of its process.
//!
//! A lease ends when its link is cut, and never with time, so a test that is paused in a debugger
//! keeps its brokers.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_env::Shutdown;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::client::{EtcdError, Found, Pairs};

const NO_LEASE: i64 = 0;

/// Its clones share the keys.
#[derive(Clone, Debug, Default)]
pub struct MemoryEtcd(Arc<Mutex<Keys>>);

/// One broker's connection. Its methods are those of [`Etcd`](super::Etcd), and do not block.
#[derive(Clone, Debug)]
pub struct MemoryLink {
    etcd: MemoryEtcd,
    cut: Shutdown,
}

#[derive(Debug, Default)]
struct Keys {
    entries: BTreeMap<String, Entry>,
    /// Each with the signal that cuts its holder's link.
    leases: HashMap<i64, Shutdown>,
    revision: watch::Sender<i64>,
}

#[derive(Debug)]
struct Entry {
    value: Vec<u8>,
    lease: i64,
}

impl MemoryEtcd {
    /// All calls fail once `cut` is requested.
    pub fn link(&self, cut: Shutdown) -> MemoryLink {
        MemoryLink { etcd: self.clone(), cut }
    }

    pub fn expire_leases(&self) {
        self.0.lock().end_leases(|_, cut| cut.is_requested());
    }
}

impl MemoryLink {
    pub(super) fn get(&self, key: &str) -> Result<Found, EtcdError> {
        let keys = self.reach()?;
        Ok(Found { value: keys.value(key), revision: keys.revision() })
    }

    pub(super) fn get_each<const N: usize>(
        &self,
        names: [&str; N],
    ) -> Result<[Option<Vec<u8>>; N], EtcdError> {
        let keys = self.reach()?;
        Ok(names.map(|name| keys.value(name)))
    }

    pub(super) fn get_all(&self) -> Result<(Pairs, i64), EtcdError> {
        let keys = self.reach()?;
        let pairs = keys.entries.iter().map(|(key, entry)| (key.clone(), entry.value.clone()));
        Ok((pairs.collect(), keys.revision()))
    }

    pub(super) fn compare_and_swap(
        &self,
        key: &str,
        old: Option<&[u8]>,
        new: Option<&[u8]>,
        lease: i64,
    ) -> Result<Option<Vec<u8>>, EtcdError> {
        let mut keys = self.reach()?;
        let found = keys.value(key);
        if found.as_deref() != old {
            return Ok(found);
        }
        match new {
            Some(_) if lease != NO_LEASE && !keys.leases.contains_key(&lease) => {
                return Err(EtcdError::Lease("requested lease not found".to_owned()));
            }
            Some(value) => {
                keys.entries.insert(key.to_owned(), Entry { value: value.into(), lease })
            }
            None => keys.entries.remove(key),
        };
        keys.announce_change();
        Ok(keys.value(key))
    }

    pub(super) fn renew(&self, lease: i64) -> Result<bool, EtcdError> {
        Ok(self.reach()?.leases.insert(lease, self.cut.clone()).is_some())
    }

    pub(super) fn revoke(&self, lease: i64) {
        if let Ok(mut keys) = self.reach() {
            keys.end_leases(|id, _| id == lease);
        }
    }

    /// Returns false if the link is cut.
    pub(super) async fn watch(&self, revision: i64) -> bool {
        let mut current = self.etcd.0.lock().revision.subscribe();
        tokio::select! {
            biased;
            () = self.cut.requested() => false,
            changed = current.wait_for(|current| *current > revision) => changed.is_ok(),
        }
    }

    /// The check is under the lock, so no call follows the expiry of this link's lease.
    fn reach(&self) -> Result<MutexGuard<'_, Keys>, EtcdError> {
        let keys = self.etcd.0.lock();
        match self.cut.is_requested() {
            true => Err(EtcdError::Unavailable("the broker is isolated".to_owned())),
            false => Ok(keys),
        }
    }
}

impl Keys {
    fn value(&self, key: &str) -> Option<Vec<u8>> {
        self.entries.get(key).map(|entry| entry.value.clone())
    }

    fn revision(&self) -> i64 {
        *self.revision.borrow()
    }

    fn end_leases(&mut self, is_over: impl Fn(i64, &Shutdown) -> bool) {
        let Self { entries, leases, .. } = self;
        leases.retain(|id, cut| !is_over(*id, cut));
        entries.retain(|_, entry| entry.lease == NO_LEASE || leases.contains_key(&entry.lease));
        self.announce_change();
    }

    fn announce_change(&self) {
        self.revision.send_modify(|revision| *revision += 1);
    }
}
