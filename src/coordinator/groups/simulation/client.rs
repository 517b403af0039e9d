//! The interface of a simulated client, and the requests common to both protocols.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::{GROUP, TOPIC};
pub(super) use crate::groups::commands::text;
use crate::groups::{Call, Client as Caller, GroupCommand, GroupReply};

/// A client with at most one request in flight.
pub(super) trait Client {
    fn next(&mut self, now_ms: u64) -> Option<GroupCommand>;
    fn on_response(&mut self, reply: GroupReply);
    fn on_timeout(&mut self);
    /// True if the last request may be delivered twice. Commits are ordered on one connection, so a
    /// duplicate never overtakes a later commit.
    fn may_repeat(&self) -> bool;
    /// The partitions that the client believes it owns.
    fn owned(&self) -> BTreeSet<i32>;
    /// The member id and epoch, for a client of the consumer protocol.
    fn identity(&self) -> Option<(String, i32)>;
}

/// The client's position in each partition that it consumes.
#[derive(Debug, Default)]
pub(super) struct Positions(BTreeMap<i32, i64>);

impl Positions {
    pub(super) fn consume(&mut self) {
        for (partition, position) in &mut self.0 {
            *position += 1 + i64::from(*partition);
        }
    }

    pub(super) fn retain(&mut self, owned: &BTreeSet<i32>) {
        self.0.retain(|partition, _| owned.contains(partition));
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// The partitions of `owned` that have no position yet.
    pub(super) fn missing(&self, owned: &BTreeSet<i32>) -> Vec<i32> {
        owned.iter().copied().filter(|partition| !self.0.contains_key(partition)).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Initializes positions from the committed offsets.
    pub(super) fn begin(&mut self, group: &OffsetFetchResponseGroup, owned: &BTreeSet<i32>) {
        for partition in group.topics.iter().flat_map(|topic| &topic.partitions) {
            if owned.contains(&partition.partition_index) {
                let begin = partition.committed_offset.max(0);
                self.0.entry(partition.partition_index).or_insert(begin);
            }
        }
    }

    pub(super) fn commit(&self, member: &Membership) -> GroupCommand {
        let partition = |(partition, offset): (&i32, &i64)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(*offset)
                .with_committed_metadata(Some(StrBytes::default()))
        };
        let topic = OffsetCommitRequestTopic::default()
            .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
            .with_partitions(self.0.iter().map(partition).collect());
        GroupCommand::CommitOffsets(call(
            9,
            OffsetCommitRequest::default()
                .with_group_id(group())
                .with_generation_id_or_member_epoch(member.epoch)
                .with_member_id(text(&member.id))
                .with_group_instance_id(member.instance.as_deref().map(text))
                .with_topics(vec![topic]),
        ))
    }
}

/// The identity that a client sends.
#[derive(Clone, Debug)]
pub(super) struct Membership {
    pub(super) id: String,
    pub(super) instance: Option<String>,
    /// Generation or member epoch.
    pub(super) epoch: i32,
}

pub(super) fn fetch_offsets(partitions: Vec<i32>, member: Option<Membership>) -> GroupCommand {
    let topic = OffsetFetchRequestTopics::default()
        .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
        .with_partition_indexes(partitions);
    let mut requested = OffsetFetchRequestGroup::default()
        .with_group_id(group())
        .with_member_epoch(-1)
        .with_topics(Some(vec![topic]));
    if let Some(member) = &member {
        requested.member_id = Some(text(&member.id));
        requested.member_epoch = member.epoch;
    }
    GroupCommand::FetchOffsets { version: 9, group: requested, require_stable: false }
}

pub(super) fn call<R>(version: i16, request: R) -> Call<R> {
    Call::new(version, Caller { id: "client".into(), host: "/127.0.0.1".into() }, request)
}

pub(super) fn group() -> GroupId {
    GroupId(StrBytes::from_static_str(GROUP))
}
