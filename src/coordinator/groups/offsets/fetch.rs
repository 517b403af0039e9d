//! OffsetFetch.

use std::collections::HashMap;

use highwater_types::error_code::ErrorCode;
use highwater_types::{PartitionIndex, TopicName, Uuid};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use kafka_protocol::protocol::StrBytes;

use super::cleanup::Deletions;
use super::committed::{CommittedOffset, CommittedOffsets};
use super::member_epochs;
use crate::groups::{
    GroupKind, GroupReply, GroupShard, GroupTurn, GroupsHard, check_response_size,
};
use crate::machine::Token;

/// The first version that identifies topics by id.
const TOPIC_IDS_SINCE: i16 = 10;

/// An OffsetFetch request for one group.
#[derive(Debug)]
pub(crate) struct Fetch {
    pub(crate) version: i16,
    pub(crate) group: OffsetFetchRequestGroup,
    /// Return `UNSTABLE_OFFSET_COMMIT` for partitions with a pending transactional offset.
    pub(crate) require_stable: bool,
}

/// Handles OffsetFetch. A missing offset is not an error; it is returned as -1.
pub(crate) fn fetch(shard: &GroupShard, turn: &mut GroupTurn<'_>, fetch: &Fetch, token: Token) {
    let hard = turn.hard();
    let group = OffsetFetchResponseGroup::default().with_group_id(fetch.group.group_id.clone());
    let allowed = check(shard, hard, &fetch.group).and_then(|()| {
        check_response_size(turn, &fetch.group.group_id, fetch.response_bytes(&hard.offsets))
    });
    let response = match allowed {
        Ok(()) => group.with_topics(fetch.topics(&hard.offsets, &shard.deletions)),
        Err(error) => group.with_error_code(error.number()),
    };
    turn.respond(token, GroupReply::FetchOffsets(response));
}

fn check(
    shard: &GroupShard,
    hard: &GroupsHard,
    group: &OffsetFetchRequestGroup,
) -> Result<(), ErrorCode> {
    match GroupKind::of(shard, hard, &group.group_id) {
        Some(GroupKind::Consumer | GroupKind::Streams) => member_epochs::check_fetch(hard, group),
        // The member id and epoch of OffsetFetch v9 do not apply to these.
        Some(GroupKind::Classic | GroupKind::Simple) | None => Ok(()),
    }
}

