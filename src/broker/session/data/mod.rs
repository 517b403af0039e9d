//! Producing and reading records, and schedule topics.

pub(super) mod fetch;
pub(super) mod offsets;
pub(super) mod produce;
mod schedules;
