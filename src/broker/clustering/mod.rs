//! What a broker has only in a cluster (`docs/internals/decisions/27-cluster.md`). It plugs into
//! the components of a single node, none of which imports it.
//!
//! - `wal` is the write-ahead log, the second implementation of `persistence`.
//! - `worker` has the threads that write summaries, and adopt partitions.
//! - `outgoing` gives partitions to the broker that requests them, with the `messages`.
//! - `summary` writes logs into a summary.
//! - `joining` starts such a broker, and stops it when its incarnation ends.
//! - `balancing` reassigns partitions by their traffic.
//! - `stopping` prepares a planned stop.
//! - `migration` turns a single node into a cluster, and back.

mod balancing;
mod joining;
mod messages;
mod migration;
mod outgoing;
mod stopping;
mod summary;
mod wal;
mod worker;

pub use self::joining::Joining;
pub(super) use self::outgoing::Outgoing;
pub(super) use self::wal::StopOnDrop;
