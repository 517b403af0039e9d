//! What the local coordinators have about read-only topics: the offsets of consumer groups and
//! share groups, and the transactions that write to topics which become read-only.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::sync::Arc;

use highwater_coordinator::TransactionalId;
use highwater_coordinator::forwarding::listings::{
    ListGroups, ListTransactions, ListedGroup, ListedTransaction,
};
use highwater_coordinator::groups::{CopiedOffset, MirrorCommand};
use highwater_coordinator::share::ShareGroupError;
use highwater_coordinator::share_state::SharePartitionKey;
use highwater_coordinator::transactions::End;
use highwater_metadata::Topic;
use highwater_types::{
    LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp, TopicId, TopicName, TopicPartition,
    TransactionResult, TransactionVersion,
};

use super::{Destination, DestinationError};
use crate::session::{ShareGroupRequestError, TransactionRequestError};
use crate::{CONSUMER_OFFSETS, CoordinatorError};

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

    /// The undecided transactions with records or offsets in one of `topics`, ordered by id.
    pub async fn open_transactions(
        &self,
        topics: &[TopicName],
    ) -> Result<Vec<ListedTransaction>, DestinationError> {
        let topics = Arc::new(HashSet::from_iter(topics.iter().cloned()));
        let ongoing =
            ListTransactions { states: vec!["Ongoing".to_owned()], prefix: String::new() };
        let listed = self.session().fold_transactions(ongoing, Vec::new(), Vec::push).await;
        let mut open = Vec::new();
        for transaction in listed.map_err(CoordinatorError::from)? {
            let description = &transaction.description;
            let mut written = description.partitions.iter().map(|name| &name.topic);
            let has_offsets = written.clone().any(|topic| topic.as_str() == CONSUMER_OFFSETS);
            let producer = description.producer.id;
            let check = MirrorCommand::CheckPending { producer, topics: Arc::clone(&topics) };
            if written.any(|topic| topics.contains(topic))
                || (has_offsets && !self.0.coordinators.mirror_call_each(check).await?)
            {
                open.push(transaction);
            }
        }
        open.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        Ok(open)
    }

    /// The markers that the local coordinator has yet to write in `topics`.
    pub async fn pending_markers(
        &self,
        topics: HashSet<TopicName>,
    ) -> Result<HashSet<(TopicPartition, ProducerId)>, DestinationError> {
        if topics.is_empty() {
            return Ok(HashSet::new());
        }
        let states = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(str::to_owned).to_vec();
        let unfinished = ListTransactions { states, prefix: String::new() };
        let add = move |markers: &mut HashSet<_>, ListedTransaction { description, .. }| {
            let partitions =
                description.partitions.iter().filter(|name| topics.contains(&name.topic));
            markers.extend(partitions.map(|name| (name.clone(), description.producer.id)));
        };
        let listed = self.session().fold_transactions(unfinished, HashSet::new(), add).await;
        Ok(listed.map_err(CoordinatorError::from)?)
    }

    /// Also raises the producer's epoch, so that it cannot add to the transaction or commit it.
    pub async fn abort_transaction(
        &self,
        ListedTransaction { id, description }: &ListedTransaction,
    ) -> Result<(), DestinationError> {
        let end = End {
            id: TransactionalId::new(id),
            producer: description.producer,
            outcome: TransactionResult::Abort,
            version: TransactionVersion::V2,
        };
        match self.session().end_txn(end).await {
            Ok(_) => Ok(()),
            Err(TransactionRequestError::Unavailable(error)) => Err(error.into()),
            Err(_) => Err(DestinationError::Transaction(id.clone())),
        }
    }
}

fn is_share_group(group: &ListedGroup) -> bool {
    group.group_type.eq_ignore_ascii_case("share")
}
