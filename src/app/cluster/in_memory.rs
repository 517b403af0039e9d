//! The etcd and the object store of a test cluster, which its brokers reach without a socket.

use std::path::PathBuf;

use highwater_env::Shutdown;
use highwater_metadata::etcd::MemoryEtcd;
use highwater_storage::remote::MemoryStore;

/// Further objects go to files.
const STORE_MEMORY_BYTES: usize = 32 << 20;

/// Its clones share the keys and the objects.
#[derive(Clone, Debug)]
pub struct InMemoryServices {
    pub(super) etcd: MemoryEtcd,
    pub(super) store: MemoryStore,
}

/// The connection of one run of a broker to its [`InMemoryServices`].
#[derive(Clone, Debug)]
pub struct InMemoryLink {
    pub(super) services: InMemoryServices,
    pub(super) cut: Shutdown,
}

impl InMemoryServices {
    /// What makes a broker a member of such a cluster.
    pub const SETTINGS: [(&str, &str); 4] = [
        ("highwater.store", "memory://"),
        ("highwater.etcd", "http://memory:0"),
        // No lease expires with time, but this is also how long a broker waits for etcd.
        ("highwater.etcd.lease.ms", "600000"),
        ("highwater.cluster.listen", "127.0.0.1:0"),
    ];

    /// `directory` takes the objects that do not fit into memory.
    pub fn new(directory: PathBuf) -> Self {
        Self { etcd: MemoryEtcd::default(), store: MemoryStore::new(STORE_MEMORY_BYTES, directory) }
    }

    pub fn link(&self) -> InMemoryLink {
        InMemoryLink { services: self.clone(), cut: Shutdown::default() }
    }

    /// Lets the other brokers take over from those whose links are cut.
    pub fn expire_leases(&self) {
        self.etcd.expire_leases();
    }
}

impl InMemoryLink {
    /// For good. The other brokers do not notice it until the lease has expired.
    pub fn cut(&self) {
        self.cut.request();
    }

    pub fn is_cut(&self) -> bool {
        self.cut.is_requested()
    }
}
