//! Requests for group and transaction coordinators.

use highwater_coordinator::streams::messages::DescribedGroup;
use highwater_kafka::ErrorCode;
use highwater_types::Offset;

use super::routing::coordinator_key;
use super::{Cluster, PartitionKey, Route};
use crate::groups::group_label;
use crate::{
    Client, ClientError, CommittedOffset, Coordinated, GroupDescription, ListedGroup,
    ListedTransaction, PartitionOutcome, ShareGroupDescription, ShareOffset, Topics,
    TransactionDescription, TransactionFilter,
};

const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Whether every coordinator has contributed to a listing.
#[derive(Debug)]
pub enum Completeness {
    Complete,
    /// A partition of the coordinators' topic has no leader.
    Partial(ClientError),
    /// The caller may not describe the coordinators' topic.
    Unknown,
}

impl Cluster {
    /// Returns the node id and the advertised address of a coordinator.
    pub async fn coordinator(&mut self, of: Coordinated<'_>) -> Result<(i32, String), ClientError> {
        self.on(Route::Any, async |client| client.coordinator(of).await).await
    }

    /// Lists the groups of all brokers, sorted by id. An empty filter matches all. Fails if some
    /// groups have no coordinator.
    pub async fn list_groups(
        &mut self,
        states: &[String],
        types: &[String],
    ) -> Result<Vec<ListedGroup>, ClientError> {
        let list = async |client: &mut Client| client.list_groups(states, types).await;
        let lists = self.on_every_coordinator(OFFSETS_TOPIC, list).await?;
        Ok(self.merge_groups(lists))
    }

    /// Lists the groups whose coordinators are up, sorted by id.
    pub async fn list_available_groups(
        &mut self,
    ) -> Result<(Vec<ListedGroup>, Completeness), ClientError> {
        let mut list = async |client: &mut Client| client.list_groups(&[], &[]).await;
        let (lists, completeness) = self.on_live_coordinators(OFFSETS_TOPIC, &mut list).await?;
        Ok((self.merge_groups(lists), completeness))
    }

    /// The broker that lists a group is its coordinator.
    fn merge_groups(&mut self, lists: Vec<(i32, Vec<ListedGroup>)>) -> Vec<ListedGroup> {
        self.coordinators.clear();
        for (id, groups) in &lists {
            let Some(address) = self.brokers.get(id) else { continue };
            for listed in groups {
                let key = coordinator_key(Coordinated::Group(&listed.group));
                self.coordinators.insert(key, address.clone());
            }
        }
        merge(lists, |listed| &listed.group)
    }

    /// As [`Self::on_every_broker`], but fails unless each partition of `topic` has had the same
    /// leader throughout. A broker has no error for the partitions that it does not lead.
    pub async fn on_every_coordinator<T>(
        &mut self,
        topic: &str,
        mut call: impl AsyncFnMut(&mut Client) -> Result<T, ClientError>,
    ) -> Result<Vec<(i32, T)>, ClientError> {
        let mut deadline = self.deadline();
        loop {
            match self.on_live_coordinators(topic, &mut call).await? {
                (results, Completeness::Complete | Completeness::Unknown) => return Ok(results),
                (_, Completeness::Partial(_)) if deadline.wait_for_retry().await => {}
                (_, Completeness::Partial(error)) => return Err(error),
            }
        }
    }

    /// Starts over if a partition of `topic` has moved meanwhile. It may have gone to a broker that
    /// had responded already.
    async fn on_live_coordinators<T>(
        &mut self,
        topic: &str,
        call: &mut impl AsyncFnMut(&mut Client) -> Result<T, ClientError>,
    ) -> Result<(Vec<(i32, T)>, Completeness), ClientError> {
        let mut deadline = self.deadline();
        loop {
            let before = self.leaders_of(topic).await?;
            let results = self.on_every_broker(&mut *call).await?;
            if self.leaders_of(topic).await? == before {
                return Ok((results, self.completeness(topic, before)));
            }
            if !deadline.wait_for_retry().await {
                let what = format!("the partitions of {topic} keep moving");
                return Err(ClientError::refused(what, ErrorCode::CoordinatorLoadInProgress));
            }
        }
    }

    /// The leader and its epoch for each partition of `topic`; `None` if the topic is hidden.
    async fn leaders_of(&mut self, topic: &str) -> Result<Option<Vec<(i32, i32)>>, ClientError> {
        let topics = match self.describe(Topics::Named(&[topic])).await {
            Ok(described) => described.topics,
            Err(error) => match error.code() {
                Some(ErrorCode::UnknownTopicOrPartition) => Vec::new(),
                Some(ErrorCode::TopicAuthorizationFailed) => return Ok(None),
                _ => return Err(error),
            },
        };
        let partitions = topics.into_iter().flat_map(|topic| topic.partitions);
        Ok(Some(partitions.map(|partition| (partition.leader, partition.leader_epoch)).collect()))
    }

    fn completeness(&self, topic: &str, leaders: Option<Vec<(i32, i32)>>) -> Completeness {
        let Some(leaders) = leaders else { return Completeness::Unknown };
        match leaders.iter().position(|(leader, _)| !self.brokers.contains_key(leader)) {
            Some(index) => {
                let what = format!("the list would be incomplete: {topic}-{index} has no leader");
                Completeness::Partial(ClientError::refused(
                    what,
                    ErrorCode::CoordinatorNotAvailable,
                ))
            }
            None => Completeness::Complete,
        }
    }

