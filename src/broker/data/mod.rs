//! The data plane: Produce, Fetch, ListOffsets and DeleteRecords.

pub(super) mod cache_eviction;
pub(super) mod delete_records;
pub(super) mod fetch;
pub(super) mod list_offsets;
pub(super) mod metrics;
pub(super) mod produce;
pub use self::fetch::sessions as fetch_sessions;
