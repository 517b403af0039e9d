//! What a mirror may do to the broker that it copies into.
//!
//! The mirror is the crate `highwater-mirror`. It calls these operations from one thread of its
//! own, so they never race each other, and all that are not `async` may block.
//!
//! - This file: topics, configs, leader epochs, producer ids and ACLs.
//! - `logs`: appends, reads, truncation and the end of open transactions.
//! - `coordinators`: the offsets of groups, and local transactions.
//! - `schedules`: makes the firings of a promoted schedule topic agree with its targets.

mod coordinators;
mod logs;
mod schedules;

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

pub use highwater_broker_operations::admin::MirrorRules;
use highwater_config::mirror::MirroredTopic;
use highwater_config::{BrokerSettings, Overrides};
pub use highwater_coordinator::forwarding::listings::ListedTransaction;
use highwater_env::{ByteBudget, Env, Pool, Shutdown};
use highwater_metadata::{ChangeError, ConfigChange, ConfigResource, Image, MetadataError, Topic};
use highwater_observe::Health;
use highwater_security::acl::Acl;
use highwater_types::error_code::ErrorCode;
use highwater_types::{LeaderEpoch, PartitionIndex, TopicId};

pub use self::coordinators::ShareReset;
pub use self::logs::{AbortedTransaction, LocalLog};
use crate::configs::BrokerConfigs;
use crate::session::mirror::AttachedMirror;
pub use crate::session::mirror::{
    MirrorCall, MirrorLink, MirrorRequest, MirrorResponse, MirroredPartition,
};
use crate::session::{Session, SessionFactory, ShareGroupRequestError};
use crate::topics::{BATCH_RECORDS_MAX, CreateTopicError, TopicSpec};
use crate::{Broker, CoordinatorError, OpenPartitionError, PartitionAppendError};

/// The broker, as its mirror sees it.
#[derive(Clone, Debug)]
pub struct Destination(Arc<Broker>);

