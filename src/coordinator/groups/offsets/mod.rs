//! Commit, fetch, deletion and expiration of offsets (Kafka's `OffsetMetadataManager`).
//!
//! Offsets are hard state and change only through their records. A simple group, whose consumers
//! assign partitions manually, exists as long as it has offsets.
//!
//! Transactional offsets are pending until the transaction marker is written (`transactional`). The
//! first commit of a transaction waits for verification by the transaction coordinator. The shard
//! mirrors the producer state of its log, so that it never writes a record that the log would
//! reject.
//!
//! Deviations from Kafka:
//!
//! - Transactional commits are always verified, regardless of
//!   `transaction.partition.verification.enable`.
//! - A simple group disappears with its last offset rather than at the next cleanup. It has no
//!   record of its own, so no group tombstone is written.
//! - Offsets of topics that were deleted while the shard was not loaded are deleted when it loads.
//! - In a cluster, a commit that repeats a recent one is not written.
//! - Offsets beyond the end of a log that a power failure has shortened are lowered (`rewind`).
//! - The offsets of a mirrored topic are copied from its source, and do not expire (`mirror`).
//! - A group gets offset 0 in a partition that is newer than its interest in it (`new_partitions`).
//! - The broker can keep offsets beyond their retention time (`OffsetKeeper`).

mod commit;
pub(crate) mod committed;
mod delete;
mod expiry;
mod fetch;
pub(super) mod member_epochs;
pub(super) mod mirror;
mod new_partitions;
mod packing;
mod pending;
pub(crate) mod producer_state;
pub(crate) mod records;
mod rewind;
#[cfg(test)]
mod tests;
mod transactional;
pub(crate) mod verifications;

use super::{GroupShard, GroupTurn};
pub(super) use commit::{commit, commit_error, commit_grows};
pub(super) use delete::{Deletions, delete, delete_group, resume_deletions};
pub use expiry::OffsetKeeper;
pub(super) use expiry::{Expiry, expire, loaded};
pub(super) use fetch::fetch;
pub(super) use new_partitions::{start_at_beginning, start_newly_matched};
pub(super) use producer_state::expire_producers;
pub use rewind::RecoveredEnds;
pub(super) use rewind::rewind;
pub(super) use transactional::{
    commit_in_transaction, complete_verification, transactional_commit_error,
    transactional_commit_grows, write_marker,
};

/// Deletes the offsets of topics that the new metadata image no longer has, and starts the
/// groups at the beginning of its new partitions.
pub(super) fn image_changed(shard: &mut GroupShard, turn: &mut GroupTurn<'_>) {
    delete::drop_deleted_topics(shard, turn);
    new_partitions::start(shard, turn, new_partitions::Evidence::Order);
}
