//! Opening a log and recovering it after a crash (Kafka's `LogLoader`). In order:
//!
//! 1. `open`, `partition_directory`: the entry point; creates or identifies the directory.
//! 2. `complete_swaps`: completes or rolls back interrupted compaction swaps and deletions.
//! 3. `discover`: lists the segments. `loader` drives the remaining steps.
//! 4. `clean_shutdown`: after a clean shutdown, checks only the end of the last segment.
//! 5. `from_snapshot`, `recover_segment`: after a crash, scans from the recovery point, rebuilds
//!    indexes and truncates a torn tail. `damage` distinguishes a torn tail from corruption.
//! 6. `rebuild_producer_state`: rebuilds producer state from a snapshot and the batches after it.
//! 7. `rebuild_checkpoints`: rebuilds a lost leader epoch checkpoint or log start offset.
//!
//! `deferred_indexes` covers the cases in which rebuilt state stays in memory.
//! `lost_segments` tells the loss of segments from their deletion, and records that of
//! the oldest. It also finds the batches that only an index still names.
//! `tier_manifest` adds the segments that are in the object store.

pub(super) mod clean_shutdown;
pub(super) mod complete_swaps;
pub(super) mod damage;
pub(super) mod deferred_indexes;
pub(super) mod discover;
pub(super) mod from_snapshot;
pub(super) mod journal;
pub(super) mod loader;
pub(super) mod lost_segments;
pub(super) mod open;
pub(super) mod partition_directory;
pub(super) mod rebuild_checkpoints;
pub(super) mod rebuild_producer_state;
pub(super) mod recover_segment;
pub(super) mod tier_manifest;
