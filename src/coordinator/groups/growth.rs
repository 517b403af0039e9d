//! Determines which commands would grow the state of a shard. They are rejected while the memory
//! pool is full; existing groups, members and offsets keep working.

use super::{GroupCommand, Groups, GroupsHard, HardGroup, classic, consumer, offsets};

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
