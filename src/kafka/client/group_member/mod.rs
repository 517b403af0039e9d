//! A member of a consumer group, in either protocol, with eager rebalancing: it gives up all its
//! partitions before it rejoins.
//!
//! The owner calls [`Member::heartbeat`] regularly. All calls are cancel safe.

mod consumer_protocol;
mod requests;

use std::collections::{BTreeMap, BTreeSet};

use highwater_kafka::ErrorCode;
use highwater_types::{LeaderEpoch, Offset};
use kafka_protocol::messages::JoinGroupResponse;
use regex::Regex;

use self::consumer_protocol::Reconciliation;
use self::requests::Membership;
use super::assignment::{Assignor, PartitionCounts, Subscriptions, subscribed_topics};
use super::groups::group_label;
use super::{ClientError, Cluster, CommittedOffset, GroupType, PartitionKey, Route, Topics};

#[derive(Clone, Debug)]
pub enum Subscription {
    Topics(Vec<String>),
    /// The topics, except internal ones, in whose names the expression finds a match.
    Pattern(Regex),
}

#[derive(Debug)]
pub struct Member {
    cluster: Cluster,
    protocol: GroupType,
    membership: Membership,
    /// Used only in the consumer protocol.
    reconciliation: Reconciliation,
    subscription: Subscription,
    /// The topics that the subscription named when the member last joined.
    topics: Vec<String>,
    /// If this member is the leader: the topics of all members, and the counts that it assigned.
    assigned: Option<(BTreeSet<String>, PartitionCounts)>,
}

impl Member {
    pub fn new(
        cluster: Cluster,
        group: &str,
        protocol: GroupType,
        subscription: Subscription,
    ) -> Self {
        let membership =
            Membership { group: group.to_owned(), member_id: String::new(), generation: -1 };
        Self {
            cluster,
            protocol,
            membership,
            reconciliation: Reconciliation::default(),
            subscription,
            topics: Vec::new(),
            assigned: None,
        }
    }

    /// Whether `error` means that the generation has ended and the member must join again.
    pub fn must_rejoin(error: &ClientError) -> bool {
        const CODES: [ErrorCode; 4] = [
            ErrorCode::RebalanceInProgress,
            ErrorCode::IllegalGeneration,
            ErrorCode::UnknownMemberId,
            ErrorCode::MemberIdRequired,
        ];
        error.code().is_some_and(|code| CODES.contains(&code))
    }

    /// Takes part in a rebalance and returns the assigned partitions, sorted.
    pub async fn join(&mut self) -> Result<Vec<PartitionKey>, ClientError> {
        loop {
            match self.join_once().await {
                Err(error) if error.code() == Some(ErrorCode::UnknownMemberId) => {
                    if std::mem::take(&mut self.membership.member_id).is_empty() {
                        return Err(error);
                    }
                }
                Err(error) if Self::must_rejoin(&error) => {}
                result => return result,
            }
        }
    }

    pub async fn heartbeat(&mut self) -> Result<(), ClientError> {
        if self.protocol == GroupType::Consumer {
            return self.consumer_group_heartbeat().await;
        }
        let Self { cluster, membership, .. } = self;
        let route = Route::group(&membership.group);
        cluster.on(route, async |client| membership.heartbeat(client).await).await
    }

    /// Whether topics or partitions were added or deleted, so that the member must join again.
    pub async fn is_assignment_stale(&mut self) -> Result<bool, ClientError> {
        if self.subscribed_topics().await? != self.topics {
            return Ok(true);
        }
        let Some((topics, counts)) = &self.assigned else { return Ok(false) };
        Ok(partition_counts(&mut self.cluster, topics).await? != *counts)
    }

    /// The committed offsets of those of the sorted `partitions` that have one.
    pub async fn committed(
        &mut self,
        partitions: &[PartitionKey],
    ) -> Result<BTreeMap<PartitionKey, Offset>, ClientError> {
        let Self { cluster, membership, .. } = self;
        let route = Route::group(&membership.group);
        cluster.on(route, async |client| membership.committed(client, partitions).await).await
    }

