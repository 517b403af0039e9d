//! Log compaction, which retains only the newest record of each key (Kafka's `LogCleaner`).
//!
//! 1. [`assess()`] determines the dirty range of a log and whether it is due for cleaning.
//! 2. [`Round::begin`] maps each key in that range to its newest offset (`newest`, `key_map`,
//!    `superseded`). If the keys do not fit in memory, it uses a temporary file (`spill`).
//! 3. [`Round::next`] rewrites one group of segments (`source`) without the superseded records
//!    (`filter`, `transactions`, `rewrite`, `output`).
//! 4. [`Log::replace`](super::Log::replace) swaps that group into the log (`swap`).
//! 5. The caller writes [`Round::end`] to `cleaner-offset-checkpoint`. Until then, a file names
//!    that offset (`round_mark`).
//!
//! Offsets never change. No lock is held during reads and writes, and only one thread cleans a log
//! at a time. The [`Throttler`] limits the I/O rate and can cancel a round.

mod assess;
mod filter;
mod key_map;
mod newest;
mod output;
mod rewrite;
mod round;
mod source;
mod spill;
mod superseded;
mod swap;
mod transactions;

use std::fmt::Debug;
use std::io;

use highwater_env::is_resource_exhausted;
use highwater_types::Offset;

pub use self::assess::{Assessment, CleanerState, assess};
pub use self::filter::CleanerStats;
pub use self::key_map::KeyMapLimits;
pub use self::round::Round;
pub use self::source::CleaningSource;
pub use self::swap::{ReplaceError, Replacement};
pub use crate::round_mark::{mark_round, unfinished_round_end};

/// The offsets that a round maps: from the end of the previous round to the first uncleanable
/// offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirtyRange {
    pub from: Offset,
    /// Exclusive end.
    pub to: Offset,
}

#[derive(Clone, Copy, Debug)]
pub struct CleaningLimits {
    pub keys: KeyMapLimits,
    /// The size of reads and writes; a larger batch is read whole.
    pub buffer_bytes: usize,
}

/// Throttles and cancels background I/O. It is called between batches.
pub trait Throttler: Debug {
    /// Accounts for bytes read or written, and sleeps as the rate limit requires (Kafka's
    /// `Throttler.maybeThrottle`). An error cancels the work.
    fn go_on(&self, bytes: u64) -> Result<(), Cancelled>;

    /// Reports progress in bytes read. A round counts the dirty part twice and the clean part once.
    fn has_read(&self, _bytes: u64) {}
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cancelled;

/// Why a log was not cleaned completely. Groups that [`Log::replace`](super::Log::replace) has
/// swapped in remain.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    #[error("cleaning was cancelled")]
    Stopped,
    #[error("the segment {base} is damaged at position {position}: {reason}")]
    Damaged { base: Offset, position: u64, reason: String },
    #[error("the keys of the batch at offset {offset} do not fit log.cleaner.dedupe.buffer.size")]
    KeysDoNotFit {
        /// The first offset that is not clean.
        offset: Offset,
    },
    #[error("the memory budget is exhausted; cannot allocate the cleaner's key map")]
    NoMemory,
    /// Out of disk space or file descriptors; retriable.
    #[error("out of disk space or file descriptors")]
    NoRoom,
    #[error("reading the log failed: {0}")]
    Read(io::Error),
    /// The new files cannot be written; the log is unchanged.
    #[error("writing the cleaned segments failed: {0}")]
    Write(io::Error),
}

impl CleanError {
    pub fn from_write(error: io::Error) -> Self {
        if is_resource_exhausted(&error) { Self::NoRoom } else { Self::Write(error) }
    }

    /// Classifies an error from opening or reading a file.
    pub fn from_read(error: io::Error) -> Self {
        if is_resource_exhausted(&error) { Self::NoRoom } else { Self::Read(error) }
    }
}
