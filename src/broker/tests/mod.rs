//! Tests of components that need a whole broker, which is opened without listeners.

mod firings;
mod removals;

use std::path::Path;
use std::sync::Arc;

use highwater_config::BrokerSettings;
use highwater_env::{ByteBudget, Env, Shutdown};
use highwater_metadata::{MetadataStore, OpenMetadata};
use highwater_storage::LogDirectory;

use crate::{Broker, OpenBroker};

/// Formats `path` as the only log directory, and opens a broker on it.
pub(crate) fn open(path: &Path, settings: BrokerSettings) -> Arc<Broker> {
    open_in(Env::system(), path, settings)
}

/// Like [`open`], with the clock and files of `env`.
pub(crate) fn open_in(env: Env, path: &Path, settings: BrokerSettings) -> Arc<Broker> {
    let settings = BrokerSettings {
        log_dirs: vec![path.to_owned()],
        metadata_log_dir: path.to_owned(),
        ..settings
    };
    let directory = LogDirectory::open(&env, path, settings.node_id, None).unwrap();
    let metadata = OpenMetadata::new(env.clone(), &directory, settings.node_id);
    let args = OpenBroker {
        env,
        budget: ByteBudget::new(settings.memory_bytes),
        settings: Arc::new(settings),
        metadata: Arc::new(MetadataStore::open(metadata).unwrap()),
        directories: vec![directory],
        failed_directories: Vec::new(),
        metrics: Arc::default(),
        health: Arc::default(),
        shutdown: Shutdown::default(),
    };
    Broker::open_with_store(args, None).unwrap()
}
