//! The classic group protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup (Kafka's
//! `ClassicGroup`).
//!
//! ```text
//!           join              all joined, or timeout             leader's SyncGroup
//! Empty ──────────> Preparing ──────────────────────> Completing ──────────────────> Stable
//!   ^               Rebalance <────────────────────── Rebalance                        │
//!   │ no member joined │   ^   protocols changed, member removed, SyncGroup timed out  │
//!   └──────────────────┘   └───────────────────────────────────────────────────────────┘
//! ```
//!
//! A group's live state is a [`ClassicGroup`] (soft state). Only the last completed generation is
//! persisted; see `records`. A response that depends on a record is produced in the turn that
//! writes the record, so it is sent once the record is durable.
//!
//! A heartbeat costs three lookups and a timer update, and copies no string. Work proportional to
//! the group size is done once per generation. A member uses about 1 KiB, including its timers, a
//! 43-byte id and an 11-byte subscription. Longer values add their length: subscription and
//! assignment once, client id and host twice (they are also in the group's record). A non-empty
//! group uses another 2 KiB.
//!
//! Deviations from Kafka:
//!
//! - With `group.initial.rebalance.delay.ms=0` the first join completes in the same turn, not after
//!   a 0 ms timer.
//! - A group is not created if its first JoinGroup is rejected.
//! - A request superseded by a newer one of the same member gets `REBALANCE_IN_PROGRESS`, and the
//!   SyncGroup of a removed member gets `UNKNOWN_MEMBER_ID`. Kafka never responds to these.
//! - Where Kafka depends on hash map order, sort order decides: the member with the lowest id
//!   succeeds a removed leader, and the protocol with the lowest name wins a tied vote.
//! - A protocol that a member lists twice counts once.

pub(super) mod consumer_protocol;
mod context;
pub(crate) mod footprint;
pub(crate) mod group;
pub(super) mod join;
pub(crate) mod member;
mod offsets;
mod rebalance;
pub(crate) mod records;
pub(super) mod responses;
pub(super) mod sessions;
#[cfg(test)]
mod tests;

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, LeaveGroupResponse, SyncGroupRequest,
};

use self::context::GroupContext;
use self::group::ClassicGroup;
use self::join::JoinRequest;
use super::{Call, ClassicTimer, GroupReply, GroupShard, GroupTurn};
use crate::GroupId;
use crate::machine::Token;
pub(super) use context::{
    create_from_downgrade, interrupt_rebalance, rebalance, remove_for_upgrade,
};
pub(super) use offsets::{
    OffsetExpiry, check_commit, check_commit_in_transaction, check_delete_offsets, delete,
    offset_expiry,
};
pub(super) use records::{apply, loaded};
pub(super) use responses::describe;

/// Handles JoinGroup for a group that is not a consumer group. The response may be sent in a later
/// turn.
pub(super) fn join(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: Call<JoinGroupRequest>,
    token: Token,
) {
    let outcome = validate_join(shard, &call.request);
    let request = JoinRequest::from_call(&call, token);
    let id = GroupId::new(&call.request.group_id);
    let outcome = outcome.and_then(|()| create_if_first(shard, turn, &id, &request));
    match (outcome, find(shard, turn, id.as_str())) {
        (Ok(()), Some(mut context)) => context.join(request),
        (Ok(()), None) => reject_unknown_group(turn, &id, &request),
        (Err(error), _) => {
            turn.respond(token, responses::join_error(request.member_id.as_str(), error));
        }
    }
}

/// True if the request would create a classic group where there is none.
pub(super) fn would_create_group(shard: &GroupShard, request: &JoinGroupRequest) -> bool {
    request.member_id.is_empty() && validate_join(shard, request).is_ok()
}

/// Handles SyncGroup. The response may be sent in a later turn.
pub(super) fn sync(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: Call<SyncGroupRequest>,
    token: Token,
) {
    match find_for_member(shard, turn, &call.request.group_id) {
        Ok(mut context) => context.sync(&call.request, token),
        Err(error) => turn.respond(token, responses::sync_error(error)),
    }
}

pub(super) fn heartbeat(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    request: &HeartbeatRequest,
) -> GroupReply {
    let found = find_for_member(shard, turn, &request.group_id);
    responses::heartbeat(found.and_then(|mut context| context.heartbeat(request)))
}

pub(super) fn leave(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: &Call<LeaveGroupRequest>,
) -> GroupReply {
    let leaving = sessions::leaving_members(call);
    match find_for_member(shard, turn, &call.request.group_id) {
        Ok(mut context) => context.leave(call.version, &leaving),
        Err(error @ ErrorCode::InvalidGroupId) => {
            GroupReply::Leave(LeaveGroupResponse::default().with_error_code(error.number()))
        }
        Err(error) => sessions::leave_response(call.version, &leaving, |_| Err(error)),
    }
}

pub(super) fn expired(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    timer: ClassicTimer,
) {
    let Some(mut context) = find(shard, turn, group.as_str()) else { return };
    match timer {
        ClassicTimer::Session(member) => context.session_expired(&member),
        ClassicTimer::Pending(member) => context.pending_expired(&member),
        ClassicTimer::Join => context.join_expired(),
        ClassicTimer::Sync => context.sync_expired(),
    }
}

fn validate_join(shard: &GroupShard, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    if !shard.settings.allows_session_timeout(request.session_timeout_ms) {
        return Err(ErrorCode::InvalidSessionTimeout);
    }
    Ok(())
}

/// Creates the group when a member without an id joins, and writes its record immediately.
fn create_if_first(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    request: &JoinRequest,
) -> Result<(), ErrorCode> {
    if !request.is_unknown() || shard.classic.contains_key(id) {
        return Ok(());
    }
    let group = ClassicGroup::new(id.clone(), turn.now.wall, &shard.footprint);
    if !group.supports(&request.protocol_type, &request.protocols) {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    turn.write(records::record(&group));
    shard.classic.insert(id.clone(), group);
    Ok(())
}

/// Rejects a member that has an id in a group that does not exist. As in Kafka, a group with only
/// offsets counts as an empty group, for which the protocols are validated first.
fn reject_unknown_group(turn: &mut GroupTurn<'_>, id: &GroupId, request: &JoinRequest) {
    let is_empty = turn.hard().offsets.has_group(id.as_str());
    let has_protocols =
        !request.protocol_type.is_empty() && request.protocols.names().next().is_some();
    let error = if is_empty && !has_protocols {
        ErrorCode::InconsistentGroupProtocol
    } else {
        ErrorCode::UnknownMemberId
    };
    turn.respond(request.token, responses::join_error(request.member_id.as_str(), error));
}

/// Finds the group of a member's request. An unknown group is reported as `UNKNOWN_MEMBER_ID`.
fn find_for_member<'s, 't>(
    shard: &'s mut GroupShard,
    turn: &'s mut GroupTurn<'t>,
    group: &str,
) -> Result<GroupContext<'s, 't>, ErrorCode> {
    if group.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    find(shard, turn, group).ok_or(ErrorCode::UnknownMemberId)
}

fn find<'s, 't>(
    shard: &'s mut GroupShard,
    turn: &'s mut GroupTurn<'t>,
    group: &str,
) -> Option<GroupContext<'s, 't>> {
    let settings = &shard.settings;
    let metrics = &shard.metrics;
    shard.classic.get_mut(group).map(|group| GroupContext { group, turn, settings, metrics })
}
