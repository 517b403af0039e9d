//! Hidden aliases and forwarders for released items that were renamed.
//!
//! They keep existing callers compiling. New code uses the current names.

use crate::observe::{Gauge, Label, PerLabel};

pub use crate::observe::DurationHistogram as Durations;
pub use crate::observe::write_header as header;

impl<L: Label> PerLabel<L, Gauge> {
    #[doc(hidden)]
    pub fn of_all(&self) -> i64 {
        self.sum()
    }
}
