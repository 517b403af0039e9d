//! The commands of a consumer group member (KIP-848) and their responses in plain types, for a
//! front end that does not speak the Kafka protocol.

use std::collections::BTreeSet;

use highwater_types::error_code::ErrorCode;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, OffsetCommitRequest,
    OffsetCommitResponse,
};

use super::commands::{text, wire_id};
use super::{Call, Client, requests};

const HEARTBEAT_VERSION: i16 = 1;
const COMMIT_VERSION: i16 = 9;
const FETCH_VERSION: i16 = 9;

/// The Java consumer's `max.poll.interval.ms`.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;

pub type Assignment = BTreeSet<(TopicId, PartitionIndex)>;

#[derive(Clone, Debug)]
pub struct Sender<'a> {
    pub group: &'a str,
    pub member_id: &'a str,
    pub member_epoch: i32,
    pub client: Client,
}

/// What a member reports when it joins, and again whenever it changes.
#[derive(Clone, Copy, Debug)]
pub struct Report<'a> {
    pub topics: &'a [String],
    /// Empty if there is none.
    pub pattern: &'a str,
    pub owned: &'a Assignment,
}

/// The response to an accepted heartbeat.
#[derive(Debug)]
pub struct Heartbeat {
    pub member_epoch: i32,
    pub interval_ms: i32,
    /// `None` if it has not changed.
    pub assignment: Option<Assignment>,
}

/// A partition of an existing topic.
#[derive(Clone, Copy, Debug)]
pub struct KnownPartition<'a> {
    pub topic: &'a str,
    pub topic_id: TopicId,
    pub index: PartitionIndex,
}

#[derive(Debug)]
pub enum FetchedOffset {
    Absent,
    Committed {
        offset: Offset,
        epoch: LeaderEpoch,
        metadata: String,
    },
    /// An open transaction has committed an offset.
    Unstable,
}

#[derive(Debug)]
pub struct Refusal {
    pub code: ErrorCode,
    pub message: String,
}

impl Sender<'_> {
    pub const JOIN_EPOCH: i32 = 0;
    /// The epoch with which a member leaves, and a consumer that is no member commits.
    pub const NO_EPOCH: i32 = -1;

    pub fn heartbeat(self, report: Option<Report<'_>>) -> requests::ConsumerHeartbeat {
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(self.group).into())
            .with_member_id(text(self.member_id))
            .with_member_epoch(self.member_epoch);
        if let Some(Report { topics, pattern, owned }) = report {
            let owned: Vec<_> = owned.iter().collect();
            let owned = owned.chunk_by(|a, b| a.0 == b.0).map(|of_topic| {
                TopicPartitions::default()
                    .with_topic_id(wire_id(of_topic[0].0))
                    .with_partitions(of_topic.iter().map(|(_, index)| index.get()).collect())
            });
            let topics = topics.iter().map(|name| text(name).into());
            request = request
                .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
                .with_subscribed_topic_names(Some(topics.collect()))
                .with_subscribed_topic_regex(Some(text(pattern)))
                .with_topic_partitions(Some(owned.collect()));
        }
        requests::ConsumerHeartbeat(Call::new(HEARTBEAT_VERSION, self.client, request))
    }

    /// `offsets` are the next ones to read, each with its leader epoch and its metadata.
    pub fn commit(
        self,
        offsets: &[(KnownPartition<'_>, Offset, LeaderEpoch, &str)],
    ) -> requests::CommitOffsets {
        let topics = offsets.chunk_by(|a, b| a.0.topic_id == b.0.topic_id).map(|of_topic| {
            let partitions = of_topic.iter().map(|(partition, offset, epoch, metadata)| {
                OffsetCommitRequestPartition::default()
                    .with_partition_index(partition.index.get())
                    .with_committed_offset(offset.get())
                    .with_committed_leader_epoch(epoch.get())
                    .with_committed_metadata(Some(text(metadata)))
            });
            OffsetCommitRequestTopic::default()
                .with_name(text(of_topic[0].0.topic).into())
                .with_topic_id(wire_id(of_topic[0].0.topic_id))
                .with_partitions(partitions.collect())
        });
        let request = OffsetCommitRequest::default()
            .with_group_id(text(self.group).into())
            .with_member_id(text(self.member_id))
            .with_generation_id_or_member_epoch(self.member_epoch)
            .with_topics(topics.collect());
        requests::CommitOffsets(Call::new(COMMIT_VERSION, self.client, request))
    }
}

/// Fetches committed offsets. See [`super::GroupCommand::FetchOffsets`] for the flag.
pub fn fetch_offsets(
    group: &str,
    partitions: &[KnownPartition<'_>],
    require_stable: bool,
) -> requests::FetchOffsets {
    let topics = partitions.chunk_by(|a, b| a.topic_id == b.topic_id).map(|of_topic| {
        OffsetFetchRequestTopics::default()
            .with_name(text(of_topic[0].topic).into())
            .with_topic_id(wire_id(of_topic[0].topic_id))
            .with_partition_indexes(
                of_topic.iter().map(|partition| partition.index.get()).collect(),
            )
    });
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(text(group).into())
        .with_topics(Some(topics.collect()));
    requests::FetchOffsets { version: FETCH_VERSION, group, require_stable }
}

/// Reads the response to [`Sender::heartbeat`].
pub fn heartbeat_result(response: ConsumerGroupHeartbeatResponse) -> Result<Heartbeat, Refusal> {
    check(response.error_code, response.error_message.as_deref())?;
    let assignment = response.assignment.map(|assignment| {
        let partitions = assignment.topic_partitions.into_iter().flat_map(|topic| {
            let id = TopicId::from_bytes(topic.topic_id.into_bytes());
            topic.partitions.into_iter().map(move |index| (id, PartitionIndex::new(index)))
        });
        partitions.collect()
    });
    Ok(Heartbeat {
        member_epoch: response.member_epoch,
        interval_ms: response.heartbeat_interval_ms,
        assignment,
    })
}

/// Reads the response to [`Sender::commit`]. Partitions other than the failed one may be committed.
pub fn commit_result(response: OffsetCommitResponse) -> Result<(), Refusal> {
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|partition| check(partition.error_code, None))
}

/// Reads the response to [`fetch_offsets`], which is in the order of its partitions.
pub fn fetched_offsets(response: OffsetFetchResponseGroup) -> Result<Vec<FetchedOffset>, Refusal> {
    check(response.error_code, None)?;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let offsets = partitions.map(|partition| {
        if partition.error_code == ErrorCode::UnstableOffsetCommit.number() {
            return Ok(FetchedOffset::Unstable);
        }
        check(partition.error_code, None)?;
        let metadata = partition.metadata.as_deref().unwrap_or_default().to_owned();
        let epoch = LeaderEpoch::new(partition.committed_leader_epoch).max(LeaderEpoch::NONE);
        Ok(match partition.committed_offset {
            ..0 => FetchedOffset::Absent,
            offset => FetchedOffset::Committed { offset: Offset::new(offset), epoch, metadata },
        })
    });
    offsets.collect()
}

/// Reads the response to [`requests::DescribeConsumer`]. Any other kind of group has none.
pub fn member_ids(group: DescribedGroup) -> Vec<String> {
    group.members.iter().map(|member| member.member_id.to_string()).collect()
}

fn check(code: i16, message: Option<&str>) -> Result<(), Refusal> {
    match ErrorCode::from_number(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(Refusal { code, message: message.unwrap_or(code.text()).to_owned() }),
    }
}
