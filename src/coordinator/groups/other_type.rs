//! The responses of classic and consumer group APIs for an id that belongs to another type of
//! group, such as a share group.

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::{ConsumerGroupHeartbeatResponse, OffsetDeleteResponse};

use super::classic::responses;
use super::{GroupCommand, GroupReply, admin, offsets};
use crate::GroupId;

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
