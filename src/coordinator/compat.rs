//! Hidden aliases and forwarders for released items that were renamed or are no longer used.
//!
//! They keep existing callers compiling. New code uses the current names.

use super::transactions::TransactionState;
use crate::coordinator::machine::{Machine, Token, Turn};
use crate::coordinator::pattern::Pattern;

impl TransactionState {
    /// The inverse of [`Self::name`]; case-sensitive, as in Kafka.
    #[doc(hidden)]
    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }
}

pub(super) mod groups_aliases {
    pub use crate::coordinator::groups::GroupEffect as GroupErrand;
}

pub(super) mod machine_aliases {
    pub use crate::coordinator::machine::TransactionResult as Outcome;
}

pub(super) mod transactions_aliases {
    pub use crate::coordinator::transactions::TransactionEffect as TransactionErrand;
}

impl Pattern {
    #[doc(hidden)]
    pub fn of_any_names(pattern: &str) -> Result<Self, String> {
        Self::compile(pattern)
    }
}

impl<'a, M: Machine> Turn<'a, M> {
    #[doc(hidden)]
    pub fn answer(&mut self, token: Token, reply: M::Reply) {
        self.respond(token, reply)
    }

    #[doc(hidden)]
    pub fn send_out(&mut self, effect: M::Errand) {
        self.emit(effect)
    }
}
