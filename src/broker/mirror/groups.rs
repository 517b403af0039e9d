//! The offsets of consumer groups and share groups in read-only topics.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::sync::Arc;

use highwater_coordinator::forwarding::listings::{ListGroups, ListedGroup};
use highwater_coordinator::groups::{CopiedOffset, MirrorCommand};
use highwater_coordinator::share::ShareGroupError;
use highwater_coordinator::share_state::SharePartitionKey;
use highwater_metadata::Topic;
use highwater_types::{
    LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId, TopicName, TopicPartition,
};

use super::{Destination, DestinationError};
use crate::CoordinatorError;
use crate::session::ShareGroupRequestError;

/// Which start offsets [`Destination::lower_share_offsets`] resets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareReset {
    All,
    BeyondEnd,
}

impl Destination {
    /// The ids of the local groups of all types.
    pub async fn groups(&self) -> Result<Vec<String>, DestinationError> {
        self.list_groups(|group| Some(group.id)).await
    }

    /// The sorted ids of the groups whose members consume one of `topics`.
    pub async fn consuming_groups(
        &self,
        topics: HashSet<TopicName>,
    ) -> Result<Vec<String>, DestinationError> {
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let with_members = self.list_groups(|group| (group.members > 0).then_some(group)).await?;
        let topics = Arc::new(topics);
        let mut ids = Vec::new();
        for group in with_members {
            let is_consuming = if is_share_group(&group) {
                let offsets = self.share_offsets(&group.id).await?;
                offsets.keys().any(|name| topics.contains(&name.topic))
            } else {
                let topics = Arc::clone(&topics);
                let check =
                    MirrorCommand::CheckSubscribed { group: group.id.as_str().into(), topics };
                self.0.coordinators.mirror_call(&group.id, check).await?.is_err()
            };
            ids.extend(is_consuming.then_some(group.id));
        }
        ids.sort_unstable();
        Ok(ids)
    }

    /// Makes `offsets` the copied offsets of `group` in `topics`, unless it has members. An offset
    /// that a local client has committed stays.
    pub async fn copy_offsets(
        &self,
        group: &str,
        topics: Arc<HashSet<TopicName>>,
        offsets: Vec<CopiedOffset>,
    ) -> Result<(), DestinationError> {
        let command = MirrorCommand::Copy { group: group.into(), topics, offsets };
        self.0.coordinators.mirror_call(group, command).await?.map_err(DestinationError::Offsets)
    }

    /// Gives the offsets of all groups in the topics of `ends` a commit timestamp, and lowers them
    /// to those ends.
    pub async fn restamp_offsets(
        &self,
        timestamp: Timestamp,
        ends: HashMap<TopicName, Vec<Offset>>,
    ) -> Result<(), DestinationError> {
        let command = MirrorCommand::Restamp { timestamp, ends: Arc::new(ends) };
        Ok(self.0.coordinators.mirror_call_each(command).await.map(drop)?)
    }

    pub async fn share_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Offset>, DestinationError> {
        let group = self.session().share_group_for_describe(group)?;
        let topics = group.select_all().await?;
        let offsets = group.offsets(&topics).await?;
        let partitions = topics.iter().flat_map(|topic| {
            let name = |&partition| TopicPartition { topic: topic.topic().0.clone(), partition };
            topic.partitions().iter().map(name)
        });
        let started = partitions.zip(offsets);
        Ok(started.filter_map(|(name, at)| Some((name, at.ok()?.start_offset?))).collect())
    }

    /// True if a local consumer has changed the state of this share-partition since its start
    /// offset was set.
    pub async fn has_consumed(
        &self,
        group: &str,
        (topic_id, partition): (TopicId, PartitionIndex),
    ) -> Result<bool, DestinationError> {
        let key = SharePartitionKey { group: group.into(), topic_id, partition };
        let read = self.0.share_delivery.states.read(key, LeaderEpoch::NONE).await;
        let failed = |error| io::Error::other(format!("cannot read its local state: {error}"));
        Ok(read.map_err(failed)?.delivery_complete_count.is_some())
    }

    /// Lowers the start offsets of the share groups without members in these read-only topics to
    /// the ends of the logs. Those that it resets count as copied.
    pub async fn lower_share_offsets(
        &self,
        topics: &[Arc<Topic>],
        reset: ShareReset,
    ) -> Result<(), DestinationError> {
        let groups = self.list_groups(|group| is_share_group(&group).then_some(group.id)).await?;
        let topics: HashMap<_, _> = topics.iter().map(|topic| (&topic.name, topic)).collect();
        for group in groups {
            let lowered = |(name, offset): (TopicPartition, Offset)| {
                let log = self.log(topics.get(&name.topic)?.id, name.partition).ok()?;
                let end = log.known_end();
                (reset == ShareReset::All || offset > end).then_some((name, offset.min(end)))
            };
            let offsets = self.share_offsets(&group).await?;
            let offsets: Vec<_> = offsets.into_iter().filter_map(lowered).collect();
            self.set_share_offsets(&group, &offsets).await?;
        }
        Ok(())
    }

    /// Sets start offsets. Returns false if the group has members, which leaves it unchanged.
    pub async fn set_share_offsets(
        &self,
        group: &str,
        offsets: &[(TopicPartition, Offset)],
    ) -> Result<bool, DestinationError> {
        if offsets.is_empty() {
            return Ok(true);
        }
        let offsets = offsets.iter().map(|(at, offset)| (at.topic.as_str(), at.partition, *offset));
        match self.session().alter_share_offsets(group, offsets)?.await {
            Ok(_) => Ok(true),
            Err(ShareGroupRequestError::Group(ShareGroupError::NotEmpty)) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    async fn list_groups<T: Send + 'static>(
        &self,
        select: fn(ListedGroup) -> Option<T>,
    ) -> Result<Vec<T>, DestinationError> {
        let add = move |groups: &mut Vec<T>, group: ListedGroup| groups.extend(select(group));
        let listed = self.session().fold_groups(ListGroups::default(), Vec::new(), add).await;
        Ok(listed.map_err(CoordinatorError::from)?)
    }
}

fn is_share_group(group: &ListedGroup) -> bool {
    group.group_type.eq_ignore_ascii_case("share")
}
