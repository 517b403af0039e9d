//! The offset rules of a classic group: who may commit, and which offsets may be deleted or expire.

use highwater_types::Timestamp;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};

use super::group::{ClassicGroup, State};
use crate::groups::{Call, GroupShard, GroupTurn};
use crate::{GroupId, MemberId};

/// From this version on, a member's commit to an unknown group fails with `GROUP_ID_NOT_FOUND`.
const GROUP_ID_NOT_FOUND_SINCE: i16 = 9;

/// When the retention period of a group's offsets starts. Offsets of subscribed topics never
/// expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OffsetExpiry {
    /// At the commit timestamp of each offset.
    Committed,
    /// At the time when the group became empty.
    Since(Timestamp),
    Never,
}

/// Validates an offset commit for a classic or unknown group. A valid commit also renews the
/// member's session.
pub(crate) fn check_commit(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: &Call<OffsetCommitRequest>,
) -> Result<(), ErrorCode> {
    let request = &call.request;
    let Some(mut context) = super::find(shard, turn, &request.group_id) else {
        return match request.generation_id_or_member_epoch {
            // A consumer with manual assignment.
            ..0 => Ok(()),
            _ if call.version >= GROUP_ID_NOT_FOUND_SINCE => Err(ErrorCode::GroupIdNotFound),
            _ => Err(ErrorCode::IllegalGeneration),
        };
    };
    if let Some(member) = validate_committer(context.group, request)? {
        context.renew_session(&member);
    }
    Ok(())
}

/// Returns the committing member, or `None` for a valid commit from a non-member.
fn validate_committer(
    group: &ClassicGroup,
    request: &OffsetCommitRequest,
) -> Result<Option<MemberId>, ErrorCode> {
    let generation = request.generation_id_or_member_epoch;
    if generation < 0 && group.state == State::Empty {
        // An admin client, or a consumer with manual assignment.
        return Ok(None);
    }
    let instance = request.group_instance_id.as_deref();
    let member = group.validate_member(&request.member_id, instance)?;
    if generation != group.generation {
        return Err(ErrorCode::IllegalGeneration);
    }
    match group.state {
        // The member has joined the new generation but has not received its assignment.
        State::CompletingRebalance => Err(ErrorCode::RebalanceInProgress),
        State::Empty | State::PreparingRebalance | State::Stable => Ok(Some(member)),
    }
}

/// Validates a transactional offset commit for a classic group. The rebalance state is ignored, and
/// a request that names no member, as in old versions, is accepted.
pub(crate) fn check_commit_in_transaction(
    shard: &GroupShard,
    request: &TxnOffsetCommitRequest,
) -> Result<(), ErrorCode> {
    let group = shard.classic.get(request.group_id.as_str());
    let group = group.ok_or(ErrorCode::IllegalGeneration)?;
    let instance = request.group_instance_id.as_deref();
    let is_anonymous = request.member_id.is_empty() && instance.is_none();
    if request.generation_id_or_member_epoch < 0 && (group.state == State::Empty || is_anonymous) {
        return Ok(());
    }
    group.validate_member(&request.member_id, instance)?;
    if request.generation_id_or_member_epoch == group.generation {
        Ok(())
    } else {
        Err(ErrorCode::IllegalGeneration)
    }
}

/// Validates OffsetDelete. A non-empty group is allowed only if its members are consumers, whose
/// subscriptions the caller checks per topic.
pub(crate) fn check_delete_offsets(shard: &GroupShard, group: &GroupId) -> Result<(), ErrorCode> {
    match shard.classic.get(group) {
        Some(group) if group.state != State::Empty && !group.uses_consumer_protocol() => {
            Err(ErrorCode::NonEmptyGroup)
        }
        Some(_) => Ok(()),
        None => Err(ErrorCode::GroupIdNotFound),
    }
}

pub(crate) fn offset_expiry(shard: &GroupShard, group: &GroupId) -> OffsetExpiry {
    let Some(group) = shard.classic.get(group) else { return OffsetExpiry::Committed };
    match group.state {
        // No member has ever joined, so the group only stores offsets.
        _ if group.protocol_type.is_none() => OffsetExpiry::Committed,
        State::Empty if group.state_timestamp.get() < 0 => OffsetExpiry::Committed,
        State::Empty => OffsetExpiry::Since(group.state_timestamp),
        State::Stable if group.uses_consumer_protocol() && group.topics.is_some() => {
            OffsetExpiry::Committed
        }
        State::Stable | State::PreparingRebalance | State::CompletingRebalance => {
            OffsetExpiry::Never
        }
    }
}

/// Deletes the group but not its offsets. Fails with `NON_EMPTY_GROUP` if it has members.
pub(crate) fn delete(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
) -> Result<(), ErrorCode> {
    let mut context = super::find(shard, turn, id.as_str()).ok_or(ErrorCode::GroupIdNotFound)?;
    if context.group.state != State::Empty {
        return Err(ErrorCode::NonEmptyGroup);
    }
    context.delete();
    shard.classic.remove(id);
    Ok(())
}
