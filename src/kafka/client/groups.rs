//! Admin requests that list, describe and delete groups, and remove their members.

use highwater_coordinator::streams::messages::{
    DescribeRequest, DescribeResponse, DescribedGroup as DescribedStreamsGroup,
};
use highwater_kafka::{ErrorCode, codec};
use highwater_types::PartitionIndex;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup as DescribedConsumerGroup, Member,
};
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, GroupId,
    LeaveGroupRequest, ListGroupsRequest,
};

use super::assignment::assigned_partitions;
use super::cluster::merge;
use super::{Call, Client, ClientError, Cluster, Completeness, Route};

const LIST_GROUPS_VERSION: i16 = 5;
/// The first ListGroups version with group types.
const TYPES_FROM: i16 = 5;
const DESCRIBE_GROUPS_VERSION: i16 = 6;
pub(super) const CONSUMER_GROUP_DESCRIBE_VERSION: i16 = 1;
const DELETE_GROUPS_VERSION: i16 = 2;
const LEAVE_GROUP_VERSION: i16 = 5;
const STREAMS_GROUP_DESCRIBE_KEY: i16 = 89;
const STREAMS_GROUP_DESCRIBE_VERSION: i16 = 1;

const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The state that Kafka reports for a group that does not exist.
const DEAD: &str = "Dead";
/// The `protocol_type` of consumers. Other group members, such as Connect workers, have their own
/// assignment format.
pub(super) const CONSUMER_PROTOCOL: &str = "consumer";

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

impl Cluster {
    /// Lists the groups of all brokers, sorted by id. An empty filter matches all. Fails if some
    /// groups have no coordinator.
    pub fn list_groups<'a>(
        &'a mut self,
        states: &'a [String],
        types: &'a [String],
    ) -> Call<'a, Vec<ListedGroup>> {
        Box::pin(async move {
            let list = async |client: &mut Client| client.list_groups(states, types).await;
            let lists = self.on_every_coordinator(OFFSETS_TOPIC, list).await?;
            Ok(self.merge_groups(lists))
        })
    }

    /// Lists the groups whose coordinators are up, sorted by id.
    pub async fn list_available_groups(
        &mut self,
    ) -> Result<(Vec<ListedGroup>, Completeness), ClientError> {
        let mut list = async |client: &mut Client| client.list_groups(&[], &[]).await;
        let (lists, completeness) = self.on_live_coordinators(OFFSETS_TOPIC, &mut list).await?;
        Ok((self.merge_groups(lists), completeness))
    }

    /// The broker that lists a group is its coordinator.
    fn merge_groups(&mut self, lists: Vec<(i32, Vec<ListedGroup>)>) -> Vec<ListedGroup> {
        let listed = lists
            .iter()
            .flat_map(|(id, groups)| groups.iter().map(|listed| (listed.group.as_str(), *id)));
        self.replace_group_coordinators(listed);
        merge(lists, |listed| &listed.group)
    }

    /// Describes a classic or consumer group. Fails with GROUP_ID_NOT_FOUND if it does not exist.
    pub fn describe_group<'a>(&'a mut self, group: &'a str) -> Call<'a, GroupDescription> {
        Box::pin(self.on(Route::group(group), async move |client| {
            match client.describe_consumer_group(group).await {
                Err(error) if may_be_classic(&error) => client.describe_classic_group(group).await,
                result => result,
            }
        }))
    }

    /// Fails with GROUP_ID_NOT_FOUND if there is no streams group with this id.
    pub async fn describe_streams_group(
        &mut self,
        group: &str,
    ) -> Result<DescribedStreamsGroup, ClientError> {
        let request = DescribeRequest { group_ids: vec![group.to_owned()], ..Default::default() };
        self.on(Route::group(group), async |client| {
            let key = STREAMS_GROUP_DESCRIBE_KEY;
            let version = STREAMS_GROUP_DESCRIBE_VERSION;
            let response: DescribeResponse = client
                .connection
                .call_declared(key, "StreamsGroupDescribe", &request, version)
                .await?;
            let described =
                client.connection.require(response.groups.into_iter().next(), "group")?;
            let message = described.error_message.as_deref();
            ClientError::check(described.error_code, message, || group_label(group))?;
            Ok(described)
        })
        .await
    }

    /// Deletes a group and its offsets. Fails with NON_EMPTY_GROUP while it has members.
    pub async fn delete_group(&mut self, group: &str) -> Result<(), ClientError> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(group)]);
        self.on(Route::group(group), async |client| {
            let response = client.connection.call(&request, DELETE_GROUPS_VERSION).await?;
            let result = client.connection.require(response.results.first(), "group")?;
            ClientError::check(result.error_code, None, || group_label(group))
        })
        .await
    }

    /// Removes members as Kafka's `Admin.removeMembersFromConsumerGroup` does. A member that has
    /// left already is no error. One that still runs joins again.
    pub async fn remove_members(
        &mut self,
        group: &str,
        members: &[GroupMember],
    ) -> Result<(), ClientError> {
        let identities = members.iter().map(|member| {
            MemberIdentity::default()
                .with_member_id(codec::text(&member.id))
                .with_group_instance_id(member.instance_id.as_deref().map(codec::text))
        });
        let request = LeaveGroupRequest::default()
            .with_group_id(group_id(group))
            .with_members(identities.collect());
        self.on(Route::group(group), async |client| {
            let response = client.connection.call(&request, LEAVE_GROUP_VERSION).await?;
            ClientError::check(response.error_code, None, || group_label(group))?;
            for member in &response.members {
                if member.error_code != ErrorCode::UnknownMemberId.number() {
                    let id = member.member_id.as_str();
                    ClientError::check(member.error_code, None, || format!("member {id}"))?;
                }
            }
            Ok(())
        })
        .await
    }
}

impl Client {
    async fn list_groups(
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
        let groups = response.groups.iter().map(|group| ListedGroup {
            group: group.group_id.to_string(),
            protocol_type: group.protocol_type.to_string(),
            state: group.group_state.to_string(),
            group_type: group.group_type.to_string(),
        });
        Ok(groups.collect())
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
