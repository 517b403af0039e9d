//! The write path: [`log::Log`], the mutable state of a partition's log, owned by one appender.
//!
//! - `append`: appending batches, assigning leader epochs and rolling segments.
//! - `follower`: appending batches that another log has stored, for a mirror or an import.
//! - `retention`: deleting segments by time, size and log start offset.
//! - `remote`: the segments of a tiered log that are in the object store.
//! - `interim_snapshot`: producer snapshots within the active segment, which shorten recovery.
//! - `index_rewrite`: persisting the indexes that readers have rebuilt.
//! - `disk_full`: rolling a segment without disk space, and the snapshots that retention needs.
//! - `directory_sync`: fsync of directories, and the files that still need an fsync.

pub(super) mod append;
pub(super) mod directory_sync;
pub(super) mod disk_full;
pub(super) mod follower;
pub(super) mod index_rewrite;
pub(super) mod interim_snapshot;
#[allow(clippy::module_inception)]
pub(super) mod log;
pub(super) mod remote;
pub(super) mod retention;
