//! An object store, as blocking code uses it (`docs/internals/decisions/26-tiered-storage.md`).
//!
//! - `objects` is the interface to a store, and `client` implements it with `object_store`.
//!   `connector`, `retry`, `listing_check` and `credentials` adapt that crate.
//! - `directory` serves and guards a store that is a directory, `overlay` adds objects to a store,
//!   and `memory` is that of a test cluster.
//! - `store` runs and counts its requests, and `writer` uploads an object in parts.
//! - `cache` keeps downloaded blocks on disk, and `object` reads an object through it.
//! - `marker`, `binding` and `origin` tie a store to one node, and `check` tests its behaviour.
//! - `wal` is the write-ahead log of a cluster, and `wal_store` a faster place for its objects.
//!   Both use `wal_names`.
//!
//! Objects are immutable, so the store needs no conditional writes. It must store an object whole
//! or not at all, and show it to the next read and listing.

mod binding;
mod cache;
pub mod check;
#[cfg(feature = "store")]
mod client;
#[cfg(feature = "store")]
mod connector;
#[cfg(feature = "store")]
mod credentials;
#[cfg(feature = "store")]
mod directory;
#[cfg(feature = "store")]
mod listing_check;
mod marker;
mod memory;
mod object;
mod objects;
mod origin;
mod overlay;
#[cfg(feature = "store")]
mod retry;
mod store;
#[cfg(test)]
#[cfg(feature = "store")]
mod tests;
pub mod wal;
mod wal_names;
mod wal_store;
mod writer;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_env::{ByteBudget, Env, Pool};
use parking_lot::Mutex;

pub(crate) use self::binding::Binding;
pub use self::binding::{Admitted, NodeFacts, bound_url, find_other_owner, suspend_deletions};
pub use self::cache::{BLOCK_BYTES, BlockCache, is_cache_miss, without_waiting};
pub use self::marker::Marker;
pub use self::memory::MemoryStore;
pub use self::object::RemoteObject;
pub use self::objects::{StoreError, is_store_error};
pub use self::overlay::AddedObject;
pub use self::store::{Interruption, RequestRates, Store};
pub use self::wal_store::{Session as WalStoreSession, Status as WalStoreStatus, WalStore};
pub use self::writer::ObjectWriter;

/// Kafka's directory for cached remote files, which is the only subdirectory besides partitions
/// that it tolerates in a log directory.
const CACHE_DIRECTORY: &str = "remote-log-index-cache";
/// The cache takes at most one part in this many of its volume.
const VOLUME_PARTS: u64 = 10;
const UPLOADS_MAX: usize = 16;
/// With this many deferred deletions, more are refused until the next summary.
const DEFERRED_MAX: usize = 50_000;

/// The object store of a running broker.
#[derive(Debug)]
pub struct RemoteStorage {
    pub store: Arc<Store>,
    pub cache: Arc<BlockCache>,
    pub request_rates: RequestRates,
    /// `None` in a cluster, where etcd decides who owns the store.
    binding: Option<Binding>,
    /// In a cluster, the unused objects that the committed summary may still refer to.
    deferred: Mutex<Vec<String>>,
    /// In a cluster, records were deleted that the write-ahead log may still have.
    has_deleted_records: AtomicBool,
    is_short_of_space: AtomicBool,
    memory: Arc<ByteBudget>,
}

impl RemoteStorage {
    /// For a single node. The block cache in `log_dir` is emptied. Blocks.
    pub fn new(
        env: &Env,
        binding: Binding,
        log_dir: &Path,
        cache_bytes: u64,
        budget: &Arc<ByteBudget>,
    ) -> io::Result<Arc<Self>> {
        let unbound =
            Self::unbound(env, Arc::clone(binding.store()), log_dir, cache_bytes, budget)?;
        Ok(Arc::new(Self { binding: Some(binding), ..unbound }))
    }

    /// As [`Self::new`], for the leader of a cluster.
    pub fn of_cluster(
        env: &Env,
        store: Arc<Store>,
        log_dir: &Path,
        cache_bytes: u64,
        budget: &Arc<ByteBudget>,
    ) -> io::Result<Arc<Self>> {
        Self::unbound(env, store, log_dir, cache_bytes, budget).map(Arc::new)
    }

