//! Finds the partitions that a share request names, and checks the caller's right to them.

use std::sync::Arc;

use highwater_broker_partitions::registry::Lookup;
use highwater_metadata::leaders::NO_LEADER;
use highwater_metadata::{Image, PartitionState, Topic};
use highwater_types::{BrokerId, LeaderEpoch};

use super::{ShareDelivery, SharePartitionError, TopicIdPartition};

/// Tells whether the caller may read the topic with this name.
pub(crate) type MayRead = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// Resolves the partitions of one request.
pub(super) struct Resolver<'a> {
    delivery: &'a ShareDelivery,
    pub(super) image: Arc<Image>,
    may_read: &'a dyn Fn(&str) -> bool,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(delivery: &'a ShareDelivery, may_read: &'a dyn Fn(&str) -> bool) -> Self {
        Self { delivery, image: delivery.metadata.image(), may_read }
    }

    /// Returns the partition's log and leader epoch.
    pub(super) fn resolve(
        &self,
        id: TopicIdPartition,
    ) -> Result<(Lookup, LeaderEpoch), SharePartitionError> {
        let (topic, state) = self.find(id)?;
        match self.delivery.partitions.find(topic, id.partition) {
            log if log.lacks_leader() => Err(SharePartitionError::NotLeader),
            log => Ok((log, state.leader_epoch)),
        }
    }

    /// Returns the broker of the cluster that leads the partition.
    pub(super) fn leader(&self, id: TopicIdPartition) -> Result<BrokerId, SharePartitionError> {
        match self.find(id)?.1.leader {
            NO_LEADER => Err(SharePartitionError::NotLeader),
            leader => Ok(leader),
        }
    }

    fn find(&self, id: TopicIdPartition) -> Result<(&Topic, &PartitionState), SharePartitionError> {
        let topic = self.image.topic_by_id(id.topic_id);
        let topic = topic.ok_or(SharePartitionError::UnknownTopicId)?;
        if !(self.may_read)(topic.name.as_str()) {
            return Err(SharePartitionError::Denied);
        }
        let state = topic.partition(id.partition).ok_or(SharePartitionError::UnknownPartition)?;
        Ok((topic, state))
    }
}
