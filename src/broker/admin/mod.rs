//! The admin component: operations that describe or change the cluster.
//!
//! - `topics`: CreateTopics, DeleteTopics, CreatePartitions and automatic topic creation.
//! - `configs`: DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.
//! - `cluster`: endpoints, partition leadership and authorized operations.
//! - `describe_log_dirs`, `alter_log_dirs`: DescribeLogDirs and AlterReplicaLogDirs.

mod alter_log_dirs;
pub mod cluster;
pub mod configs;
mod describe_log_dirs;
pub mod topics;

use std::sync::Arc;

use highwater_config::BrokerSettings;
use highwater_env::Env;
use highwater_metadata::{ChangeLock, MetadataStore};
use highwater_security::tls::TlsListeners;
use parking_lot::Mutex;

pub use self::alter_log_dirs::MoveRequestError;
pub use self::describe_log_dirs::{DirectoryUsage, PartitionUsage};
use super::Broker;
use super::background::Background;
use super::background::moves::Moves;
use super::mirror_link::MirrorRules;
use super::registry::PartitionRegistry;

/// Runs admin operations. It borrows from the broker, because its only state is the public
/// [`Broker::changes`] lock and all of its operations are synchronous.
#[derive(Debug)]
pub struct Admin<'a> {
    env: &'a Env,
    settings: &'a Arc<BrokerSettings>,
    metadata: &'a MetadataStore,
    partitions: &'a Arc<PartitionRegistry>,
    background: &'a Background,
    moves: &'a Arc<Moves>,
    changes: &'a Mutex<()>,
    tls: &'a TlsListeners,
    mirror: Option<&'a dyn MirrorRules>,
}

/// Whether a request is applied or only validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Validate and apply.
    Apply,
    ValidateOnly,
}

impl<'a> Admin<'a> {
    /// See [`Broker::lock_changes`].
    fn lock_changes(&self) -> ChangeLock<'a> {
        self.metadata.lock_changes(self.changes)
    }
}

impl Broker {
    pub fn admin(&self) -> Admin<'_> {
        let Self { env, settings, metadata, partitions, background, moves, changes, tls, .. } =
            self;
        let mirror = self.mirror.get().map(|link| link.rules.as_ref());
        Admin { env, settings, metadata, partitions, background, moves, changes, tls, mirror }
    }

    /// Keeps the metadata from changing between the validation of a request and its write, also on
    /// the other brokers of a cluster. Blocks.
    pub(crate) fn lock_changes(&self) -> ChangeLock<'_> {
        self.metadata.lock_changes(&self.changes)
    }
}
