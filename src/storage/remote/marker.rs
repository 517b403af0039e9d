//! The object `cluster`, which says whose a store is: JSON with `format` (1), `clusterId`, a random
//! `storeId`, and `etcd`, which is true for a cluster and false or missing for a single node.

use std::time::Duration;

use serde_json::json;

use super::objects::{FORMAT, MARKER, StoreError, decode_object, text};
use super::store::Store;

#[derive(Clone, Debug)]
pub struct Marker {
    pub cluster_id: String,
    pub store_id: String,
    pub is_of_cluster: bool,
}

impl Marker {
    /// Blocks.
    pub fn read(store: &Store) -> Result<Option<Self>, StoreError> {
        Self::read_within(store, store.patience.get())
    }

    pub(super) fn read_within(
        store: &Store,
        timeout: Duration,
    ) -> Result<Option<Self>, StoreError> {
        let Some(bytes) = store.get_small(MARKER, timeout)? else { return Ok(None) };
        let marker = decode_object(&bytes).and_then(|object| {
            Some(Self {
                cluster_id: text(&object["clusterId"])?,
                store_id: text(&object["storeId"])?,
                is_of_cluster: object["etcd"] == true,
            })
        });
        marker.map(Some).ok_or_else(|| {
            StoreError::Rejected(format!(
                "the object `{MARKER}` is damaged, or from another program or a newer release"
            ))
        })
    }

    /// Blocks.
    pub fn write(&self, store: &Store) -> Result<(), StoreError> {
        let object = json!({
            "format": FORMAT,
            "clusterId": self.cluster_id,
            "storeId": self.store_id,
            "etcd": self.is_of_cluster,
        });
        store.put(MARKER, object.to_string().into())
    }
}
