//! Lists, redrives and purges the dead letters of a share group, for `highwater dlq` and the
//! gateway.
//!
//! Each of them implements [`Access`], and so reads, produces and commits with its caller's rights.
//! An operation that runs out of time, or fails after some progress, ends with a cursor.

mod access;
mod chunks;
mod filter;
mod letter;
mod list;
mod positions;
mod purge;
mod run;
mod scan;
mod source;

pub use self::access::{
    Access, DeadLetterTopic, Position, Read, Refusal, TRANSACTION_TIMEOUT_MS, Target,
};
pub use self::chunks::Chunk;
pub use self::filter::Filter;
pub use self::letter::{Cause, Letter, Location, is_redriven};
pub use self::list::{DeadLetter, ListOptions, Page, list};
pub use self::positions::LetterState;
pub use self::purge::{Kept, PurgeOptions, Purged, purge};
pub use self::run::{RedriveOptions, Redriven, redrive};
use self::source::Content;