    /// Commits the next offset to consume from each partition.
    pub async fn commit(
        &mut self,
        offsets: &BTreeMap<PartitionKey, Offset>,
    ) -> Result<(), ClientError> {
        let offsets = offsets.iter().map(|((topic, partition), offset)| CommittedOffset {
            topic: topic.clone(),
            partition: *partition,
            offset: *offset,
            leader_epoch: LeaderEpoch::NONE,
        });
        let offsets: Vec<CommittedOffset> = offsets.collect();
        let Membership { group, member_id, generation } = &self.membership;
        self.cluster
            .on(Route::group(group), async |client| {
                let outcomes = client.commit_as(group, member_id, *generation, &offsets).await?;
                let refused = outcomes.iter().find_map(|outcome| outcome.refused);
                refused.map_or(Ok(()), |code| Err(ClientError::refused(group_label(group), code)))
            })
            .await
    }

    /// Leaves the group, so that the other members take over without a session timeout.
    pub async fn leave(&mut self) -> Result<(), ClientError> {
        if self.protocol == GroupType::Consumer {
            return self.leave_consumer_group().await;
        }
        let Self { cluster, membership, .. } = self;
        if membership.member_id.is_empty() {
            return Ok(());
        }
        let route = Route::group(&membership.group);
        match cluster.on(route, async |client| membership.leave(client).await).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownMemberId) => Ok(()),
            result => result,
        }
    }

    async fn join_once(&mut self) -> Result<Vec<PartitionKey>, ClientError> {
        if self.protocol == GroupType::Consumer {
            return self.join_consumer_group().await;
        }
        self.topics = self.subscribed_topics().await?;
        self.assigned = None;
        let group = self.membership.group.clone();
        let Self { cluster, membership, topics, .. } = self;
        let route = Route::group(&group);
        let joined =
            cluster.on(route, async |client| membership.join(client, topics).await).await?;
        let is_leader = joined.leader == joined.member_id;
        let assignments = if is_leader { self.assign(&joined).await? } else { Vec::new() };
        let Self { cluster, membership, .. } = self;
        cluster.on(route, async |client| membership.sync(client, &assignments).await).await
    }

    async fn assign(
        &mut self,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<(String, Vec<PartitionKey>)>, ClientError> {
        let is_chosen = |one: &Assignor| joined.protocol_name.as_deref() == Some(one.name());
        let Some(assignor) = Assignor::ALL.into_iter().find(is_chosen) else {
            let what = group_label(&self.membership.group);
            return Err(ClientError::refused(what, ErrorCode::InconsistentGroupProtocol));
        };
        // A member with an unreadable subscription gets nothing; the others can still work.
        let members = joined.members.iter().map(|member| {
            (member.member_id.to_string(), subscribed_topics(&member.metadata).unwrap_or_default())
        });
        let members: Subscriptions = members.collect();
        let topics = members.values().flatten().cloned().collect();
        let counts = partition_counts(&mut self.cluster, &topics).await?;
        let assignments = assignor.assign(&members, &counts).into_iter();
        self.assigned = Some((topics, counts));
        Ok(assignments.map(|(member, partitions)| (member.clone(), partitions)).collect())
    }

    async fn subscribed_topics(&mut self) -> Result<Vec<String>, ClientError> {
        let pattern = match &self.subscription {
            Subscription::Topics(topics) => return Ok(topics.clone()),
            Subscription::Pattern(pattern) => pattern,
        };
        let all = self.cluster.describe(Topics::All).await?.topics.into_iter();
        let matching = all.filter(|topic| !topic.internal && pattern.is_match(&topic.name));
        let names: BTreeSet<String> = matching.map(|topic| topic.name).collect();
        Ok(names.into_iter().collect())
    }
}

/// Omits the topics that do not exist or cannot be described.
async fn partition_counts(
    cluster: &mut Cluster,
    topics: &BTreeSet<String>,
) -> Result<PartitionCounts, ClientError> {
    const OMITTED: [ErrorCode; 3] = [
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::InvalidTopicException,
        ErrorCode::TopicAuthorizationFailed,
    ];
    let mut counts = PartitionCounts::new();
    for topic in topics {
        match cluster.describe(Topics::Named(&[topic])).await {
            Ok(described) => counts
                .extend(described.topics.into_iter().map(|one| (one.name, one.partitions.len()))),
            Err(error) if error.code().is_some_and(|code| OMITTED.contains(&code)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(counts)
}
