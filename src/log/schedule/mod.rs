//! The stored side of a schedule topic: what its records mean, and an index of the pending ones.
//! `docs/internals/decisions/21-scheduled-delivery.md` has the design.
//!
//! The partition's log is the only source of truth. It holds the producers' records, and the
//! firing log in control batches. Everything else is derived from it by `replay`.
//!
//! - `headers`, `firing_log`: the two kinds of content. `reading` reads them from a log.
//! - `replay`: applies the log to the index.
//! - `removals`: what a new batch would replace or cancel.
//! - `index`: the pending offsets (`offset_set`), sorted by due time and by id (`table`, `run`),
//!   with the near future in a timer wheel (`timer`).
//! - `checkpoint`: the stored index.
//! - `history`: what has become of each record, for a consumer of the log.

mod checkpoint;
pub mod firing_log;
pub mod headers;
pub(super) mod history;
mod index;
mod offset_set;
pub mod reading;
mod removals;
mod replay;
mod run;
mod table;
#[cfg(test)]
mod tests;
mod timer;

pub use self::checkpoint::{CHECKPOINT_FILE, SavedClock, run_files_of};
pub use self::index::{CheckpointWork, ScheduleIndex, WrittenRuns};
pub use self::removals::RemovedTarget;
pub use self::run::is_index_damage;
pub(crate) use self::run::is_index_file;
pub use self::timer::{Timer, TimerKey, target_hash};
