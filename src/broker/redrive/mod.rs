//! The rules for reading and redriving dead letters, which `highwater dlq` and the gateway share.
//! Nothing here does I/O: each of them reads, produces and commits with its caller's rights.

mod chunks;
mod filter;
mod letter;
mod positions;
mod source;

pub use self::chunks::{Chunk, Chunks};
pub use self::filter::Filter;
pub use self::letter::{Cause, Letter, Location, is_redriven};
pub use self::positions::{LetterState, Positions};
pub use self::source::{Content, SourceRange, SourceRanges};
