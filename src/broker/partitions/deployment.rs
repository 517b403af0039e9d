//! How a single node and a broker of a cluster differ, apart from `router` and `persistence`.
//! Other modules ask for the fact that they depend on, and never whether this is a cluster.

use highwater_metadata::{Image, MetadataStore};
use highwater_storage::remote::RemoteStorage;

#[derive(Clone, Copy, Debug)]
pub struct Deployment {
    is_metadata_shared: bool,
    is_store_shared: bool,
}

impl Deployment {
    pub fn of(metadata: &MetadataStore, storage: Option<&RemoteStorage>) -> Self {
        Self {
            is_metadata_shared: metadata.is_shared(),
            is_store_shared: storage.is_some_and(RemoteStorage::is_of_cluster),
        }
    }

    /// Other brokers may lead partitions, may have led this one's, and may know of later metadata.
    pub fn leaders_can_move(self) -> bool {
        self.is_metadata_shared
    }

    /// The object store has every durable record, and the log directory only caches them.
    pub fn disk_is_cache(self) -> bool {
        self.is_store_shared
    }

    /// Returns `image` if the brokers that are registered in it are the ones that serve clients. A
    /// single node ignores the registrations that Kafka has left.
    pub fn members(self, image: &Image) -> Option<&Image> {
        self.is_metadata_shared.then_some(image)
    }
}
