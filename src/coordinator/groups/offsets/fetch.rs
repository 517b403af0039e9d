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

use super::committed::{CommittedOffset, CommittedOffsets};
use super::delete::Deletions;
use super::member_epochs;
use crate::groups::commands::{text, wire_id};
use crate::groups::{
    GroupKind, GroupReply, GroupShard, GroupTurn, GroupsHard, check_response_size,
};

/// The first version that identifies topics by id.
const TOPIC_IDS_SINCE: i16 = 10;

/// Handles OffsetFetch. A missing offset is not an error; it is returned as -1.
pub(crate) fn fetch(
    shard: &GroupShard,
    turn: &GroupTurn<'_>,
    version: i16,
    request: &OffsetFetchRequestGroup,
    require_stable: bool,
) -> GroupReply {
    let offsets = &turn.hard().offsets;
    let group = &request.group_id;
    let response = OffsetFetchResponseGroup::default().with_group_id(group.clone());
    let allowed = check(shard, turn.hard(), request)
        .and_then(|()| check_response_size(turn, group, response_bytes(offsets, request)));
    if let Err(error) = allowed {
        return GroupReply::FetchOffsets(response.with_error_code(error.number()));
    }
    let fetch = Fetch { offsets, deletions: &shard.deletions, group, require_stable };
    let mut copies = MetadataCopies::default();
    let topics = match &request.topics {
        Some(topics) => topics.iter().map(|topic| fetch.topic(topic, &mut copies)).collect(),
        None => fetch.all_topics(version),
    };
    GroupReply::FetchOffsets(response.with_topics(topics))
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

/// Estimates the memory of a response for all offsets of the group. Explicitly requested
/// partitions are bounded by the handler, and their metadata by what the group stores.
fn response_bytes(offsets: &CommittedOffsets, request: &OffsetFetchRequestGroup) -> usize {
    if request.topics.is_some() {
        return 0;
    }
    let all = offsets.of_group(&request.group_id);
    all.map(|at| size_of::<OffsetFetchResponsePartitions>() + at.metadata.len()).sum()
}

/// Reads the offsets of one group.
struct Fetch<'a> {
    offsets: &'a CommittedOffsets,
    deletions: &'a Deletions,
    group: &'a str,
    /// Return `UNSTABLE_OFFSET_COMMIT` for partitions with a pending transactional offset.
    require_stable: bool,
}

impl<'a> Fetch<'a> {
    fn topic(
        &self,
        requested: &OffsetFetchRequestTopics,
        copies: &mut MetadataCopies<'a>,
    ) -> OffsetFetchResponseTopics {
        let id = Uuid::from_bytes(requested.topic_id.into_bytes());
        let partitions = requested.partition_indexes.iter().map(|index| {
            let partition = PartitionIndex::new(*index);
            if self.is_unstable(&requested.name, partition) {
                return unstable(*index);
            }
            match self.offsets.get(self.group, &requested.name, partition) {
                // Ignore an offset of a deleted topic with the same name.
                Some(at) if self.deletions.is_deleted(at.topic, at.topic_id) => absent(*index),
                Some(at) if id.is_zero() || at.topic_id.is_zero() || id == at.topic_id => {
                    present(at, copies.of(at))
                }
                Some(_) | None => absent(*index),
            }
        });
        OffsetFetchResponseTopics::default()
            .with_name(requested.name.clone())
            .with_topic_id(requested.topic_id)
            .with_partitions(partitions.collect())
    }

    fn all_topics(&self, version: i16) -> Vec<OffsetFetchResponseTopics> {
        let mut topics = Vec::new();
        let mut last = None;
        let all = self.offsets.of_group(self.group);
        for at in all.filter(|at| !self.deletions.is_deleted(at.topic, at.topic_id)) {
            // Versions without topic ids group offsets by topic name only.
            let id = if version >= TOPIC_IDS_SINCE { at.topic_id } else { Uuid::ZERO };
            if last.replace((at.topic, id)) != Some((at.topic, id)) {
                topics.push(topic(at.topic, id));
            }
            let row = if self.is_unstable(at.topic.as_str(), at.partition) {
                unstable(at.partition.get())
            } else {
                present(at, text(at.metadata))
            };
            topics.last_mut().expect("pushed above").partitions.push(row);
        }
        topics
    }

    fn is_unstable(&self, topic: &str, partition: PartitionIndex) -> bool {
        self.require_stable && self.offsets.pending().is_unstable(self.group, topic, partition)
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
        let copy = self.0.entry((committed.topic, committed.partition));
        copy.or_insert_with(|| text(committed.metadata)).clone()
    }
}

fn topic(name: &TopicName, id: Uuid) -> OffsetFetchResponseTopics {
    OffsetFetchResponseTopics::default()
        .with_name(text(name.as_str()).into())
        .with_topic_id(wire_id(id))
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