impl Fetch {
    /// Estimates the memory of a response for all offsets of the group. Explicitly requested
    /// partitions are bounded by the handler, and their metadata by what the group stores.
    fn response_bytes(&self, offsets: &CommittedOffsets) -> usize {
        let all = self.group.topics.is_none().then(|| offsets.of_group(&self.group.group_id));
        let row = |at: CommittedOffset<'_>| {
            size_of::<OffsetFetchResponsePartitions>() + at.metadata.len()
        };
        all.into_iter().flatten().map(row).sum()
    }

    fn topics(
        &self,
        offsets: &CommittedOffsets,
        deletions: &Deletions,
    ) -> Vec<OffsetFetchResponseTopics> {
        let Some(topics) = &self.group.topics else { return self.all_topics(offsets, deletions) };
        let mut copies = MetadataCopies::default();
        topics
            .iter()
            .map(|topic| self.requested_topic(offsets, deletions, topic, &mut copies))
            .collect()
    }

    fn requested_topic<'a>(
        &self,
        offsets: &'a CommittedOffsets,
        deletions: &Deletions,
        requested: &OffsetFetchRequestTopics,
        copies: &mut MetadataCopies<'a>,
    ) -> OffsetFetchResponseTopics {
        let id = Uuid::from_bytes(requested.topic_id.into_bytes());
        let partitions = requested.partition_indexes.iter().map(|index| {
            let partition = PartitionIndex::new(*index);
            if self.is_unstable(offsets, &requested.name, partition) {
                return unstable(*index);
            }
            let committed = offsets.get(&self.group.group_id, &requested.name, partition);
            // Ignore an offset of a deleted topic with the same name.
            let same = |committed: &CommittedOffset<'_>| {
                (id.is_zero() || committed.topic_id.is_zero() || id == committed.topic_id)
                    && !deletions.is_deleted(committed.topic, committed.topic_id)
            };
            committed.filter(same).map_or_else(|| absent(*index), |at| present(at, copies.of(at)))
        });
        OffsetFetchResponseTopics::default()
            .with_name(requested.name.clone())
            .with_topic_id(requested.topic_id)
            .with_partitions(partitions.collect())
    }

    fn all_topics(
        &self,
        offsets: &CommittedOffsets,
        deletions: &Deletions,
    ) -> Vec<OffsetFetchResponseTopics> {
        let mut topics: Vec<OffsetFetchResponseTopics> = Vec::new();
        let mut last: Option<(&TopicName, Uuid)> = None;
        let all = offsets.of_group(&self.group.group_id);
        for committed in all.filter(|at| !deletions.is_deleted(at.topic, at.topic_id)) {
            let key = (committed.topic, self.response_topic_id(&committed));
            if last != Some(key) {
                topics.push(topic(key.0, key.1));
                last = Some(key);
            }
            let partitions = topics.last_mut().map(|topic| &mut topic.partitions);
            partitions.into_iter().for_each(|partitions| {
                partitions.push(self.committed_or_unstable(offsets, committed));
            });
        }
        topics
    }

    fn committed_or_unstable(
        &self,
        offsets: &CommittedOffsets,
        committed: CommittedOffset<'_>,
    ) -> OffsetFetchResponsePartitions {
        if self.is_unstable(offsets, committed.topic.as_str(), committed.partition) {
            unstable(committed.partition.get())
        } else {
            present(committed, StrBytes::from_string(committed.metadata.to_owned()))
        }
    }

    fn is_unstable(
        &self,
        offsets: &CommittedOffsets,
        topic: &str,
        partition: PartitionIndex,
    ) -> bool {
        self.require_stable && offsets.pending().is_unstable(&self.group.group_id, topic, partition)
    }

    /// Versions without topic ids group offsets by topic name only.
    fn response_topic_id(&self, committed: &CommittedOffset<'_>) -> Uuid {
        if self.version >= TOPIC_IDS_SINCE { committed.topic_id } else { Uuid::ZERO }
    }
}

/// Copies the metadata of an offset only once, however often the request repeats its partition.
#[derive(Default)]
struct MetadataCopies<'a>(HashMap<(&'a TopicName, PartitionIndex), StrBytes>);

impl<'a> MetadataCopies<'a> {
    fn of(&mut self, committed: CommittedOffset<'a>) -> StrBytes {
        if committed.metadata.is_empty() {
            return StrBytes::default();
        }
        let copy = || StrBytes::from_string(committed.metadata.to_owned());
        self.0.entry((committed.topic, committed.partition)).or_insert_with(copy).clone()
    }
}

fn topic(name: &TopicName, id: Uuid) -> OffsetFetchResponseTopics {
    OffsetFetchResponseTopics::default()
        .with_name(StrBytes::from_string(name.as_str().to_owned()).into())
        .with_topic_id(uuid::Uuid::from_bytes(id.to_bytes()))
}

fn present(committed: CommittedOffset<'_>, metadata: StrBytes) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions::default()
        .with_partition_index(committed.partition.get())
        .with_committed_offset(committed.offset.get())
        .with_committed_leader_epoch(committed.leader_epoch.get())
        .with_metadata(Some(metadata))
}

fn absent(index: i32) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions::default()
        .with_partition_index(index)
        .with_committed_offset(-1)
        .with_committed_leader_epoch(-1)
        .with_metadata(Some(StrBytes::default()))
}

fn unstable(index: i32) -> OffsetFetchResponsePartitions {
    absent(index).with_error_code(ErrorCode::UnstableOffsetCommit.number())
}
