//! Membership in the consumer protocol (KIP-848), where the coordinator computes assignments.
//!
//! The member treats a changed assignment like a classic rebalance: its owner commits, stops
//! reading and joins again, and only that join acknowledges the change.

use std::collections::{BTreeMap, BTreeSet};

use highwater_env::{Random, SystemRandom};
use highwater_kafka::ErrorCode;
use highwater_kafka::codec::{self, topic_name};
use highwater_types::PartitionIndex;
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;

use super::Member;
use crate::groups::{group_id, group_label};
use crate::{ClientError, PartitionKey, Route, Topics};

const HEARTBEAT_VERSION: i16 = 1;
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// The Java consumer's `max.poll.interval.ms`.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;

/// Partition indexes by topic id.
type Assignment = BTreeMap<uuid::Uuid, BTreeSet<i32>>;

#[derive(Debug, Default)]
pub(super) struct Reconciliation {
    /// What the member has acknowledged.
    owned: Assignment,
    /// What the coordinator has assigned most recently.
    target: Assignment,
}

impl Member {
    pub(super) async fn join_consumer_group(&mut self) -> Result<Vec<PartitionKey>, ClientError> {
        self.topics = self.subscribed_topics().await?;
        if self.membership.member_id.is_empty() {
            self.membership.member_id = SystemRandom.uuid().to_string();
        }
        self.reconciliation.owned = self.reconciliation.target.clone();
        self.consumer_group_heartbeat().await?;
        let mut assigned = Vec::new();
        for topic in self.cluster.describe(Topics::All).await?.topics {
            let indexes = self.reconciliation.owned.get(&codec::id_to_wire(topic.id));
            let indexes = indexes.into_iter().flatten();
            assigned.extend(indexes.map(|index| (topic.name.clone(), PartitionIndex::new(*index))));
        }
        assigned.sort();
        Ok(assigned)
    }

    /// Fails with REBALANCE_IN_PROGRESS if the assignment has changed.
    pub(super) async fn consumer_group_heartbeat(&mut self) -> Result<(), ClientError> {
        const FENCED: [ErrorCode; 2] = [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId];
        match self.send_heartbeat(self.membership.generation.max(JOIN_EPOCH)).await {
            Ok(()) if self.reconciliation.owned == self.reconciliation.target => return Ok(()),
            Ok(()) => {}
            Err(error)
                if error.code().is_some_and(|code| FENCED.contains(&code))
                    && self.membership.generation > JOIN_EPOCH =>
            {
                self.membership.generation = JOIN_EPOCH;
                self.reconciliation = Reconciliation::default();
            }
            Err(error) => return Err(error),
        }
        Err(ClientError::refused(
            group_label(&self.membership.group),
            ErrorCode::RebalanceInProgress,
        ))
    }

    pub(super) async fn leave_consumer_group(&mut self) -> Result<(), ClientError> {
        if self.membership.generation <= JOIN_EPOCH {
            return Ok(());
        }
        self.send_heartbeat(LEAVE_EPOCH).await
    }

    /// Always sends the member's whole state, so that a lost response needs no special handling.
    async fn send_heartbeat(&mut self, epoch: i32) -> Result<(), ClientError> {
        let group = &self.membership.group;
        let owned = self.reconciliation.owned.iter().map(|(id, indexes)| {
            TopicPartitions::default()
                .with_topic_id(*id)
                .with_partitions(indexes.iter().copied().collect())
        });
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id(group))
            .with_member_id(codec::text(&self.membership.member_id))
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_subscribed_topic_names(Some(
                self.topics.iter().map(|name| topic_name(name)).collect(),
            ))
            .with_topic_partitions(Some(owned.collect()));
        let response = self
            .cluster
            .on(Route::group(group), async |client| {
                let response = client.connection.call(&request, HEARTBEAT_VERSION).await?;
                ClientError::check(response.error_code, response.error_message.as_deref(), || {
                    group_label(group)
                })?;
                Ok(response)
            })
            .await?;
        self.membership.generation = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.reconciliation.target = topics
                .map(|topic| (topic.topic_id, topic.partitions.into_iter().collect()))
                .collect();
        }
        Ok(())
    }
}
