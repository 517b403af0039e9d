//! What a broker has only in a cluster (`docs/internals/decisions/27-cluster.md`). It plugs into
//! the components of a single node, none of which imports it.
//!
//! - `wal` is the write-ahead log, the second implementation of `persistence`.
//! - `worker` has the threads that write summaries, and adopt and release partitions.
//! - `summary` writes logs into a summary.
//! - `joining` starts such a broker, and stops it when its incarnation ends.
//! - `migration` turns a single node into a cluster, and back.

mod joining;
mod migration;
mod summary;
mod wal;
mod worker;

pub use self::joining::Joining;
pub(super) use self::wal::StopOnDrop;
