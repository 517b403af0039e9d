//! The use of etcd by a cluster (`docs/internals/decisions/27-cluster.md`). All values are JSON.
//!
//! | key below the prefix | value |
//! |---|---|
//! | `state` | a [`ClusterState`], which names the newest entry of the metadata log |
//! | `wal/TERM-RANDOM` | a `state::WalState`: whether a write-ahead log is open, its summary and its end |
//! | `live/NODE_ID` | a [`Member`], under its lease. It only says when to take over |
//! | `lock` | the broker that is changing the metadata, under its lease. It only avoids conflicts |
//! | `export` | an `export::ExportState`, under the lease of a running export |
//! | `cut/wal/TERM-RANDOM` | an `export::CutState`, under its broker's lease |
//!
//! - `client` has the calls, and a runtime of their own. `gateway` and `http` send them to etcd's
//!   JSON gateway, and `memory` serves those of a test cluster.
//! - `state` defines the values, and `view` reads them all at once.
//! - `join` claims a node id. `incarnation` keeps it, and `lock` takes the lock.
//! - `export` finds what all write-ahead logs had at one revision.

mod client;
mod export;
mod gateway;
mod http;
mod incarnation;
mod join;
mod lock;
mod memory;
mod state;
mod view;
#[cfg(feature = "store")]
mod watch;

pub use self::client::{Etcd, EtcdError, Found, Pairs};
pub use self::export::{Cuts, Export, ExportError, Kept};
pub use self::incarnation::{Deposed, Incarnation};
pub use self::join::{Candidacy, NodeChoice};
pub(crate) use self::lock::Urgency;
pub use self::memory::{MemoryEtcd, MemoryLink};
pub use self::state::{ClusterState, Member, Members, MetadataRoot, Stored};
pub use self::view::View;
