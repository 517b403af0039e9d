//! Hidden aliases and forwarders for released items that were renamed.
//!
//! They keep existing callers compiling. New code uses the current names.

use crate::env::Env;
use crate::storage::FoundDirectory;
use crate::storage::LastShutdown;
pub use crate::storage::LastShutdown as LastStop;
use crate::storage::LogDirectory;
use crate::storage::OpenDirectoryError;
use crate::types::BrokerId;
use crate::types::TopicPartition;
use std::io;
use std::path::Path;

impl FoundDirectory {
    #[doc(hidden)]
    pub fn look(env: &Env, path: &Path, node_id: BrokerId) -> Result<Self, OpenDirectoryError> {
        Self::inspect(env, path, node_id)
    }
}

impl LogDirectory {
    #[doc(hidden)]
    pub fn last_stop(&self) -> LastShutdown {
        self.last_shutdown()
    }

    #[doc(hidden)]
    pub fn sync_names(&self) -> io::Result<()> {
        self.sync_dir()
    }

    #[doc(hidden)]
    pub fn futures(&self) -> &[(TopicPartition, String)] {
        self.future_logs()
    }

    #[doc(hidden)]
    pub fn being_deleted(&self) -> &[String] {
        self.pending_deletion()
    }
}

impl FoundDirectory {
    #[doc(hidden)]
    pub fn last_stop(&self) -> LastShutdown {
        self.last_shutdown()
    }
}
