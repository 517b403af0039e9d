//! Hidden aliases and forwarders for released items that were renamed.
//!
//! They keep existing callers compiling. New code uses the current names.

use crate::config::{BrokerSettings, Layers, Setting, StaticValues};

pub use crate::config::reject_restart_only as refuse_restart_only;

impl BrokerSettings {
    #[doc(hidden)]
    pub fn serving_threads(&self) -> usize {
        self.request_threads_max()
    }
}

impl Setting {
    #[doc(hidden)]
    pub fn is_own(&self) -> bool {
        self.is_highwater_specific()
    }
}

impl<'a> Layers<'a> {
    #[doc(hidden)]
    pub fn of_statics(statics: &'a StaticValues) -> Self {
        Self::from_statics(statics)
    }
}
