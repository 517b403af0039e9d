//! A WAL store that is an object store. Log objects have the same names as in the bucket.
//!
//! `cluster` has `format` (1) and `walStoreOf`, the id in the marker of the bucket. Each claim adds
//! an empty object `id/ID`: without conditional writes, two brokers cannot agree on one id.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use serde_json::json;

use super::{Backend, Session, Sizes, Status};
use crate::remote::objects::{
    FORMAT, MARKER, Objects, Request, SMALL_BYTES_MAX, StoreError, decode_object, text,
};
use crate::remote::wal_names::{ROOT, WalId, number_of};

const IDS: &str = "id";

#[derive(Debug)]
pub(super) struct Bucket(pub(super) Arc<dyn Objects>);

impl Backend for Bucket {
    fn status(&self) -> Request<Status> {
        let marker = self.0.get(MARKER, 0..SMALL_BYTES_MAX);
        let ids = self.ids();
        Box::pin(async move {
            let owner = match marker.await {
                Err(StoreError::NotFound(_)) => None,
                marker => {
                    let owner =
                        decode_object(&marker?).and_then(|object| text(&object["walStoreOf"]));
                    let is_used = "it has other data; use an empty prefix";
                    Some(owner.ok_or_else(|| StoreError::Rejected(is_used.to_owned()))?)
                }
            };
            Ok(Status { owner, ids: ids.await?, is_synchronous: true, ..Status::default() })
        })
    }

    fn claim(&self, owner: &str, id: u64) -> Request<()> {
        let marker = json!({ "format": FORMAT, "walStoreOf": owner }).to_string();
        let put_marker = self.0.put(MARKER, marker.into());
        let ids = self.ids();
        let put_id = self.0.put(&format!("{IDS}/{id:016x}"), Bytes::new());
        Box::pin(async move {
            put_marker.await?;
            if ids.await?.is_empty() { put_id.await } else { Ok(()) }
        })
    }

    fn put(&self, _: &Session, wal: WalId, number: u64, bytes: Bytes) -> Request<()> {
        self.0.put(&wal.object(number), bytes)
    }

    fn list(&self, id: u64, wal: WalId) -> Request<Option<Sizes>> {
        let listing = self.0.list(&wal.to_string());
        let ids = self.ids();
        Box::pin(async move {
            let listing = listing.await?;
            let objects = listing.objects.iter().zip(listing.sizes);
            let sizes = objects.filter_map(|(name, size)| Some((number_of(name)?, size))).collect();
            Ok(ids.await?.contains(&id).then_some(sizes))
        })
    }

    fn get(&self, wal: WalId, objects: Sizes) -> Request<Vec<Bytes>> {
        let get = |(number, size): (u64, u64)| -> Request<Bytes> {
            match size {
                0 => Box::pin(async { Ok(Bytes::new()) }),
                _ => self.0.get(&wal.object(number), 0..size),
            }
        };
        Box::pin(try_join_all(Vec::from_iter(objects.into_iter().map(get))))
    }

    fn wals(&self) -> Request<Vec<WalId>> {
        let listing = self.0.list(ROOT);
        Box::pin(async move {
            Ok(listing.await?.folders.iter().filter_map(|name| WalId::parse(name)).collect())
        })
    }

    fn delete_below(&self, wal: WalId, end: u64) -> Request<()> {
        let objects = Arc::clone(&self.0);
        Box::pin(async move {
            let mut names = objects.list(&wal.to_string()).await?.objects;
            names.retain(|name| number_of(name).is_some_and(|number| number < end));
            if !names.is_empty() {
                objects.delete(&names).await?;
            }
            if end == u64::MAX { objects.remove_unfinished(&wal.to_string()).await } else { Ok(()) }
        })
    }

    fn objects_per_read(&self) -> u64 {
        1
    }
}

impl Bucket {
    fn ids(&self) -> Request<Vec<u64>> {
        let listing = self.0.list(IDS);
        Box::pin(async move {
            Ok(listing.await?.objects.iter().filter_map(|name| number_of(name)).collect())
        })
    }
}
