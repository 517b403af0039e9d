//! Validates the offset commits and fetches of consumer and streams groups by the epochs of their
//! members (Kafka's `validateOffsetCommit` and `validateOffsetFetch`).

use highwater_metadata::Image;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};

use super::commit::{RequestedOffset, offsets_of};
use super::transactional;
use crate::groups::consumer::partitions::TopicIdPartition;
use crate::groups::streams::group::StreamsGroup;
use crate::groups::{Call, GroupTurn, GroupsHard, consumer, streams};

/// The first OffsetCommit version that supports member epochs and `STALE_MEMBER_EPOCH`.
const MEMBER_EPOCHS_SINCE: i16 = 9;

pub(super) fn check_commit(
    turn: &GroupTurn<'_>,
    Call { version, request, .. }: &Call<OffsetCommitRequest>,
) -> Result<(), ErrorCode> {
    let epoch = request.generation_id_or_member_epoch;
    if epoch < 0 && is_empty(turn.hard(), &request.group_id) {
        return Ok(());
    }
    let member = Member::find(turn.hard(), &request.group_id, &request.member_id)?;
    if !member.is_classic() && *version < MEMBER_EPOCHS_SINCE {
        return Err(ErrorCode::UnsupportedVersion);
    }
    member.check_commit(turn.image, epoch, offsets_of(request))
}

/// A request that names no member is accepted.
pub(crate) fn check_commit_in_transaction(
    turn: &GroupTurn<'_>,
    request: &TxnOffsetCommitRequest,
) -> Result<(), ErrorCode> {
    let epoch = request.generation_id_or_member_epoch;
    let is_anonymous = request.member_id.is_empty() && request.group_instance_id.is_none();
    if epoch < 0 && is_empty(turn.hard(), &request.group_id) || epoch == -1 && is_anonymous {
        return Ok(());
    }
    let member = Member::find(turn.hard(), &request.group_id, &request.member_id)?;
    member.check_commit(turn.image, epoch, transactional::offsets_of(request))
}

/// OffsetFetch names the member from v9 on. Admin clients never do.
pub(super) fn check_fetch(
    hard: &GroupsHard,
    request: &OffsetFetchRequestGroup,
) -> Result<(), ErrorCode> {
    if request.member_id.is_none() && request.member_epoch < 0 {
        return Ok(());
    }
    let id = request.member_id.as_deref().unwrap_or_default();
    let member = Member::find(hard, &request.group_id, id)?;
    if request.member_epoch == member.epoch() { Ok(()) } else { Err(member.stale_epoch_error()) }
}

fn is_empty(hard: &GroupsHard, group: &str) -> bool {
    match hard.consumer_group(group) {
        Some(group) => group.is_empty(),
        None => hard.streams.get(group).is_some_and(|group| group.members.is_empty()),
    }
}

enum Member<'a> {
    Consumer(&'a consumer::member::Member),
    Streams(&'a StreamsGroup, &'a streams::group::Member),
}

impl<'a> Member<'a> {
    fn find(hard: &'a GroupsHard, group: &str, id: &str) -> Result<Self, ErrorCode> {
        let member = match hard.consumer_group(group) {
            Some(group) => group.member(id).map(Self::Consumer),
            None => {
                let group = hard.streams.get(group).ok_or(ErrorCode::GroupIdNotFound)?;
                group.members.get(id).map(|member| Self::Streams(group, member))
            }
        };
        member.ok_or(ErrorCode::UnknownMemberId)
    }

    /// An older epoch is valid for partitions that the member has owned since then (KIP-1251).
    fn check_commit<'r>(
        &self,
        image: &Image,
        epoch: i32,
        mut offsets: impl Iterator<Item = RequestedOffset<'r>>,
    ) -> Result<(), ErrorCode> {
        let is_valid = epoch == self.epoch()
            || epoch < self.epoch()
                && offsets.all(|at| self.owns_since(image, at).is_some_and(|since| since <= epoch));
        if is_valid { Ok(()) } else { Err(self.stale_epoch_error()) }
    }

    /// The epoch in which the partition was assigned to the member.
    fn owns_since(&self, image: &Image, at: RequestedOffset<'_>) -> Option<i32> {
        match self {
            Self::Consumer(member) => {
                let topic = image.topic(at.topic)?.id;
                member.current.assignment_epoch(TopicIdPartition::new(topic, at.partition))
            }
            Self::Streams(group, streams::group::Member { current, .. }) => {
                let task = group.task_of(at.topic, at.partition)?;
                current
                    .assigned
                    .active_since(&task)
                    .or(current.pending_revocation.active_since(&task))
            }
        }
    }

    fn epoch(&self) -> i32 {
        match self {
            Self::Consumer(member) => member.current.epoch,
            Self::Streams(_, member) => member.current.epoch,
        }
    }

    fn is_classic(&self) -> bool {
        matches!(self, Self::Consumer(member) if member.is_classic())
    }

    fn stale_epoch_error(&self) -> ErrorCode {
        if self.is_classic() { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
    }
}
