//! Requests to the group coordinator: membership, committed offsets and group administration.

use super::Session;
use crate::broker::{BoxFuture, CoordinatorError, Step};
use crate::coordinator::groups::{GroupCommand, GroupReply};

/// Why a group request is rejected before it reaches the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupRequestError {
    /// The group id is empty, which this kind of request does not allow.
    EmptyGroupId,
    /// The request belongs to the consumer protocol (KIP-848), which is disabled.
    ConsumerProtocolDisabled,
}

impl Session {
    /// Makes a group coordinator available, creating `__consumer_offsets` on first use.
    pub(crate) fn find_group_coordinator(&self) -> Step<Result<(), CoordinatorError>> {
        self.broker().ensure_group_topic()
    }

    /// Sends `command` to the coordinator of `group`. The command is queued before this returns
    /// (unless `__consumer_offsets` must be created first), so a caller's commands stay in order.
    pub(crate) fn group_request(
        &self,
        group: &str,
        command: GroupCommand,
    ) -> Result<BoxFuture<Result<GroupReply, CoordinatorError>>, GroupRequestError> {
        if needs_consumer_protocol(&command) && !self.broker().supports_consumer_protocol() {
            return Err(GroupRequestError::ConsumerProtocolDisabled);
        }
        if group.is_empty() && needs_group_id(&command) {
            return Err(GroupRequestError::EmptyGroupId);
        }
        Ok(self.broker().group_call(group, command))
    }

    /// An estimated upper bound on the memory of `group`, for sizing a response.
    pub(crate) fn group_state_bytes(&self, group: &str) -> usize {
        self.broker().group_state_bytes(group)
    }
}

fn needs_consumer_protocol(command: &GroupCommand) -> bool {
    matches!(command, GroupCommand::ConsumerHeartbeat(_) | GroupCommand::DescribeConsumer(_))
}

/// Kafka still accepts the empty group id for plain offset commits and fetches, and for describing
/// or deleting such a group. The coordinator validates a consumer heartbeat itself.
fn needs_group_id(command: &GroupCommand) -> bool {
    matches!(
        command,
        GroupCommand::Join(_)
            | GroupCommand::Sync(_)
            | GroupCommand::Heartbeat(_)
            | GroupCommand::Leave(_)
            | GroupCommand::CommitInTransaction(_)
            | GroupCommand::DeleteOffsets(_)
            | GroupCommand::DescribeConsumer(_)
    )
}
