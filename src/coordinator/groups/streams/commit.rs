//! Validates the offset commits and fetches of a streams group (Kafka's
//! `StreamsGroup.validateOffsetCommit` and `validateOffsetFetch`).

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};

use super::group::{Member, StreamsGroup};
use crate::groups::commands::{committed, committed_in_transaction};
use crate::groups::{Call, GroupsHard};

/// The first OffsetCommit version that supports member epochs.
const MEMBER_EPOCHS_SINCE: i16 = 9;

pub(crate) fn check_commit(
    hard: &GroupsHard,
    Call { version, request, .. }: &Call<OffsetCommitRequest>,
) -> Result<(), ErrorCode> {
    let group = hard.streams.get(&request.group_id).ok_or(ErrorCode::GroupIdNotFound)?;
    let epoch = request.generation_id_or_member_epoch;
    if epoch < 0 && group.members.is_empty() {
        return Ok(());
    }
    let member = group.members.get(request.member_id.as_str()).ok_or(ErrorCode::UnknownMemberId)?;
    if *version < MEMBER_EPOCHS_SINCE {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let partitions = committed(request);
    may_commit(group, member, epoch, partitions).then_some(()).ok_or(ErrorCode::StaleMemberEpoch)
}

/// Like [`check_commit`], for a transactional commit. A request that names no member is accepted.
pub(crate) fn check_commit_in_transaction(
    hard: &GroupsHard,
    request: &TxnOffsetCommitRequest,
) -> Result<(), ErrorCode> {
    let group = hard.streams.get(&request.group_id).ok_or(ErrorCode::IllegalGeneration)?;
    let epoch = request.generation_id_or_member_epoch;
    let is_anonymous = request.member_id.is_empty() && request.group_instance_id.is_none();
    if epoch < 0 && group.members.is_empty() || epoch == -1 && is_anonymous {
        return Ok(());
    }
    let member = group.members.get(request.member_id.as_str()).ok_or(ErrorCode::UnknownMemberId)?;
    let partitions = committed_in_transaction(request);
    may_commit(group, member, epoch, partitions).then_some(()).ok_or(ErrorCode::StaleMemberEpoch)
}

/// An older epoch is valid for the partitions of tasks that the member has had since that epoch.
fn may_commit<'a>(
    group: &StreamsGroup,
    Member { current, .. }: &Member,
    epoch: i32,
    mut partitions: impl Iterator<Item = (&'a str, i32)>,
) -> bool {
    let active_since = |(topic, partition)| {
        let task = group.task_of(topic, partition)?;
        current.assigned.active_since(&task).or(current.pending_revocation.active_since(&task))
    };
    epoch == current.epoch
        || epoch < current.epoch
            && partitions.all(|at| active_since(at).is_some_and(|since| since <= epoch))
}

/// OffsetFetch names the member from v9 on. Admin clients never do.
pub(crate) fn check_fetch(
    hard: &GroupsHard,
    request: &OffsetFetchRequestGroup,
) -> Result<(), ErrorCode> {
    if request.member_id.is_none() && request.member_epoch < 0 {
        return Ok(());
    }
    let group = hard.streams.get(&request.group_id).ok_or(ErrorCode::GroupIdNotFound)?;
    let id = request.member_id.as_deref().unwrap_or_default();
    let member = group.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
    (request.member_epoch == member.current.epoch).then_some(()).ok_or(ErrorCode::StaleMemberEpoch)
}
