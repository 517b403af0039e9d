//! The read path: queries on an immutable [`view::LogView`], from any thread.
//!
//! - `by_offset`: fetches, from the tail cache or the segment files.
//! - `verified`: the verification of the batches that a read takes from a file.
//! - `batches`: whole batches with their offsets, for share fetches.
//! - `by_time`: timestamp to offset (ListOffsets), and offset to timestamp.
//! - `entries`: a record-by-record scan, with which coordinators load their state.
//! - `previous_marker`: which of a producer's transactions is the open one.
//! - `records`: the records in a range of offsets, for the broker to copy them.
//! - `remote`: segments in the object store.
//! - `aborted_txns`: the aborted transactions for a `read_committed` fetch.
//! - `txn_index_check`, `txn_index_rebuild`: lazy verification and rebuild of transaction indexes.
//! - `verify`: the full index verification of `highwater check`.

pub(super) mod aborted_txns;
pub(super) mod batches;
pub(super) mod by_offset;
pub(super) mod by_time;
pub(super) mod entries;
pub(super) mod previous_marker;
pub(super) mod records;
pub(super) mod remote;
pub(super) mod txn_index_check;
pub(super) mod txn_index_rebuild;
pub(super) mod verified;
pub(super) mod verify;
pub(super) mod view;
