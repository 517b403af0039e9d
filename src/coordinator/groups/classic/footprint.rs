//! Estimates the memory used by classic groups, and determines which requests would increase it.
//!
//! The constants are measured allocation sizes, including ids and timers. The coordinator memory
//! test checks them against the allocator.

use bytes::Bytes;
use kafka_protocol::messages::{JoinGroupRequest, SyncGroupRequest};

use super::group::ClassicGroup;
use super::member::{Member, Protocols};
use super::records::{ClassicGroupMember, ClassicGroupValue};
use crate::MemberId;
use crate::groups::commands::GROWTH_BYTES_MAX;

/// The soft state of a group without members.
pub(crate) const GROUP_BYTES: usize = 2_300;
/// A pending member and its timer.
const PENDING_BYTES: usize = 250;
/// The soft state of a member and its timer.
const MEMBER_BYTES: usize = 640;
/// One supported protocol of a member.
const PROTOCOL_BYTES: usize = size_of::<(&str, Bytes)>() + 16;
/// The record of a group without members.
const RECORD_BYTES: usize = 200;
/// One member in the group's record.
const RECORDED_MEMBER_BYTES: usize = size_of::<ClassicGroupMember>() + 60;

pub(crate) fn pending_bytes(id: &MemberId) -> usize {
    PENDING_BYTES + id.as_str().len()
}

/// Excludes the member's assignment.
pub(crate) fn member_bytes(id: &MemberId, member: &Member) -> usize {
    MEMBER_BYTES + id.as_str().len() + protocols_bytes(&member.protocols)
}

pub(crate) fn protocols_bytes(protocols: &Protocols) -> usize {
    protocols.iter().map(|(name, metadata)| PROTOCOL_BYTES + name.len() + metadata.len()).sum()
}

/// The memory used by a group's record. Subscriptions and assignments share their buffers with the
/// soft state and are not counted, even if they have changed since the last generation.
pub(crate) fn record_bytes(value: &ClassicGroupValue) -> usize {
    RECORD_BYTES + value.members.iter().map(recorded_member_bytes).sum::<usize>()
}

fn recorded_member_bytes(member: &ClassicGroupMember) -> usize {
    RECORDED_MEMBER_BYTES + member.client_id.len() + member.client_host.len()
}

/// True for a new group or member, or for a known member whose subscription is much larger than
/// before.
pub(crate) fn join_grows(group: Option<&ClassicGroup>, request: &JoinGroupRequest) -> bool {
    let existing = group.and_then(|group| {
        let instance = request.group_instance_id.as_deref();
        let instance = instance.and_then(|instance| group.static_member(instance));
        let id = instance.map_or(&*request.member_id, MemberId::as_str);
        group.member(id)
    });
    existing.is_none_or(|member| {
        requested_bytes(request) > protocols_bytes(&member.protocols) + GROWTH_BYTES_MAX
    })
}

/// The size of the protocols in a request.
pub(crate) fn requested_bytes(request: &JoinGroupRequest) -> usize {
    request.protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len()).sum()
}

/// True if the assignments are much larger than the group's whole current footprint.
pub(crate) fn sync_grows(group: Option<&ClassicGroup>, request: &SyncGroupRequest) -> bool {
    let metadata_sizes = request.assignments.iter().map(|part| part.assignment.len());
    group.is_some_and(|group| {
        metadata_sizes.sum::<usize>() > group.footprint_bytes() + GROWTH_BYTES_MAX
    })
}
