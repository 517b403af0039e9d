//! Admin requests for share groups (KIP-932).

use std::collections::BTreeSet;

use highwater_kafka::codec::topic_name;
use highwater_types::{Offset, PartitionIndex};
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use kafka_protocol::messages::share_group_describe_response::Member;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
};

use super::groups::{group_id, group_label};
use super::{Call, Client, ClientError, Cluster, PartitionKey, Route};

const DESCRIBE_VERSION: i16 = 1;
const DESCRIBE_OFFSETS_VERSION: i16 = 1;
const ALTER_OFFSETS_VERSION: i16 = 0;
const DELETE_OFFSETS_VERSION: i16 = 0;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupDescription {
    pub group: String,
    /// `Empty` or `Stable`.
    pub state: String,
    pub group_epoch: i32,
    pub assignment_epoch: i32,
    /// Sorted by id.
    pub members: Vec<ShareGroupMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupMember {
    pub id: String,
    pub client_id: String,
    pub host: String,
    pub epoch: i32,
    /// Sorted.
    pub assignment: Vec<PartitionKey>,
}

/// The position of a share group in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareOffset {
    pub partition: PartitionKey,
    /// Every record below it is finished. `None` before the first fetch.
    pub start_offset: Option<Offset>,
    /// The number of unfinished records, if the broker knows it.
    pub lag: Option<i64>,
}

impl Cluster {
    /// Fails with GROUP_ID_NOT_FOUND if the group does not exist or has another type.
    pub async fn describe_share_group(
        &mut self,
        group: &str,
    ) -> Result<ShareGroupDescription, ClientError> {
        let request = ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
        self.on(Route::group(group), async |client| {
            let response = client.connection.call(&request, DESCRIBE_VERSION).await?;
            let described = client.connection.require(response.groups.first(), "group")?;
            let message = described.error_message.as_deref();
            ClientError::check(described.error_code, message, || group_label(group))?;
            let mut members: Vec<_> = described.members.iter().map(from_member).collect();
            members.sort_by(|a, b| a.id.cmp(&b.id));
            Ok(ShareGroupDescription {
                group: group.to_owned(),
                state: described.group_state.to_string(),
                group_epoch: described.group_epoch,
                assignment_epoch: described.assignment_epoch,
                members,
            })
        })
        .await
    }

    /// All partitions for which the group has state, sorted by topic and partition.
    pub fn share_offsets<'a>(&'a mut self, group: &'a str) -> Call<'a, Vec<ShareOffset>> {
        Box::pin(self.on(Route::group(group), async move |client| {
            let mut offsets = Ok(Vec::new());
            client.share_offsets_of(&[group], 1, |_, result| offsets = result).await?;
            offsets
        }))
    }

    /// Like [`Self::committed_of`], for share groups.
    pub async fn share_offsets_of<'a>(
        &mut self,
        groups: BTreeSet<&'a str>,
        mut visit: impl FnMut(&'a str, Result<Vec<ShareOffset>, ClientError>),
    ) {
        self.on_coordinators(groups, &mut visit, async |client, groups, batch_size, visit| {
            client.share_offsets_of(groups, batch_size, visit).await
        })
        .await;
    }

    /// Sets start offsets, which must be sorted by topic. Fails while the group has members.
    /// Returns the first partition's error, even if the others have been changed.
    pub async fn alter_share_offsets(
        &mut self,
        group: &str,
        offsets: &[(PartitionKey, Offset)],
    ) -> Result<(), ClientError> {
        let topics = offsets.chunk_by(|(a, _), (b, _)| a.0 == b.0).map(|run| {
            let partitions = run.iter().map(|((_, index), offset)| {
                AlterShareGroupOffsetsRequestPartition::default()
                    .with_partition_index(index.get())
                    .with_start_offset(offset.get())
            });
            let ((topic, _), _) = &run[0];
            AlterShareGroupOffsetsRequestTopic::default()
                .with_topic_name(topic_name(topic))
                .with_partitions(partitions.collect())
        });
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(group_id(group))
            .with_topics(topics.collect());
        self.on(Route::group(group), async |client| {
            let response = client.connection.call(&request, ALTER_OFFSETS_VERSION).await?;
            let message = response.error_message.as_deref();
            ClientError::check(response.error_code, message, || group_label(group))?;
            for topic in &response.responses {
                for result in &topic.partitions {
                    let what =
                        || format!("{}-{}", topic.topic_name.as_str(), result.partition_index);
                    ClientError::check(result.error_code, result.error_message.as_deref(), what)?;
                }
            }
            Ok(())
        })
        .await
    }

