//! The commands that are rejected before they change anything: those that would grow the state
//! while the memory pool is full, those whose records would be too large, and those for an id that
//! belongs to another type of group.

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::{ConsumerGroupHeartbeatResponse, OffsetDeleteResponse};
use kafka_protocol::protocol::StrBytes;

use super::classic::{self, responses};
use super::{
    GroupCommand, GroupReply, GroupTurn, Groups, GroupsHard, HardGroup, admin, consumer, offsets,
};
use crate::GroupId;

pub(super) fn grows(shard: &Groups, hard: &GroupsHard, command: &GroupCommand) -> bool {
    use GroupCommand as Command;
    match command {
        Command::Join(call) => match hard.groups.get(call.request.group_id.as_str()) {
            Some(HardGroup::Consumer(group)) => {
                consumer::footprint::join_grows(group, &call.request)
            }
            _ => classic::footprint::join_grows(
                shard.classic.get(call.request.group_id.as_str()),
                &call.request,
            ),
        },
        Command::Sync(call) => classic::footprint::sync_grows(
            shard.classic.get(call.request.group_id.as_str()),
            &call.request,
        ),
        Command::ConsumerHeartbeat(call) => match hard.groups.get(call.request.group_id.as_str()) {
            Some(HardGroup::Consumer(group)) => {
                consumer::footprint::heartbeat_grows(Some(group), &call.request)
            }
            _ => consumer::footprint::heartbeat_grows(None, &call.request),
        },
        Command::CommitOffsets(call) => offsets::commit_grows(&hard.offsets, &call.request),
        Command::CommitInTransaction(call) => {
            offsets::transactional_commit_grows(&hard.offsets, &call.request)
        }
        Command::TransactionVerified { .. }
        | Command::EndTransaction(_)
        | Command::Heartbeat(_)
        | Command::Leave(_)
        | Command::FetchOffsets { .. }
        | Command::StartAtBeginning { .. }
        | Command::DeleteOffsets(_)
        | Command::DeleteGroup(_)
        | Command::DescribeClassic { .. }
        | Command::DescribeConsumer(_)
        | Command::List { .. }
        | Command::Overview => false,
    }
}

pub(super) fn adds_group(shard: &Groups, hard: &GroupsHard, command: &GroupCommand) -> bool {
    let group = match command {
        GroupCommand::Join(call) => call.request.group_id.as_str(),
        GroupCommand::ConsumerHeartbeat(call) => call.request.group_id.as_str(),
        GroupCommand::CommitOffsets(call) => call.request.group_id.as_str(),
        GroupCommand::CommitInTransaction(call) => call.request.group_id.as_str(),
        _ => return false,
    };
    let is_known = hard.offsets.has_group(group)
        || hard.groups.contains_key(group)
        || hard.streams.contains(group)
        || shard.classic.contains_key(group);
    !is_known
}

/// The error response for an oversized command, or `None` if its size is acceptable.
pub(super) fn error_response(turn: &GroupTurn<'_>, command: &GroupCommand) -> Option<GroupReply> {
    let exceeded = |bytes| turn.exceeded_limit(bytes, |limits| limits.record_bytes_max);
    let error = ErrorCode::MessageTooLarge;
    match command {
        GroupCommand::Join(call) => {
            let protocols = call.request.protocols.iter();
            exceeded(
                protocols.map(|protocol| protocol.name.len() + protocol.metadata.len()).sum(),
            )?;
            Some(responses::join_error(&call.request.member_id, error))
        }
        GroupCommand::ConsumerHeartbeat(call) => {
            let topics = call.request.subscribed_topic_names.iter().flatten();
            let limit = exceeded(topics.map(|topic| topic.len()).sum())?;
            let message = format!("the subscription exceeds the limit of {limit} bytes");
            let response = ConsumerGroupHeartbeatResponse::default()
                .with_error_code(error.number())
                .with_error_message(Some(StrBytes::from_string(message)));
            Some(GroupReply::ConsumerHeartbeat(response))
        }
        _ => None,
    }
}

/// Returns `None` for a command that changes nothing, and gets the same response as for an unknown
/// group.
pub(crate) fn reply_for_other_type(command: &GroupCommand) -> Option<GroupReply> {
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
        GroupCommand::Sync(_)
        | GroupCommand::Heartbeat(_)
        | GroupCommand::Leave(_)
        | GroupCommand::FetchOffsets { .. }
        | GroupCommand::StartAtBeginning { .. }
        | GroupCommand::DeleteGroup(_)
        | GroupCommand::TransactionVerified { .. }
        | GroupCommand::EndTransaction(_)
        | GroupCommand::List { .. }
        | GroupCommand::Overview => return None,
    })
}