    /// Describes a classic or consumer group. Fails with GROUP_ID_NOT_FOUND if it does not exist.
    pub async fn describe_group(&mut self, group: &str) -> Result<GroupDescription, ClientError> {
        self.on(Route::group(group), async |client| client.describe_group(group).await).await
    }

    /// Fails with GROUP_ID_NOT_FOUND if there is no streams group with this id.
    pub async fn describe_streams_group(
        &mut self,
        group: &str,
    ) -> Result<DescribedGroup, ClientError> {
        self.on(Route::group(group), async |client| client.describe_streams_group(group).await)
            .await
    }

    /// Deletes a group and its offsets. Fails with NON_EMPTY_GROUP while it has members.
    pub async fn delete_group(&mut self, group: &str) -> Result<(), ClientError> {
        self.on(Route::group(group), async |client| client.delete_group(group).await).await
    }

    /// All committed offsets of a group, sorted by topic and partition.
    pub async fn committed(&mut self, group: &str) -> Result<Vec<CommittedOffset>, ClientError> {
        self.on(Route::group(group), async |client| client.committed(group).await).await
    }

    /// Commits offsets from outside the group. Every partition fails while the group has members.
    pub async fn commit(
        &mut self,
        group: &str,
        offsets: &[CommittedOffset],
    ) -> Result<Vec<PartitionOutcome>, ClientError> {
        const MOVING: [ErrorCode; 3] = [
            ErrorCode::NotCoordinator,
            ErrorCode::CoordinatorLoadInProgress,
            ErrorCode::CoordinatorNotAvailable,
        ];
        self.on(Route::group(group), async |client| {
            let outcomes = client.commit(group, offsets).await?;
            // The response has no error code for the group as a whole.
            let mut codes = outcomes.iter().filter_map(|outcome| outcome.refused);
            match codes.find(|code| MOVING.contains(code)) {
                Some(code) => Err(ClientError::refused(group_label(group), code)),
                None => Ok(outcomes),
            }
        })
        .await
    }

    /// Deletes committed offsets. A partition fails if a member subscribes to its topic.
    pub async fn delete_offsets(
        &mut self,
        group: &str,
        partitions: &[PartitionKey],
    ) -> Result<Vec<PartitionOutcome>, ClientError> {
        self.on(Route::group(group), async |client| client.delete_offsets(group, partitions).await)
            .await
    }

    /// Lists the transactions of all brokers, sorted by transactional id.
    pub async fn list_transactions(
        &mut self,
        filter: &TransactionFilter,
    ) -> Result<Vec<ListedTransaction>, ClientError> {
        let list = async |client: &mut Client| client.list_transactions(filter).await;
        let lists = self.on_every_coordinator("__transaction_state", list).await?;
        Ok(merge(lists, |listed| &listed.id))
    }

    /// Describes a transaction. Fails with TRANSACTIONAL_ID_NOT_FOUND if the id is unknown.
    pub async fn describe_transaction(
        &mut self,
        id: &str,
    ) -> Result<TransactionDescription, ClientError> {
        let route = Route::Coordinator(Coordinated::Transactions(id));
        self.on(route, async |client| client.describe_transaction(id).await).await
    }
}

impl<'a> Route<'a> {
    /// The coordinator of a group.
    pub(crate) fn group(id: &'a str) -> Self {
        Self::Coordinator(Coordinated::Group(id))
    }
}

/// Merges the brokers' lists. While a coordinator moves, two brokers can list the same id.
fn merge<T>(lists: Vec<(i32, Vec<T>)>, id: impl Fn(&T) -> &String) -> Vec<T> {
    let mut all: Vec<T> = lists.into_iter().flat_map(|(_, list)| list).collect();
    all.sort_by(|a, b| id(a).cmp(id(b)));
    all.dedup_by(|a, b| id(a) == id(b));
    all
}

impl Cluster {
    /// Fails with GROUP_ID_NOT_FOUND if the group does not exist or has another type.
    pub async fn describe_share_group(
        &mut self,
        group: &str,
    ) -> Result<ShareGroupDescription, ClientError> {
        self.on(Route::group(group), async |client| client.describe_share_group(group).await).await
    }

    /// All partitions for which the group has state, sorted by topic and partition.
    pub async fn share_offsets(&mut self, group: &str) -> Result<Vec<ShareOffset>, ClientError> {
        self.on(Route::group(group), async |client| client.share_offsets(group).await).await
    }

    /// Sets start offsets, which must be sorted by topic. Fails while the group has members.
    pub async fn alter_share_offsets(
        &mut self,
        group: &str,
        offsets: &[(PartitionKey, Offset)],
    ) -> Result<(), ClientError> {
        self.on(Route::group(group), async |client| {
            client.alter_share_offsets(group, offsets).await
        })
        .await
    }

    /// Deletes the group's state for one topic. Fails while the group has members.
    pub async fn delete_share_offsets(
        &mut self,
        group: &str,
        topic: &str,
    ) -> Result<(), ClientError> {
        self.on(Route::group(group), async |client| client.delete_share_offsets(group, topic).await)
            .await
    }
}
