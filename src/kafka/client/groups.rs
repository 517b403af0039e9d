//! Admin requests that list, describe and delete groups.
//!
//! All requests go to the connected broker. In a cluster it must be the group's coordinator;
//! otherwise it responds with NOT_COORDINATOR, and [`Client::coordinator`] finds the right broker.

use highwater_kafka::{ErrorCode, codec};
use highwater_types::PartitionIndex;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup as DescribedConsumerGroup, Member,
};
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, GroupId,
    ListGroupsRequest,
};

use super::assignment::assigned_partitions;
use super::{Client, ClientError};

const LIST_GROUPS_VERSION: i16 = 5;
/// The first ListGroups version with group types.
const TYPES_FROM: i16 = 5;
const DESCRIBE_GROUPS_VERSION: i16 = 6;
pub(super) const CONSUMER_GROUP_DESCRIBE_VERSION: i16 = 1;
const DELETE_GROUPS_VERSION: i16 = 2;

/// The state that Kafka reports for a group that does not exist.
const DEAD: &str = "Dead";
/// The `protocol_type` of consumers. Other group members, such as Connect workers, have their own
/// assignment format.
pub(super) const CONSUMER_PROTOCOL: &str = "consumer";

/// An entry of a ListGroups response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedGroup {
    pub group: String,
    /// `consumer` for consumers; empty for a group that only has offsets.
    pub protocol_type: String,
    /// The state, such as `Stable`; empty if the broker does not report it.
    pub state: String,
    /// The type, such as `Classic` or `Consumer`; empty if the broker does not report it.
    pub group_type: String,
}

/// The rebalance protocol of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupType {
    /// JoinGroup and SyncGroup.
    Classic,
    /// ConsumerGroupHeartbeat (KIP-848).
    Consumer,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    pub group: String,
    pub group_type: GroupType,
    /// The state, such as `Stable`.
    pub state: String,
    /// The name of the assignor in use; empty if the group has no members.
    pub assignor: String,
    /// The group epoch and the assignment epoch; `None` for a classic group.
    pub epochs: Option<(i32, i32)>,
    pub members: Vec<GroupMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    pub client_id: String,
    /// The client address as seen by the broker, such as `/127.0.0.1`.
    pub host: String,
    /// The member epoch; `None` in a classic group.
    pub epoch: Option<i32>,
    pub assignment: Vec<(String, PartitionIndex)>,
    /// The target assignment, if it differs from the current one; `None` in a classic group.
    pub target: Option<Vec<(String, PartitionIndex)>>,
}

impl Client {
    /// Lists this broker's groups, filtered by `states` and `types`. An empty filter matches all.
    pub async fn list_groups(
        &mut self,
        states: &[String],
        types: &[String],
    ) -> Result<Vec<ListedGroup>, ClientError> {
        let version =
            self.connection.negotiate_version::<ListGroupsRequest>(LIST_GROUPS_VERSION)?;
        if version < TYPES_FROM && !types.is_empty() {
            return Err(ClientError::Unsupported { api: "ListGroups with types" });
        }
        let texts = |names: &[String]| names.iter().map(|name| codec::text(name)).collect();
        let request = ListGroupsRequest::default()
            .with_states_filter(texts(states))
            .with_types_filter(texts(types));
        let response = self.connection.call(&request, version).await?;
        ClientError::check(response.error_code, None, || "listing groups".to_owned())?;
        let mut groups: Vec<ListedGroup> = response
            .groups
            .iter()
            .map(|group| ListedGroup {
                group: group.group_id.to_string(),
                protocol_type: group.protocol_type.to_string(),
                state: group.group_state.to_string(),
                group_type: group.group_type.to_string(),
            })
            .collect();
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        Ok(groups)
    }

    /// Describes a classic or consumer group. Fails with GROUP_ID_NOT_FOUND if it does not exist.
    pub async fn describe_group(&mut self, group: &str) -> Result<GroupDescription, ClientError> {
        match self.describe_consumer_group(group).await {
            Ok(description) => Ok(description),
            Err(error) if may_be_classic(&error) => self.describe_classic_group(group).await,
            Err(error) => Err(error),
        }
    }

    async fn describe_consumer_group(
        &mut self,
        group: &str,
    ) -> Result<GroupDescription, ClientError> {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
        let response = self.connection.call(&request, CONSUMER_GROUP_DESCRIBE_VERSION).await?;
        let described = self.connection.require(response.groups.first(), "group")?;
        let message = described.error_message.as_deref();
        ClientError::check(described.error_code, message, || group_label(group))?;
        Ok(from_consumer_group(described))
    }

