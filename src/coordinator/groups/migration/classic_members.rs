//! SyncGroup, Heartbeat and LeaveGroup from classic members of a consumer group.

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{
    HeartbeatRequest, LeaveGroupRequest, SyncGroupRequest, SyncGroupResponse,
};

use super::conversion;
use crate::groups::classic::consumer_protocol::{PROTOCOL_TYPE, member_assignment};
use crate::groups::classic::responses;
use crate::groups::classic::sessions::{leave_response, leaving_members};
use crate::groups::consumer::group::ConsumerGroup;
use crate::groups::consumer::member::{Member, MemberState, MemberWithId};
use crate::groups::consumer::partitions::{TopicIdPartition, contains};
use crate::groups::consumer::records::ClassicMemberMetadata;
use crate::groups::{Call, ConsumerTimer, GroupReply, GroupShard, GroupTurn};
use crate::{GroupId, MemberId};

/// Handles SyncGroup: returns the assignment that the member's last join produced.
pub(crate) fn sync(turn: &mut GroupTurn<'_>, call: &Call<SyncGroupRequest>) -> GroupReply {
    let group = GroupId::new(&call.request.group_id);
    match sync_response(turn, &group, &call.request) {
        Ok((member, session_timeout_ms, response)) => {
            turn.cancel_timer(&ConsumerTimer::Sync.of(&group, &member));
            turn.set_timer(ConsumerTimer::Session.of(&group, &member), session_timeout_ms.into());
            GroupReply::Sync(response)
        }
        Err(error) => {
            expect_join(turn, &group, &call.request.member_id, error);
            responses::sync_error(error)
        }
    }
}

fn sync_response(
    turn: &GroupTurn<'_>,
    id: &GroupId,
    request: &SyncGroupRequest,
) -> Result<(MemberId, i32, SyncGroupResponse), ErrorCode> {
    let group = turn.consumer_group(id).ok_or(ErrorCode::UnknownMemberId)?;
    let (name, member) = find(group, &request.member_id, request.group_instance_id.as_deref())?;
    let classic = check_generation(member, request.generation_id)?;
    check_protocol(classic, request)?;
    let must_join = group.target.epoch > member.current.epoch;
    if must_join && member.current.state != MemberState::UnrevokedPartitions {
        return Err(ErrorCode::RebalanceInProgress);
    }
    let assigned: Vec<_> = member.current.assigned.iter().map(|held| held.id).collect();
    let response = SyncGroupResponse::default()
        .with_protocol_type(request.protocol_type.clone())
        .with_protocol_name(request.protocol_name.clone())
        .with_assignment(member_assignment(turn.image, classic, &assigned));
    Ok((name.clone(), classic.session_timeout_ms, response))
}

/// From v5 on, the request names the protocol in which it expects the assignment.
fn check_protocol(
    classic: &ClassicMemberMetadata,
    request: &SyncGroupRequest,
) -> Result<(), ErrorCode> {
    let preferred = classic.supported_protocols.first().map(|(name, _)| name.as_str());
    let is_type =
        request.protocol_type.as_deref().is_none_or(|requested| requested == PROTOCOL_TYPE);
    let is_name =
        request.protocol_name.as_deref().is_none_or(|requested| Some(requested) == preferred);
    if is_type && is_name { Ok(()) } else { Err(ErrorCode::InconsistentGroupProtocol) }
}

pub(crate) fn heartbeat(turn: &mut GroupTurn<'_>, call: &Call<HeartbeatRequest>) -> GroupReply {
    let request = &call.request;
    let group = GroupId::new(&request.group_id);
    let validated = validate_heartbeat(turn, &group, request);
    let outcome = validated.and_then(|(member, session_timeout_ms, must_join)| {
        turn.set_timer(ConsumerTimer::Session.of(&group, &member), session_timeout_ms.into());
        if must_join { Err(ErrorCode::RebalanceInProgress) } else { Ok(()) }
    });
    if let Err(error) = outcome {
        expect_join(turn, &group, &request.member_id, error);
    }
    responses::heartbeat(outcome)
}

