//! The admin component: operations that describe or change the cluster.
//!
//! - `topics`: CreateTopics, DeleteTopics, CreatePartitions and automatic topic creation.
//! - `configs`: DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.
//! - `cluster`: partition leadership and authorized operations.
//! - `log_dirs`: DescribeLogDirs and AlterReplicaLogDirs.

pub mod cluster;
pub mod configs;
mod log_dirs;
pub mod topics;

use std::fmt::Debug;
use std::sync::{Arc, OnceLock};

use highwater_broker_partitions::background::Background;
use highwater_broker_partitions::background::moves::Moves;
use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::registry::PartitionRegistry;
use highwater_config::BrokerSettings;
use highwater_env::Env;
use highwater_metadata::{ChangeLock, MetadataStore};
use highwater_security::tls::TlsListeners;
use parking_lot::Mutex;

pub use self::log_dirs::{DirectoryUsage, MoveRequestError, PartitionUsage};

/// Runs admin operations. All of them are synchronous.
#[derive(Debug)]
pub struct Admin {
    env: Env,
    settings: Arc<BrokerSettings>,
    metadata: Arc<MetadataStore>,
    partitions: Arc<PartitionRegistry>,
    background: Arc<Background>,
    moves: Arc<Moves>,
    /// Serializes this broker's changes to the metadata. Locked on blocking threads only.
    pub changes: Mutex<()>,
    tls: Arc<TlsListeners>,
    /// Set before the listeners accept connections, if there is a mirror.
    pub mirror: OnceLock<Arc<dyn MirrorRules>>,
}

pub trait MirrorRules: Debug + Send + Sync {
    /// True if a topic with this name would be mirrored, should the source have one.
    fn reserves_topic(&self, name: &str) -> bool;

    /// True while a deleted ACL of the source would be copied again.
    fn copies_acls(&self) -> bool;

    /// True for a topic config in `topic.properties.exclude`.
    fn excludes_config(&self, name: &str) -> bool;
}

/// Whether a request is applied or only validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Apply,
    ValidateOnly,
}

impl Admin {
    pub fn new(
        context: &Context,
        background: &Arc<Background>,
        tls: &Arc<TlsListeners>,
    ) -> Arc<Self> {
        Arc::new(Self {
            env: context.env.clone(),
            settings: Arc::clone(&context.settings),
            metadata: Arc::clone(&context.metadata),
            partitions: Arc::clone(&context.partitions),
            background: Arc::clone(background),
            moves: Arc::clone(background.moves()),
            changes: Mutex::new(()),
            tls: Arc::clone(tls),
            mirror: OnceLock::new(),
        })
    }

    /// Keeps the metadata from changing between the validation of a request and its write, also on
    /// the other brokers of a cluster. Blocks.
    pub fn lock_changes(&self) -> ChangeLock<'_> {
        self.metadata.lock_changes(&self.changes)
    }
}
