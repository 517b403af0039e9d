//! Startup and shutdown.
//!
//! - `startup` builds the broker's components, starts the background work, and joins a cluster.
//! - `discovery` matches the partition directories on disk with the metadata, helped by
//!   `displaced_logs` and by `future_logs`, which handles interrupted moves.
//! - `recovery` opens the logs in the background after an unclean shutdown.
//! - `migration` turns a single node into a broker of a cluster.
//! - `shutdown` syncs and closes everything, and marks the shutdown as clean.

mod discovery;
pub mod displaced_logs;
mod future_logs;
mod migration;
mod recovery;
mod shutdown;
mod startup;

use std::collections::HashMap;
use std::sync::Arc;

use highwater_broker_partitions::log_dir::{FailedDirectory, LogDir};
use highwater_config::BrokerSettings;
use highwater_env::{ByteBudget, Env, Shutdown};
use highwater_metadata::MetadataStore;
use highwater_observe::{Health, Metrics};
use highwater_storage::LogDirectory;
use highwater_types::TopicPartition;

pub use self::shutdown::CloseError;
pub use self::startup::Joining;

#[derive(Debug)]
pub struct OpenBroker {
    pub env: Env,
    /// The broker config, including the dynamic overrides in the metadata.
    pub settings: Arc<BrokerSettings>,
    pub metadata: Arc<MetadataStore>,
    /// The log directories, locked and open, in the order of `log.dirs`.
    pub directories: Vec<LogDirectory>,
    /// The log directories that are unusable. Their partitions are offline.
    pub failed_directories: Vec<FailedDirectory>,
    pub budget: Arc<ByteBudget>,
    pub metrics: Arc<Metrics>,
    pub health: Arc<Health>,
    /// The broker requests shutdown itself if it cannot continue, for example when all log
    /// directories are offline.
    pub shutdown: Shutdown,
}

type PartitionLocations = HashMap<TopicPartition, Arc<LogDir>>;
