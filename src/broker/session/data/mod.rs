//! Producing and reading records, and the special topics that they go to.

pub(super) mod fetch;
pub(super) mod offsets;
pub(super) mod produce;
pub(super) mod refused_batches;
mod schedule_rights;
mod schedule_topics;
mod schemas;
mod share_fetch;
