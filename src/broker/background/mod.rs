//! Background work: housekeeping, log cleaning and moves between log directories.

pub(super) mod cleaner;
pub(super) mod housekeeping;
pub(super) mod moves;
pub(super) mod producer_eviction;
