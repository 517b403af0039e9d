//! A store with further objects that have not been written to it.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::objects::{Listing, Objects, Request, StoreError, Upload};
use super::store::Store;

/// An object that is not in the store.
#[derive(Clone, Debug)]
pub struct AddedObject {
    /// It begins with this range of an object that is.
    pub head: Option<(String, Range<u64>)>,
    pub rest: Bytes,
}

#[derive(Debug)]
struct Overlay {
    below: Arc<Store>,
    added: HashMap<String, AddedObject>,
}

impl Store {
    /// Returns a store in which the `added` objects can be read too. They are not listed.
    pub fn with_objects(
        self: &Arc<Self>,
        added: HashMap<String, AddedObject>,
    ) -> Result<Arc<Self>, StoreError> {
        let overlay = Overlay { below: Arc::clone(self), added };
        Self::new(self.url(), Box::new(overlay), self.patience.clone())
    }
}

impl Overlay {
    fn get_added(&self, name: &str, range: &Range<u64>) -> Option<Request<Bytes>> {
        let AddedObject { head, rest } = self.added.get(name)?;
        let head_len = head.as_ref().map_or(0, |(_, head)| head.end - head.start);
        let in_rest = |position: u64| position.saturating_sub(head_len).min(rest.len() as u64);
        let rest = rest.slice(in_rest(range.start) as usize..in_rest(range.end) as usize);
        let (source, head) = match head.as_ref() {
            Some((source, head)) if range.start < head_len => (source, head),
            _ => return Some(Box::pin(async { Ok(rest) })),
        };
        let in_source = head.start + range.start..head.start + range.end.min(head_len);
        let head = self.below.objects.get(source, in_source);
        Some(Box::pin(async { Ok([head.await?, rest].concat().into()) }))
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