    /// Deletes the group's state for one topic. Fails while the group has members.
    pub async fn delete_share_offsets(
        &mut self,
        group: &str,
        topic: &str,
    ) -> Result<(), ClientError> {
        let requested =
            DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(topic));
        let request = DeleteShareGroupOffsetsRequest::default()
            .with_group_id(group_id(group))
            .with_topics(vec![requested]);
        self.on(Route::group(group), async |client| {
            let response = client.connection.call(&request, DELETE_OFFSETS_VERSION).await?;
            let message = response.error_message.as_deref();
            ClientError::check(response.error_code, message, || group_label(group))?;
            let result = client.connection.require(response.responses.first(), "topic")?;
            let message = result.error_message.as_deref();
            ClientError::check(result.error_code, message, || format!("topic {topic}"))
        })
        .await
    }
}

impl Client {
    /// Passes the offsets of each group to `visit`, in one round trip.
    async fn share_offsets_of<'a>(
        &mut self,
        groups: &[&'a str],
        groups_per_request: usize,
        mut visit: impl FnMut(&'a str, Result<Vec<ShareOffset>, ClientError>),
    ) -> Result<(), ClientError> {
        type Request = DescribeShareGroupOffsetsRequest;
        let version = self.connection.negotiate_version::<Request>(DESCRIBE_OFFSETS_VERSION)?;
        let requests = groups.chunks(groups_per_request).map(describe_offsets_request);
        self.connection.pipeline(requests, version).await?;
        for groups in groups.chunks(groups_per_request) {
            let response = self.connection.receive::<Request>(version).await?;
            for &group in groups {
                let mut all = response.groups.iter();
                let Some(found) = all.find(|found| found.group_id.as_str() == group) else {
                    return Err(self.connection.malformed("the response lacks a group"));
                };
                visit(group, offsets_of(found));
            }
        }
        Ok(())
    }
}

fn describe_offsets_request(groups: &[&str]) -> DescribeShareGroupOffsetsRequest {
    let requested = groups.iter().map(|group| {
        DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(group_id(group))
            .with_topics(None)
    });
    DescribeShareGroupOffsetsRequest::default().with_groups(requested.collect())
}

fn offsets_of(
    result: &DescribeShareGroupOffsetsResponseGroup,
) -> Result<Vec<ShareOffset>, ClientError> {
    let message = result.error_message.as_deref();
    ClientError::check(result.error_code, message, || group_label(&result.group_id))?;
    let mut offsets = Vec::new();
    for topic in &result.topics {
        for found in &topic.partitions {
            let what = || format!("{}-{}", topic.topic_name.as_str(), found.partition_index);
            ClientError::check(found.error_code, None, what)?;
            offsets.push(ShareOffset {
                partition: (
                    topic.topic_name.to_string(),
                    PartitionIndex::new(found.partition_index),
                ),
                start_offset: (found.start_offset >= 0).then(|| Offset::new(found.start_offset)),
                lag: (found.lag >= 0).then_some(found.lag),
            });
        }
    }
    offsets.sort_by(|a, b| a.partition.cmp(&b.partition));
    Ok(offsets)
}

fn from_member(member: &Member) -> ShareGroupMember {
    let topics = member.assignment.topic_partitions.iter();
    let partitions = topics.flat_map(|topic| {
        let key = |index: &i32| (topic.topic_name.to_string(), PartitionIndex::new(*index));
        topic.partitions.iter().map(key)
    });
    let mut assignment: Vec<_> = partitions.collect();
    assignment.sort();
    ShareGroupMember {
        id: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        epoch: member.member_epoch,
        assignment,
    }
}
