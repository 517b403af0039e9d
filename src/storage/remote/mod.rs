//! An object store, as blocking code uses it (`docs/decisions/26-tiered-storage.md`).
//!
//! - `objects` is the interface to a store, and `client` implements it with `object_store`.
//! - `store` runs its requests on a separate runtime, and `writer` uploads an object in parts.
//! - `cache` keeps downloaded blocks on disk, and `object` reads an object through it.
//! - `binding` ties a store to one node, and `check` tests its behaviour.
//!
//! Objects are immutable, so the store needs no conditional writes. It must store an object whole
//! or not at all, and show it to the next read and listing.

mod binding;
mod cache;
pub(crate) mod check;
#[cfg(feature = "store")]
mod client;
mod object;
mod objects;
mod store;
#[cfg(all(test, feature = "store"))]
mod tests;
mod writer;

use std::io;
use std::path::Path;
use std::sync::Arc;

#[cfg(feature = "cli")]
pub(crate) use self::binding::suspend_deletions;
pub(crate) use self::binding::{Admitted, Binding, NodeFacts, bound_url};
pub(crate) use self::cache::{BLOCK_BYTES, BlockCache, is_cache_miss, without_waiting};
pub(crate) use self::object::RemoteObject;
pub(crate) use self::objects::{StoreError, is_store_error};
pub(crate) use self::store::Store;
pub(crate) use self::writer::ObjectWriter;
use crate::env::{ByteBudget, Env, Pool};

/// Kafka's directory for cached remote files, which is the only subdirectory besides partitions
/// that it tolerates in a log directory.
const CACHE_DIRECTORY: &str = "remote-log-index-cache";
/// The cache takes at most one part in this many of its volume.
const VOLUME_PARTS: u64 = 10;
const UPLOADS_MAX: usize = 16;

/// The object store of a running broker.
#[derive(Debug)]
pub(crate) struct RemoteStorage {
    pub(crate) store: Arc<Store>,
    pub(crate) cache: Arc<BlockCache>,
    pub(crate) binding: Binding,
    memory: Arc<ByteBudget>,
}

impl RemoteStorage {
    /// Empties the cache in `log_dir`. Blocks.
    pub(crate) fn new(
        env: &Env,
        binding: Binding,
        (log_dir, cache_bytes): (&Path, u64),
        budget: &Arc<ByteBudget>,
    ) -> io::Result<Arc<Self>> {
        let (store, memory) = (Arc::clone(binding.store()), budget.pool(Pool::RemoteStorage));
        let capacity = cache_bytes.min(env.files.space(log_dir)?.total_bytes / VOLUME_PARTS);
        let (files, directory) = (Arc::clone(&env.files), log_dir.join(CACHE_DIRECTORY));
        let cache = BlockCache::new(Arc::clone(&store), files, directory, capacity, &memory);
        cache.remove_files()?;
        Ok(Arc::new(Self { store, cache, binding, memory }))
    }

    /// How many uploads fit in half of the memory pool; downloads have the other half.
    pub(crate) fn uploads_max(&self) -> usize {
        (self.memory.limit_bytes() / 2 / writer::MEMORY_BYTES).clamp(1, UPLOADS_MAX)
    }

    /// Starts an upload, if this node owns the store. Blocks.
    pub(crate) fn create(&self, name: String) -> io::Result<ObjectWriter> {
        self.binding.confirm()?;
        Ok(ObjectWriter::new(Arc::clone(&self.store), name, self.memory.empty_permit()))
    }

    /// Deletes objects, if this node owns the store. Returns false if a backup has suspended
    /// deletions. Blocks.
    pub(crate) fn delete(&self, names: &[String]) -> io::Result<bool> {
        if names.is_empty() {
            return Ok(true);
        }
        if self.binding.are_deletions_suspended() {
            return Ok(false);
        }
        self.binding.confirm()?;
        self.store.delete(names)?;
        Ok(true)
    }
}
