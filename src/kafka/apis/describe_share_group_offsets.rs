//! DescribeShareGroupOffsets (90), versions 0-1. KIP-932, KIP-1226.
//!
//! Deviations: a lag is never negative. A group or partition that is listed twice is returned once.

use std::sync::Arc;

use highwater_broker::session::{
    DescribablePartitions, DescribableShareGroup, Session, ShareGroupRequestError, ShareOffset,
};
use highwater_broker::{BoxFuture, FetchError};
use highwater_types::{Offset, PartitionIndex};
use kafka_protocol::messages::DescribeShareGroupOffsetsRequest;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup as RequestedGroup,
    DescribeShareGroupOffsetsRequestTopic as RequestedTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as GroupOffsets,
    DescribeShareGroupOffsetsResponsePartition as PartitionOffset,
    DescribeShareGroupOffsetsResponseTopic as TopicOffsets,
};

use super::shared::{duplicates, groups, partition_errors};
use crate::request::{HandlerResult, RequestContext};
use crate::responses::describe_list::{self, Entries, EntrySize};
use crate::responses::oversized;
use crate::{ErrorCode, codec};

/// The least memory that a group's shard uses for one of its partitions.
const STATE_BYTES_PER_PARTITION: usize = 40;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: DescribeShareGroupOffsetsRequest = request.decode()?;
    duplicates::remove(&mut body.groups, |group| group.group_id.clone());
    for topics in body.groups.iter_mut().filter_map(|group| group.topics.as_mut()) {
        duplicates::merge_topics(
            topics,
            |topic| topic.topic_name.clone(),
            |topic| &mut topic.partitions,
            |index| *index,
        );
    }
    let groups = body.groups.into_iter().map(Arc::new).collect();
    Ok(describe_list::respond(&request.session, request.version, Groups, groups))
}

struct Groups;

impl Entries for Groups {
    const API: &'static str = "DescribeShareGroupOffsets";
    const FLEXIBLE_FROM: i16 = 0;
    type Key = Arc<RequestedGroup>;
    type Entry = GroupOffsets;

    fn size(&self, session: &Session, group: &Self::Key) -> EntrySize {
        let rows = match &group.topics {
            Some(topics) => topics.iter().map(|topic| 1 + topic.partitions.len()).sum(),
            None => (session.group_state_bytes(&group.group_id) / STATE_BYTES_PER_PARTITION)
                .min(session.metadata().partition_count()),
        };
        EntrySize { state_bytes: 0, rows }
    }

    fn send(&self, session: &Session, requested: &Self::Key) -> BoxFuture<GroupOffsets> {
        let group = session.share_group_for_describe(&requested.group_id);
        let requested = Arc::clone(requested);
        Box::pin(async move {
            let mut entry = GroupOffsets::default().with_group_id(requested.group_id.clone());
            match async { describe(&group?, requested.topics.as_deref()).await }.await {
                Ok(topics) => entry.topics = topics,
                Err(error) => entry.error_code = groups::share_code(&error).number(),
            }
            entry
        })
    }

    fn oversized_entry(&self, group: Self::Key) -> GroupOffsets {
        GroupOffsets::default()
            .with_group_id(group.group_id.clone())
            .with_error_code(oversized::CODE.number())
            .with_error_message(Some(oversized::MESSAGE.into()))
    }
}

/// As in Kafka, topics that are unknown or denied come last.
async fn describe(
    group: &DescribableShareGroup,
    requested: Option<&[RequestedTopic]>,
) -> Result<Vec<TopicOffsets>, ShareGroupRequestError> {
    let (known, others) = match requested {
        Some(requested) => select(group, requested),
        None => (group.select_all().await?, Vec::new()),
    };
    let mut offsets = group.offsets(&known).await?.into_iter();
    let known = known.iter().map(|selected| {
        let (name, id) = selected.topic();
        let partitions = selected.partitions().iter().zip(offsets.by_ref());
        let partitions = partitions.map(|(index, offset)| partition(index.get(), offset));
        TopicOffsets::default()
            .with_topic_name(codec::topic_name(name.as_str()))
            .with_topic_id(codec::id_to_wire(id))
            .with_partitions(partitions.collect())
    });
    Ok(known.chain(others).collect())
}

/// Returns the topics to look up, and the results for the others.
fn select(
    group: &DescribableShareGroup,
    requested: &[RequestedTopic],
) -> (Vec<DescribablePartitions>, Vec<TopicOffsets>) {
    let mut known = Vec::new();
    let mut others = Vec::new();
    for topic in requested {
        let indexes = topic.partitions.iter().copied();
        let error = match group
            .select(&topic.topic_name, indexes.clone().map(PartitionIndex::new).collect())
        {
            Ok(Some(selected)) => {
                known.push(selected);
                continue;
            }
            Ok(None) => ErrorCode::None,
            Err(denied) => denied.into(),
        };
        let partitions = indexes.map(|index| without_offset(index, error)).collect();
        others.push(
            TopicOffsets::default()
                .with_topic_name(topic.topic_name.clone())
                .with_partitions(partitions),
        );
    }
    (known, others)
}

fn partition(index: i32, offset: Result<ShareOffset, FetchError>) -> PartitionOffset {
    match offset {
        Ok(ShareOffset { start_offset, leader_epoch, lag }) => PartitionOffset::default()
            .with_partition_index(index)
            .with_start_offset(start_offset.unwrap_or(Offset::NONE).get())
            .with_leader_epoch(leader_epoch.get())
            .with_lag(lag.unwrap_or(-1)),
        Err(error) => without_offset(index, partition_errors::read_code(error)),
    }
}

fn without_offset(index: i32, error: ErrorCode) -> PartitionOffset {
    PartitionOffset::default()
        .with_partition_index(index)
        .with_start_offset(-1)
        .with_lag(-1)
        .with_error_code(error.number())
        .with_error_message(error.is_error().then(|| error.text().into()))
}
