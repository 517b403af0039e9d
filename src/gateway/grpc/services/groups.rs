//! `highwater.v1.Groups`.

use highwater_broker::OffsetQuery;
use highwater_gateway_service::admin::groups::{self, GroupListing, GroupMember};
use highwater_gateway_service::admin::lag::{self, PartitionLag};
use highwater_gateway_service::admin::mode;
use highwater_gateway_service::admin::reset::{
    OffsetReset, ResetTarget, TopicScope, reset_offsets,
};
use highwater_gateway_service::error::ApiError;
use tonic::Request;

use super::Services;
use super::api::Groups;
use super::convert::{self, count, invalid};
use crate::proto::reset_offsets_request::Target;
use crate::proto::{
    DeleteGroupRequest, DeleteGroupResponse, DescribeGroupRequest, DescribeGroupResponse, Group,
    GroupPartition, ListGroupsRequest, ListGroupsResponse, Member, OffsetChange,
    ResetOffsetsRequest, ResetOffsetsResponse, TopicPartition, TopicSelection,
};
use crate::transport::{Call, Encoded, Reply};

/// The limit on each filter of a listing. There are fewer states and types.
const FILTER_VALUES_MAX: usize = 16;

impl Groups for Services {
    async fn list_groups(
        &self,
        request: Request<Encoded<ListGroupsRequest>>,
    ) -> Reply<ListGroupsResponse> {
        let (call, ListGroupsRequest { states, types }) = Call::unary(request).await?;
        if states.len().max(types.len()) > FILTER_VALUES_MAX {
            let message = format!("give at most {FILTER_VALUES_MAX} states and types");
            return Err(invalid(message).into());
        }
        let admits = |filter: &[String], value: &str| {
            filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(value))
        };
        let groups = groups::list(&call.session).await?.into_iter();
        let groups = groups
            .filter(|group| admits(&states, &group.state) && admits(&types, &group.group_type));
        call.reply(ListGroupsResponse { groups: groups.map(Into::into).collect() }).await
    }

    async fn describe_group(
        &self,
        request: Request<Encoded<DescribeGroupRequest>>,
    ) -> Reply<DescribeGroupResponse> {
        let (call, request) = Call::unary(request).await?;
        let described = groups::describe(&call.session, &request.group).await?;
        let partitions = lag::of_group(&call.session, &described).await?;
        let total = lag::total(&call.session, &partitions).await;
        let group = Group {
            name: described.id,
            r#type: described.group_type.to_owned(),
            protocol_type: described.protocol_type,
            state: described.state,
            member_count: count(described.members.len()),
            lag: total.records,
            is_lag_partial: total.is_partial,
        };
        let response = DescribeGroupResponse {
            group: Some(group),
            assignor: described.assignor,
            members: described.members.into_iter().map(Into::into).collect(),
            partitions: partitions.into_iter().map(Into::into).collect(),
        };
        call.reply(response).await
    }

    async fn reset_offsets(
        &self,
        request: Request<Encoded<ResetOffsetsRequest>>,
    ) -> Reply<ResetOffsetsResponse> {
        let (call, ResetOffsetsRequest { group, topics, target, dry_run }) =
            Call::unary(request).await?;
        let scopes = scopes(topics);
        let target = reset_target(target)?;
        let changes = reset_offsets(&call.session, &group, scopes, target, mode(dry_run)).await?;
        let partitions = changes.into_iter().map(Into::into).collect();
        call.reply(ResetOffsetsResponse { partitions }).await
    }

    async fn delete_group(
        &self,
        request: Request<Encoded<DeleteGroupRequest>>,
    ) -> Reply<DeleteGroupResponse> {
        let (call, request) = Call::unary(request).await?;
        groups::delete(&call.session, &request.group).await?;
        call.reply(DeleteGroupResponse {}).await
    }
}

pub(super) fn scopes(topics: Vec<TopicSelection>) -> Vec<TopicScope> {
    let scope = |TopicSelection { topic, partitions }| TopicScope {
        topic,
        partitions: Some(partitions).filter(|partitions| !partitions.is_empty()),
    };
    topics.into_iter().map(scope).collect()
}

pub(super) fn reset_target(target: Option<Target>) -> Result<ResetTarget, ApiError> {
    let target =
        target.ok_or_else(|| invalid("give one of boundary, offset, shift and timestamp"))?;
    Ok(match target {
        Target::Boundary(boundary) => match convert::boundary(boundary)? {
            OffsetQuery::Earliest => ResetTarget::Earliest,
            _ => ResetTarget::Latest,
        },
        Target::Offset(offset) => ResetTarget::Offset(offset),
        Target::Shift(shift) => ResetTarget::Shift(shift),
        Target::Timestamp(time) => ResetTarget::Timestamp(convert::timestamp(time)?.get()),
    })
}

impl From<GroupListing> for Group {
    fn from(group: GroupListing) -> Self {
        Self {
            name: group.id,
            r#type: group.group_type,
            protocol_type: group.protocol_type,
            state: group.state,
            member_count: count(group.members),
            lag: group.lag,
            is_lag_partial: group.is_lag_partial,
        }
    }
}

impl From<GroupMember> for Member {
    fn from(member: GroupMember) -> Self {
        let GroupMember { member_id, instance_id, client_id, client_host, assignment, .. } = member;
        let assignment = assignment.into_iter();
        let assignment = assignment.map(|assigned| TopicPartition {
            topic: assigned.topic,
            partition: assigned.partition,
        });
        Self { member_id, instance_id, client_id, client_host, assignment: assignment.collect() }
    }
}

impl From<PartitionLag> for GroupPartition {
    fn from(lag: PartitionLag) -> Self {
        let PartitionLag { topic, partition, committed_offset, end_offset, lag, member_id } = lag;
        Self { topic, partition, committed_offset, end_offset, lag, member_id }
    }
}

impl From<OffsetReset> for OffsetChange {
    fn from(reset: OffsetReset) -> Self {
        let OffsetReset { topic, partition, committed_offset, new_offset, warning, .. } = reset;
        Self { topic, partition, old_offset: committed_offset, new_offset, warning }
    }
}
