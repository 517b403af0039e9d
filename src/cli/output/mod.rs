//! Human-readable output: tables, units and progress.

pub(super) mod human;
pub(super) mod progress;
pub(super) mod table;
