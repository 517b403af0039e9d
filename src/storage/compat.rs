//! Hidden aliases and forwarders for released items that were renamed.
//!
//! They keep existing callers compiling. New code uses the current names.

use std::io;
use std::path::Path;

use crate::env::Env;
use crate::storage::{FoundDirectory, LastShutdown, LogDirectory, OpenDirectoryError};
use crate::types::{BrokerId, TopicPartition};

pub use crate::storage::LastShutdown as LastStop;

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