    fn unbound(
        env: &Env,
        store: Arc<Store>,
        log_dir: &Path,
        cache_bytes: u64,
        budget: &Arc<ByteBudget>,
    ) -> io::Result<Self> {
        let memory = budget.pool(Pool::RemoteStorage);
        let capacity = cache_bytes.min(env.files.space(log_dir)?.total_bytes / VOLUME_PARTS);
        let files = Arc::clone(&env.files);
        let directory = log_dir.join(CACHE_DIRECTORY);
        let cache = BlockCache::new(Arc::clone(&store), files, directory, capacity, &memory);
        cache.remove_files()?;
        Ok(Self {
            request_rates: RequestRates::new(&store),
            store,
            cache,
            binding: None,
            deferred: Mutex::default(),
            has_deleted_records: AtomicBool::new(false),
            is_short_of_space: AtomicBool::new(false),
            memory,
        })
    }

    pub fn is_of_cluster(&self) -> bool {
        self.binding.is_none()
    }

    /// True while a cluster's leader is low on disk space, and so keeps no uploaded segment.
    pub fn is_short_of_space(&self) -> bool {
        self.is_short_of_space.load(Ordering::Relaxed)
    }

    pub fn set_short_of_space(&self, is_short: bool) {
        self.is_short_of_space.store(is_short, Ordering::Relaxed);
    }

    /// Succeeds if this broker may upload. A deposed leader of a cluster may, because nothing will
    /// refer to its objects. Blocks.
    pub fn confirm_ownership(&self) -> io::Result<()> {
        self.binding.as_ref().map_or(Ok(()), Binding::confirm)
    }

    /// Must follow each addition to a manifest: a copy of the directory from before it would take
    /// the new objects for orphans. Blocks.
    pub fn renew_claim(&self) -> io::Result<()> {
        self.binding.as_ref().map_or(Ok(()), Binding::confirm_now)
    }

    pub fn is_owner(&self) -> bool {
        self.binding.as_ref().is_none_or(Binding::is_owner)
    }

    pub fn is_superseded(&self) -> bool {
        self.binding.as_ref().is_some_and(Binding::is_superseded)
    }

    /// How many uploads fit in half of the memory pool; downloads have the other half.
    pub fn uploads_max(&self) -> usize {
        (self.memory.limit_bytes() / 2 / writer::MEMORY_BYTES).clamp(1, UPLOADS_MAX)
    }

    /// Starts an upload, if this node owns the store. Blocks.
    pub fn create(&self, name: String) -> io::Result<ObjectWriter> {
        self.confirm_ownership()?;
        Ok(ObjectWriter::new(Arc::clone(&self.store), name, self.memory.empty_permit()))
    }

    /// Deletes objects, if this node owns the store. A cluster does so after its next summary.
    /// Returns false if the caller must try again later, as during a backup. Blocks.
    pub fn delete(&self, names: &[String]) -> io::Result<bool> {
        match &self.binding {
            _ if names.is_empty() => {}
            None if self.refuses_deletions() => return Ok(false),
            None => self.defer_deletions(names.to_vec()),
            Some(binding) if binding.are_deletions_suspended() => return Ok(false),
            Some(binding) => binding.confirm().and_then(|()| Ok(self.delete_now(names)?))?,
        }
        Ok(true)
    }

    /// True if no further deletion is accepted before the next summary.
    pub fn refuses_deletions(&self) -> bool {
        self.deferred.lock().len() >= DEFERRED_MAX
    }

    pub fn defer_deletions(&self, names: Vec<String>) {
        self.deferred.lock().extend(names);
    }

    /// Makes a cluster write a summary soon, which replaces the objects that have those records.
    pub fn note_deleted_records(&self) {
        self.has_deleted_records.store(true, Ordering::Release);
    }

    /// True if a summary would let objects with deleted records go.
    pub fn has_deferred_deletions(&self) -> bool {
        self.has_deleted_records.load(Ordering::Acquire) || !self.deferred.lock().is_empty()
    }

    /// Called before a summary reads the logs.
    pub fn take_deferred_deletions(&self) -> Vec<String> {
        self.has_deleted_records.store(false, Ordering::Release);
        std::mem::take(&mut self.deferred.lock())
    }

    /// Deletes objects without any check. Blocks.
    pub fn delete_now(&self, names: &[String]) -> Result<(), StoreError> {
        if names.is_empty() { Ok(()) } else { self.store.delete(names) }
    }
}
