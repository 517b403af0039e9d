//! Which commands make a shard larger. They are refused while there is no memory for that; what is known goes on.

use super::{GroupCommand, Groups, GroupsHard, HardGroup};
use crate::coordinator::group_state::{classic, consumer};
use crate::coordinator::offsets;

pub(in crate::coordinator) fn grows(
    shard: &Groups,
    hard: &GroupsHard,
    command: &GroupCommand,
) -> bool {
    use GroupCommand as Ask;
    match command {
        Ask::Join(call) => match hard.groups.get(call.request.group_id.as_str()) {
            Some(HardGroup::Consumer(group)) => {
                consumer::footprint::join_grows(group, &call.request)
            }
            _ => classic::footprint::join_grows(
                shard.classic.get(call.request.group_id.as_str()),
                &call.request,
            ),
        },
        Ask::Sync(call) => classic::footprint::sync_grows(
            shard.classic.get(call.request.group_id.as_str()),
            &call.request,
        ),
        Ask::ConsumerHeartbeat(call) => match hard.groups.get(call.request.group_id.as_str()) {
            Some(HardGroup::Consumer(group)) => {
                consumer::footprint::heartbeat_grows(Some(group), &call.request)
            }
            _ => consumer::footprint::heartbeat_grows(None, &call.request),
        },
        Ask::CommitOffsets(call) => offsets::commit_grows(&hard.offsets, &call.request),
        Ask::CommitInTransaction(call) => {
            offsets::transactional_commit_grows(&hard.offsets, &call.request)
        }
        Ask::TransactionVerified { .. }
        | Ask::EndTransaction(_)
        | Ask::Heartbeat(_)
        | Ask::Leave(_)
        | Ask::FetchOffsets { .. }
        | Ask::DeleteOffsets(_)
        | Ask::DeleteGroup(_)
        | Ask::DescribeClassic { .. }
        | Ask::DescribeConsumer(_)
        | Ask::List { .. }
        | Ask::Overview => false,
    }
}
