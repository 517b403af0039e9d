//! Estimates the memory used by consumer groups, and determines which requests would increase it.
//!
//! The constants are measured allocation sizes, including ids and timers. The coordinator memory
//! test checks them against the allocator.

use highwater_types::TopicName;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, JoinGroupRequest};

use super::group::ConsumerGroup;
use super::member::{CurrentAssignment, JOIN_EPOCH, Member};
use super::partitions::AssignedPartition;
use super::records::{ConsumerMemberValue, RegularExpressionValue};
use crate::MemberId;
use crate::groups::commands::GROWTH_BYTES_MAX;

/// A group without members.
pub(crate) const GROUP_BYTES: usize = 3_500;
/// A member without a subscription or assignment, and its timer.
const MEMBER_BYTES: usize = 800;
/// One subscribed topic of a member. The name itself is shared.
const TOPIC_BYTES: usize = size_of::<TopicName>() + 8;
/// One assigned partition and its entry in the owner map.
const ASSIGNED_PARTITION_BYTES: usize = size_of::<AssignedPartition>() + 48;
const RESOLVED_BYTES: usize = 200;

pub(crate) fn member_bytes(id: &MemberId, member: &Member) -> usize {
    let Member { subscription, current } = member;
    MEMBER_BYTES + id.as_str().len() + subscription_bytes(subscription) + current_bytes(current)
}

pub(crate) fn subscription_bytes(value: &ConsumerMemberValue) -> usize {
    let text = |text: &Option<String>| text.as_ref().map_or(0, String::len);
    let protocols = value.classic.iter().flat_map(|classic| &classic.supported_protocols);
    value.client_id.len()
        + value.client_host.len()
        + text(&value.rack_id)
        + text(&value.subscribed_topic_regex)
        + text(&value.server_assignor)
        + value.subscribed_topic_names.len() * TOPIC_BYTES
        + protocols
            .map(|(name, metadata)| size_of_val(name) + name.len() + metadata.len())
            .sum::<usize>()
}

pub(crate) fn current_bytes(current: &CurrentAssignment) -> usize {
    (current.assigned.len() + current.pending_revocation.len()) * ASSIGNED_PARTITION_BYTES
}

pub(crate) fn resolved_bytes(pattern: &str, resolved: &RegularExpressionValue) -> usize {
    RESOLVED_BYTES + pattern.len() + resolved.topics.len() * TOPIC_BYTES
}

/// True for a new group or member, or for a known member whose subscription is much larger than
/// before.
pub(crate) fn heartbeat_grows(
    group: Option<&ConsumerGroup>,
    request: &ConsumerGroupHeartbeatRequest,
) -> bool {
    let instance = request.instance_id.as_deref();
    let known = group.and_then(|group| group.known_member(&request.member_id, instance));
    let Some(member) = known else { return request.member_epoch == JOIN_EPOCH };
    let names = request.subscribed_topic_names.iter().flatten();
    let names: usize = names.map(|name| TOPIC_BYTES + name.len()).sum();
    let pattern = request.subscribed_topic_regex.as_deref().map_or(0, str::len);
    names + pattern > subscription_bytes(&member.subscription) + GROWTH_BYTES_MAX
}

/// Like [`heartbeat_grows`], for a classic member of a consumer group.
pub(crate) fn join_grows(group: &ConsumerGroup, request: &JoinGroupRequest) -> bool {
    let instance = request.group_instance_id.as_deref();
    let Some(member) = group.known_member(&request.member_id, instance) else { return true };
    let metadata_sizes =
        request.protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len());
    metadata_sizes.sum::<usize>() > subscription_bytes(&member.subscription) + GROWTH_BYTES_MAX
}