/// Returns the member id, its session timeout, and whether it must rejoin. It must rejoin if there
/// is a new target assignment, it has partitions to revoke, or the partitions that it waits for
/// were released.
fn validate_heartbeat(
    turn: &GroupTurn<'_>,
    id: &GroupId,
    request: &HeartbeatRequest,
) -> Result<(MemberId, i32, bool), ErrorCode> {
    let group = turn.consumer_group(id).ok_or(ErrorCode::UnknownMemberId)?;
    let (name, member) = find(group, &request.member_id, request.group_instance_id.as_deref())?;
    let classic = check_generation(member, request.generation_id)?;
    let must_join = member.current.epoch < group.target.epoch
        || match member.current.state {
            MemberState::UnrevokedPartitions => true,
            MemberState::UnreleasedPartitions => !awaits_unreleased_partitions(group, name, member),
            MemberState::Stable | MemberState::Unknown => false,
        };
    Ok((name.clone(), classic.session_timeout_ms, must_join))
}

fn awaits_unreleased_partitions(group: &ConsumerGroup, id: &MemberId, member: &Member) -> bool {
    let is_missing = |at: &&TopicIdPartition| !contains(&member.current.assigned, **at);
    let mut missing = group.target_of(id.as_str()).iter().filter(is_missing);
    missing.any(|at| group.owners().is_owned(*at))
}

/// Starts the rebalance timeout when a member first gets `REBALANCE_IN_PROGRESS`.
fn expect_join(turn: &mut GroupTurn<'_>, group: &GroupId, member: &str, error: ErrorCode) {
    if error == ErrorCode::RebalanceInProgress
        && let Some(known) = turn.consumer_group(group)
        && let Some((id, member)) = known.member_with_id(member)
    {
        let timer = ConsumerTimer::Join.of(group, id);
        let timeout_ms = member.subscription.rebalance_timeout_ms;
        if !turn.has_timer(&timer) {
            turn.set_timer(timer, timeout_ms.into());
        }
    }
}

/// Fails unless the member uses the classic protocol and has this epoch.
fn check_generation(member: &Member, generation: i32) -> Result<&ClassicMemberMetadata, ErrorCode> {
    let classic = member.subscription.classic.as_ref().ok_or(ErrorCode::UnknownMemberId)?;
    if generation == member.current.epoch { Ok(classic) } else { Err(ErrorCode::IllegalGeneration) }
}

fn find<'a>(
    group: &'a ConsumerGroup,
    member: &str,
    instance: Option<&str>,
) -> Result<MemberWithId<'a>, ErrorCode> {
    let Some(instance) = instance else {
        return group.member_with_id(member).ok_or(ErrorCode::UnknownMemberId);
    };
    let known = group.static_member(instance).ok_or(ErrorCode::UnknownMemberId)?;
    if known.0.as_str() == member { Ok(known) } else { Err(ErrorCode::FencedInstanceId) }
}

/// Handles LeaveGroup. It also removes members of the consumer protocol, because admin clients use
/// it for static members.
pub(crate) fn leave(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: &Call<LeaveGroupRequest>,
) -> GroupReply {
    let id = GroupId::new(&call.request.group_id);
    let mut removed = Vec::new();
    let response = leave_response(call.version, &leaving_members(call), |identity| {
        removed.push(leaving_member(turn, &id, identity)?);
        Ok(())
    });
    removed.sort_unstable();
    removed.dedup();
    conversion::remove_members(shard, turn, &id, &removed);
    response
}

fn leaving_member(
    turn: &GroupTurn<'_>,
    id: &GroupId,
    identity: &MemberIdentity,
) -> Result<MemberId, ErrorCode> {
    let group = turn.consumer_group(id).ok_or(ErrorCode::UnknownMemberId)?;
    let instance = identity.group_instance_id.as_deref();
    let found = match instance.and_then(|instance| group.static_member(instance)) {
        // An admin client sends only the instance id.
        Some(known) if identity.member_id.is_empty() => known,
        Some(_) | None => find(group, &identity.member_id, instance)?,
    };
    Ok(found.0.clone())
}
