//! Validates offset commits and fetches of a consumer group (Kafka's
//! `ConsumerGroup.validateOffsetCommit` and `validateOffsetFetch`).

use std::cmp::Ordering;

use highwater_metadata::Image;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};

use super::member::Member;
use super::partitions::TopicIdPartition;
use crate::groups::commands::{committed, committed_in_transaction};
use crate::groups::{Call, GroupTurn, GroupsHard};

/// The first OffsetCommit version that supports member epochs and `STALE_MEMBER_EPOCH`.
const MEMBER_EPOCHS_SINCE: i16 = 9;

/// A commit with an older epoch is accepted for partitions that the member has owned since that
/// epoch (KIP-1251).
pub(crate) fn check_commit(
    turn: &GroupTurn<'_>,
    call: &Call<OffsetCommitRequest>,
) -> Result<(), ErrorCode> {
    let request = &call.request;
    let epoch = request.generation_id_or_member_epoch;
    let group = turn.hard().consumer_group(&request.group_id).ok_or(ErrorCode::GroupIdNotFound)?;
    if epoch < 0 && group.is_empty() {
        return Ok(());
    }
    let member = group.member(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
    if !member.is_classic() && call.version < MEMBER_EPOCHS_SINCE {
        return Err(ErrorCode::UnsupportedVersion);
    }
    check_epoch(turn.image, member, epoch, committed(request))
}

/// Like [`check_commit`], for a transactional commit. A request that names no member is accepted.
pub(crate) fn check_commit_in_transaction(
    turn: &GroupTurn<'_>,
    request: &TxnOffsetCommitRequest,
) -> Result<(), ErrorCode> {
    let epoch = request.generation_id_or_member_epoch;
    let group =
        turn.hard().consumer_group(&request.group_id).ok_or(ErrorCode::IllegalGeneration)?;
    let is_anonymous = request.member_id.is_empty() && request.group_instance_id.is_none();
    if epoch < 0 && group.is_empty() || epoch == -1 && is_anonymous {
        return Ok(());
    }
    let member = group.member(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
    check_epoch(turn.image, member, epoch, committed_in_transaction(request))
}

fn check_epoch<'a>(
    image: &Image,
    member: &Member,
    epoch: i32,
    mut partitions: impl Iterator<Item = (&'a str, i32)>,
) -> Result<(), ErrorCode> {
    let is_valid = match epoch.cmp(&member.current.epoch) {
        Ordering::Equal => true,
        Ordering::Less => {
            partitions.all(|(topic, index)| has_owned_since(image, member, topic, index, epoch))
        }
        Ordering::Greater => false,
    };
    if is_valid { Ok(()) } else { Err(stale_epoch_error(member)) }
}

/// True if the partition was assigned to the member in `epoch` or earlier.
fn has_owned_since(
    image: &Image,
    member: &Member,
    topic: &str,
    partition: i32,
    epoch: i32,
) -> bool {
    image.topic(topic).is_some_and(|known| {
        let since = member.current.assignment_epoch(TopicIdPartition::new(known.id, partition));
        since.is_some_and(|since| since <= epoch)
    })
}

/// OffsetFetch names the member from v9 on. Admin clients never do.
pub(crate) fn check_fetch(
    hard: &GroupsHard,
    request: &OffsetFetchRequestGroup,
) -> Result<(), ErrorCode> {
    if request.member_id.is_none() && request.member_epoch < 0 {
        return Ok(());
    }
    let group = hard.consumer_group(&request.group_id).ok_or(ErrorCode::GroupIdNotFound)?;
    let id = request.member_id.as_deref().unwrap_or_default();
    let member = group.member(id).ok_or(ErrorCode::UnknownMemberId)?;
    if request.member_epoch == member.current.epoch {
        Ok(())
    } else {
        Err(stale_epoch_error(member))
    }
}

fn stale_epoch_error(member: &Member) -> ErrorCode {
    if member.is_classic() { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
}
