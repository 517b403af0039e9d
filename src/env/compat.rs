//! Hidden aliases and forwarders for released items that were renamed.
//!
//! They keep existing callers compiling. New code uses the current names.

use std::sync::Arc;

use crate::env::{ByteBudget, GrowError, GrowingPermit};

pub use crate::env::GrowError as NotCovered;
pub use crate::env::is_path_error as is_of_a_name;
pub use crate::env::is_resource_exhausted as is_no_room;
pub use crate::env::trim_heap as give_memory_back;
pub use crate::env::tune_allocator as bound_allocator;
pub use crate::env::yield_now as give_way;

impl ByteBudget {
    #[doc(hidden)]
    pub fn is_wanted(&self) -> bool {
        self.has_waiters()
    }
}

impl<'b> GrowingPermit<'b> {
    #[doc(hidden)]
    pub fn of(budget: Option<&'b Arc<ByteBudget>>) -> Self {
        Self::new(budget)
    }

    #[doc(hidden)]
    pub fn cover(&mut self, bytes: usize) -> Result<(), GrowError> {
        self.grow_to(bytes)
    }
}
