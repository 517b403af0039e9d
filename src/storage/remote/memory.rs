//! The object store of a test cluster, in the memory of its process.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_config::StoreUrl;
use highwater_env::{Clock, Shutdown};
use parking_lot::Mutex;

use super::objects::{Listing, Objects, Patience, Request, StoreError, Upload};
use super::store::Store;

/// Its clones share the objects.
#[derive(Clone, Debug)]
pub struct MemoryStore(Arc<Mutex<Contents>>);

#[derive(Debug)]
struct Contents {
    objects: BTreeMap<String, Bytes>,
    bytes: usize,
    bytes_max: usize,
}

/// One broker's connection.
#[derive(Clone, Debug)]
struct Link {
    store: MemoryStore,
    cut: Shutdown,
}

#[derive(Debug)]
struct Multipart {
    link: Link,
    name: String,
    parts: Vec<Bytes>,
}

impl MemoryStore {
    /// A PUT that would exceed `bytes_max` fails.
    pub fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Contents { objects: BTreeMap::new(), bytes: 0, bytes_max })))
    }

    /// No request gets a response once `cut` is requested.
    pub fn open(&self, cut: Shutdown, clock: Arc<dyn Clock>) -> Result<Arc<Store>, StoreError> {
        let link = Link { store: self.clone(), cut };
        Store::new(&StoreUrl::Memory, Box::new(link), Patience::new(clock))
    }
}

impl Link {
    fn request<T: Send + 'static>(
        &self,
        serve: impl FnOnce(&mut Contents) -> Result<T, StoreError> + Send + 'static,
    ) -> Request<T> {
        let Self { store, cut } = self.clone();
        Box::pin(async move {
            if cut.is_requested() {
                std::future::pending::<()>().await;
            }
            serve(&mut store.0.lock())
        })
    }

    /// Copies the parts, because their buffers may be much larger.
    fn put_parts(&self, name: String, parts: Vec<Bytes>) -> Request<()> {
        self.request(move |contents| contents.insert(name, parts.concat().into()))
    }
}

impl Objects for Link {
    fn put(&self, name: &str, bytes: Bytes) -> Request<()> {
        self.put_parts(name.to_owned(), vec![bytes])
    }

    fn begin_upload(&self, name: &str) -> Request<Box<dyn Upload>> {
        let upload = Multipart { link: self.clone(), name: name.to_owned(), parts: Vec::new() };
        self.request(|_| Ok(Box::new(upload) as Box<dyn Upload>))
    }

    fn get(&self, name: &str, range: Range<u64>) -> Request<Bytes> {
        let name = name.to_owned();
        self.request(move |contents| {
            let missing = || StoreError::NotFound(format!("{name} does not exist"));
            let object = contents.objects.get(&name).ok_or_else(missing)?;
            let within = |position: u64| position.min(object.len() as u64) as usize;
            Ok(object.slice(within(range.start)..within(range.end)))
        })
    }

    fn list(&self, folder: &str) -> Request<Listing> {
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        self.request(move |contents| Ok(contents.list(&prefix)))
    }

    fn delete(&self, names: &[String]) -> Request<()> {
        let names = names.to_vec();
        self.request(move |contents| {
            names.iter().for_each(|name| contents.remove(name));
            Ok(())
        })
    }

    fn remove_unfinished(&self, _: &str) -> Request<()> {
        Box::pin(async { Ok(()) })
    }
}

impl Upload for Multipart {
    fn put_part(&mut self, bytes: Bytes) -> Request<()> {
        self.parts.push(bytes);
        self.link.request(|_| Ok(()))
    }

    fn complete(self: Box<Self>) -> Request<()> {
        self.link.put_parts(self.name, self.parts)
    }

    fn abort(self: Box<Self>) -> Request<()> {
        Box::pin(async { Ok(()) })
    }
}

impl Contents {
    fn insert(&mut self, name: String, object: Bytes) -> Result<(), StoreError> {
        let replaced = self.objects.get(&name).map_or(0, Bytes::len);
        let bytes = self.bytes - replaced + object.len();
        if bytes > self.bytes_max {
            return Err(StoreError::Unavailable(format!(
                "the store of the test cluster is full at {} bytes; raise highwater.memory.bytes",
                self.bytes_max
            )));
        }
        self.bytes = bytes;
        self.objects.insert(name, object);
        Ok(())
    }

    fn remove(&mut self, name: &str) {
        self.bytes -= self.objects.remove(name).map_or(0, |object| object.len());
    }

    fn list(&self, prefix: &str) -> Listing {
        let mut listing = Listing::default();
        for (name, object) in self.objects.range(prefix.to_owned()..) {
            let Some(rest) = name.strip_prefix(prefix) else { break };
            if let Some((child, _)) = rest.split_once('/') {
                listing.folders.push(format!("{prefix}{child}"));
            } else {
                listing.objects.push(name.clone());
                listing.sizes.push(object.len() as u64);
            }
        }
        listing.folders.dedup();
        listing
    }
}
