//! Producing and reading records, and the special topics that they go to.

pub(super) mod fetch;
pub(super) mod offsets;
pub(super) mod produce;
mod schedules;
mod schemas;
mod share_fetch;
