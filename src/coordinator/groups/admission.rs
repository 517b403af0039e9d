//! The commands that are rejected for their size: those that would grow the state while the memory
//! pool is full, and those whose records would be too large. Existing groups, members and offsets
//! keep working.

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::ConsumerGroupHeartbeatResponse;
use kafka_protocol::protocol::StrBytes;

use super::classic::{self, responses};
use super::{
    Call, GroupCommand, GroupReply, GroupShard, GroupTurn, GroupsHard, consumer, offsets, share,
    streams,
};

pub(super) fn grows(shard: &GroupShard, hard: &GroupsHard, command: &GroupCommand) -> bool {
    use GroupCommand as Command;
    match command {
        Command::Join(Call { request, .. }) => match hard.consumer_group(&request.group_id) {
            Some(group) => consumer::footprint::join_grows(group, request),
            None => classic::footprint::join_grows(
                shard.classic.get(request.group_id.as_str()),
                request,
            ),
        },
        Command::Sync(Call { request, .. }) => {
            classic::footprint::sync_grows(shard.classic.get(request.group_id.as_str()), request)
        }
        Command::ConsumerHeartbeat(Call { request, .. }) => {
            consumer::footprint::heartbeat_grows(hard.consumer_group(&request.group_id), request)
        }
        Command::CommitOffsets(call) => offsets::commit_grows(&hard.offsets, &call.request),
        Command::CommitInTransaction(call) => {
            offsets::transactional_commit_grows(&hard.offsets, &call.request)
        }
        Command::Share(command) => share::grows(&hard.share, command),
        Command::Streams(command) => streams::grows(&hard.streams, command),
        Command::TransactionVerified { .. }
        | Command::RewindOffsets(_)
        | Command::ExpireMember { .. }
        | Command::Mirror(_)
        | Command::EndTransaction(_)
        | Command::Heartbeat(_)
        | Command::Leave(_)
        | Command::FetchOffsets { .. }
        | Command::StartAtBeginning { .. }
        | Command::DeleteOffsets(_)
        | Command::DeleteGroup(_)
        | Command::DescribeClassic { .. }
        | Command::DescribeConsumer(_)
        | Command::Overview => false,
    }
}

pub(super) fn adds_group(shard: &GroupShard, hard: &GroupsHard, command: &GroupCommand) -> bool {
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
    let error = ErrorCode::MessageTooLarge;
    match command {
        GroupCommand::Join(call) => {
            let bytes = classic::footprint::requested_bytes(&call.request);
            turn.exceeded_limit(bytes, |limits| limits.record_bytes_max)?;
            Some(responses::join_error(&call.request.member_id, error))
        }
        GroupCommand::ConsumerHeartbeat(call) => {
            let topics = call.request.subscribed_topic_names.iter().flatten();
            let bytes = topics.map(|topic| topic.len());
            let limit = turn.exceeded_limit(bytes.sum(), |limits| limits.record_bytes_max)?;
            let message = format!("the subscription exceeds the limit of {limit} bytes");
            let response = ConsumerGroupHeartbeatResponse::default()
                .with_error_code(error.number())
                .with_error_message(Some(StrBytes::from_string(message)));
            Some(GroupReply::ConsumerHeartbeat(response))
        }
        _ => None,
    }
}
