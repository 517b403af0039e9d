//! The read path: queries on an immutable [`view::LogView`], from any thread.
//!
//! - `by_offset`: fetches, from the tail cache, the segment files or the object store.
//! - `verified`: the verification of the batches that a read takes from a file, and of all indexes.
//! - `batches`: whole batches with their offsets, for share fetches.
//! - `by_time`: timestamp to offset (ListOffsets), and offset to timestamp.
//! - `previous_marker`: which of a producer's transactions is the open one.
//! - `records`: single records, for the broker to copy them and for coordinators to load.
//! - `aborted_txns`: the aborted transactions for a `read_committed` fetch.
//! - `txn_index_check`, `txn_index_rebuild`: lazy verification and rebuild of transaction indexes.

pub(super) mod aborted_txns;
pub(super) mod batches;
pub(super) mod by_offset;
pub(super) mod by_time;
pub(super) mod previous_marker;
pub(super) mod records;
pub(super) mod txn_index_check;
pub(super) mod txn_index_rebuild;
pub(super) mod verified;
pub(super) mod view;
