//! Startup and shutdown.
//!
//! - `startup` builds the broker's components and starts the background work.
//! - `discovery` matches the partition directories on disk with the metadata, helped by
//!   `checkpoint_entries` and by `future_logs`, which handles interrupted moves.
//! - `recovery` opens the logs in the background after an unclean shutdown.
//! - `shutdown` syncs and closes everything, and marks the shutdown as clean.

mod checkpoint_entries;
mod discovery;
mod future_logs;
mod recovery;
mod shutdown;
mod startup;

use std::collections::HashMap;
use std::sync::Arc;

pub use self::shutdown::CloseError;
use super::log_dir::{DataDirectory, FailedDirectory};
use crate::config::BrokerSettings;
use crate::env::{ByteBudget, Env, Shutdown};
use crate::metadata::MetadataStore;
use crate::observe::{Health, Metrics};
use crate::storage::LogDirectory;
use crate::types::TopicPartition;

/// What a broker is made of.
#[derive(Debug)]
pub struct OpenBroker {
    /// Clock, random numbers, files.
    pub env: Env,
    /// The settings in force.
    pub settings: Arc<BrokerSettings>,
    /// The open metadata store.
    pub metadata: Arc<MetadataStore>,
    /// The log directories, locked and open, in the order of `log.dirs`.
    pub directories: Vec<LogDirectory>,
    /// Those that could not be used: their partitions are offline.
    pub failed_directories: Vec<FailedDirectory>,
    /// The one budget of bytes.
    pub budget: Arc<ByteBudget>,
    /// Counters and gauges of everything.
    pub metrics: Arc<Metrics>,
    /// For probes.
    pub health: Arc<Health>,
    /// Requested by the broker itself when no log directory is left.
    pub shutdown: Shutdown,
}

/// Partitions by the directory that holds them.
type Found = HashMap<TopicPartition, Arc<DataDirectory>>;