    async fn describe_classic_group(
        &mut self,
        group: &str,
    ) -> Result<GroupDescription, ClientError> {
        let request = DescribeGroupsRequest::default().with_groups(vec![group_id(group)]);
        let response = self.connection.call(&request, DESCRIBE_GROUPS_VERSION).await?;
        let described = self.connection.require(response.groups.first(), "group")?;
        let message = described.error_message.as_deref();
        ClientError::check(described.error_code, message, || group_label(group))?;
        if described.group_state.as_str() == DEAD {
            // Before version 6, a group that does not exist is reported as `Dead` without an error.
            return Err(ClientError::refused(group_label(group), ErrorCode::GroupIdNotFound));
        }
        from_classic_group(described).map_err(|damage| self.connection.malformed(damage))
    }

    /// Deletes a group and its offsets. Fails with NON_EMPTY_GROUP while it has members.
    pub async fn delete_group(&mut self, group: &str) -> Result<(), ClientError> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(group)]);
        let response = self.connection.call(&request, DELETE_GROUPS_VERSION).await?;
        let result = self.connection.require(response.results.first(), "group")?;
        ClientError::check(result.error_code, None, || group_label(group))
    }
}

/// Whether ConsumerGroupDescribe failed because the group, or the broker, uses only the classic
/// protocol. Only a classic group can have an empty id.
fn may_be_classic(error: &ClientError) -> bool {
    use ErrorCode::{GroupIdNotFound, InvalidGroupId, UnsupportedVersion};
    matches!(error, ClientError::Unsupported { .. })
        || matches!(error.code(), Some(GroupIdNotFound | InvalidGroupId | UnsupportedVersion))
}

pub(super) fn group_id(group: &str) -> GroupId {
    codec::text(group).into()
}

pub(super) fn group_label(group: &str) -> String {
    format!("group {group}")
}

fn from_consumer_group(described: &DescribedConsumerGroup) -> GroupDescription {
    GroupDescription {
        group: described.group_id.to_string(),
        group_type: GroupType::Consumer,
        state: described.group_state.to_string(),
        assignor: described.assignor_name.to_string(),
        epochs: Some((described.group_epoch, described.assignment_epoch)),
        members: described.members.iter().map(from_consumer_member).collect(),
    }
}

fn from_consumer_member(member: &Member) -> GroupMember {
    let assignment = partitions(&member.assignment);
    let target = partitions(&member.target_assignment);
    GroupMember {
        id: member.member_id.to_string(),
        instance_id: member.instance_id.as_ref().map(ToString::to_string),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        epoch: Some(member.member_epoch),
        target: (target != assignment).then_some(target),
        assignment,
    }
}

fn partitions(assignment: &Assignment) -> Vec<(String, PartitionIndex)> {
    let mut all: Vec<_> = assignment
        .topic_partitions
        .iter()
        .flat_map(|topic| {
            let name = topic.topic_name.to_string();
            topic.partitions.iter().map(move |index| (name.clone(), PartitionIndex::new(*index)))
        })
        .collect();
    all.sort();
    all
}

fn from_classic_group(described: &DescribedGroup) -> Result<GroupDescription, String> {
    let is_consumer = described.protocol_type.as_str() == CONSUMER_PROTOCOL;
    let members = described.members.iter().map(|member| from_classic_member(member, is_consumer));
    Ok(GroupDescription {
        group: described.group_id.to_string(),
        group_type: GroupType::Classic,
        state: described.group_state.to_string(),
        assignor: described.protocol_data.to_string(),
        epochs: None,
        members: members.collect::<Result<_, _>>()?,
    })
}

fn from_classic_member(
    member: &DescribedGroupMember,
    is_consumer: bool,
) -> Result<GroupMember, String> {
    let bytes: &[u8] = if is_consumer { &member.member_assignment } else { &[] };
    let assignment = assigned_partitions(bytes)
        .map_err(|damage| format!("the assignment of member {}: {damage}", member.member_id))?;
    Ok(GroupMember {
        id: member.member_id.to_string(),
        instance_id: member.group_instance_id.as_ref().map(ToString::to_string),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        epoch: None,
        assignment,
        target: None,
    })
}
