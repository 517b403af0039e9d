//! Hidden aliases and forwarders for released items that were renamed.
//!
//! They keep existing callers compiling. New code uses the current names.

use crate::app::Preflight;

pub use crate::app::ClaimedStorage as Claimed;
pub use crate::app::DRAIN_TIMEOUT as ANSWER_WITHIN;
pub use crate::app::Preflight as Understanding;
pub use crate::app::open_checked as open_understood;

impl Preflight {
    #[doc(hidden)]
    pub fn is_metadata_alone(&self) -> bool {
        self.has_dedicated_metadata_dir()
    }

    #[doc(hidden)]
    pub fn has_metadata_where_no_logs_are(&self) -> bool {
        self.had_dedicated_metadata_dir()
    }
}
