//! A store with further objects that exist only in memory.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::objects::{Listing, Objects, Request, StoreError, Upload};
use super::store::Store;

#[derive(Debug)]
struct Overlay {
    below: Arc<Store>,
    added: HashMap<String, Bytes>,
}

impl Store {
    /// Returns a store in which the `added` objects can be read too. They are not listed.
    pub fn with_objects(
        self: &Arc<Self>,
        added: HashMap<String, Bytes>,
    ) -> Result<Arc<Self>, StoreError> {
        let overlay = Overlay { below: Arc::clone(self), added };
        Self::new(self.url(), Box::new(overlay), self.patience.clone())
    }
}

impl Overlay {
    fn get_added(&self, name: &str, range: &Range<u64>) -> Option<Request<Bytes>> {
        let bytes = self.added.get(name)?;
        let within = |position: u64| position.min(bytes.len() as u64) as usize;
        let part = bytes.slice(within(range.start)..within(range.end));
        Some(Box::pin(async { Ok(part) }))
    }
}

impl Objects for Overlay {
    fn put(&self, name: &str, bytes: Bytes) -> Request<()> {
        self.below.objects.put(name, bytes)
    }

    fn begin_upload(&self, name: &str) -> Request<Box<dyn Upload>> {
        self.below.objects.begin_upload(name)
    }

    fn get(&self, name: &str, range: Range<u64>) -> Request<Bytes> {
        self.get_added(name, &range).unwrap_or_else(|| self.below.objects.get(name, range))
    }

    fn get_into(&self, name: &str, range: Range<u64>, buffer: BytesMut) -> Request<Bytes> {
        let added = self.get_added(name, &range);
        added.unwrap_or_else(|| self.below.objects.get_into(name, range, buffer))
    }

    fn list(&self, folder: &str) -> Request<Listing> {
        self.below.objects.list(folder)
    }

    fn delete(&self, names: &[String]) -> Request<()> {
        self.below.objects.delete(names)
    }

    fn remove_unfinished(&self, folder: &str) -> Request<()> {
        self.below.objects.remove_unfinished(folder)
    }
}