/// Why the broker could not do what its mirror asked for.
#[derive(Debug, thiserror::Error)]
pub enum DestinationError {
    #[error(transparent)]
    Metadata(#[from] ChangeError),
    #[error(transparent)]
    Create(#[from] ChangeError<CreateTopicError>),
    #[error(transparent)]
    Open(#[from] OpenPartitionError),
    #[error(transparent)]
    Append(#[from] PartitionAppendError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the local group coordinator failed: {0}")]
    Coordinator(#[from] CoordinatorError),
    #[error("the local group coordinator refused the offsets: {}", .0.text())]
    Offsets(ErrorCode),
    #[error("the transaction {0} has changed while it was being aborted; run the command again")]
    Transaction(String),
    #[error(transparent)]
    ShareGroup(#[from] ShareGroupRequestError),
}

impl From<MetadataError> for DestinationError {
    fn from(error: MetadataError) -> Self {
        Self::Metadata(error.into())
    }
}

impl Destination {
    pub fn new(broker: Arc<Broker>) -> Self {
        Self(broker)
    }

    /// Must precede the first request of a client.
    pub fn attach(&self, MirrorLink { commands, rules, metrics }: MirrorLink) {
        self.0.admin.mirror.get_or_init(|| rules);
        self.0.mirror.set(AttachedMirror { commands, metrics }).expect("a broker has one mirror");
    }

    pub fn env(&self) -> &Env {
        &self.0.env
    }

    pub fn settings(&self) -> &BrokerSettings {
        &self.0.settings
    }

    pub fn health(&self) -> &Health {
        &self.0.health
    }

    pub fn shutdown(&self) -> &Shutdown {
        &self.0.shutdown
    }

    pub fn memory(&self) -> Arc<ByteBudget> {
        self.0.budget.pool(Pool::Mirror)
    }

    pub fn image(&self) -> Arc<Image> {
        self.0.metadata.image()
    }

    /// The broker's configs, which give topics and groups their defaults.
    pub fn configs(&self) -> BrokerConfigs {
        BrokerConfigs::at(&self.0.settings, &self.image())
    }

    pub fn has_authorizer(&self) -> bool {
        self.0.metadata.authorizer().is_some()
    }

    /// Creates read-only topics with these ids, and returns a result for each.
    pub fn create_topics(
        &self,
        topics: Vec<(TopicSpec, Option<TopicId>)>,
        state: &MirroredTopic,
    ) -> Result<Vec<Result<TopicId, DestinationError>>, DestinationError> {
        let ids: Vec<_> = topics.iter().filter_map(|(_, id)| *id).collect();
        self.0.partitions.forget_topics(&ids)?;
        let created = self.0.admin().create_mirrored_topics(topics, state);
        Ok(created.into_iter().map(|result| Ok(result?)).collect())
    }

    /// Raises the number of partitions to `count`.
    pub fn add_partitions(&self, topic: &Topic, count: usize) -> Result<(), DestinationError> {
        let _changes = self.0.admin.lock_changes();
        for current in (topic.partitions.len()..count).step_by(BATCH_RECORDS_MAX) {
            let added = vec![vec![self.0.settings.node_id]; BATCH_RECORDS_MAX.min(count - current)];
            let current = PartitionIndex::new(i32::try_from(current).unwrap_or(i32::MAX));
            self.0.metadata.add_partitions(topic.id, current, added)?;
        }
        Ok(())
    }

    /// Deletes a topic whose records have been saved.
    pub fn delete_topic(&self, topic: &Arc<Topic>) -> Result<(), DestinationError> {
        let _changes = self.0.admin.lock_changes();
        let deleted =
            self.0.metadata.delete_topics(vec![highwater_metadata::TopicRef::Id(topic.id)]);
        self.0.background.apply_topics(std::slice::from_ref(topic));
        Ok(deleted.into_iter().try_for_each(|result| result.map(drop))?)
    }

    /// Changes the overrides of topics or groups. Those of one resource change atomically, and no
    /// client's change comes between reading and writing them.
    pub fn change_configs(
        &self,
        resources: &[ConfigResource],
        mut change: impl FnMut(&ConfigResource, &mut Overrides),
    ) -> Result<(), DestinationError> {
        const RESOURCES_MAX: usize = 200;
        for resources in resources.chunks(RESOURCES_MAX) {
            let _changes = self.0.admin.lock_changes();
            let mut changes = Vec::new();
            for resource in resources {
                let before = self.image().overrides(resource);
                let mut after = Overrides::clone(&before);
                change(resource, &mut after);
                changes.extend(crate::configs::diff_overrides(resource, &before, &after));
            }
            let changed = |change: &ConfigChange| change.resource.clone();
            let changed: HashSet<_> = changes.iter().map(changed).collect();
            if !changed.is_empty() {
                self.0.metadata.alter_configs(changes)?;
                self.0.admin().apply_configs(&changed);
            }
        }
        Ok(())
    }

    /// A partition whose epoch is already as high stays unchanged.
    pub fn raise_leader_epochs(
        &self,
        epochs: &[(TopicId, PartitionIndex, LeaderEpoch)],
    ) -> Result<(), DestinationError> {
        if epochs.is_empty() {
            return Ok(());
        }
        let raised = self.0.metadata.raise_leader_epochs(epochs);
        let image = self.image();
        let topics = epochs.chunk_by(|a, b| a.0 == b.0);
        let topics = topics.filter_map(|of_topic| image.topic_by_id(of_topic[0].0).cloned());
        self.0.partitions.apply_topics(&topics.collect::<Vec<_>>());
        Ok(raised?)
    }

    /// Makes sure that the next `count` producer ids are never issued.
    pub fn skip_producer_ids(&self, count: i64) -> Result<(), DestinationError> {
        Ok(self.0.coordinators.skip_producer_ids(count)?)
    }

    pub fn mark_acls_as_copied(&self) -> Result<(), DestinationError> {
        let _changes = self.0.admin.lock_changes();
        Ok(self.0.metadata.mark_acls_as_copied()?)
    }

    /// Makes `acls` the copied ACLs, and keeps the local ones.
    pub fn replace_copied_acls(&self, acls: &[Acl]) -> Result<(), DestinationError> {
        let _changes = self.0.admin.lock_changes();
        Ok(self.0.metadata.replace_copied_acls(acls)?)
    }

    fn session(&self) -> Session {
        SessionFactory::new(Arc::clone(&self.0)).open_internal()
    }
}
