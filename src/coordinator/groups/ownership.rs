//! Keeps the kinds of group apart. They share one name space, so a command for an id that belongs
//! to another kind is refused, except that an empty classic group and an empty streams group can
//! replace each other.
//!
//! Two kinds can have the same id: if a release without the newer kind has reused the id, which
//! then stays with its new group, or if a transactional commit was being verified when the share
//! group was created, whose offsets then stay unused.

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::{ConsumerGroupHeartbeatResponse, OffsetDeleteResponse};

use super::classic::{self, responses};
use super::streams::{self, StreamsCommand};
use super::{
    GroupCommand, GroupReply, GroupShard, GroupTurn, GroupsHard, MirrorCommand, admin, offsets,
    with_group,
};
use crate::GroupId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    /// These turn into each other; see `migration`. It may also be a group that has only offsets.
    ClassicOrConsumer,
    Share,
    Streams,
}

impl GroupShard {
    /// Costs nothing in a shard without share groups.
    pub(super) fn is_share_group(&self, hard: &GroupsHard, id: &str) -> bool {
        hard.share.contains(id) && self.owner(hard, id) == Some(Owner::Share)
    }

    fn owner(&self, hard: &GroupsHard, id: &str) -> Option<Owner> {
        if self.has_record(hard, id) {
            Some(Owner::ClassicOrConsumer)
        } else if hard.streams.contains(id) {
            Some(Owner::Streams)
        } else if hard.share.contains(id) {
            Some(Owner::Share)
        } else {
            hard.offsets.has_group(id).then_some(Owner::ClassicOrConsumer)
        }
    }
}

/// Returns the reply if the id in `command` belongs to another kind of group. Deletes an empty
/// group that the command replaces.
pub(super) fn claim_id(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    command: &GroupCommand,
) -> Option<GroupReply> {
    let hard = turn.hard();
    match command {
        GroupCommand::Share(command) => match shard.owner(hard, command.group_id())? {
            Owner::Share => None,
            Owner::ClassicOrConsumer | Owner::Streams => command.reply_for_other_type(),
        },
        GroupCommand::Streams(command) => match shard.owner(hard, command.group_id())? {
            Owner::Streams => None,
            Owner::ClassicOrConsumer if take_over(shard, turn, command) => None,
            Owner::ClassicOrConsumer | Owner::Share => Some(command.reply_for_other_type()),
        },
        GroupCommand::Mirror(MirrorCommand::Copy { group, .. }) => {
            shard.is_share_group(hard, group.as_str()).then_some(GroupReply::Mirror(Ok(())))
        }
        _ if hard.share.is_empty() && hard.streams.is_empty() => None,
        _ => {
            let id = command.group_id()?;
            match shard.owner(hard, &id)? {
                Owner::ClassicOrConsumer => None,
                Owner::Share => reply_for_other_type(command),
                Owner::Streams => guard_streams_group(shard, turn, &id, command),
            }
        }
    }
}

/// Returns the reply if `command` would make a member of another kind join a streams group. An
/// empty streams group is instead deleted for the first classic member.
fn guard_streams_group(
    shard: &GroupShard,
    turn: &mut GroupTurn<'_>,
    id: &str,
    command: &GroupCommand,
) -> Option<GroupReply> {
    let is_empty = turn.hard().streams.get(id)?.members.is_empty();
    match command {
        GroupCommand::Join(call) if is_empty => {
            if classic::would_create_group(shard, &call.request) {
                streams::delete(turn, &GroupId::new(id));
            }
            None
        }
        GroupCommand::Join(_) | GroupCommand::ConsumerHeartbeat(_) => reply_for_other_type(command),
        _ => None,
    }
}

/// Prepares for a join that would turn a classic group into a streams group, which keeps the
/// offsets. Returns false if the group cannot be replaced. A join that will fail anyway changes
/// nothing.
fn take_over(shard: &mut GroupShard, turn: &mut GroupTurn<'_>, command: &StreamsCommand) -> bool {
    if !command.is_join() {
        return false;
    }
    let id = GroupId::new(command.group_id());
    if !shard.has_record(turn.hard(), id.as_str()) || !shard.streams.would_accept(turn, command) {
        return true;
    }
    with_group(shard, turn, id.as_str(), |shard, turn| {
        let is_empty = shard.classic.get(&id).is_some_and(|group| group.is_empty());
        is_empty && classic::remove_for_upgrade(shard, turn, &id).is_some()
    })
}

/// Returns `None` for a command that changes nothing, and gets the same response as for an unknown
/// group.
fn reply_for_other_type(command: &GroupCommand) -> Option<GroupReply> {
    let not_found = ErrorCode::GroupIdNotFound;
    Some(match command {
        GroupCommand::Join(_) => responses::join_error("", ErrorCode::InconsistentGroupProtocol),
        GroupCommand::ConsumerHeartbeat(call) => {
            let message =
                admin::message(&GroupId::new(&call.request.group_id), admin::NOT_CONSUMER);
            let response = ConsumerGroupHeartbeatResponse::default()
                .with_error_code(not_found.number())
                .with_error_message(Some(message));
            GroupReply::ConsumerHeartbeat(response)
        }
        GroupCommand::CommitOffsets(call) => offsets::commit_error(&call.request, not_found),
        GroupCommand::CommitInTransaction(call) => {
            offsets::transactional_commit_error(&call.request, not_found)
        }
        GroupCommand::DeleteOffsets(_) => GroupReply::DeleteOffsets(
            OffsetDeleteResponse::default().with_error_code(not_found.number()),
        ),
        GroupCommand::DescribeClassic { version, group } => {
            GroupReply::DescribeClassic(admin::not_classic(*version, group, admin::NOT_CLASSIC))
        }
        GroupCommand::DescribeConsumer(group) => {
            GroupReply::DescribeConsumer(admin::not_consumer(group, admin::NOT_CONSUMER))
        }
        _ => return None,
    })
}
