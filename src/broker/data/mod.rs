//! The data plane: Produce, Fetch, ListOffsets and DeleteRecords.

pub(super) mod delete_records;
pub(super) mod fetch;
pub mod fetch_sessions;
pub(super) mod list_offsets;
pub(super) mod metrics;
pub(super) mod produce;
