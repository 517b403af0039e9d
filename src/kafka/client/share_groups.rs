//! Admin requests for share groups (KIP-932).

use highwater_types::{Offset, PartitionIndex};
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::share_group_describe_response::Member;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
};

use super::admin::topic_name;
use super::groups::{group_id, group_label};
use super::{Client, ClientError, PartitionKey};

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

impl Client {
    /// Fails with GROUP_ID_NOT_FOUND if the group does not exist or has another type.
    pub(super) async fn describe_share_group(
        &mut self,
        group: &str,
    ) -> Result<ShareGroupDescription, ClientError> {
        let request = ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
        let response = self.connection.call(&request, DESCRIBE_VERSION).await?;
        let Some(described) = response.groups.first() else {
            return Err(self.connection.malformed("the response contains no group"));
        };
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
    }

    /// All partitions for which the group has state, sorted by topic and partition.
    pub(super) async fn share_offsets(
        &mut self,
        group: &str,
    ) -> Result<Vec<ShareOffset>, ClientError> {
        let requested = DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(group_id(group))
            .with_topics(None);
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![requested]);
        let response = self.connection.call(&request, DESCRIBE_OFFSETS_VERSION).await?;
        let Some(result) = response.groups.first() else {
            return Err(self.connection.malformed("the response contains no group"));
        };
        let message = result.error_message.as_deref();
        ClientError::check(result.error_code, message, || group_label(group))?;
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
                    start_offset: (found.start_offset >= 0)
                        .then(|| Offset::new(found.start_offset)),
                    lag: (found.lag >= 0).then_some(found.lag),
                });
            }
        }
        offsets.sort_by(|a, b| a.partition.cmp(&b.partition));
        Ok(offsets)
    }

    /// Sets start offsets, which must be sorted by topic. Returns the first partition's error, even
    /// if the others have been changed.
    pub(super) async fn alter_share_offsets(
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
        let response = self.connection.call(&request, ALTER_OFFSETS_VERSION).await?;
        let message = response.error_message.as_deref();
        ClientError::check(response.error_code, message, || group_label(group))?;
        for topic in &response.responses {
            for result in &topic.partitions {
                let what = || format!("{}-{}", topic.topic_name.as_str(), result.partition_index);
                ClientError::check(result.error_code, result.error_message.as_deref(), what)?;
            }
        }
        Ok(())
    }

    /// Deletes the group's state for one topic.
    pub(super) async fn delete_share_offsets(
        &mut self,
        group: &str,
        topic: &str,
    ) -> Result<(), ClientError> {
        let requested =
            DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(topic));
        let request = DeleteShareGroupOffsetsRequest::default()
            .with_group_id(group_id(group))
            .with_topics(vec![requested]);
        let response = self.connection.call(&request, DELETE_OFFSETS_VERSION).await?;
        let message = response.error_message.as_deref();
        ClientError::check(response.error_code, message, || group_label(group))?;
        let Some(result) = response.responses.first() else {
            return Err(self.connection.malformed("the response contains no topic"));
        };
        let message = result.error_message.as_deref();
        ClientError::check(result.error_code, message, || format!("topic {topic}"))
    }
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
